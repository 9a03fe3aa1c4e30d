//! Host firewalls that drop the packets of containers, and the commands that let those packets pass.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use swarm_network::requirements::closed_firewalls;

use super::PATIENCE;
use super::host::{Host, has, is_able};
use super::machine::{Machine, OTHER};

const NFT: &str = "/usr/sbin/nft";
/// A dropped packet gets no reply, so a packet counts as dropped after this timeout.
const DROPPED_AFTER: Duration = Duration::from_millis(300);
const PORT: u16 = 80;

/// Three firewalls. Only the first one drops the packets of containers. The second has rules that accept those
/// packets, and the third accepts all packets.
const RULES: &str = r#"
table inet strict {
  chain forward { type filter hook forward priority 0; policy drop; }
}
table ip open {
  chain forward {
    type filter hook forward priority 1; policy drop;
    iifname "swarm-*" accept
    oifname "swarm-*" accept
  }
}
table ip careless {
  chain forward { type filter hook forward priority 2; policy accept; }
}
"#;

/// Runs a script in the network of the host.
fn run(host: &Host, script: &str, input: &str) {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/{}", host.name())).args(["--", "sh", "-c", script]);
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "{script}");
}

#[test]
fn the_command_for_a_closed_firewall_lets_containers_connect() {
    if !is_able() || !has(Path::new(NFT)) {
        return;
    }
    let host = Host::new("f");
    let machine = Machine::beside(&host);
    let _server = machine.within(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).unwrap());
    let container = host.container(&[]);
    let connects = |within| {
        let to = SocketAddr::from((OTHER, PORT));
        container.within(|| TcpStream::connect_timeout(&to, within).is_ok())
    };
    let interface = host.interface();
    let closed = || host.within(|| closed_firewalls(&interface).unwrap());
    assert!(closed().is_empty() && connects(PATIENCE));

    run(&host, "nft -f -", RULES);
    assert!(!connects(DROPPED_AFTER));
    let firewalls = closed();
    let names: Vec<&str> = firewalls.iter().map(|firewall| firewall.name()).collect();
    assert_eq!(names, ["inet strict forward"]);

    run(&host, &firewalls[0].remedy(&interface), "");
    assert!(closed().is_empty() && connects(PATIENCE));

    // A rule can close a chain, too. No packet reaches the rule that follows it.
    let rules = "add rule ip careless forward counter reject\n\
                 add rule ip careless forward iifname \"swarm-*\" accept\n";
    run(&host, "nft -f -", rules);
    assert!(!connects(DROPPED_AFTER));
    run(&host, &closed()[0].remedy(&interface), "");
    assert!(closed().is_empty() && connects(PATIENCE));
}
