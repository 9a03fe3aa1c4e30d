//! Tests the firewall rules that protect the host from containers and from neighbours, which are other machines on
//! the host's network.

use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use swarm_network::control::{Request, Response};

use crate::hosts::{Host, PATIENCE, Plan, eventually, exchange_keys, on, run, two_hosts};
use crate::outsider::Outsider;
use crate::sockets::{Place, ip, receives};

#[test(needs(SITE))]
fn containers_reach_no_loopback_address_of_their_host_and_no_closed_port_by_broadcast() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    let mut topology = plan.topology(&a, &b, &[]);
    topology.closed.own.insert(2377);
    a.set(topology);
    let host = Place::named(&a.name);
    let (mesh, program) = (host.socket("0.0.0.0:2377"), host.socket("0.0.0.0:99"));
    let client = Place::container(&mut a, plan.tasks[0]).socket("0.0.0.0:0");
    client.send_to(b"to all", "10.99.0.255:2377").unwrap();
    // Containers cannot add this route. The test adds it in order to check the host's second line of defence.
    ip(&a.inside(), "route add 127.0.0.5 via 169.254.1.2 dev host onlink table local");
    let router = Place::named(&a.inside()).socket("0.0.0.0:0");
    router.send_to(b"to loopback", "127.0.0.5:99").unwrap();
    client.send_to(b"to the host", "10.99.0.1:99").unwrap();
    receives(&program, "to the host");
    host.socket("0.0.0.0:0").send_to(b"from a node", "10.99.0.1:2377").unwrap();
    receives(&mesh, "from a node");
}

#[test(needs(SITE))]
fn programs_of_other_hosts_are_reached_through_the_hosts_network_and_never_through_the_overlay() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[2]);
    exchange_keys([&a, &b]);
    let program = Place::named(&b.name).socket("0.0.0.0:99");
    let server = Place::container(&mut b, plan.tasks[2]).socket("0.0.0.0:80");
    let container = Place::container(&mut a, plan.tasks[0]);
    // No address of the network leads to the other host: not a task's, not a service's, and not an unused one.
    let client = container.socket("0.0.0.0:0");
    for in_network in ["10.77.0.3:99", "10.77.0.200:99", "10.77.0.99:99"] {
        client.send_to(in_network.as_bytes(), in_network).unwrap();
    }
    client.send_to(b"through the overlay", "10.77.0.3:80").unwrap();
    receives(&server, "through the overlay");
    // The other host sees the address of the container's host, as for any program of that host.
    client.send_to(b"through the host", "10.99.0.2:99").unwrap();
    assert_eq!(receives(&program, "through the host").ip(), a.address);

    // An internal network only has the overlay.
    let mut internal = plan.topology(&a, &b, &[2]);
    internal.networks.values_mut().for_each(|network| network.is_internal = true);
    a.set(internal);
    let client = container.socket("0.0.0.0:0");
    client.send_to(b"from an internal network", "10.99.0.2:99").unwrap();
    client.send_to(b"the overlay still works", "10.77.0.3:80").unwrap();
    receives(&server, "the overlay still works");
    Place::named(&a.name).socket("0.0.0.0:0").send_to(b"from a node", "10.99.0.2:99").unwrap();
    receives(&program, "from a node");
}

#[test(needs(SITE))]
fn neighbours_reach_containers_only_through_ports_of_the_host_from_the_moment_they_exist() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    let outsider = Outsider::new(&a);
    let client = outsider.socket(5000);
    // The port is not reserved, so a program on the host can keep it bound during the whole test.
    let program = Place::named(&a.name).socket("0.0.0.0:81");
    let mut open = plan.topology(&a, &b, &[0]);
    open.ports.iter_mut().for_each(|port| port.is_reserved = false);
    let mut closed = open.clone();
    closed.ports.clear();
    a.set(closed.clone());
    let server = Place::container(&mut a, plan.tasks[0]).socket("0.0.0.0:80");
    // The host's conntrack entry remembers where this client's datagrams went. They must still reach the new
    // destination each time the port is published or unpublished.
    let to_program = |text: &str| {
        client.send_to(text.as_bytes(), "10.98.0.1:81").unwrap();
        receives(&program, text);
    };
    to_program("before");
    a.set(open);
    let route = run("ip", &["-n", &a.name, "-4", "route", "show", "dev", &a.inside()]).stdout;
    let behind = String::from_utf8(route).unwrap().split(' ').next().unwrap().to_owned();
    for direct in [format!("{behind}:81"), "10.77.0.1:80".to_owned()] {
        client.send_to(direct.as_bytes(), &direct).unwrap();
    }
    client.send_to(b"published", "10.98.0.1:81").unwrap();
    receives(&server, "published");
    a.set(closed);
    to_program("afterwards");
}

#[test(needs(SITE))]
fn a_port_that_is_bound_to_an_address_answers_at_no_other() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    let outsider = Outsider::new(&a);
    let mut topology = plan.topology(&a, &b, &[0]);
    for port in &mut topology.ports {
        port.addresses = vec![[127, 0, 0, 1].into(), [10, 99, 0, 1].into()];
    }
    a.set(topology);
    let server = Place::container(&mut a, plan.tasks[0]).socket("0.0.0.0:80");
    // The neighbour's loopback interface is down, so it sends packets for loopback addresses to its router.
    let neighbour = Place::named(&format!("{}o", a.name));
    neighbour.run(|| std::fs::write("/proc/sys/net/ipv4/conf/door/route_localnet", "1").unwrap());
    let client = outsider.socket(5000);
    for closed in ["127.0.0.1:81", "10.98.0.1:81"] {
        client.send_to(closed.as_bytes(), closed).unwrap();
    }
    client.send_to(b"bound", "10.99.0.1:81").unwrap();
    receives(&server, "bound");
    Place::named(&a.name).socket("0.0.0.0:0").send_to(b"own", "127.0.0.1:81").unwrap();
    receives(&server, "own");
}

