//! The paths between hosts, and what a data plane changes on its own host.

use std::io::Read as _;
use std::net::{TcpListener, TcpStream};
use std::thread;

use swarm_network::control::{PeerStatus, Request, Response};

use crate::hosts::{
    BUSYBOX, Host, PATIENCE, Plan, eventually, exchange_keys, on, program, run, two_hosts,
};
use crate::outsider::Outsider;
use crate::sockets::{Place, ip, receives};

/// Measures the path from one host to the other.
fn path(from: &Host, to: &Host) -> PeerStatus {
    match from.client.ask(&Request::Measure, PATIENCE).unwrap() {
        Response::Status(status) => status.peers[&to.node],
        other => panic!("{other:?}"),
    }
}

/// Sets the size of the largest packet that a host accepts on its link. The other host is not told about the
/// limit.
fn narrow(host: &Host, mtu: &str) {
    run("ip", &["-n", &host.name, "link", "set", "wire", "mtu", mtu]);
}

#[test(needs(SITE))]
fn large_packets_pass_a_path_that_only_takes_smaller_ones() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    // Without this setting, offloading would merge the packets of one connection into one large packet on the
    // link.
    for host in [&a, &b] {
        run("ip", &["-n", &host.name, "link", "set", "wire", "gso_max_segs", "1"]);
    }
    let plan = Plan::new();
    plan.set([&a, &b], &[1]);
    exchange_keys([&a, &b]);
    let [_, server, client, _] = plan.tasks[..] else { panic!() };
    let text = "text ".repeat(20_000);
    a.serves(server, &text);
    let answer = format!("{text} for {}", client.1);
    let passes = || match b.gets(client, server.1) {
        got if got == answer => Ok(()),
        got => Err(format!("{} bytes of {}", got.len(), answer.len())),
    };
    eventually("a transfer with an MTU of 1500", passes);
    eventually("the path MTU", || match (path(&a, &b).mtu, path(&b, &a).mtu) {
        (Some(1500), Some(1500)) => Ok(()),
        both => Err(format!("{both:?}")),
    });

    // The link still carries packets of the size that the mesh needs, and silently drops larger packets.
    narrow(&b, "1310");
    eventually("a transfer with a smaller MTU", passes);
    eventually("the path MTU", || match path(&a, &b).mtu {
        Some(1300) => Ok(()),
        mtu => Err(format!("{mtu:?}")),
    });
    // Large datagrams with "don't fragment" are refused, so their sender learns the path MTU. Other large
    // datagrams are fragmented.
    b.serves(client, "");
    let ping = [BUSYBOX, "ping", "-c", "5", "-A", "-W", "1", "-s", "1380", &client.1.to_string()];
    eventually("large datagrams", || {
        let printed = a.asks(plan.tasks[0], &ping);
        if printed.contains("bytes from") { Ok(()) } else { Err(printed) }
    });
}

#[test(needs(SITE))]
fn a_host_that_does_not_answer_gets_no_new_connections() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[1, 2]);
    exchange_keys([&a, &b]);
    let [client, local, remote, _] = plan.tasks[..] else { panic!() };
    a.serves(local, "one");
    b.serves(remote, "two");
    let reaches = |expected: &str| {
        let answer = a.gets(client, plan.virtual_address);
        if answer.starts_with(expected) { Ok(()) } else { Err(answer) }
    };
    eventually("the other host", || reaches("two"));
    assert!(path(&a, &b).round_trip_us.is_some_and(|time| time > 0));

    run("ip", &["-n", &b.name, "link", "set", "wire", "down"]);
    eventually("all connections lead to this host", || (0..20).try_for_each(|_| reaches("one")));
    assert!(path(&a, &b).is_silent);

    run("ip", &["-n", &b.name, "link", "set", "wire", "up"]);
    eventually("the other host is back", || reaches("two"));
    assert!(!path(&a, &b).is_silent);
}

#[test(needs(SITE))]
fn a_measurement_without_an_answer_has_no_round_trip() {
    let home = tempfile::tempdir().unwrap();
    let [a, b] = two_hosts(home.path());
    Plan::new().set([&a, &b], &[]);
    exchange_keys([&a, &b]);
    eventually("an answer", || path(&a, &b).round_trip_us.ok_or_else(String::new));
    run("ip", &["-n", &b.name, "link", "set", "wire", "down"]);
    assert_eq!(path(&a, &b).round_trip_us, None);
}

#[test(needs(SITE))]
fn connection_attempts_to_a_dead_host_move_to_another_task() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[1, 2]);
    exchange_keys([&a, &b]);
    let [client, local] = [0, 1].map(|at| Place::container(&mut a, plan.tasks[at]));
    let _server = local.run(|| TcpListener::bind("0.0.0.0:80").unwrap());
    run("ip", &["-n", &b.name, "link", "set", "wire", "down"]);
    // About half of the connections first go to the other host, whose task stays in the topology.
    let connect =
        || TcpStream::connect_timeout(&(plan.virtual_address, 80).into(), PATIENCE).unwrap();
    thread::scope(|scope| (0..20).for_each(|_| drop(scope.spawn(|| client.run(connect)))));
    assert!(path(&a, &b).is_silent);
}

