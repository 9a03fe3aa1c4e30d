//! Translates network names that differ between Docker's clients and the cluster.
//!
//! Docker allows spaces in a name and the cluster does not, so spaces are escaped. Docker's ingress network may
//! have any name. The cluster always calls that network `ingress`, so a label stores the name that the client
//! chose.

use swarm_model::ingress::INGRESS;

use crate::error::Error;
use crate::node::{self, Node};
use crate::objects::Object;

/// The label with the client's name for the ingress network. The label is hidden from Docker's clients.
pub(super) const LABEL: &str = "swarm.docker.name";
/// The escape sequence for a space in the cluster's names.
const SPACE: &str = "_x20_";

/// The cluster's name for a network that a client names.
pub(crate) fn native(name: &str) -> String {
    name.replace(' ', SPACE)
}

/// The name that clients see.
pub(crate) fn shown(name: &str) -> String {
    name.replace(SPACE, " ")
}

/// The native API path of the network that a client refers to by name or id.
pub(crate) fn path(reference: &str) -> String {
    node::path("networks", &native(reference))
}

/// The name of `network` that clients see.
pub(super) fn of(network: &Object) -> String {
    let own = network.spec["Labels"][LABEL].as_str().filter(|_| network.name() == INGRESS);
    own.map_or_else(|| shown(network.name()), str::to_owned)
}

/// Reads the network that a client refers to by name or id.
///
/// # Errors
/// When the network does not exist, or the node refuses.
pub(super) async fn find(node: &Node, reference: &str) -> Result<Object, Error> {
    match node.get(&path(reference), &[]).await {
        Err(error) if error.is_not_found() => {
            let ingress = node.get::<Object>(&path(INGRESS), &[]).await;
            ingress.ok().filter(|it| of(it) == reference).ok_or(error)
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::name::Name;

    use super::*;

    #[test]
    fn a_name_with_spaces_is_valid_in_the_cluster_and_comes_back() {
        for name in ["test 01", "a  b c", "shop_front"] {
            assert!(native(name).parse::<Name>().is_ok(), "{name}");
            assert_eq!(shown(&native(name)), name);
        }
        assert_eq!(native("shop_front"), "shop_front");
    }
}
