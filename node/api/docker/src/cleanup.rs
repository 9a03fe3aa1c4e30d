//! `/system/df`, and pruning networks and volumes.
//!
//! Networks belong to the whole cluster, so pruning removes them on all nodes. Pruning a volume never deletes its
//! data on other nodes.

use serde_json::json;
use swarm_model::clock::Clock as _;
use swarm_model::ingress::INGRESS;
use swarm_node::api::types::{ContainerEntry, ImageEntry, Info};
use swarm_node::clock::SystemClock;

use super::call::Call;
use super::containers::summary;
use super::error::Error;
use super::filters::Filters;
use super::networks::{BRIDGE, name};
use super::node::path;
use super::objects::Object;
use super::reply::{self, Reply};
use super::version::Version;
use super::{images, volumes};

/// The first version of Docker's API that prunes only anonymous volumes by default.
const KEEPS_NAMED_VOLUMES: Version = Version(1, 42);

/// Reports the disk usage of this node. Only the sizes of images are known.
pub(crate) async fn usage(call: &Call) -> Result<Reply, Error> {
    let images: Vec<ImageEntry> = call.node.get("/v1/images", &[]).await?;
    let containers: Vec<ContainerEntry> = call.node.get("/v1/containers", &[]).await?;
    let volumes: Vec<Object> = call.node.get("/v1/volumes", &[]).await?;
    let image = |image: &ImageEntry| {
        let mut it = images::to_docker(image);
        it["SharedSize"] = json!(0);
        it["Containers"] =
            json!(containers.iter().filter(|it| summary::image(it).1 == image.id).count());
        it
    };
    let info: Info = call.node.get("/v1/info", &[]).await?;
    let volume = |volume: &Object| {
        let mut it = volumes::to_docker(volume, &info.data_dir);
        it["UsageData"] = json!({
            "Size": -1,
            "RefCount": volume.status["Services"].as_array().map_or(0, Vec::len),
        });
        it
    };
    let now = SystemClock.now();
    let container = |entry: &ContainerEntry| {
        let mut it = summary::to_docker(entry, now);
        summary::add_volume_paths(entry, &info.data_dir, &mut it);
        it
    };
    reply::ok(&json!({
        "LayersSize": images.iter().map(|image| image.size).sum::<u64>(),
        "Images": images.iter().map(image).collect::<Vec<_>>(),
        "Containers": containers.iter().map(container).collect::<Vec<_>>(),
        "Volumes": volumes.iter().filter(|it| volumes::is_local(it, &info)).map(volume).collect::<Vec<_>>(),
        "BuildCache": [],
    }))
}

/// Removes each unused object of a kind if `wanted` returns true for it and it matches the filters. Returns the
/// names of the removed objects.
async fn prune(
    call: &Call,
    kind: &str,
    filters: &Filters,
    wanted: &(dyn Fn(&Object) -> bool + Sync),
) -> Result<Vec<String>, Error> {
    filters.allow(&["label", "label!"])?;
    let mut removed = Vec::new();
    for object in call.node.get::<Vec<Object>>(&format!("/v1/{kind}"), &[]).await? {
        if !wanted(&object) || !filters.admits_labels(&object.labels()) {
            continue;
        }
        let deleted = match kind {
            "volumes" => {
                call.node.delete(&volumes::local_path(&object.id), &[("prune", "true")]).await
            }
            _ => call.node.delete(&path(kind, &object.id), &[]).await,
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
    let wanted = |network: &Object| {
        ![BRIDGE, INGRESS].iter().any(|name| network.spec["Name"] == *name)
            && until.is_none_or(|until| network.meta.created_at < until)
    };
    let removed = prune(call, "networks", &filters, &wanted).await?;
    let removed: Vec<_> = removed.iter().map(|it| name::shown(it)).collect();
    reply::ok(&json!({ "NetworksDeleted": removed }))
}

/// Removes unused volumes; by default only anonymous ones.
pub(crate) async fn volumes(call: &Call) -> Result<Reply, Error> {
    let mut filters = Filters::of(&call.query)?;
    let all = filters.take("all").iter().any(|it| matches!(it.as_str(), "true" | "1"))
        || call.version < KEEPS_NAMED_VOLUMES;
    let info: Info = call.node.get("/v1/info", &[]).await?;
    let wanted = |volume: &Object| {
        volumes::is_local(volume, &info)
            && (all || volume.spec["Labels"].get(volumes::ANONYMOUS).is_some())
    };
    let removed = prune(call, "volumes", &filters, &wanted).await?;
    reply::ok(&json!({ "VolumesDeleted": removed, "SpaceReclaimed": 0 }))
}
