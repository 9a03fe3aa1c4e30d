//! `/system/df`, and pruning networks and volumes.
//!
//! Networks belong to the whole cluster, so pruning removes them on all nodes. Pruning a volume never deletes its
//! data on other nodes.

use serde_json::json;
use swarm_model::clock::Clock as _;
use swarm_model::ingress::INGRESS;
use swarm_model::kind::Kind;
use swarm_native::ObjectEntry;
use swarm_native::types::{DiskItem, DiskUse, ImageEntry};
use swarm_net::clock::SystemClock;

use super::call::Call;
use super::containers::{list, summary};
use super::error::Error;
use super::filters::Filters;
use super::networks::{BRIDGE, name};
use super::reply::{self, Reply};
use super::version::Version;
use super::{images, volumes};

/// The first version of Docker's API that prunes only anonymous volumes by default.
const KEEPS_NAMED_VOLUMES: Version = Version(1, 42);

/// Reports the disk usage of this node.
pub(crate) async fn usage(call: &Call) -> Result<Reply, Error> {
    let images = call.node.ask().images(None).await?;
    let containers = call.node.ask().containers().await?;
    let volumes = call.node.ask().objects(Kind::Volume, None).await?;
    let disk = call.node.ask().disk_usage(DiskUse::ALL.into()).await?;
    let image = |image: &ImageEntry| {
        let (mut it, found) = (images::to_docker(image), disk.item(DiskUse::Images, &image.id));
        it["Size"] = json!(found.map_or(image.size, |it| it.size));
        images::add_virtual_size(call.version, &mut it);
        it["SharedSize"] = json!(found.map_or(0, |it| it.shared_size));
        it["Containers"] =
            json!(containers.iter().filter(|it| summary::image(it).1 == image.id).count());
        it
    };
    let info = call.node.ask().info().await?;
    let volume = |volume: &ObjectEntry| {
        let mut it = volumes::to_docker(volume, &info.data_dir);
        it["UsageData"] = json!({
            "Size": disk.item(DiskUse::Volumes, &volume.id.to_string()).map_or(0, |it| it.size),
            "RefCount": volume.status.as_ref().map_or(0, |it| it.services.len()),
        });
        it
    };
    let (now, mut shown) = (SystemClock.now(), Vec::new());
    for entry in &containers {
        let mut it = summary::to_docker(entry, now);
        summary::add_volume_paths(entry, &info.data_dir, &mut it);
        list::add_sizes(&call.node, entry, &mut it).await;
        shown.push(it);
    }
    let cache = |item: &DiskItem| {
        json!({
            "ID": item.id, "Type": "regular", "Description": item.name, "Size": item.size,
            "InUse": item.active, "Shared": false, "CreatedAt": now, "UsageCount": 0,
        })
    };
    let caches = disk.group(DiskUse::BuildCache).into_iter().flat_map(|group| &group.items);
    reply::ok(&json!({
        "LayersSize": disk.group(DiskUse::Images).map_or(0, |group| group.size),
        "Images": images.iter().map(image).collect::<Vec<_>>(),
        "Containers": shown,
        "Volumes": volumes.iter().filter(|it| volumes::is_local(it, &info)).map(volume).collect::<Vec<_>>(),
        "BuildCache": caches.map(cache).collect::<Vec<_>>(),
    }))
}

/// Removes each unused object of a kind if `wanted` returns true for it and it matches the filters. Returns the
/// names of the removed objects.
async fn prune(
    call: &Call,
    kind: Kind,
    filters: &Filters,
    wanted: &(dyn Fn(&ObjectEntry) -> bool + Sync),
) -> Result<Vec<String>, Error> {
    filters.allow(&["label", "label!"])?;
    let mut removed = Vec::new();
    for object in call.node.ask().objects(kind, None).await? {
        if !wanted(&object) || !filters.admits_labels(&object.labels()) {
            continue;
        }
        let (ask, id) = (call.node.ask(), object.id.to_string());
        let deleted = match kind {
            Kind::Volume => ask.remove_local_volume(&id, true).await,
            _ => ask.remove_object(kind, &id).await.map(drop),
        };
        match deleted {
            Ok(()) => removed.push(object.name().to_owned()),
            Err(error) if error.code == "in_use" || error.is_not_found() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(removed)
}

/// Removes unused networks.
pub(crate) async fn networks(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let until = filters.take_until(SystemClock.now())?;
    let scope = crate::scope::Scope::of(&call.node).await;
    // A namespace also sees the networks of `default` that it may join.
    let is_named = call.node.0.backend().selection().namespace().is_some_and(|it| !it.is_default());
    let wanted = |network: &ObjectEntry| {
        (!is_named || !network.spec.namespace().is_default())
            && ![BRIDGE, INGRESS].contains(&network.name())
            && !scope.is_foreign(crate::networks::settings::Declared::of(network).node)
            && until.is_none_or(|until| network.meta.created_at < until)
    };
    let removed = prune(call, Kind::Network, &filters, &wanted).await?;
    let removed: Vec<_> = removed.iter().map(|it| name::shown(it)).collect();
    reply::ok(&json!({ "NetworksDeleted": removed }))
}

/// Removes unused volumes; by default only anonymous ones.
pub(crate) async fn volumes(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let all = filters.take("all").iter().any(|it| matches!(it.as_str(), "true" | "1"))
        || call.version < KEEPS_NAMED_VOLUMES;
    let info = call.node.ask().info().await?;
    let wanted = |volume: &ObjectEntry| {
        // As in Docker, a volume with driver options stays: another node would get an empty directory instead.
        volumes::is_local(volume, &info)
            && volumes::file_system(volume).is_none()
            && (all || volume.spec.labels().contains_key(volumes::ANONYMOUS))
    };
    // The editor of a namespace may prune it, but may not measure the disk.
    let disk = call.node.ask().disk_usage(vec![DiskUse::Volumes]).await.ok();
    let removed = prune(call, Kind::Volume, &filters, &wanted).await?;
    let sizes = disk.iter().flat_map(|it| &it.groups).flat_map(|group| &group.items);
    let freed: u64 = sizes.filter(|it| removed.contains(&it.name)).map(|it| it.size).sum();
    reply::ok(&json!({ "VolumesDeleted": removed, "SpaceReclaimed": freed }))
}
