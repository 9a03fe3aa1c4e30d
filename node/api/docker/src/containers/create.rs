//! `/containers/create`: looks up the image, the networks and the volumes of a new container.

use http::StatusCode;
use serde_json::json;
use swarm_model::container::{ContainerSpec, Network};
use swarm_model::mount::{Mount, MountSource, VolumeSource};
use swarm_model::name::Name;
use swarm_model::runtime::{NetworkReference, RuntimeSpec};
use swarm_node::api::types::{ContainerRequest, Written};

use super::request::{Endpoint, Request};
use super::{find, template};
use crate::body::Parsed;
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};
use crate::volumes::ANONYMOUS;
use crate::{images, networks};

/// Parses the name of a container.
pub(super) fn name(text: &str) -> Result<Name, Error> {
    let name = text.trim_start_matches('/').parse::<Name>();
    name.map_err(|error| Error::invalid(format!("Invalid container name: {error}")))
}

/// Rewords the error for a name conflict, because clients match on Docker's text.
pub(super) fn name_conflict(name: &str) -> impl Fn(Error) -> Error {
    move |error| match error.code.as_str() {
        "name_taken" => Error::conflict(format!(
            "Conflict. The container name \"/{}\" is already in use by a container or service of the cluster",
            name.trim_start_matches('/')
        )),
        _ => error,
    }
}

/// Creates a container.
pub(crate) async fn create(call: &mut Call) -> Result<Reply, Error> {
    let Parsed { value: request, mut warnings } = call.body::<Box<Request>>().await?;
    let (node, given_name) = (&call.node, call.query.text("name"));
    let name = given_name.map(name).transpose()?;
    let image = images::find(node, &request.image).await?;
    let mut task_template = template::from_request(&request, &image, &mut warnings)?;
    if let RuntimeSpec::Container(container) = &mut task_template.runtime {
        inherit(node, &request.host_config.volumes_from, &mut container.program.mounts).await?;
        add_volumes(container, request.volumes.keys().chain(&image.config.volumes));
        connect(node, &request, container).await?;
        if container.network.is_some() && !std::mem::take(&mut task_template.ports).is_empty() {
            warnings.push("Published ports are discarded in the networks host and none".to_owned());
        }
    }
    let wanted = ContainerRequest { name, task_template };
    let done = node.post::<Written>("/v1/containers/create", &[], &wanted).await;
    let done = done.map_err(name_conflict(given_name.unwrap_or_default()))?;
    warnings.extend(done.warnings);
    reply::json(StatusCode::CREATED, &json!({ "Id": done.id, "Warnings": warnings }))
}

fn is_mounted(mounts: &[Mount], target: &str) -> bool {
    mounts.iter().any(|mount| mount.target.trim_end_matches('/') == target.trim_end_matches('/'))
}

/// Implements `VolumesFrom`: adds the named volumes and bind mounts of other containers, given as `NAME[:ro]`.
async fn inherit(node: &Node, others: &[String], mounts: &mut Vec<Mount>) -> Result<(), Error> {
    for text in others {
        let (other, mode) = text.split_once(':').unwrap_or((text, "rw"));
        let other = find(node, other).await?;
        for mut mount in other.task_template.runtime.program().mounts.iter().cloned() {
            match &mut mount.source {
                MountSource::Bind(bind) => bind.read_only |= mode == "ro",
                MountSource::Volume(volume) if !volume.name.is_empty() => {
                    volume.read_only |= mode == "ro"
                }
                MountSource::Volume(_) | MountSource::Tmpfs(_) => continue,
            }
            if !is_mounted(mounts, &mount.target) {
                mounts.push(mount);
            }
        }
    }
    Ok(())
}

/// Adds anonymous volumes at the `targets` that have no mount. They get random names, because they outlive the
/// container and Compose passes them to its replacement. With `AutoRemove`, they stay unnamed and are removed with
/// the container.
pub(super) fn add_volumes<'a>(
    container: &mut ContainerSpec,
    targets: impl Iterator<Item = &'a String>,
) {
    let mounts = &mut container.program.mounts;
    for target in targets {
        if !is_mounted(mounts, target) {
            let source = MountSource::Volume(VolumeSource::default());
            mounts.push(Mount { target: target.clone(), source });
        }
    }
    if container.standalone.as_ref().is_some_and(|it| it.auto_remove) {
        return;
    }
    for mount in mounts {
        if let MountSource::Volume(volume) = &mut mount.source
            && volume.name.is_empty()
        {
            volume.name = format!("{:032x}", rand::random::<u128>());
            volume.labels.insert(ANONYMOUS.to_owned(), String::new());
        }
    }
}

/// Looks up a network, and returns a reference to it with the aliases of `endpoint`.
pub(super) async fn network_reference(
    node: &Node,
    network: &str,
    endpoint: &Endpoint,
) -> Result<NetworkReference, Error> {
    let (network, name) = networks::find(node, network).await?;
    let mut aliases = Vec::new();
    for alias in &endpoint.aliases {
        let alias =
            alias.parse::<Name>().map_err(|error| Error::invalid(format!("alias: {error}")))?;
        if !aliases.contains(&alias) {
            aliases.push(alias);
        }
    }
    Ok(NetworkReference { network, name, aliases })
}

/// Attaches a container to its networks.
async fn connect(
    node: &Node,
    request: &Request,
    container: &mut ContainerSpec,
) -> Result<(), Error> {
    let endpoints = &request.networking_config.endpoints_config;
    let first = match request.host_config.network_mode.as_str() {
        _ if request.network_disabled => "none",
        "" | "default" => endpoints.keys().next().map_or("default", String::as_str),
        mode => mode,
    };
    if first.starts_with("container:") {
        return Err(Error::unsupported(
            "the network of another container",
            ": put both into one network",
        ));
    }
    container.network = match first {
        "host" => Some(Network::Host),
        "none" => Some(Network::None),
        _ => None,
    };
    if container.network.is_some() {
        return Ok(());
    }
    let (plain, joined) = (Endpoint::default(), &mut container.program.networks);
    let first = (first, endpoints.get(first).unwrap_or(&plain));
    for (network, endpoint) in [first]
        .into_iter()
        .chain(endpoints.iter().map(|(name, it)| (name.as_str(), it)))
        .collect::<Vec<_>>()
    {
        let member = network_reference(node, network, endpoint).await?;
        match joined.iter_mut().find(|known| known.network == member.network) {
            Some(known) => *known = member,
            None => joined.push(member),
        }
    }
    Ok(())
}
