//! Networks with IPv6: what containers reach, and what they do not reach.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::thread;

use swarm_model::id::{ClusterId, ObjectId, TaskId};
use swarm_network::Change;
use swarm_network::control::{Request, Response};
use swarm_network::ipv6::{Ipv6, Prefix};
use swarm_network::topology::{LocalTask, Network, PublishedPort, Topology, numbered};

use crate::hosts::{
    BUSYBOX, Host, PATIENCE, Plan, eventually, exchange_keys, network, on, program, two_hosts,
};
use crate::sockets::{Place, ip, receives};

/// Each network is identified by the second byte of its addresses. `SHOP` and `OTHER` have IPv6. Tasks 1 and 2 of
/// a network are on the first host, 3 and 4 on the second.
pub(crate) const SHOP: u8 = 77;
const OTHER: u8 = 78;
pub(crate) const PLAIN: u8 = 79;
/// The last bytes of two virtual addresses in `SHOP`. `WEB` is the service, and `BALANCER` is a balancer that
/// forwards port 81 to the service's tasks.
const WEB: u8 = 200;
const BALANCER: u8 = 201;

pub(crate) fn prefix() -> Prefix {
    Prefix::of(ClusterId::from_raw(6))
}

pub(crate) fn task(network: u8, number: u8) -> (TaskId, Ipv4Addr) {
    let id = u128::from(network - SHOP) << 8 | u128::from(number);
    (TaskId::from_raw(id), Ipv4Addr::new(10, network, 0, number))
}

pub(crate) fn address(network: u8, number: u8) -> Ipv6Addr {
    prefix().address(task(network, number).1)
}

/// The topology for `host`, with all three networks. `serving` holds the positions of the service's tasks in
/// [`Plan::tasks`].
pub(crate) fn topology(plan: &Plan, host: &Host, other: &Host, serving: &[usize]) -> Topology {
    let mut topology = plan.topology(host, other, serving);
    for number in [OTHER, PLAIN] {
        let id = ObjectId::from_raw(number.into());
        let subnet = format!("10.{number}.0.0/24").parse().unwrap();
        let (name, services) = (format!("net{number}"), numbered([]));
        let shop = topology.networks[&network()].clone();
        topology.networks.insert(id, Network { name, subnet, services, ..shop });
        let is_first = host.address < other.address;
        let [(own, address), (_, remote)] =
            if is_first { [1, 3] } else { [3, 1] }.map(|it| task(number, it));
        let local = LocalTask { addresses: [(id, address)].into(), ..LocalTask::default() };
        topology.tasks.insert(own, local);
        topology.remote.insert(remote, other.node);
    }
    let targets = serving.iter().map(|at| SocketAddrV4::new(plan.tasks[*at].1, 80)).collect();
    let forward = PublishedPort { targets, ..topology.ports[0].clone() };
    topology.forwards.insert(task(SHOP, BALANCER).1, vec![forward]);
    let networks = [SHOP, OTHER].map(|number| ObjectId::from_raw(number.into())).into();
    Topology { ipv6: Some(Ipv6 { prefix: prefix(), networks }), ..topology }
}

pub(crate) fn set([a, b]: [&Host; 2], serving: &[usize]) {
    for (host, other) in [(a, b), (b, a)] {
        host.set(topology(&Plan::new(), host, other, serving));
    }
}

pub(crate) fn hosts(home: &Path, serving: &[usize]) -> [Host; 2] {
    let [a, b] = two_hosts(home);
    set([&a, &b], serving);
    exchange_keys([&a, &b]);
    [a, b]
}

pub(crate) fn listen(place: &Place) -> TcpListener {
    place.run(|| TcpListener::bind("[::]:80").unwrap())
}

pub(crate) fn connect(from: &Place, to: Ipv6Addr, port: u16) -> io::Result<TcpStream> {
    from.run(|| TcpStream::connect_timeout(&(to, port).into(), PATIENCE))
}