#[test(needs(SITE))]
fn the_port_for_frames_is_never_published() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let plan = Plan::new();
    a.set(plan.topology(&a, &b, &[2]));
    let mut of_b = plan.topology(&b, &a, &[2]);
    of_b.ports[1].published = 2378;
    b.set(of_b);
    exchange_keys([&a, &b]);
    let server = Place::container(&mut b, plan.tasks[2]).socket("0.0.0.0:80");
    let client = Place::container(&mut a, plan.tasks[0]).socket("0.0.0.0:0");
    client.send_to(b"no frame", "10.77.0.3:80").unwrap();
    receives(&server, "no frame");
    assert_eq!(b.status().taken_ports.iter().map(|it| it.port).collect::<Vec<_>>(), [2378]);
}

#[test(needs(SITE, NFT))]
fn no_container_starts_without_the_rules_that_isolate_it() {
    let home = tempfile::tempdir().unwrap();
    let [a, b] = two_hosts(home.path());
    let plan = Plan::new();
    // Create a table with the `owner` flag. While this `nft` process runs, the kernel refuses the data plane's
    // changes to that table.
    let nft = || on(&a.inside(), "nft".as_ref());
    let mut owner = nft().arg("-i").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut commands = owner.stdin.take().unwrap();
    commands.write_all(b"add table ip swarm { flags owner; }\n").unwrap();
    eventually("the table", || {
        let tables = nft().args(["list", "tables"]).output().unwrap().stdout;
        if tables.is_empty() { Err("there is none".to_owned()) } else { Ok(()) }
    });
    let set = Request::Set(Box::new(plan.topology(&a, &b, &[])));
    let response = a.client.ask(&set, PATIENCE).unwrap();
    assert!(matches!(&response, Response::Done(problems) if !problems.is_empty()), "{response:?}");
    let start = || a.asks(plan.tasks[0], &["echo", "started"]);
    assert!(start().contains("cannot isolate containers: set the firewall rules of containers"));
    drop(commands);
    owner.wait().unwrap();
    eventually("the rules", || match start() {
        said if said == "started\n" => Ok(()),
        said => Err(said),
    });
}

#[test(needs(SITE))]
fn a_data_plane_without_tun_devices_names_the_missing_feature() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, _b] = two_hosts(home.path());
    a.client.ask(&Request::End, PATIENCE).unwrap();
    a.plane.wait().unwrap();
    // An empty directory hides the device, only from this process.
    let mut plane = on(&a.name, Path::new("unshare"));
    plane.args(["--mount", "--", "sh", "-c", r#"mount -t tmpfs none /dev/net && exec "$0" "$@""#]);
    plane.arg(crate::hosts::program()).arg(swarm_network::ARGUMENT).arg(&a.dir);
    plane.arg(a.node.to_string()).arg(format!("{}:2378", a.address));
    assert!(!plane.stdin(Stdio::null()).status().unwrap().success());
    let failure = a.dir.join(swarm_network::FAILURE);
    let why = std::fs::read_to_string(&failure).unwrap();
    assert!(why.contains("lacks TUN devices (CONFIG_TUN), so this node only runs tasks"), "{why}");
    // The failed start has not damaged the network.
    std::fs::remove_file(failure).unwrap();
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
}

#[test(needs(SITE))]
fn a_second_data_plane_does_not_wait_forever_and_ends_on_sigterm() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, _b] = two_hosts(home.path());
    assert!(swarm_network::is_running(&a.dir));
    let [mut ended, mut waiting] =
        [(); 2].map(|()| Host::start_plane(&a.name, a.address, a.node, &a.dir));
    // The process has set up its signals once it has the lock's file open.
    let has_lock_open = || {
        let files = std::fs::read_dir(format!("/proc/{}/fd", ended.id())).unwrap();
        files.flatten().any(|fd| std::fs::read_link(fd.path()).is_ok_and(|to| to.ends_with("lock")))
    };
    let holds = |it: bool| if it { Ok(()) } else { Err("not yet".to_owned()) };
    eventually("the second data plane waits for the lock", || holds(has_lock_open()));
    let pid = rustix::process::Pid::from_child(&ended);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    eventually("SIGTERM ends it", || holds(ended.try_wait().unwrap().is_some()));
    assert_eq!(ended.wait().unwrap().code(), None, "it ended by the signal");
    eventually("the third data plane gives up", || holds(waiting.try_wait().unwrap().is_some()));
    a.client.ask(&Request::End, PATIENCE).unwrap();
    a.plane.wait().unwrap();
    assert!(!swarm_network::is_running(&a.dir));
}

#[test(needs(SITE))]
fn sigterm_ends_a_data_plane_after_its_last_container() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[1, 2]);
    let (client, server) = (plan.tasks[0], plan.tasks[1]);
    a.serves(server, "one");
    let answers = |host: &Host| {
        eventually("the server answers", || match host.gets(client, server.1) {
            answer if answer.starts_with("one") => Ok(()),
            answer => Err(answer),
        });
    };
    answers(&a);
    let pid = rustix::process::Pid::from_child(&a.plane);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    // A new client needs the data plane for its interface.
    answers(&a);
    a.children[0].kill().unwrap();
    let status = eventually("it exits", || a.plane.try_wait().unwrap().ok_or_else(String::new));
    assert!(status.success(), "{status}");
}
