//! Tests of LANs: multicast, broadcast, and routes through another container.
//!
//! To show that a datagram does not arrive, a test sends a second datagram after it. The second datagram must then
//! be the first to arrive.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use swarm_model::id::TaskId;
use swarm_network::topology::LocalTask;

use super::PATIENCE;
use super::firewall::NFT;
use super::host::{BACK, Container, Host, SHOP, id};
use super::names::ask;
use super::servers::{Behaviour, answers};

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 1, 2, 3);
/// An address outside of the cluster's networks.
const FOREIGN: &str = "192.0.2.1";

/// A host on which both networks are LANs.
fn host(name: &str) -> Host {
    let host = Host::new(name);
    host.change(|topology| topology.lans = [id(SHOP), id(BACK)].into());
    host
}

fn router(host: &Host, network: u8) -> Container {
    host.container_like(network, LocalTask { is_router: true, ..LocalTask::default() })
}

/// Runs a command in the network of a container.
fn run(container: &Container, line: &str) {
    let status = container.within(|| Command::new("sh").args(["-c", line]).status().unwrap());
    assert!(status.success(), "{line}");
}

/// A socket on port 99 that has joined [`GROUP`].
fn server(container: &Container) -> UdpSocket {
    let socket = container.within(|| UdpSocket::bind("0.0.0.0:99").unwrap());
    socket.join_multicast_v4(&GROUP, &Ipv4Addr::UNSPECIFIED).unwrap();
    socket.set_multicast_loop_v4(false).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket
}

/// Sends a datagram to port 99. Its text is the destination.
fn send(container: &Container, from: &str, to: &str) {
    let socket = container.within(|| UdpSocket::bind((from, 0)).unwrap());
    socket.set_broadcast(true).unwrap();
    socket.send_to(to.as_bytes(), (to, 99)).unwrap();
}

/// The next datagram must have this source and destination.
#[track_caller]
fn receives(socket: &UdpSocket, from: &str, to: &str) {
    let mut text = [0; 32];
    let (length, source) = socket.recv_from(&mut text).expect(to);
    let text = String::from_utf8_lossy(&text[..length]);
    assert_eq!((source.ip().to_string().as_str(), &*text), (from, to));
}

#[test(needs(NETWORKS, MACHINES))]
fn multicast_and_broadcast_reach_the_lan_and_nothing_else() {
    let mut host = host("b");
    let [sender, one, two] = [(); 3].map(|()| host.container_in(SHOP, &[]));
    let [other, beside_other] = [(); 2].map(|()| host.container_in(BACK, &[]));
    let [at_one, at_two, at_other] = [&one, &two, &other].map(server);
    let at_host = host.within(|| UdpSocket::bind("0.0.0.0:99").unwrap());
    at_host.set_read_timeout(Some(PATIENCE)).unwrap();
    host.restart();
    // A container cannot use the address of a neighbour, of another network, or of the outside.
    for forged in ["10.77.1.200", "10.78.1.5", FOREIGN] {
        run(&sender, &format!("ip address add {forged} dev eth0"));
        send(&sender, forged, "239.1.2.3");
    }
    send(&sender, "10.77.1.1", "10.78.15.255");
    for to in ["239.1.2.3", "255.255.255.255", "10.77.15.255"] {
        send(&sender, "0.0.0.0", to);
        receives(&at_one, "10.77.1.1", to);
        receives(&at_two, "10.77.1.1", to);
    }
    send(&beside_other, "0.0.0.0", "239.1.2.3");
    receives(&at_other, "10.78.1.5", "239.1.2.3");
    host.within(|| UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"own", "127.0.0.1:99").unwrap());
    receives(&at_host, "127.0.0.1", "own");

    // A container that has left the network gets nothing more, even while it still has its interface.
    host.change(|topology| drop(topology.tasks.remove(&TaskId::from_raw(3))));
    send(&sender, "0.0.0.0", "239.1.2.3");
    receives(&at_one, "10.77.1.1", "239.1.2.3");
    send(&two, "0.0.0.0", "127.0.0.1");
    receives(&at_two, "127.0.0.1", "127.0.0.1");

    // An ordinary network carries no multicast.
    host.change(|topology| topology.lans.clear());
    send(&sender, "0.0.0.0", "239.1.2.3");
    send(&sender, "0.0.0.0", "10.77.1.2");
    receives(&at_one, "10.77.1.1", "10.77.1.2");
}

#[test(needs(NETWORKS, MACHINES))]
fn a_router_connects_its_lan_with_a_network_behind_it() {
    let host = host("v");
    let (client, vpn) = (host.container_in(BACK, &[]), router(&host, BACK));
    // The far end of a tunnel, which fits smaller packets than the LAN.
    let far = host.container_in(SHOP, &[]);
    run(
        &vpn,
        &format!("ip link add tunnel mtu 1000 type veth peer name tunnel netns {}", far.pid()),
    );
    run(&vpn, "ip address add 192.0.2.2/24 dev tunnel && ip link set tunnel up");
    run(&far, "ip address add 192.0.2.1/24 dev tunnel && ip link set tunnel up");
    run(&far, "ip route add 10.78.0.0/20 via 192.0.2.2 advmss 1380");
    run(&client, "ip route add 192.0.2.0/24 via 10.78.1.2");
    let listener = far.within(|| TcpListener::bind("0.0.0.0:80").unwrap());
    let to: SocketAddr = "192.0.2.1:80".parse().unwrap();
    let mut stream = client.within(|| TcpStream::connect_timeout(&to, PATIENCE).unwrap());
    let (mut accepted, from) = listener.accept().unwrap();
    assert_eq!(from.ip(), Ipv4Addr::new(10, 78, 1, 1));
    // The data only arrive if the router's "fragmentation needed" reaches the client.
    stream.write_all(&[7; 1300]).unwrap();
    accepted.set_read_timeout(Some(PATIENCE)).unwrap();
    accepted.read_exact(&mut [0; 1300]).unwrap();
}

