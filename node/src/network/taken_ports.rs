//! Published ports that are occupied by other programs on a node. Gossip spreads the list, so that users see the
//! conflicts on every node.

use std::net::IpAddr;

use bytes::Bytes;
use swarm_model::port::HostPort;
use swarm_net::gossip::StatusKey;
use swarm_network::control::TakenPort;
use swarm_network::{Publisher, occupant};

use crate::core::Core;

/// The program that occupies a port, as messages name it.
fn holder(taken: &TakenPort) -> String {
    match (&taken.program, taken.process) {
        (Some(program), Some(process)) => format!("{program} (process {process})"),
        (Some(program), None) => program.clone(),
        (None, _) => "another program".to_owned(),
    }
}

/// The part of this node that opens published ports; `None` if the node opens none.
pub(crate) fn publisher(core: &Core) -> Option<Publisher> {
    match core.addr().ip().to_canonical() {
        _ if rustix::process::geteuid().is_root() => Some(Publisher::DataPlane),
        // Without root, only the node's address counts, because tasks use the same ports on loopback addresses.
        IpAddr::V4(address) => Some(Publisher::Proxy(address)),
        IpAddr::V6(_) => None,
    }
}

/// The first of `ports` that another program on this node occupies now, with that program.
pub(crate) async fn first(core: &Core, ports: Vec<HostPort>) -> Option<(HostPort, String)> {
    let publisher = publisher(core)?;
    let taken = move |port: HostPort| Some((port, holder(&occupant(publisher, port)?)));
    core.work.run(move || ports.into_iter().find_map(taken)).await
}

/// One line for each port: the port, and the program that occupies it.
fn lines(ports: &[TakenPort]) -> String {
    let line = |taken: &TakenPort| {
        let port = HostPort { number: taken.port, protocol: taken.protocol };
        format!("{port} {}\n", holder(taken))
    };
    ports.iter().map(line).collect()
}

/// Announces the occupied ports by gossip if they have changed. `told` is the previous announcement.
pub(crate) fn tell(core: &Core, ports: &[TakenPort], told: &mut String) {
    let now = lines(ports);
    if now == *told {
        return;
    }
    if now.is_empty() {
        tracing::info!("all published ports are free on this node again");
        core.gossip.retract(StatusKey::TakenPorts);
    } else {
        tracing::warn!(
            ports = now.trim_end(),
            "other programs are using published ports of this node"
        );
        let value = Bytes::copy_from_slice(now.as_bytes());
        if let Err(error) = core.gossip.publish(StatusKey::TakenPorts, value) {
            tracing::debug!(%error, "cannot gossip the occupied ports");
        }
    }
    *told = now;
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::port::Protocol;

    #[test]
    fn each_port_has_a_line_with_its_program() {
        let taken = |port, program: Option<&str>| TakenPort {
            protocol: Protocol::Tcp,
            port,
            program: program.map(str::to_owned),
            process: program.map(|_| 812),
        };
        let ports = [taken(80, Some("nginx")), taken(81, None)];
        assert_eq!(lines(&ports), "80/tcp nginx (process 812)\n81/tcp another program\n");
    }
}
