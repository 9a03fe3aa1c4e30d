//! Registry mirrors for all nodes. Mirrors are declared in a config whose label names the registry.

use std::sync::Weak;

use swarm_images::Mirrors;
use swarm_model::config::ConfigSpec;
use swarm_model::feature::Feature;
use swarm_model::object::Declaration as _;
use swarm_model::view::View;

use crate::connection::Connection;

/// Finds mirrors in the newest state of the cluster. No mirrors are found until the node is connected to the
/// cluster.
pub(crate) fn of(cluster: Connection) -> Mirrors {
    Mirrors::new(move |registry| {
        let cluster = cluster.get().and_then(Weak::upgrade);
        cluster.map_or_else(Vec::new, |cluster| declared(&cluster.view(), registry))
    })
}

/// The mirrors of a registry. The config that is labelled with the registry lists one mirror per line.
fn declared(view: &View, registry: &str) -> Vec<String> {
    let configs = view
        .objects_with(Feature::Registry(registry))
        .filter(|object| view.namespaces.tenant(object.spec.namespace()).is_none())
        .filter_map(|object| ConfigSpec::of(&object.spec));
    let mut its = configs.filter(|config| config.mirror_of.as_deref() == Some(registry));
    let Some(config) = its.next() else { return Vec::new() };
    let text = String::from_utf8_lossy(config.data.as_slice());
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}
