//! Published ports, balancing methods, and the cleanup of kernel state.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use swarm_model::endpoint::Balance;
use swarm_model::id::ObjectId;
use swarm_model::port::Protocol;
use swarm_network::Change;
use swarm_network::control::{Request, Response};
use swarm_network::topology::{Network, PublishedPort};

use crate::hosts::{
    Host, PATIENCE, Plan, eventually, exchange_keys, network, on, program, two_hosts,
};
use crate::outsider::Outsider;
use crate::sockets::{Place, receives};

#[test(needs(SITE))]
fn a_port_of_each_host_leads_to_all_tasks_which_see_the_client() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let plan = Plan::new();
    plan.set([&a, &b], &[1, 2]);
    exchange_keys([&a, &b]);
    let [client, local, remote, _] = plan.tasks[..] else { panic!() };
    a.serves(local, "one");
    b.serves(remote, "two");
    for how in ["ask", "ask-udp"] {
        for text in ["one", "two"] {
            let expected = format!("{text} for {}", Outsider::ADDRESS);
            outsider.expect(how, "10.98.0.1:81", |answer| answer == expected);
        }
    }
    // The outside client can reach only the published port 81. All other ports and addresses are closed.
    for closed in ["10.98.0.1:80", "10.98.0.1:8080", "10.77.0.2:80", "10.77.0.3:80"] {
        assert_eq!(outsider.asks("ask", closed), "", "{closed}");
    }
    // Programs of the hosts are clients, too.
    let own = on(&b.name, &program()).args(["ask", "127.0.0.1:81"]).output().unwrap();
    assert!(String::from_utf8_lossy(&own.stdout).contains(" for 169.254."), "{own:?}");
    let program = program().display().to_string();
    for address in ["10.99.0.1:81", "10.99.0.2:81"] {
        let inside = a.asks(client, &[&program, "ask", address]);
        assert!(inside.contains(" for "), "{address}: {inside}");
    }

    plan.set([&a, &b], &[]);
    assert_eq!(outsider.asks("ask", "10.98.0.1:81"), "", "the port has no tasks");
}

#[test(needs(SITE))]
fn each_way_of_balancing_chooses_its_task() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, mut b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let mut plan = Plan::new();
    plan.set([&a, &b], &[1, 2]);
    exchange_keys([&a, &b]);
    a.serves(plan.tasks[1], "one");
    b.serves(plan.tasks[2], "two");
    for text in ["one", "two"] {
        outsider.expect("ask", "10.98.0.1:81", |answer| answer.starts_with(text));
    }
    let client = plan.tasks[0];
    for (balance, from) in [(Balance::Near, "one"), (Balance::Client, "")] {
        plan.balance = balance;
        plan.set([&a, &b], &[1, 2]);
        let first = outsider.asks("ask", "10.98.0.1:81");
        assert!(first.starts_with(from) && !first.is_empty(), "{first}");
        let inside = a.gets(client, plan.virtual_address);
        for _ in 0..10 {
            assert_eq!(outsider.asks("ask", "10.98.0.1:81"), first, "{balance:?}");
            assert_eq!(a.gets(client, plan.virtual_address), inside, "{balance:?}");
        }
    }

    // A client that keeps sending datagrams is moved to another task after its current task has ended.
    plan.balance = Balance::Random;
    plan.set([&a, &b], &[2]);
    let mut asking = outsider.client("ask-udp", "10.98.0.1:81");
    let (mut questions, answers) = (asking.stdin.take().unwrap(), asking.stdout.take().unwrap());
    let mut answers = BufReader::new(answers).lines();
    let mut ask = || {
        questions.write_all(b"\n").unwrap();
        answers.next().unwrap().unwrap()
    };
    assert!(ask().starts_with("two"));
    let before = plan.topology(&a, &b, &[2]);
    plan.end(2);
    let change = Change::between(&before, &plan.topology(&a, &b, &[0, 1])).unwrap();
    a.serves(plan.tasks[0], "one");
    a.client.ask(&Request::Change(Box::new(change)), PATIENCE).unwrap();
    eventually("another task", || match ask() {
        answer if answer.starts_with("one") => Ok(()),
        answer => Err(answer),
    });
    asking.kill().and_then(|()| asking.wait()).unwrap();
}

