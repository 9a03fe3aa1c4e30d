//! Removes a node's network from its host when no data plane runs that could do so.

use std::{fs, io};

use swarm_model::id::NodeId;

use super::host_forwarding::HostForwarding;
use super::host_forwarding_ipv6::Settings;
use super::network::{ContainerNetwork, ID_LENGTH, interface};
use crate::device::PREFIX;
use crate::kernel::{Family, Links, Namespace, SETTINGS, Table, tables_with};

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

/// Removes the host's tables of nodes whose interface does not exist. Such tables come from a saved ruleset. They
/// would redirect ports to nowhere, and drop forwarded packets. Blocking.
///
/// # Errors
/// When the kernel refuses.
pub fn remove_saved_tables() -> io::Result<()> {
    let links = Links::here()?;
    // The chains tell these tables from an administrator's table with a similar name.
    for (number, table) in tables_with(&["arriving", "guard"])? {
        let (device, kind) = table.split_at_checked(PREFIX.len() + ID_LENGTH).unwrap_or_default();
        let family = match kind {
            "" | "-guard" => Family::Ipv4,
            "-ipv6" => Family::Ipv6,
            _ => continue,
        };
        if family.number() != number || !device.starts_with(PREFIX) || links.index(device).is_some()
        {
            continue;
        }
        // Forwarding that a node has turned on must not outlast the last guard.
        match kind {
            "-guard" if !has_node_interface()? => {
                HostForwarding::here(table.clone())?.set(false)?
            }
            "-ipv6" if !has_node_interface()? => Settings::read(&links, false)?.release()?,
            _ => {}
        }
        Table::of(family, table)?.remove()?;
    }
    Ok(())
}

fn has_node_interface() -> io::Result<bool> {
    let mut all = fs::read_dir(format!("{SETTINGS}/conf"))?.flatten();
    Ok(all.any(|it| it.file_name().to_string_lossy().starts_with(PREFIX)))
}

/// Removes a namespace and the host's link to it.
fn remove_namespace(name: &str) -> io::Result<()> {
    let unlinked = Links::here().and_then(|mut links| links.remove(name));
    unlinked.and(Namespace::remove(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::{Chain, Firewall, in_new_namespace};

    #[test(needs(NETWORKS))]
    fn only_the_tables_of_nodes_without_an_interface_are_removed() {
        let node = NodeId::from_raw(u128::from(std::process::id()) << 104 | 1 << 100).to_string();
        let own = interface(&node);
        let left = in_new_namespace(|| {
            let (mut network, _devices) = ContainerNetwork::open(&node)?;
            for (family, table, chain) in [
                (Family::Ipv4, own.as_str(), "arriving"),
                (Family::Ipv4, "swarm-0123abcd", "arriving"),
                (Family::Ipv6, "swarm-0123abcd-ipv6", "arriving"),
                (Family::Ipv4, "swarm-0123abcd-guard", "guard"),
                (Family::Ipv4, "swarm-firewall", "input"),
                (Family::Ipv4, "filter", "guard"),
            ] {
                let chains = vec![Chain { name: chain.to_owned(), hook: None, rules: Vec::new() }];
                Table::of(family, table.to_owned())?
                    .set(Firewall { chains, ..Firewall::default() })?;
            }
            remove_saved_tables()?;
            let left = tables_with(&["arriving", "guard", "input"]);
            network.remove().and(left)
        });
        let expected = [own.as_str(), "swarm-firewall", "filter"].map(|it| (2, it.to_owned()));
        assert_eq!(left.unwrap(), expected.into());
    }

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
