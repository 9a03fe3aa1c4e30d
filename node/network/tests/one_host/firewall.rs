//! Host firewalls that drop the packets of containers, and the commands that let those packets pass.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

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

/// The rules of Docker, with the rule that ends its chain before version 28.
const DOCKER: &str = "
table ip filter {
  chain DOCKER-USER { counter return; }
  chain FORWARD { type filter hook forward priority 0; policy drop; jump DOCKER-USER; }
}
";

#[test]
fn the_node_keeps_its_own_rules_in_the_chain_of_docker() {
    if !is_able() || !has(Path::new(NFT)) {
        return;
    }
    let host = Host::new("k");
    let machine = Machine::beside(&host);
    let _server = machine.within(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).unwrap());
    let container = host.container(&[]);
    let interface = host.interface();
    let wait_until = |is_open: bool| {
        let began = Instant::now();
        while host.within(|| closed_firewalls(&interface).unwrap()).is_empty() != is_open {
            assert!(began.elapsed() < PATIENCE, "open: {is_open}");
            std::thread::yield_now();
        }
    };
    let flush = "flush chain ip filter DOCKER-USER\n";
    for rules in [DOCKER, flush] {
        run(&host, "nft -f -", rules);
        wait_until(true);
        let to = SocketAddr::from((OTHER, PORT));
        assert!(container.within(|| TcpStream::connect_timeout(&to, PATIENCE).is_ok()));
        run(&host, "test $(nft list chain ip filter DOCKER-USER | grep -c accept) = 2", "");
    }
    // The rules would bypass ufw, so the node removes them.
    run(&host, "nft add chain ip filter ufw-user-forward", "");
    wait_until(false);
}