/// Sends 300,000 bytes and checks that they arrive. That is more than fits into one packet, even with segmentation
/// offload.
#[track_caller]
pub(crate) fn transfer(mut from: &TcpStream, mut to: &TcpStream) {
    let sent: Vec<u8> = (0..251).cycle().take(300_000).collect();
    let mut received = vec![0; sent.len()];
    to.set_read_timeout(Some(PATIENCE)).unwrap();
    from.set_write_timeout(Some(PATIENCE)).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| from.write_all(&sent).unwrap());
        to.read_exact(&mut received).unwrap();
    });
    assert!(sent == received);
}

/// Runs a command in a network namespace, and returns its output.
pub(crate) fn prints(place: &Place, line: &str) -> String {
    let output = place.run(|| Command::new("sh").args(["-c", line]).output().unwrap());
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test(needs(SITE))]
fn containers_reach_tasks_and_virtual_addresses_with_ipv6() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = hosts(home.path(), &[2]);
    let [client, near] = [1, 2].map(|number| Place::container(&mut a, task(SHOP, number)));
    let far = Place::container(&mut b, task(SHOP, 3));
    let [at_near, at_far] = [&near, &far].map(listen);
    let reaches = |from: &Place, to: u8, port: u16, server: &TcpListener| {
        let stream = connect(from, address(SHOP, to), port).unwrap();
        let (accepted, source) = server.accept().unwrap();
        transfer(&stream, &accepted);
        transfer(&accepted, &stream);
        (stream, accepted, source.ip())
    };
    for (to, port, server) in
        [(2, 80, &at_near), (3, 80, &at_far), (WEB, 80, &at_far), (BALANCER, 81, &at_far)]
    {
        assert_eq!(reaches(&client, to, port, server).2, address(SHOP, 1), "{to}");
    }
    // A task reaches itself through its service.
    reaches(&far, WEB, 80, &at_far);
    let look_up = |name: &str| prints(&client, &format!("{BUSYBOX} nslookup {name} 127.0.0.11"));
    let answer = look_up("web");
    assert!(answer.contains(&address(SHOP, WEB).to_string()), "{answer}");
    let answer = look_up(&address(SHOP, 3).to_string());
    assert!(answer.contains("web.3.shop.swarm.internal"), "{answer}");

    // Addresses and connections remain when another data plane takes over.
    let (stream, accepted, _) = reaches(&client, WEB, 80, &at_far);
    a.client.ask(&Request::End, PATIENCE).unwrap();
    a.plane.wait().unwrap();
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
    set([&a, &b], &[2]);
    exchange_keys([&a, &b]);
    transfer(&stream, &accepted);

    // When a task ends, its connections are reset, and its UDP clients move to another task.
    let [asking, old, new] = [&client, &far, &near].map(|place| place.socket("[::]:80"));
    asking.send_to(b"first", (address(SHOP, WEB), 80)).unwrap();
    receives(&old, "first");
    let mut plan = Plan::new();
    let before = topology(&plan, &a, &b, &[2]);
    plan.end(2);
    let change = Change::between(&before, &topology(&plan, &a, &b, &[1])).unwrap();
    let done = a.client.ask(&Request::Change(Box::new(change)), PATIENCE).unwrap();
    assert!(matches!(&done, Response::Done(problems) if problems.is_empty()), "{done:?}");
    (&stream).write_all(b"anybody?").unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!((&stream).read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    reaches(&client, WEB, 80, &at_near);
    new.set_read_timeout(Some(PATIENCE / 600)).unwrap();
    eventually("the other task", || {
        asking.send_to(b"next", (address(SHOP, WEB), 80)).unwrap();
        new.recv(&mut [0; 8]).map_err(|error| error.to_string())
    });
}

