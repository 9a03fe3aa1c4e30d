//! Checks the requirements of container networks: kernel features, a firewall that lets packets through, and
//! subnets that are not already in use on the machine.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use swarm_control::subnets::Route;
use swarm_gate::remote::finding::Finding;
use swarm_model::port::{HostPort, Protocol};
use swarm_model::subnet::Subnet;
use swarm_net::ca::Identity;
use swarm_network::control::{PeerStatus, Request, Response, Status};
use swarm_network::requirements::{HostFirewall, Missing, PortFilter, closed_firewalls, missing};

use crate::network::{client, routes};

/// Time limit for a response from the data plane, which first measures the paths for up to 2 s.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) fn check(data_dir: &Path) -> Vec<Finding> {
    if !rustix::process::geteuid().is_root() {
        return vec![without_root()];
    }
    let mut findings = vec![kernel(missing())];
    findings.extend(super::dhcpcd::check());
    findings.extend(PortFilter::here().map(host_ports));
    // The other checks only apply while the cluster has networks.
    let node = Identity::load(data_dir).ok().map(|it| it.node_id().to_string());
    if let (Some(node), Some(status)) = (node, status(data_dir)) {
        let interface = swarm_network::interface(&node);
        findings.push(firewall(closed_firewalls(&interface), &interface));
        findings.push(frames(&status));
        findings.extend(problems(&status));
        findings.push(subnets(&status.networks, &routes::here()));
        if status.networks.contains_key(swarm_model::traffic::POD_NETWORK) {
            let passwd = std::fs::read("/etc/passwd").unwrap_or_default();
            findings.extend(local_users(&String::from_utf8_lossy(&passwd)));
        }
    }
    findings
}

/// Checks the kernel, and the programs of this host that will get in the way once the node has networks.
pub(super) fn of_new_node(data_dir: &Path) -> Vec<Finding> {
    let mut findings = vec![kernel(missing())];
    findings.extend(super::dhcpcd::check());
    if let Ok(identity) = Identity::load(data_dir) {
        let interface = swarm_network::interface(&identity.node_id().to_string());
        let mut closed = closed_firewalls(&interface).unwrap_or_default();
        closed.retain(|it| !it.is_opened_by_node());
        findings.push(firewall(Ok(closed), &interface));
    }
    findings
}

fn status(data_dir: &Path) -> Option<Status> {
    match client(data_dir).ask(&Request::Measure, PATIENCE) {
        Ok(Response::Status(status)) => Some(status),
        Ok(_) | Err(_) => None,
    }
}

/// Warns about the limits of a node without root, where tasks join networks through a proxy.
fn without_root() -> Finding {
    let found = "without root, host programs join networks through a proxy: every user of this machine \
                 can reach its networks, and there is no UDP, no DNS and usually no port below 1024";
    let fix = "run both the daemon and `swarm doctor` as root; or see docs/operate/rootless.md";
    Finding::warn("networks", found, fix)
}

/// Warns about a machine that several people log in to. A single user is taken to be its administrator.
fn local_users(passwd: &str) -> Option<Finding> {
    let ids = passwd
        .lines()
        .filter(|it| it.ends_with("sh"))
        .filter_map(|it| it.split(':').nth(2)?.parse().ok());
    let count = ids.filter(|it: &u32| *it >= 1000).count();
    let found = format!(
        "{count} users can log in here, and reach the pods and Services outside of tenants"
    );
    let fix = "run pods that need no password in a tenant: see docs/secure/tenants.md";
    (count > 1).then(|| Finding::warn("local users", found, fix))
}

fn kernel(tried: io::Result<Vec<Missing>>) -> Finding {
    const CHECK: &str = "networks";
    match tried {
        Ok(missing) if missing.is_empty() => {
            Finding::ok(CHECK, "the kernel supports container networks")
        }
        Ok(missing) => {
            let all = |part: &dyn Fn(&Missing) -> String| {
                missing.iter().map(part).collect::<Vec<_>>().join(", ")
            };
            let lacks = all(&|it| format!("{} ({})", it.feature, it.why));
            let found = format!(
                "no service can use --network, because the kernel lacks {lacks}; everything else works"
            );
            let options = all(&|it| format!("CONFIG_{}", it.option));
            let fix = format!(
                "install the package with all modules of this kernel, or run a kernel with {options}"
            );
            Finding::warn(CHECK, found, fix)
        }
        Err(error) => {
            let found = format!("services with --network cannot run here: {error}");
            Finding::warn(CHECK, found, "run both the daemon and `swarm doctor` as root")
        }
    }
}

