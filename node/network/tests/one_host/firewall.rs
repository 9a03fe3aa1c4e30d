//! Host firewalls that drop the packets of containers, and the commands that let those packets pass.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use swarm_network::requirements::{HostFirewall, closed_firewalls};

use super::PATIENCE;
use super::host::Host;
use super::machine::{Machine, OTHER};

pub(super) const NFT: &str = "/usr/sbin/nft";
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

/// Runs `test` with an open host, a list of its closed firewalls, and a connection attempt of its container.
fn with_host(
    name: &str,
    test: impl Fn(&Host, &dyn Fn() -> Vec<HostFirewall>, &dyn Fn(Duration) -> bool),
) {
    let host = Host::new(name);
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
    test(&host, &closed, &connects);
}

#[test(needs(NETWORKS, MACHINES, NFT))]
fn the_command_for_a_closed_firewall_lets_containers_connect() {
    with_host("f", |host, closed, connects| {
        let interface = host.interface();
        run(host, "nft -f -", RULES);
        assert!(!connects(DROPPED_AFTER));
        let firewalls = closed();
        let names: Vec<&str> = firewalls.iter().map(|firewall| firewall.name()).collect();
        assert_eq!(names, ["inet strict forward"]);

        run(host, &firewalls[0].remedy(&interface), "");
        assert!(closed().is_empty() && connects(PATIENCE));

        // A rule can close a chain, too. No packet reaches the rule that follows it.
        let rules = "add rule ip careless forward counter reject\n\
                 add rule ip careless forward iifname \"swarm-*\" accept\n";
        run(host, "nft -f -", rules);
        assert!(!connects(DROPPED_AFTER));
        run(host, &closed()[0].remedy(&interface), "");
        assert!(closed().is_empty() && connects(PATIENCE));
    });
}

/// Many kernels have no support for these rules, which are outside of nftables.
#[test(needs(NETWORKS, MACHINES, Program("iptables-legacy"), Optional(&File("/proc/net/ip_tables_names"))))]
fn the_command_for_closed_legacy_rules_lets_containers_connect() {
    with_host("L", |host, closed, connects| {
        let interface = host.interface();
        run(host, "iptables-legacy -A FORWARD -p udp --dport 9 -j DROP", "");
        assert!(closed().is_empty() && connects(PATIENCE));
        run(host, "iptables-legacy -P FORWARD DROP", "");
        assert!(!connects(DROPPED_AFTER));
        run(host, &closed()[0].remedy(&interface), "");
        assert!(closed().is_empty() && connects(PATIENCE));
        run(host, "iptables-legacy -F && iptables-legacy -A FORWARD -j REJECT", "");
        run(host, &closed()[0].remedy(&interface), "");
        assert!(closed().is_empty() && connects(PATIENCE));
        // The other machine now stands for a container of Docker with an unpublished port.
        run(host, "iptables-legacy -F && iptables-legacy -N DOCKER", "");
        run(host, "iptables-legacy -A FORWARD -o wire -j DOCKER", "");
        run(host, &closed()[0].remedy(&interface), "");
        assert!(closed().is_empty() && !connects(DROPPED_AFTER));
        run(host, "iptables-legacy -F && iptables-legacy -N ufw-user-forward", "");
        assert_eq!(closed()[0].name(), "ufw");
        run(host, "iptables-legacy -A FORWARD -i swarm-+ -j ACCEPT", "");
        assert!(!closed().is_empty());
        run(host, "iptables-legacy -A FORWARD -o swarm-+ -j ACCEPT", "");
        assert!(closed().is_empty());
    });
}

/// The rules of Docker, without a bridge.
const DOCKER: &str = "
table ip filter {
  chain DOCKER-USER { counter return; }
  chain DOCKER { }
  chain FORWARD { type filter hook forward priority 0; policy drop; jump DOCKER-USER; }
}
";

#[test(needs(NETWORKS, MACHINES, NFT))]
fn beside_docker_the_node_overrules_only_the_policy() {
    let host = Host::new("k");
    let machine = Machine::beside(&host);
    let _server = machine.within(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).unwrap());
    let container = host.container(&[]);
    let connects = |within| {
        let to = SocketAddr::from((OTHER, PORT));
        container.within(|| TcpStream::connect_timeout(&to, within).is_ok())
    };
    // Changes the rules, and waits until `count` rules of the node end the chain.
    let change = |script: &str, input: &str, count: usize| {
        run(&host, script, input);
        let began = Instant::now();
        loop {
            let mut list = Command::new("nsenter");
            list.arg(format!("--net=/run/netns/{}", host.name()));
            let list = list.args(["--", NFT, "list chain ip filter FORWARD"]).output().unwrap();
            let list = String::from_utf8(list.stdout).unwrap();
            let is_own = |line: &&str| line.contains("beside Docker");
            let rules = || list.lines().filter(|line| line.trim() != "}").rev();
            if rules().take_while(is_own).count() == count
                && rules().filter(is_own).count() == count
            {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "{script} {input}: {list}");
        }
    };
    let nft = |rules: &str, count| change("nft -f -", &format!("{rules}\n"), count);
    nft(DOCKER, 2);
    assert!(connects(PATIENCE));
    assert!(host.within(|| closed_firewalls(&host.interface()).unwrap()).is_empty());

    // A rule of the administrator counts, also if it was added later.
    nft(&format!("add rule ip filter FORWARD ip daddr {OTHER} drop"), 2);
    assert!(!connects(DROPPED_AFTER));
    nft("flush chain ip filter FORWARD", 2);
    assert!(connects(PATIENCE));

    // The other machine now stands for a container of Docker, whose port is first closed and then published.
    nft("insert rule ip filter FORWARD oifname wire counter jump DOCKER", 3);
    assert!(!connects(DROPPED_AFTER));
    nft(&format!("add rule ip filter DOCKER tcp dport {PORT} accept"), 3);
    assert!(connects(PATIENCE));

    // The node recognises its rules after they were saved and loaded, and removes them when they are not needed.
    change("rules=$(nft list table ip filter) && nft \"delete table ip filter; $rules\"", "", 3);
    nft("add chain ip filter FORWARD { policy accept; }", 0);
    nft("add chain ip filter FORWARD { policy drop; }", 3);
    // The rules would bypass ufw.
    nft("add chain ip filter ufw-user-forward", 0);
}