#[test(needs(SITE))]
fn ipv6_leads_to_no_other_network_and_not_to_the_host() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = hosts(home.path(), &[2]);
    let [near, stranger, plain] =
        [(SHOP, 2), (OTHER, 1), (PLAIN, 1)].map(|(of, it)| Place::container(&mut a, task(of, it)));
    let [far, friend] = [SHOP, OTHER].map(|of| Place::container(&mut b, task(of, 3)));
    let (host, router) = (Place::named(&a.name), Place::named(&a.inside()));
    ip(&a.name, "address add fd00:99::1/64 dev wire nodad");
    let _servers = [&near, &far, &friend, &plain, &host, &router].map(listen);
    let refusal = |to| connect(&stranger, to, 80).unwrap_err().kind();
    let gateway = prefix().address([169, 254, 1, 1].into());
    connect(&stranger, address(OTHER, 3), 80).unwrap();
    assert_eq!(refusal(address(OTHER, 9)), ErrorKind::ConnectionRefused);
    assert_eq!(refusal(gateway), ErrorKind::ConnectionRefused);
    for to in [address(PLAIN, 1), "fd00:99::1".parse().unwrap()] {
        assert_eq!(refusal(to), ErrorKind::ConnectionRefused, "{to}");
    }
    for to in [2, 3, WEB] {
        assert_eq!(refusal(address(SHOP, to)), ErrorKind::ConnectionRefused, "{to}");
    }
    // A container with the capability NET_ADMIN can add addresses.
    let with_address = |place: &Place, from: Ipv6Addr| {
        assert_eq!(prints(place, &format!("ip address add {from}/128 dev eth0 nodad")), "");
        let scope = prints(place, "ip -o link show eth0");
        place.socket(&format!("[{from}%{}]:0", scope.split(':').next().unwrap()))
    };
    let all = [&near, &far, &friend, &plain, &host, &router].map(|it| it.socket("[::]:54"));
    let [a_task, its_task] = [(SHOP, 1), (OTHER, 2)].map(|(of, number)| address(of, number));
    let foreign = Prefix::of(ClusterId::from_raw(7)).address(task(OTHER, 1).1);
    let forged = [a_task, address(SHOP, 4), its_task, foreign, "fe80::9".parse().unwrap()];
    let own = stranger.socket(&format!("[{}]:0", address(OTHER, 1)));
    let shop = [2, 3, WEB].map(|number| address(SHOP, number));
    let others = ["fd00:99::1", "fe80::1", "ff02::1", "ff02::2"].map(|it| it.parse().unwrap());
    let closed = || shop.into_iter().chain(others).chain([address(PLAIN, 1), gateway]);
    for to in closed() {
        own.send_to(b"own address", (to, 54)).unwrap();
    }
    for from in forged {
        let socket = with_address(&stranger, from);
        for to in closed().chain([address(OTHER, 3)]) {
            socket.send_to(from.to_string().as_bytes(), (to, 54)).unwrap();
        }
    }
    // A task cannot use the address of a neighbour in its own network either.
    with_address(&near, a_task).send_to(b"a neighbour", (address(SHOP, 3), 54)).unwrap();
    // Simulate a compromised node: send from `router`, the network namespace that connects the first host's
    // containers. Packets that start there bypass that host's rules.
    for from in [address(SHOP, 4), address(SHOP, WEB), address(OTHER, 1)] {
        ip(&a.inside(), &format!("address add {from}/128 dev lo nodad"));
        let socket = router.socket(&format!("[{from}]:0"));
        socket.send_to(b"a member", (address(SHOP, 3), 54)).unwrap();
    }
    let last = near.socket(&format!("[{}]:0", address(SHOP, 2)));
    last.send_to(b"allowed", (address(SHOP, 3), 54)).unwrap();
    receives(&all[1], "allowed");
    for socket in &all {
        socket.set_nonblocking(true).unwrap();
        let mut text = [0; 64];
        let length = socket.recv(&mut text).unwrap_or_default();
        assert_eq!(String::from_utf8_lossy(&text[..length]), "");
    }
    assert_eq!(
        b.status().peers[&a.node].refused_frames,
        2,
        "the data plane refuses two packets of the compromised node, and nftables drops the third"
    );
    assert_eq!(prints(&plain, "ip -6 address show scope global"), "");
    assert_eq!(prints(&router, "ip -6 address show scope link"), "");
    assert_eq!(prints(&host, &format!("ip -6 address show dev {}", a.inside())), "");
}

