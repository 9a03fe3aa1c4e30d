//! `/containers/create`: looks up the image, the networks and the volumes of a new container.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_model::container::{ContainerSpec, Network};
use swarm_model::kind::Kind;
use swarm_model::mount::{Mount, MountSource, VolumeSource};
use swarm_model::name::Name;
use swarm_model::runtime::{NetworkReference, RuntimeSpec};
use swarm_model::task_template::TaskTemplate;
use swarm_native::ObjectEntry;
use swarm_native::types::{ContainerRequest, Written};
use swarm_runtime::Borrowed;
use swarm_runtime::standalone_options::MAC_ADDRESS;

use super::request::{Chosen, Endpoint, Request};
use super::sharing::{self, is_mounted};
use super::{ignored, links, one_off_name, port_ranges, reworded, static_addresses, template};
use crate::body::{self, Parsed};
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::{self, Reply};
use crate::volumes::ANONYMOUS;
use crate::{canonical, images, networks, scope};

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

/// Turns the 404 for a missing container or network into a 400. Clients would read a 404 as "image not found", and
/// pull the image.
fn missing_reference(error: Error) -> Error {
    if error.is_not_found() { Error::invalid(error.message) } else { error }
}

/// Refuses a `wanted` platform that differs from the platform that this node uses for the image. Variants are not
/// compared.
fn check_platform(wanted: Option<&str>, platforms: &[String], image: &str) -> Result<(), Error> {
    let Some(wanted) = wanted else { return Ok(()) };
    let wanted = wanted.to_lowercase().replace("x86_64", "amd64").replace("aarch64", "arm64");
    let agrees = |one: &str, other: &str| {
        one.split('/').zip(other.split('/')).take(2).all(|(one, other)| one == other)
    };
    let own = format!("linux/{}", crate::system::architecture());
    let used = platforms.iter().find(|it| agrees(it, &own)).or(platforms.first()).unwrap_or(&own);
    if agrees(used, &wanted) || agrees(used, &format!("linux/{wanted}")) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "the image {image} does not match the platform {wanted}: on this node it is for {used}"
    )))
}

/// Creates a container.
pub(crate) async fn create(call: &mut Call) -> Result<Reply, Error> {
    let body = call.body::<Value>().await?.value;
    let Parsed { value: mut request, mut warnings } =
        body::parse::<Box<Request>>(body.to_string().as_bytes())?;
    let mut links = Vec::new();
    for endpoint in request.networking_config.endpoints_config.values() {
        links.extend_from_slice(&endpoint.links);
    }
    links.extend_from_slice(&request.host_config.links);
    let (node, given_name) = (&call.node, call.query.text("name"));
    let name =
        given_name.map(|it| name(&one_off_name::fitting_name(it, &mut request))).transpose()?;
    let image = images::find(node, &request.image).await?;
    check_platform(call.query.text("platform"), &image.image.platforms, &request.image)?;
    let (mut task_template, mut options) = template::from_request(&request, &image, &mut warnings)?;
    if let RuntimeSpec::Container(container) = &mut task_template.runtime {
        let (others, mounts) = (&request.host_config.volumes_from, &mut container.program.mounts);
        options.borrowed = sharing::inherit(node, others, mounts, &mut warnings)
            .await
            .map_err(missing_reference)?;
        let targets = request.volumes.keys().chain(&image.config.volumes);
        add_volumes(container, targets, &options.borrowed);
        sharing::resolve(node, &mut options.sharing, container).await.map_err(missing_reference)?;
        connect(node, &request, container, &mut warnings).await.map_err(missing_reference)?;
        let own = (
            name.as_ref().map_or("container", Name::as_str),
            container.program.networks.as_slice(),
        );
        options.links = links::resolve(node, &links, own, &mut warnings).await?;
        if container.network.is_some() && !std::mem::take(&mut task_template.ports).is_empty() {
            warnings.push("Published ports are discarded in the networks host and none".to_owned());
            options.bound.clear();
        }
        let standalone = container.standalone.get_or_insert_default();
        ignored::keep(&body, &warnings, standalone);
        options.write(standalone);
    }
    port_ranges::choose(node, &mut task_template).await;
    let done = store(node, name, task_template).await;
    let done = done.map_err(reworded).map_err(name_conflict(given_name.unwrap_or_default()))?;
    warnings.extend(done.warnings);
    reply::json(StatusCode::CREATED, &json!({ "Id": done.id, "Warnings": warnings }))
}

