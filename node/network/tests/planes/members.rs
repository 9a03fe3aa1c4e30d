//! Tests of the packets that other nodes can send, and of the connections that enter through other nodes.

use swarm_network::control::Request;

use crate::hosts::{Host, PATIENCE, Plan, eventually, exchange_keys, third_host, two_hosts};
use crate::outsider::Outsider;
use crate::sockets::{Place, ip, receives};

#[test(needs(SITE))]
fn a_member_cannot_answer_for_the_outside_or_use_addresses_of_networks() {
    let home = tempfile::tempdir().unwrap();
    let [mut a, b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let plan = Plan::new();
    plan.set([&a, &b], &[0]);
    exchange_keys([&a, &b]);
    let container = Place::container(&mut a, plan.tasks[0]);
    let (client, server) = (container.socket("0.0.0.0:5000"), container.socket("0.0.0.0:80"));
    let outside = outsider.socket(54);
    client.send_to(b"question", outside.local_addr().unwrap()).unwrap();
    let asker = receives(&outside, "question");

    // The forged packets come from the network namespace that connects the containers of host `b`. The rules of
    // `b` do not filter the packets of programs that run in that namespace.
    let forge = |address: &str, to: &str, text: &str| {
        ip(&b.inside(), &format!("address add {address}/32 dev lo"));
        let socket = Place::named(&b.inside()).socket(&format!("{address}:54"));
        socket.send_to(text.as_bytes(), to).unwrap();
    };
    forge(Outsider::ADDRESS, "10.77.0.1:5000", "forged answer");
    for address in ["10.77.0.200", "10.77.0.99", "10.77.0.2", "127.0.0.11"] {
        forge(address, "10.77.0.1:80", address);
    }
    forge("10.98.0.10", "10.77.0.1:80", "a client");
    receives(&server, "a client");
    outside.send_to(b"answer", asker).unwrap();
    receives(&client, "answer");
    client.send_to(b"it still leads here", outside.local_addr().unwrap()).unwrap();
    receives(&outside, "it still leads here");
}

#[test(needs(SITE))]
fn a_client_can_use_one_port_for_two_nodes() {
    let home = tempfile::tempdir().unwrap();
    let [a, mut b] = two_hosts(home.path());
    let c = third_host(&b, home.path());
    // Both outside clients have the same address.
    let outsiders = [&a, &c].map(Outsider::new);
    let plan = Plan::new();
    let mut of_b = plan.topology(&b, &a, &[2]);
    of_b.peers.insert(c.node, (c.address, 2378).into());
    b.set(of_b);
    for entry in [&a, &c] {
        entry.set(plan.topology(entry, &b, &[2]));
        exchange_keys([entry, &b]);
    }
    let server = Place::container(&mut b, plan.tasks[2]).socket("0.0.0.0:80");
    let clients = outsiders.each_ref().map(|outsider| outsider.socket(5000));
    let texts = ["through the first", "through the third"];
    let senders = [0, 1].map(|at| {
        clients[at].send_to(texts[at].as_bytes(), "10.98.0.1:81").unwrap();
        receives(&server, texts[at])
    });
    for ((client, text), sender) in clients.iter().zip(texts).zip(senders) {
        assert_eq!(sender.ip().to_string(), Outsider::ADDRESS);
        server.send_to(text.as_bytes(), sender).unwrap();
        receives(client, text);
    }
}

#[test(needs(SITE))]
fn answers_return_through_their_node_after_the_data_plane_was_replaced() {
    let home = tempfile::tempdir().unwrap();
    let [a, mut b] = two_hosts(home.path());
    let outsider = Outsider::new(&a);
    let plan = Plan::new();
    plan.set([&a, &b], &[2]);
    exchange_keys([&a, &b]);
    let server = Place::container(&mut b, plan.tasks[2]).socket("0.0.0.0:80");
    let client = outsider.socket(5000);
    client.send_to(b"question", "10.98.0.1:81").unwrap();
    let asker = receives(&server, "question");
    b.client.ask(&Request::End, PATIENCE).unwrap();
    b.plane.wait().unwrap();
    b.plane = Host::start_plane(&b.name, b.address, b.node, &b.dir);
    b.wait_for_plane();
    plan.set([&a, &b], &[2]);
    exchange_keys([&b, &a]);
    // The kernel takes a moment to notice that the device has a reader again.
    client.set_read_timeout(Some(PATIENCE / 600)).unwrap();
    eventually("the answer", || {
        server.send_to(b"answer", asker).unwrap();
        client.recv(&mut [0; 8]).map_err(|error| error.to_string())
    });
}
