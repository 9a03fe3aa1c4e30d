//! Containers on two hosts that talk to each other.

use std::net::Ipv4Addr;
use std::path::Path;

use swarm_model::id::TaskId;
use swarm_network::control::Request;

use crate::hosts::{
    BUSYBOX, Host, PATIENCE, Plan, eventually, exchange_keys, network, on, program, two_hosts,
};
use crate::ipv6::prints;
use crate::sockets::Place;

/// Checks that a program in the host's own network namespace cannot get an interface. The interface would replace
/// the host's routes.
fn refuses_interface(host: &Host, client: (TaskId, Ipv4Addr)) {
    let mut misplaced = on(&host.name, &program());
    misplaced.arg("run").arg(&host.dir).arg(client.0.to_string());
    misplaced.arg(format!("{}={}", network(), client.1)).args(["--", BUSYBOX, "true"]);
    let output = misplaced.output().unwrap();
    let why = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && why.contains("namespace of its own"), "{why}");
}

#[test(needs(SITE))]
fn containers_of_two_hosts_reach_each_other_by_name() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[1, 2]);
    exchange_keys([&a, &b]);
    let [client, local, remote, far_client] = plan.tasks[..] else { panic!() };
    a.serves(local, "one");
    b.serves(remote, "two");
    // Retry until the expected answer arrives: the servers need time to start, and the virtual address picks a
    // task at random.
    let expect = |host: &Host, task, server, expected: &str| {
        eventually(&format!("{server}: {expected}"), || match host.gets(task, server) {
            answer if answer == expected => Ok(()),
            answer => Err(answer),
        });
    };
    // Connect by task address: on the same host, and between the hosts in both directions.
    expect(&a, client, local.1, "one for 10.77.0.1");
    expect(&a, client, remote.1, "two for 10.77.0.1");
    expect(&b, far_client, local.1, "one for 10.77.0.4");

    expect(&a, client, plan.virtual_address, "one for 10.77.0.1");
    expect(&a, client, plan.virtual_address, "two for 10.77.0.1");
    let look_up = |name: &str| a.asks(client, &[BUSYBOX, "nslookup", name, "127.0.0.11"]);
    for name in ["web", "site", "web.shop", "web.swarm.internal", "WEB"] {
        let answer = look_up(name);
        assert!(answer.contains(&plan.virtual_address.to_string()), "{name}: {answer}");
    }
    let answer = look_up("tasks.web");
    assert!(answer.contains("10.77.0.2") && answer.contains("10.77.0.3"), "{answer}");
    assert!(look_up("web.2").contains("10.77.0.2"));

    refuses_interface(&a, client);

    // A client on one host connects to a published port of the other host. The task sees the client's address.
    let outside = |host: &Host, server: &str| {
        let output = on(&host.name, &program()).args(["ask", server]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    assert_eq!(outside(&a, "10.99.0.2:8080"), "two for 10.99.0.1");
    assert!(outside(&b, "127.0.0.1:8080").starts_with("two for 169.254."));
    // The containers' own addresses cannot be reached from the outside.
    assert_eq!(outside(&a, "10.77.0.3:80"), "");
    // Containers reach the outside, with their host's address as the source.
    let server = on(&b.name, &program()).args(["serve", "99", "host"]).spawn();
    b.children.push(server.unwrap());
    let ask = [&*program().display().to_string(), "ask", "10.99.0.2:99"].map(str::to_owned);
    let ask: Vec<&str> = ask.iter().map(String::as_str).collect();
    eventually("the outside", || match a.asks(client, &ask) {
        answer if answer == "host for 10.99.0.1" => Ok(()),
        answer => Err(answer),
    });

    // A task that is gone gets no connections.
    plan.set([&a, &b], &[2]);
    for _ in 0..10 {
        assert_eq!(a.gets(client, plan.virtual_address), "two for 10.77.0.1");
    }
    let traffic = a.status().peers[&b.node];
    assert!(traffic.sent_bytes > 0 && traffic.received_bytes > 0 && traffic.refused_frames == 0);

    // A new data plane takes over with new keys. It also resets kernel settings that would break the network, such
    // as `arp_ignore` below.
    a.client.ask(&Request::End, PATIENCE).unwrap();
    a.plane.wait().unwrap();
    let inside = a.inside();
    let in_network = |script: &str| {
        let output = on(&inside, Path::new(BUSYBOX)).args(["sh", "-c", script]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    // Hosts with virtual addresses on their loopback interface have this setting, and new namespaces inherit it.
    in_network("echo 8 >/proc/sys/net/ipv4/conf/all/arp_ignore");
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
    plan.set([&a, &b], &[1, 2]);
    exchange_keys([&a, &b]);
    expect(&a, client, plan.virtual_address, "two for 10.77.0.1");
    expect(&a, client, plan.virtual_address, "one for 10.77.0.1");
    assert_eq!(in_network("cat /proc/net/if_inet6"), "", "no interface has an IPv6 address");
}

#[test(needs(SITE))]
fn an_interface_is_removed_with_or_without_the_data_plane() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let mut plan = Plan::new();
    // Use unique task ids, because tests that run at the same time use the default ids of `Plan`.
    let unique = |number: u128| TaskId::from_raw(u128::from(std::process::id()) << 16 | number);
    (plan.tasks[0].0, plan.tasks[1].0) = (unique(1), unique(2));
    plan.set([&a, &b], &[]);
    let places = [0, 1].map(|at| Place::container(&mut a, plan.tasks[at]));
    let have_interfaces = || places.each_ref().map(|it| prints(it, "ip link").contains("eth0"));
    a.client.detach(unique(1)).unwrap();
    assert_eq!(have_interfaces(), [false, true]);
    a.plane.kill().and_then(|()| a.plane.wait()).unwrap();
    for _again in 0..2 {
        a.client.detach(unique(2)).unwrap();
        assert_eq!(have_interfaces(), [false, false]);
    }
    a.plane = Host::start_plane(&a.name, a.address, a.node, &a.dir);
    a.wait_for_plane();
}
