//! Removes a node's network from its host when no data plane runs that could do so.

use std::io;

use swarm_model::id::NodeId;

use super::host_forwarding::HostForwarding;
use super::network::{ContainerNetwork, interface};
use crate::kernel::{Links, Namespace};

/// Runs `start`. If `start` fails, removes the network that it has created. The network of an earlier data plane
/// stays, because containers may still use it.
pub(super) fn undo_on_failure(
    node: &str,
    start: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let name = interface(node);
    let is_new = !Namespace::exists(&name);
    let started = start();
    if started.is_err() && is_new {
        // The reason for the failed start is the more useful error.
        remove_namespace(&name).ok();
    }
    started
}

/// Removes everything that the data planes of `node` have left on this host. No data plane of the node may run.
///
/// # Errors
/// When a part cannot be removed. The namespace is removed even if the firewall rules cannot be reached.
pub fn remove_leftovers(node: NodeId) -> io::Result<()> {
    let node = node.to_string();
    let name = interface(&node);
    if !Namespace::exists(&name) {
        return Ok(());
    }
    let removed = ContainerNetwork::open(&node).and_then(|(mut network, _devices)| {
        HostForwarding::here(network.guard())?.set(false)?;
        network.remove()
    });
    removed.and(remove_namespace(&name))
}

/// Removes a namespace and the host's link to it.
fn remove_namespace(name: &str) -> io::Result<()> {
    let unlinked = Links::here().and_then(|mut links| links.remove(name));
    unlinked.and(Namespace::remove(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::in_new_namespace;

    #[test(needs(NETWORKS))]
    fn a_network_is_removed_after_a_failed_first_start_and_without_a_data_plane() {
        let id = NodeId::from_raw(u128::from(std::process::id()) << 104);
        let (node, name) = (id.to_string(), interface(&id.to_string()));
        let open = || ContainerNetwork::open(&node).map(drop);
        let fail = || open().and(Err(io::Error::other("a later step fails")));
        let parts = || (Namespace::exists(&name), Links::here().unwrap().index(&name).is_some());
        let seen = in_new_namespace(|| {
            undo_on_failure(&node, fail).unwrap_err();
            let after_first_start = parts();
            undo_on_failure(&node, open)?;
            undo_on_failure(&node, fail).unwrap_err();
            let after_later_start = parts();
            remove_leftovers(id)?;
            Ok([after_first_start, after_later_start, parts()])
        });
        assert_eq!(seen.unwrap(), [(false, false), (true, true), (false, false)]);
    }
}