#[test(needs(SITE))]
fn a_host_routes_for_containers_and_otherwise_only_if_its_owner_wants_that() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let sysctl = |script: &str| {
        let output = on(&a.name, BUSYBOX.as_ref()).args(["sh", "-c", script]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    // Turn forwarding off, because a new namespace inherits the settings of this machine.
    sysctl("echo 0 >/proc/sys/net/ipv4/ip_forward");
    let neighbour = Outsider::new(&a);
    run("ip", &["-n", &b.name, "route", "add", "10.98.0.0/24", "via", "10.99.0.1"]);
    let plan = Plan::new();
    plan.set([&a, &b], &[1]);
    let server = on(&b.name, &program()).args(["serve", "99", "outside"]).spawn().unwrap();
    a.children.push(server);
    let ask = program().display().to_string();
    let container = || a.asks(plan.tasks[0], &[&ask, "ask", "10.99.0.2:99"]);
    let machine = || neighbour.asks("ask", "10.99.0.2:99");
    let expect = |what: &str, attempt: &dyn Fn() -> String, expected: &str| {
        eventually(what, || match attempt() {
            got if got == expected => Ok(()),
            got => Err(got),
        });
    };
    expect("a container reaches the outside", &container, "outside for 10.99.0.1");
    assert_eq!(
        (machine(), sysctl("cat /proc/sys/net/ipv4/ip_forward")),
        (String::new(), "0".into())
    );

    sysctl("echo 1 >/proc/sys/net/ipv4/ip_forward");
    expect("routing with ip_forward=1", &machine, &format!("outside for {}", Outsider::ADDRESS));
    expect("a container with ip_forward=1", &container, "outside for 10.99.0.1");
    sysctl("echo 0 >/proc/sys/net/ipv4/ip_forward");
    expect("a container with ip_forward=0", &container, "outside for 10.99.0.1");
    assert_eq!(machine(), "");

    a.client.ask(&Request::Remove, PATIENCE).unwrap();
    assert_eq!(sysctl("cat /proc/sys/net/ipv4/conf/wire/forwarding"), "0");
}

#[test(needs(SITE))]
fn a_data_plane_ends_when_its_interface_is_removed() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, _b] = two_hosts(home.path());
    let watch = a.client.watch(PATIENCE).unwrap();
    let inside = a.inside();
    run("ip", &["-n", &inside, "link", "del", "overlay"]);
    (&watch).read_to_end(&mut Vec::new()).expect("the connection closes when the data plane exits");
    assert!(!a.plane.wait().unwrap().success());
    let why = std::fs::read_to_string(a.dir.join(swarm_network::FAILURE)).unwrap();
    assert!(why.contains("interface overlay"), "{why}");
    std::fs::remove_file(a.dir.join(swarm_network::FAILURE)).unwrap();
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
}

#[test(needs(SITE))]
fn interfaces_get_their_state_addresses_and_routes_back() {
    let home = tempfile::tempdir().unwrap();
    let [a, mut b] = two_hosts(home.path());
    let (outsider, plan, inside) = (Outsider::new(&a), Plan::new(), a.inside());
    plan.set([&a, &b], &[2]);
    exchange_keys([&a, &b]);
    b.serves(plan.tasks[2], "two");
    for (network, damage) in [
        (&a.name, format!("link set {inside} down")),
        (&a.name, format!("route flush dev {inside}")),
        (&a.name, format!("address flush dev {inside}")),
        (&inside, "link set host down".to_owned()),
        (&inside, "link set overlay down".to_owned()),
        (&b.inside(), "link set ingress down".to_owned()),
    ] {
        ip(network, &damage);
        outsider.expect("ask", "10.98.0.1:81", |answer| answer.starts_with("two"));
    }
}

#[test(needs(SITE))]
fn a_flow_to_a_published_port_continues_after_the_link_to_the_host_is_removed() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let (outsider, plan) = (Outsider::new(&a), Plan::new());
    plan.set([&a, &b], &[1]);
    let server = Place::container(&mut a, plan.tasks[1]).socket("0.0.0.0:80");
    let client = outsider.socket(5000);
    let exchange = || {
        client.send_to(b"question", "10.98.0.1:81").unwrap();
        server.send_to(b"answer", receives(&server, "question")).unwrap();
        receives(&client, "answer");
    };
    exchange();
    ip(&a.name, &format!("link del {}", a.inside()));
    a.plane.wait().unwrap();
    std::fs::remove_file(a.dir.join(swarm_network::FAILURE)).unwrap();
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
    plan.set([&a, &b], &[1]);
    exchange();
}