fn firewall(closed: io::Result<Vec<HostFirewall>>, interface: &str) -> Finding {
    const CHECK: &str = "host firewall";
    match closed {
        Ok(closed) if closed.is_empty() => Finding::ok(CHECK, "allows container traffic"),
        Ok(closed) => {
            let effects: Vec<String> = closed.iter().map(HostFirewall::effect).collect();
            let advice: Vec<String> = closed.iter().map(|it| it.advice(interface)).collect();
            Finding::warn(CHECK, effects.join("; "), advice.join("; "))
        }
        Err(error) => {
            let found = format!("cannot be read: {error}");
            Finding::warn(CHECK, found, "run doctor as the user of the daemon")
        }
    }
}

/// Says how to open the ports of tasks in the host's network. The rules for single ports are not evaluated.
fn host_ports(filter: PortFilter) -> Finding {
    let example = filter.remedy(&[HostPort { number: 8090, protocol: Protocol::Tcp }]);
    let found = format!("each port of a task in the host's network needs a rule like `{example}`");
    Finding::ok(filter.name(), found)
}

/// Reports the steps that the data plane cannot perform, such as setting up IPv6 on a kernel without IPv6 support.
fn problems(status: &Status) -> Option<Finding> {
    let found = format!("cannot {}", status.problems.join("; cannot "));
    let fix = "remove the cause; the data plane tries again by itself";
    (!status.problems.is_empty()).then(|| Finding::warn("data plane", found, fix))
}

/// Checks that peers answer on the data plane's UDP port. The mesh port is known to work, because each peer has
/// already exchanged keys over it. If a peer is silent or only answers through the mesh, the usual cause is
/// therefore a firewall that allows only the mesh port.
fn frames(status: &Status) -> Finding {
    const CHECK: &str = "frames";
    let addresses = |is_listed: fn(&PeerStatus) -> bool| {
        let listed = status.peers.values().filter(|peer| is_listed(peer));
        listed.filter_map(|peer| Some(peer.address?.to_string())).collect::<Vec<_>>().join(", ")
    };
    let (silent, relayed) = (addresses(|peer| peer.is_silent), addresses(|peer| peer.is_relayed));
    let port = status.port;
    if silent.is_empty() && relayed.is_empty() {
        return Finding::ok(
            CHECK,
            format!("no node is unreachable; this node uses UDP port {port}"),
        );
    }
    let found = if silent.is_empty() {
        format!("no answer from {relayed}, so packets take the slower way through the cluster port")
    } else {
        format!("no answer from {silent}, so containers there cannot be reached")
    };
    let fix = format!(
        "if these nodes run, open the UDP port on each node ({port} here), like `ufw allow {port}/udp` or \
         `firewall-cmd --permanent --add-port={port}/udp && firewall-cmd --reload`"
    );
    Finding::warn(CHECK, found, fix)
}