#[test(needs(SITE))]
fn large_ipv6_packets_pass_a_path_with_an_mtu_of_1280() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    for host in [&a, &b] {
        ip(&host.name, "link set wire mtu 1280 gso_max_segs 1");
    }
    set([&a, &b], &[2]);
    exchange_keys([&a, &b]);
    eventually("the path MTU", || match a.client.ask(&Request::Measure, PATIENCE).unwrap() {
        Response::Status(status) if status.peers[&b.node].mtu == Some(1280) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let client = Place::container(&mut a, task(SHOP, 1));
    let server = Place::container(&mut b, task(SHOP, 3));
    let fragmented = || prints(&Place::named(&a.name), "grep ^Ip: /proc/net/snmp | cut -d' ' -f20");
    let before = fragmented();
    assert!(before.starts_with("FragCreates\n"), "{before}");
    let (sender, receiver) = (client.socket("[::]:0"), server.socket("[::]:80"));
    let arrives = |sender: &UdpSocket, to: Ipv6Addr, length: usize| {
        let (sent, mut received): (Vec<u8>, _) =
            ((0..251).cycle().take(length).collect(), [0; 9000]);
        sender.send_to(&sent, (to, 80)).unwrap();
        let length = receiver.recv(&mut received).unwrap();
        assert!(received[..length] == sent, "{length} bytes instead of {}", sent.len());
    };
    for to in [address(SHOP, 3), address(SHOP, WEB)] {
        // With its headers, the first datagram is a packet of exactly 1,280 bytes. The container splits the second
        // datagram into fragments of up to 1,420 bytes.
        arrives(&sender, to, 1232);
        arrives(&sender, to, 5000);
        sender.send_to(&[0; 1300], (to, 80)).unwrap();
        eventually("packet too big", || match prints(&client, &format!("ip route get {to}")) {
            route if route.contains("mtu 1280") => Ok(()),
            route => Err(route),
        });
        arrives(&sender, to, 1300);
    }
    let listener = listen(&server);
    transfer(&connect(&client, address(SHOP, WEB), 80).unwrap(), &listener.accept().unwrap().0);
    assert_eq!(fragmented(), before, "all frames fit into the path");
}

#[test(needs(SITE))]
fn ipv6_can_be_turned_on_and_off_while_containers_run() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let router = Place::named(&a.inside());
    let traces = || prints(&router, "ip -6 address; ip -6 route show table all; ip -6 neighbour");
    let plan = Plan::new();
    plan.set([&a, &b], &[2]);
    exchange_keys([&a, &b]);
    let old = [Place::container(&mut a, task(SHOP, 2)), Place::container(&mut b, task(SHOP, 3))];
    let _servers = old.each_ref().map(listen);
    assert_eq!(traces(), "");
    set([&a, &b], &[2]);
    let new = Place::container(&mut a, task(SHOP, 1));
    let reaches_with_ipv4 = || new.run(|| TcpStream::connect((plan.virtual_address, 80)).unwrap());
    // The older containers have no IPv6. A client learns that at once, and can use IPv4.
    for to in [2, 3, WEB] {
        let refusal = connect(&new, address(SHOP, to), 80).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused, "{to}");
    }
    reaches_with_ipv4();
    plan.set([&a, &b], &[2]);
    assert_eq!(traces(), "");
    reaches_with_ipv4();
}