/// Stores a new container.
async fn store(node: &Node, name: Option<Name>, template: TaskTemplate) -> Result<Written, Error> {
    let post = |own: Option<Name>| {
        let wanted = ContainerRequest { name: own, task_template: template.clone() };
        async move { node.ask().create_container(wanted).await }
    };
    match &name {
        Some(name) => scope::with_name(node, Kind::Service, name, |own| post(Some(own))).await,
        None => post(None).await,
    }
}

/// Adds an anonymous volume at each of the `targets` that has no mount. Anonymous volumes get random names,
/// because they outlive the container and Compose passes them to the container's replacement. With `AutoRemove`,
/// the volumes stay unnamed and are removed with the container. The `borrowed` volumes belong to other containers,
/// and get no names here.
pub(super) fn add_volumes<'a>(
    container: &mut ContainerSpec,
    targets: impl Iterator<Item = &'a String>,
    borrowed: &[Borrowed],
) {
    let mounts = &mut container.program.mounts;
    for target in targets {
        let target = canonical::path(target);
        if !is_mounted(mounts, &target) {
            let source = MountSource::Volume(VolumeSource::default());
            mounts.push(Mount { target, source });
        }
    }
    if container.standalone.as_ref().is_some_and(|it| it.auto_remove) {
        return;
    }
    for mount in mounts {
        if let MountSource::Volume(volume) = &mut mount.source
            && volume.name.is_empty()
            && borrowed.iter().all(|it| it.target != mount.target)
        {
            volume.name = format!("{:032x}", rand::random::<u128>());
            volume.labels.insert(ANONYMOUS.to_owned(), String::new());
        }
    }
}

/// A reference to a network with the aliases and the address of `endpoint`.
pub(super) fn network_reference(
    object: &ObjectEntry,
    endpoint: &Endpoint,
    warnings: &mut Vec<String>,
) -> Result<NetworkReference, Error> {
    let (network, name) = (object.id, object.name().to_owned());
    let mut aliases = Vec::new();
    for alias in &endpoint.aliases {
        let alias =
            alias.parse::<Name>().map_err(|error| Error::invalid(format!("alias: {error}")))?;
        if !aliases.contains(&alias) {
            aliases.push(alias);
        }
    }
    let address = static_addresses::address(object, &endpoint.chosen, warnings)?;
    Ok(NetworkReference { network, name, aliases, address })
}

/// Attaches a container to its networks.
async fn connect(
    node: &Node,
    request: &Request,
    container: &mut ContainerSpec,
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    let endpoints = &request.networking_config.endpoints_config;
    let first = match request.host_config.network_mode.as_str() {
        _ if request.network_disabled => "none",
        "" | "default" => endpoints.keys().next().map_or("default", String::as_str),
        mode => mode,
    };
    container.network = match first {
        "host" => Some(Network::Host),
        "none" => Some(Network::None),
        shared if shared.starts_with("container:") => Some(Network::None),
        _ => None,
    };
    let standalone = container.standalone.get_or_insert_default();
    let macs = endpoints.values().map(|it| &it.mac_address).chain([&request.mac_address]);
    for mac in macs {
        static_addresses::set_mac(standalone, mac)?;
    }
    if container.network.is_some() {
        let chooses = |it: &Endpoint| it.chosen != Chosen::default();
        if standalone.annotations.remove(MAC_ADDRESS).is_some() || endpoints.values().any(chooses) {
            warnings.push(format!("a chosen address has no effect in the network mode {first}"));
        }
        return Ok(());
    }
    let (plain, joined) = (Endpoint::default(), &mut container.program.networks);
    let first = (first, endpoints.get(first).unwrap_or(&plain));
    for (network, endpoint) in [first]
        .into_iter()
        .chain(endpoints.iter().map(|(name, it)| (name.as_str(), it)).filter(|it| it.0 != first.0))
        .collect::<Vec<_>>()
    {
        let network = networks::find_object(node, network).await?;
        let member = network_reference(&network, endpoint, warnings)?;
        static_addresses::remember(standalone, member.network, &endpoint.chosen);
        if network.ipv6_subnet.is_some() && standalone.annotations.remove(MAC_ADDRESS).is_some() {
            warnings.push(format!(
                "the MAC address has no effect: {}",
                static_addresses::MAC_WITH_IPV6
            ));
        }
        match joined.iter_mut().find(|known| known.network == member.network) {
            Some(known) => *known = member,
            None => joined.push(member),
        }
    }
    Ok(())
}