fn subnets(networks: &BTreeMap<String, Subnet>, routes: &[Route]) -> Finding {
    const CHECK: &str = "subnets";
    let overlaps = networks.iter().flat_map(|(name, subnet)| {
        let routes = routes.iter().filter(|route| route.to.overlaps(*subnet));
        routes.map(move |Route { to, interface }| (name, subnet, to, interface))
    });
    let overlaps: Vec<_> = overlaps.collect();
    match overlaps.first() {
        None => {
            Finding::ok(CHECK, "no other route of this machine overlaps with container subnets")
        }
        Some((name, subnet, to, interface)) => {
            let more = match overlaps.len() - 1 {
                0 => String::new(),
                more => format!(" ({more} more like this)"),
            };
            let found = format!(
                "the network {name} and {interface} have overlapping subnets ({subnet} and \
                 {to}), so its containers cannot reach those addresses through the \
                 interface{more}"
            );
            let fix =
                "if containers need to reach those addresses, create another network with --subnet";
            Finding::warn(CHECK, found, fix)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    #[test]
    fn only_a_shared_machine_gets_the_warning_about_its_users() {
        let own =
            "root:x:0:0::/:/bin/sh\nann:x:1000:1::/:/bin/bash\nnobody:x:65534:1::/:/sbin/nologin\n";
        assert!(local_users(own).is_none());
        assert!(local_users(&format!("{own}bob:x:1001:1::/:/bin/sh")).is_some());
    }

    #[test]
    fn missing_features_are_named_with_their_options() {
        let tun =
            Missing { feature: "TUN devices", option: "TUN", why: io::ErrorKind::NotFound.into() };
        let finding = kernel(Ok(vec![tun]));
        assert_eq!(finding.verdict, Verdict::Warn);
        assert!(finding.found.contains("TUN devices") && finding.fix.contains("CONFIG_TUN"));
        assert_eq!(kernel(Ok(Vec::new())).verdict, Verdict::Ok);
        assert!(kernel(Err(io::ErrorKind::PermissionDenied.into())).fix.contains("as root"));
    }

    #[test]
    fn the_line_for_each_firewall_is_shown() {
        let finding = firewall(Ok(vec![HostFirewall::Docker]), "swarm-1");
        assert!(finding.found.starts_with("Docker drops"), "{finding:?}");
        assert!(finding.fix.starts_with("run `iptables -I DOCKER-USER -i swarm-1 -j ACCEPT"));
        let finding =
            firewall(Ok(vec![HostFirewall::Firewalld, HostFirewall::Iptables]), "swarm-1");
        assert!(finding.found.starts_with("firewalld refuses connections from"), "{finding:?}");
        assert!(finding.fix.ends_with("`netfilter-persistent save`"), "{finding:?}");
        assert_eq!(firewall(Ok(Vec::new()), "swarm-1").verdict, Verdict::Ok);
    }

    /// The numbers in `/proc/net/route` are in the machine's native byte order.
    #[cfg(target_endian = "little")]
    #[test]
    fn routes_to_addresses_of_containers_are_found() {
        let text = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
                    eth0 00000000 0100A8C0 0003 0 0 0 00000000 0 0 0\n\
                    eth0 0000A8C0 00000000 0001 0 0 0 00FFFFFF 0 0 0\n\
                    swarm-1 0500800A 0140FEA9 0007 0 0 0 FFFFFFFF 0 0 0\n\
                    vpn0 00000000 00000000 0001 0 0 0 00000080 0 0 0\n\
                    vpn0 0000800A 00000000 0001 0 0 0 0000FFFF 0 0 0\n";
        let routes = routes::read(text);
        let expect = [("192.168.0.0/24", "eth0"), ("10.128.0.0/16", "vpn0")];
        let expect =
            expect.map(|(to, at)| Route { to: to.parse().unwrap(), interface: at.to_owned() });
        assert_eq!(routes, expect);
        let judge = |subnet: &str| {
            subnets(&BTreeMap::from([("shop".to_owned(), subnet.parse().unwrap())]), &routes)
        };
        let finding = judge("10.128.0.0/20");
        assert_eq!(finding.verdict, Verdict::Warn);
        assert!(finding.found.contains("shop and vpn0 have overlapping subnets"), "{finding:?}");
        assert_eq!(judge("10.9.0.0/24").verdict, Verdict::Ok);
    }

    #[test]
    fn silent_nodes_are_named_with_the_port_to_open() {
        let mut status = Status { port: 4789, ..Status::default() };
        let node = status.peers.entry(swarm_model::id::NodeId::from_raw(1)).or_default();
        node.address = "10.0.0.2:4789".parse().ok();
        assert_eq!(frames(&status).verdict, Verdict::Ok);
        status.peers.values_mut().for_each(|peer| peer.is_relayed = true);
        assert!(frames(&status).found.contains("10.0.0.2:4789, so packets take the slower way"));
        status.peers.values_mut().for_each(|peer| peer.is_silent = true);
        let finding = frames(&status);
        assert!(finding.found.starts_with("no answer from 10.0.0.2:4789"), "{finding:?}");
        assert!(finding.fix.contains("ufw allow 4789/udp"), "{finding:?}");
    }
}
