//! Translates network names that differ between Docker's clients and the cluster.
//!
//! Docker allows spaces in a name and the cluster does not, so spaces are escaped. Docker's ingress network may
//! have any name. The cluster always calls that network `ingress`, so a label stores the name that the client
//! chose.

use swarm_model::ingress::INGRESS;
use swarm_model::kind::Kind;
use swarm_model::standalone::unscoped;
use swarm_native::ObjectEntry;

use super::settings::Declared;
use crate::error::Error;
use crate::node::Node;
use crate::scope::Scope;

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
    unscoped(name).replace(SPACE, " ")
}

/// The name of `network` that clients see.
pub(super) fn of(network: &ObjectEntry) -> String {
    let own =
        network.spec.labels().get(LABEL).map(String::as_str).filter(|_| network.name() == INGRESS);
    own.map_or_else(|| shown(network.name()), str::to_owned)
}

/// Reads the network that a client refers to by name or id. Unless `anywhere` is set, the name of another node's
/// bridge network is unknown.
///
/// # Errors
/// When the network does not exist, or the node refuses.
pub(super) async fn find(
    node: &Node,
    reference: &str,
    anywhere: bool,
) -> Result<ObjectEntry, Error> {
    let scope = Scope::of(node).await;
    let is_hidden = |it: &ObjectEntry| {
        !anywhere && of(it) == reference && scope.is_foreign(Declared::of(it).node)
    };
    match node.ask().object(Kind::Network, &own(&scope, reference)).await {
        Ok(found) if is_hidden(&found) => {
            Err(Error::not_found(format!("network {reference} not found")))
        }
        Err(error) if error.is_not_found() => {
            let ingress = node.ask().object(Kind::Network, INGRESS).await;
            ingress.ok().filter(|it| of(it) == reference).ok_or(error)
        }
        other => other,
    }
}

/// The native reference for a client's. This node's own network of that name comes first.
pub(crate) fn own(scope: &Scope, reference: &str) -> String {
    let own = native(reference).parse().ok().and_then(|it| scope.existing(Kind::Network, &it));
    native(own.as_ref().map_or(reference, |own| own.as_str()))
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