#[test(needs(SITE))]
fn a_stopping_task_cannot_draw_its_udp_client_back() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let plan = Plan::new();
    // The published port has the number of the tasks' port, which masquerading would keep.
    let [before, mut after] = [0, 1].map(|serving| {
        let mut topology = plan.topology(&a, &b, &[serving]);
        topology.ports.iter_mut().for_each(|port| port.published = 80);
        topology
    });
    a.set(before.clone());
    let [old, new] = [0, 1].map(|at| Place::container(&mut a, plan.tasks[at]).socket("0.0.0.0:80"));
    let client = outsider.socket(5000);
    client.send_to(b"first", "10.98.0.1:80").unwrap();
    let from = receives(&old, "first");
    old.send_to(b"stream", from).unwrap();
    receives(&client, "stream");

    after.stopping.insert(plan.tasks[0].1, 300);
    let change = Change::between(&before, &after).unwrap();
    a.client.ask(&Request::Change(Box::new(change)), PATIENCE).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    eventually("the stream ends", || {
        old.send_to(b"stream", from).unwrap();
        client.recv(&mut [0; 8]).map_or(Ok(()), |_| Err("it still arrives".to_owned()))
    });
    client.send_to(b"second", "10.98.0.1:80").unwrap();
    receives(&new, "second");
}

#[test(needs(SITE))]
fn a_client_leaves_an_ended_task_that_has_sent_first() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let mut plan = Plan::new();
    let topology = |plan: &Plan, a: &Host, serving| {
        let mut topology = plan.topology(a, &b, &[serving]);
        topology.ports.iter_mut().for_each(|port| port.published = 80);
        topology
    };
    a.set(topology(&plan, &a, 0));
    let [old, new] = [0, 1].map(|at| Place::container(&mut a, plan.tasks[at]).socket("0.0.0.0:80"));
    let client = outsider.socket(5000);
    old.send_to(b"hello", client.local_addr().unwrap()).unwrap();
    let server = receives(&client, "hello");
    assert_eq!(server.port(), 80);

    plan.end(0);
    a.set(topology(&plan, &a, 1));
    new.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    eventually("the other task", || {
        client.send_to(b"again", server).unwrap();
        new.recv(&mut [0; 8]).map_err(|error| error.to_string())
    });
}

#[test(needs(SITE))]
fn a_change_that_overfills_a_map_replaces_the_table() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let plan = Plan::new();
    let mut before = plan.topology(&a, &b, &[1]);
    let port = before.ports[0].clone();
    before.ports.push(PublishedPort { published: 82, targets: Vec::new(), ..port.clone() });
    a.set(before.clone());
    a.serves(plan.tasks[1], "one");
    outsider.expect("ask", "10.98.0.1:81", |answer| answer.starts_with("one"));

    // With `Balance::Client`, a port adds 1024 hash buckets to an nftables map. These buckets alone fill the map's
    // capacity. The map already has other elements, so the change overflows it.
    let mut after = before.clone();
    let balance = Balance::Client;
    *after.ports.last_mut().unwrap() = PublishedPort { published: 82, balance, ..port };
    let change = Change::between(&before, &after).unwrap();
    let changed = a.client.ask(&Request::Change(Box::new(change)), PATIENCE).unwrap();
    assert!(matches!(changed, Response::Done(problems) if problems.is_empty()));
    assert!(outsider.asks("ask", "10.98.0.1:82").starts_with("one"));
}