#[test(needs(SITE))]
fn a_running_container_gains_and_loses_ipv6_with_a_network() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = hosts(home.path(), &[2]);
    let [moving, near] =
        [(PLAIN, 1), (SHOP, 2)].map(|(of, it)| Place::container(&mut a, task(of, it)));
    let [own_pid, other_pid] = [0, 1].map(|at: usize| a.children[at].id());
    let _servers = [&moving, &near].map(listen);
    // The topology already lists the first address of each network, so the rules allow these addresses.
    let all = topology(&Plan::new(), &a, &b, &[2]);
    let subnets: BTreeMap<_, _> = all.networks.iter().map(|(id, it)| (*id, it.subnet)).collect();
    let join = |pid: u32, networks: &[u8]| {
        let first = |of: &u8| (ObjectId::from_raw(u128::from(*of)), task(*of, 1).1);
        let addresses: BTreeMap<_, _> = networks.iter().map(first).collect();
        let process = (task(PLAIN, 1).0, pid);
        swarm_network::readdress(&a.inside(), process, &addresses, &subnets, &[], all.ipv6.as_ref())
    };
    let refusal = |from: &Place, to: u8| connect(from, address(SHOP, to), 80).unwrap_err().kind();
    join(own_pid, &[SHOP, OTHER, PLAIN]).unwrap();
    connect(&moving, address(SHOP, 2), 80).unwrap();
    connect(&near, address(SHOP, 1), 80).unwrap();
    moving.run(|| TcpStream::connect((task(SHOP, 2).1, 80)).unwrap());

    join(own_pid, &[OTHER, PLAIN]).unwrap();
    assert_eq!(refusal(&moving, 2), ErrorKind::ConnectionRefused);
    assert_eq!(refusal(&near, 1), ErrorKind::ConnectionRefused);
    connect(&moving, address(OTHER, 1), 80).unwrap();

    // A container leaves a network even if its interface cannot be changed. Here the change fails because
    // `other_pid` is a process of another container.
    join(own_pid, &[SHOP, PLAIN]).unwrap();
    connect(&near, address(SHOP, 1), 80).unwrap();
    join(other_pid, &[PLAIN]).unwrap_err();
    assert_eq!(refusal(&near, 1), ErrorKind::ConnectionRefused);
    let routes = prints(&Place::named(&a.inside()), "ip route");
    assert!(!routes.contains("10.77.0.1 "), "{routes}");

    // The default route disappears together with the last IPv6 address.
    join(own_pid, &[OTHER, PLAIN]).unwrap();
    join(own_pid, &[PLAIN]).unwrap();
    assert_eq!(prints(&moving, "ip -6 route show default"), "");
}

#[test(needs(SITE))]
fn a_kernel_without_ipv6_only_affects_the_networks_that_need_it() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    a.client.ask(&Request::End, PATIENCE).unwrap();
    a.plane.wait().unwrap();
    // A kernel without IPv6 lacks these settings, so a mount hides them. The mount is visible only to the data
    // plane.
    let script =
        r#"nsenter --net="/run/netns/$0" mount -t tmpfs none /proc/sys/net/ipv6 && exec "$@""#;
    let mut plane = on(&a.name, Path::new("unshare"));
    plane.args(["--mount", "sh", "-c", script, &a.inside()]).arg(program());
    plane.arg(swarm_network::ARGUMENT).arg(&a.dir).arg(a.node.to_string()).arg("10.99.0.1:2378");
    a.plane = plane.spawn().unwrap();
    a.wait_for_plane();
    let request = Request::Set(Box::new(topology(&Plan::new(), &a, &b, &[2])));
    let Response::Done(problems) = a.client.ask(&request, PATIENCE).unwrap() else { panic!() };
    assert!(
        matches!(&problems[..], [one] if one.contains("the kernel has no IPv6")),
        "{problems:?}"
    );
    let refusal = a.asks(task(SHOP, 1), &["echo", "runs"]);
    assert!(refusal.contains("the kernel has no IPv6"), "{refusal}");
    assert_eq!(a.asks(task(PLAIN, 1), &["echo", "runs"]), "runs\n");
    // The data plane has its own mount namespace, so it cannot unmount the network namespace for the test. Replace
    // this data plane with a normal one.
    a.client.ask(&Request::End, PATIENCE).unwrap();
    a.plane.wait().unwrap();
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
}