#[test(needs(NETWORKS, MACHINES))]
fn routes_through_containers_open_no_other_network_and_no_loopback_address() {
    let host = host("w");
    let (client, vpn) = (host.container_in(SHOP, &[]), router(&host, SHOP));
    let plain = host.container_in(SHOP, &[]);
    let (other, other_vpn) = (host.container_in(BACK, &[]), router(&host, BACK));
    let [at_client, at_vpn, at_other, at_other_vpn] =
        [&client, &vpn, &other, &other_vpn].map(server);

    // Only a router sends with a foreign source, and only into its own LAN. It cannot pose as a container or as
    // the node.
    run(&vpn, &format!("ip address add {FOREIGN} dev eth0"));
    send(&vpn, FOREIGN, "10.78.1.4");
    send(&other_vpn, "0.0.0.0", "10.78.1.4");
    receives(&at_other, "10.78.1.5", "10.78.1.4");
    for forged in ["10.77.1.3", "10.78.1.4", "169.254.1.2"] {
        run(&vpn, &format!("ip address add {forged} dev eth0"));
        send(&vpn, forged, "10.77.1.1");
    }
    for (container, address) in [(&plain, "192.0.2.3"), (&other_vpn, "192.0.2.5")] {
        run(container, &format!("ip address add {address} dev eth0"));
        send(container, address, "10.77.1.1");
    }
    send(&vpn, FOREIGN, "10.77.1.1");
    receives(&at_client, FOREIGN, "10.77.1.1");

    // A router only gets packets for foreign addresses, even if it has the others itself.
    for to in ["10.78.1.4", "169.254.1.2", "127.0.0.9", FOREIGN] {
        run(&client, &format!("ip route add {to} via 10.77.1.2 table local"));
        send(&client, "10.77.1.1", to);
    }
    receives(&at_vpn, "10.77.1.1", FOREIGN);

    // The router of another LAN is no next hop, even for a container that knows its MAC address.
    run(&client, "ip neighbour add 10.77.1.99 lladdr 02:53:0a:4e:01:05 dev eth0");
    run(&client, "ip route add 192.0.2.5 via 10.77.1.99");
    send(&client, "0.0.0.0", "192.0.2.5");
    send(&other, "0.0.0.0", "10.78.1.5");
    receives(&at_other_vpn, "10.78.1.4", "10.78.1.5");
}

#[test(needs(NETWORKS, MACHINES))]
fn only_a_router_of_the_same_lan_can_answer_for_an_outside_dns_server() {
    const SERVER: &str = "10.5.1.1";
    /// The last bytes of the addresses in the two answers.
    const TRUE: u8 = 9;
    const FORGED: u8 = 66;
    let host = host("d");
    let add = ["-n", host.name(), "address", "add", SERVER, "dev", "lo"];
    assert!(Command::new("ip").args(add).status().unwrap().success());
    let asker = host.container_in(SHOP, &[SERVER]);
    let (plain, vpn) = (host.container_in(SHOP, &[]), router(&host, SHOP));
    let (_other, other_vpn) = (host.container_in(BACK, &[]), router(&host, BACK));
    for (neighbour, expected) in [(&plain, TRUE), (&other_vpn, TRUE), (&vpn, FORGED)] {
        run(neighbour, &format!("ip address add {SERVER} dev eth0"));
        let bind = || UdpSocket::bind((SERVER, 53)).unwrap();
        let (server, forger) = (host.within(bind), neighbour.within(bind));
        server.set_read_timeout(Some(PATIENCE)).unwrap();
        thread::scope(|scope| {
            let asked = scope.spawn(|| ask(&asker, "example.test"));
            let mut query = [0; 512];
            let (length, from) = server.recv_from(&mut query).unwrap();
            // The neighbour knows the query and its port, which address translation keeps.
            let answer = answers(&query[..length], Behaviour::Good).remove(0);
            let mut forged = answer.clone();
            *forged.last_mut().unwrap() = FORGED;
            forger.send_to(&forged, ("10.77.1.1", from.port())).unwrap();
            server.send_to(&answer, from).unwrap();
            assert_eq!(asked.join().unwrap(), (0, expected));
        });
    }
}

#[track_caller]
fn wait_until(is_done: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_done() {
        assert!(began.elapsed() < PATIENCE);
        thread::sleep(Duration::from_millis(20));
    }
}

#[test(needs(NETWORKS, MACHINES, NFT))]
fn a_lan_works_after_the_kernel_has_refused_its_table_for_a_while() {
    let (host, home) = (host("e"), tempfile::tempdir().unwrap());
    let nft = |line: &str| {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", host.interface())).args(["--", NFT, line]);
        command.env("HOME", home.path());
        command
    };
    // No other process can change a table that has an owner. The table disappears when its owner exits.
    let mut owner = nft("-i").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut input = owner.stdin.take().unwrap();
    input.write_all(b"add table netdev swarm { flags owner; }\n").unwrap();
    wait_until(|| nft("list table netdev swarm").output().unwrap().status.success());
    let [sender, receiver] = [(); 2].map(|()| host.container_in(SHOP, &[]));
    let problems = host.problems();
    assert!(problems.iter().any(|it| it.contains("no multicast")), "{problems:?}");

    drop(input);
    owner.wait().unwrap();
    wait_until(|| host.problems().is_empty());
    let at_receiver = server(&receiver);
    send(&sender, "0.0.0.0", "239.1.2.3");
    receives(&at_receiver, "10.77.1.1", "239.1.2.3");
}