#[test(needs(SITE))]
fn rules_come_back_and_ports_of_other_programs_are_left_alone() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let plan = Plan::new();
    let mut other = on(&a.name, &program()).args(["serve", "81", "other"]).spawn().unwrap();
    outsider.expect("ask", "10.98.0.1:81", |answer| answer.starts_with("other"));
    plan.set([&a, &b], &[1]);
    a.serves(plan.tasks[1], "one");
    assert!(
        outsider.asks("ask", "10.98.0.1:81").starts_with("other"),
        "the program keeps its port"
    );
    let taken = a.status().taken_ports;
    let both = taken.iter().map(|it| (it.protocol, it.port, it.process)).collect::<Vec<_>>();
    let process = Some(other.id());
    assert_eq!(both, [(Protocol::Tcp, 81, process), (Protocol::Udp, 81, process)]);
    assert_eq!(taken[0].program.as_deref(), Some("data_plane"));
    other.kill().and_then(|()| other.wait()).unwrap();
    outsider.expect("ask", "10.98.0.1:81", |answer| answer.starts_with("one"));
    eventually("both ports are free", || match a.status().taken_ports {
        taken if taken.is_empty() => Ok(()),
        taken => Err(format!("{taken:?}")),
    });
    let late = on(&a.name, &program()).args(["serve", "81", "late"]).output().unwrap();
    assert!(!late.status.success(), "the port is reserved");

    // An administrator removes all rules of the host.
    let nft = Command::new("nft").arg("--version").output();
    if nft.is_ok_and(|found| found.status.success()) {
        let nft = |words: &str| {
            let output = on(&a.name, Path::new("nft")).args(words.split(' ')).output().unwrap();
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        };
        let table = a.inside();
        // While the data plane loads this many tasks, it does not watch the host's rules for changes. It must
        // resume watching afterwards, in order to notice the removal below.
        let mut large = plan.topology(&a, &b, &[1]);
        large.remote.extend((0..1500).map(|at| (Ipv4Addr::from(0x0a4f_0000 + at), b.node)));
        a.set(large);
        for what in ["flush ruleset", &format!("flush table ip {table}")] {
            nft(what).unwrap();
            outsider.expect("ask", "10.98.0.1:81", |answer| answer.starts_with("one"));
            // The guard chain must come back too. Without it, the host would also forward packets that are not for
            // containers.
            eventually("the guard", || nft(&format!("list chain ip {table}-guard guard")));
        }
    }
}

#[test(needs(SITE))]
fn a_task_reaches_itself_through_its_service() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let plan = Plan::new();
    plan.set([&a, &b], &[0]);
    let task = Place::container(&mut a, plan.tasks[0]);
    let (client, server) = (task.socket("0.0.0.0:0"), task.socket("0.0.0.0:80"));
    client.send_to(b"question", (plan.virtual_address, 80)).unwrap();
    server.send_to(b"answer", receives(&server, "question")).unwrap();
    assert_eq!(receives(&client, "answer").ip(), plan.virtual_address);
}

#[test(needs(SITE, NFT))]
fn two_hundred_services_leave_nothing_behind() {
    let home = tempfile::tempdir().unwrap();
    let [a, b] = two_hosts(home.path());
    let plan = Plan::new();
    let inside = a.inside();
    let state = || {
        let show = |network: &str, words: &str| {
            let words = words.split(' ').collect::<Vec<_>>();
            let output = on(network, Path::new(words[0])).args(&words[1..]).output().unwrap();
            String::from_utf8_lossy(&output.stdout).into_owned()
        };
        // Leave IPv6 out of the comparison: the host's own IPv6 addresses change state a while after the start.
        let parts = ["-br link", "-4 addr", "-4 route show table all", "-4 rule", "-4 neigh"];
        let parts = parts.map(|part| format!("ip {part}"));
        let parts = parts.iter().map(String::as_str).chain(["nft list ruleset"]);
        let both = [&a.name, &inside].map(|network| {
            parts.clone().map(|part| (part.to_owned(), show(network, part))).collect::<Vec<_>>()
        });
        both.concat()
    };
    plan.set([&a, &b], &[]);
    let before = state();
    let mut many = plan.topology(&a, &b, &[1]);
    for number in 0..200_u8 {
        let network = many.networks[&network()].clone();
        let mut services = network.services.clone();
        services.values_mut().next().unwrap().address = Some(Ipv4Addr::new(10, 78, number, 2));
        let subnet = format!("10.78.{number}.0/24").parse().unwrap();
        let id = ObjectId::from_raw(100 + u128::from(number));
        many.networks.insert(id, Network { subnet, services, ..network });
        let port = PublishedPort { published: 1000 + u16::from(number), ..many.ports[0].clone() };
        many.ports.push(port);
        let task = Ipv4Addr::new(10, 78, number, 3);
        many.remote.insert(task, b.node);
    }
    let set = a.client.ask(&Request::Set(Box::new(many)), PATIENCE).unwrap();
    assert!(matches!(set, Response::Done(problems) if problems.is_empty()));
    assert_ne!(state(), before);
    plan.set([&a, &b], &[]);
    for (after, before) in state().into_iter().zip(before) {
        assert_eq!(after, before);
    }
}
