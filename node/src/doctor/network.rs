//! Checks whether the node's port is free, and whether packets of the size that QUIC needs can be sent.

use std::net::{SocketAddr, UdpSocket};
use std::{fs, io};

use swarm_gate::remote::finding::Finding;

use super::Inputs;

/// The minimum MTU for QUIC: 1200 bytes plus the UDP and IPv6 headers.
const LEAST_MTU: u32 = 1248;

pub(super) fn check(inputs: &Inputs) -> Vec<Finding> {
    let bound = UdpSocket::bind(inputs.listen).map(drop);
    vec![port(inputs.listen, inputs.is_running, bound), mtu(&interfaces())]
}

fn port(listen: SocketAddr, is_running: bool, bound: io::Result<()>) -> Finding {
    const CHECK: &str = "port";
    match (bound, is_running) {
        (Err(error), true) if error.kind() == io::ErrorKind::AddrInUse => {
            Finding::ok(CHECK, format!("UDP {listen} is used by the daemon"))
        }
        (Ok(()), true) => {
            let found = format!("the daemon runs, but no program uses UDP {listen}");
            Finding::bad(CHECK, found, "restart the daemon; its log says why it closed the port")
        }
        (Ok(()), false) => {
            let found = format!(
                "UDP {listen} is free; only `join` shows whether firewalls allow the traffic"
            );
            Finding::ok(CHECK, found)
        }
        (Err(error), false) if error.kind() == io::ErrorKind::AddrInUse => {
            let found = format!("UDP {listen} is taken by another program");
            let fix = format!(
                "stop that program (`ss -ulpn` shows it), or choose a --listen-addr other than \
                 {listen}"
            );
            Finding::bad(CHECK, found, fix)
        }
        (Err(error), _) => {
            let found = format!("cannot use UDP {listen}: {error}");
            let fix = "choose a --listen-addr of this machine (`ip address` shows them), and a port above \
                       1023 unless you are root";
            Finding::bad(CHECK, found, fix)
        }
    }
}

/// The active interfaces, except for loopback, each with its MTU. The smallest MTU comes first.
fn interfaces() -> Vec<(String, u32)> {
    let read = |name: &str, what: &str| {
        fs::read_to_string(format!("/sys/class/net/{name}/{what}")).unwrap_or_default()
    };
    let entries = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    // Tunnels always have the state `unknown`, so only their flags show whether they are up.
    let may_carry = |name: &str| match read(name, "operstate").trim() {
        "up" => true,
        "unknown" => is_switched_on(read(name, "flags").trim()),
        _ => false,
    };
    let up = names.filter(|name| name != "lo" && may_carry(name));
    let mut all: Vec<_> =
        up.filter_map(|name| Some((read(&name, "mtu").trim().parse().ok()?, name))).collect();
    all.sort();
    all.into_iter().map(|(mtu, name)| (name, mtu)).collect()
}

/// Whether an interface's flags, such as `0x1003`, include `IFF_UP`.
fn is_switched_on(flags: &str) -> bool {
    let flags = flags.strip_prefix("0x").and_then(|digits| u32::from_str_radix(digits, 16).ok());
    flags.is_some_and(|flags| flags & 1 == 1)
}

fn mtu(interfaces: &[(String, u32)]) -> Finding {
    const CHECK: &str = "mtu";
    match interfaces.first() {
        None => Finding::ok(CHECK, "no network interface is up except the loopback"),
        Some((name, mtu)) if *mtu < LEAST_MTU => {
            let found = format!("{name} has an MTU of {mtu} bytes; QUIC needs {LEAST_MTU}");
            Finding::bad(
                CHECK,
                found,
                format!("`ip link set {name} mtu 1280`, or use another network"),
            )
        }
        Some((name, mtu)) => {
            Finding::ok(CHECK, format!("the smallest MTU is {mtu} bytes ({name})"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    fn addr() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 2377))
    }

    fn taken() -> io::Result<()> {
        Err(io::ErrorKind::AddrInUse.into())
    }

    #[test]
    fn a_port_in_use_is_fine_only_if_the_daemon_runs() {
        let verdict = |running, bound| port(addr(), running, bound).verdict;
        assert_eq!((verdict(true, taken()), verdict(false, taken())), (Verdict::Ok, Verdict::Bad));
        assert_eq!((verdict(true, Ok(())), verdict(false, Ok(()))), (Verdict::Bad, Verdict::Ok));
        let foreign = port(addr(), false, Err(io::ErrorKind::AddrNotAvailable.into()));
        assert!(foreign.fix.contains("--listen-addr of this machine"), "{foreign:?}");
    }

    #[test]
    fn a_tunnel_counts_while_it_is_switched_on() {
        assert!(is_switched_on("0x11043") && is_switched_on("0x1"));
        assert!(!is_switched_on("0x1002") && !is_switched_on(""));
    }

    #[test]
    fn the_narrowest_interface_counts() {
        let all = [("wg0".to_owned(), 1200), ("eth0".to_owned(), 1500)];
        assert!(mtu(&all).fix.contains("ip link set wg0 mtu 1280"), "{:?}", mtu(&all));
        assert_eq!(mtu(&all[1..]).verdict, Verdict::Ok);
        assert_eq!(mtu(&[]).verdict, Verdict::Ok);
    }
}
