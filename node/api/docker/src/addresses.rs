//! The IPv6 addresses and prefix lengths of containers in their networks.

use serde_json::{Value, json};
use swarm_model::kind::Kind;
use swarm_model::task_template::TaskTemplate;
use swarm_native::ObjectEntry;
use swarm_native::types::ContainerEntry;

use super::error::Error;
use super::networks;
use super::node::Node;
use crate::objects;

/// The networks of the cluster.
#[derive(Debug)]
pub(crate) struct Addresses(Vec<ObjectEntry>);

impl Addresses {
    /// Reads the networks if at least one of the templates uses a network.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) fn read<'a, 'n, T: IntoIterator<Item = &'a TaskTemplate>>(
        node: &'n Node,
        templates: T,
    ) -> futures::future::BoxFuture<'n, Result<Self, Error>> {
        let is_needed = templates.into_iter().any(|it| !it.runtime.program().networks.is_empty());
        Box::pin(async move {
            // The caller has just read its objects through the leader, so the local replica is at least as new as
            // those objects, and a stale read is enough.
            let networks = || node.ask().stale(true).objects(Kind::Network, None);
            Ok(Self(if is_needed { networks().await? } else { Vec::new() }))
        })
    }

    /// Adds the container's IPv6 address and prefix lengths in the network `name` to `shown`.
    pub(crate) fn add(&self, entry: &ContainerEntry, name: &str, shown: &mut Value) {
        // The container's annotations can replace any part of the settings with arbitrary JSON.
        if !shown.is_object() {
            return;
        }
        let network = self.0.iter().find(|network| network.name() == name);
        let both = network.zip(entry.addresses.get(name));
        let subnet = both.and_then(|(network, _address)| network.subnet());
        let ipv6 = both.and_then(|(network, address)| objects::ipv6_address(network, *address));
        shown["IPPrefixLen"] = json!(subnet.map_or(0, |it| it.prefix()));
        shown["GlobalIPv6Address"] = json!(ipv6.map(|it| it.0.to_string()).unwrap_or_default());
        shown["GlobalIPv6PrefixLen"] = json!(ipv6.map_or(0, |it| it.1));
    }

    /// Calls [`Self::add`] for each network in the container's `NetworkSettings`.
    pub(crate) fn add_to_networks(&self, entry: &ContainerEntry, settings: &mut Value) {
        let endpoints = settings.get_mut("Networks").and_then(Value::as_object_mut);
        for (name, endpoint) in endpoints.into_iter().flatten() {
            let mut joined = entry.task_template.runtime.program().networks.iter();
            let own = joined.find(|it| networks::name::shown(&it.name) == *name);
            self.add(entry, own.map_or(name, |it| &it.name), endpoint);
        }
    }
}
