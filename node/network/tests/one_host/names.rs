//! Tests the containers' DNS server with clients and upstream servers that misbehave.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};

use super::PATIENCE;
use super::host::{BACK, Container, Host, SHOP};
use super::servers::{Behaviour, Upstream};

const SERVER: (&str, u16) = ("127.0.0.11", 53);

/// A DNS query for the IPv4 address of `name`. `number` is the first byte of the query id.
fn question(number: u8, name: &str) -> Vec<u8> {
    let mut message = vec![number, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        message.push(u8::try_from(label.len()).unwrap());
        message.extend(label.as_bytes());
    }
    message.extend([0, 0, 1, 0, 1]);
    message
}

/// Sends a query over UDP. Returns the response code and the last byte of the answer.
pub(super) fn ask(container: &Container, name: &str) -> (u8, u8) {
    container.within(|| {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect(SERVER).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.send(&question(1, name)).unwrap();
        let mut answer = [0; 1500];
        let length = socket.recv(&mut answer).unwrap();
        assert_eq!(answer[..2], [1, 7]);
        (answer[3] & 15, answer[length - 1])
    })
}

#[test(needs(NETWORKS, MACHINES))]
fn a_question_is_always_answered_whatever_other_servers_do() {
    let host = Host::new("s");
    let [good, silent, failing, lying] =
        [Behaviour::Good, Behaviour::Silent, Behaviour::Failing, Behaviour::Lying]
            .map(|behaviour| Upstream::start(&host, behaviour));
    const NOBODY: &str = "127.5.0.99";
    let cases: [(&[&str], u8); 7] = [
        (&[&good], 0),
        (&[&silent], 2),
        (&[&silent, &good], 0),
        (&[NOBODY, &failing, &good], 0),
        (&[&failing], 2),
        (&[NOBODY], 2),
        (&[&lying], 0),
    ];
    for (servers, code) in cases {
        let container = host.container(servers);
        let (answered, last) = ask(&container, "example.test");
        assert_eq!((answered, last), (code, if code == 0 { 9 } else { last }), "{servers:?}");
        // Queries for names of the cluster never wait behind forwarded queries.
        assert_eq!(ask(&container, "web").0, 0);
    }
}

#[test(needs(NETWORKS, MACHINES))]
fn named_servers_are_asked_from_the_network_of_the_container() {
    const FAILED: u8 = 2;
    let mut host = Host::new("c");
    let in_shop = host.container_in(SHOP, &["127.0.0.1"]);
    let in_back = host.container_in(BACK, &[]);
    let _own = Upstream::inside(&in_shop, "127.0.0.1");
    let shop = Upstream::inside(&in_shop, "10.77.1.1");
    let back = Upstream::inside(&in_back, "10.78.1.2");
    let outside = Upstream::start(&host, Behaviour::Good);
    let add = ["-n", host.name(), "address", "add", "fd00::53", "dev", "lo", "nodad"];
    assert!(std::process::Command::new("ip").args(add).status().unwrap().success());
    let [loopback, _ipv6_loopback, ipv6] = host
        .within(|| ["127.0.0.53", "::1", "fd00::53"].map(|it| Upstream::here(it, Behaviour::Good)));
    let cases: [(u8, &[&str], u8); 13] = [
        (SHOP, &[&shop], 0),
        (SHOP, &["127.0.0.11", &shop], 0),
        (SHOP, &[&outside], 0),
        (SHOP, &[&ipv6], 0),
        (SHOP, &[&back], FAILED),
        (SHOP, &[&loopback], FAILED),
        (SHOP, &["::ffff:127.0.0.53"], FAILED),
        (SHOP, &["::"], FAILED),
        (SHOP, &["::ffff:127.0.0.11", "::ffff:10.77.1.1"], 0),
        (BACK, &[&back], 0),
        (BACK, &[&shop], FAILED),
        (BACK, &[&outside], FAILED),
        (BACK, &[&ipv6], FAILED),
    ];
    for (network, servers, code) in cases {
        let container = host.container_in(network, servers);
        assert_eq!(ask(&container, "example.test").0, code, "{network}: {servers:?}");
    }
    assert_eq!(ask(&in_shop, "example.test"), (0, 9));
    host.restart();
    assert_eq!(ask(&in_shop, "example.test"), (0, 9), "a new data plane finds the namespace");
}

#[test(needs(NETWORKS, MACHINES))]
fn one_container_does_not_take_the_answers_of_others() {
    let host = Host::new("l");
    let [good, silent] =
        [Behaviour::Good, Behaviour::Silent].map(|behaviour| Upstream::start(&host, behaviour));
    let (greedy, modest) = (host.container(&[&silent]), host.container(&[&good]));
    // Open more queries and connections than the server's limits allow.
    let open = greedy.within(|| {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect(SERVER).unwrap();
        for number in 0..200 {
            socket.send(&question(number, "example.test")).unwrap();
        }
        let connect = |_| TcpStream::connect(SERVER).unwrap();
        (socket, (0..200).map(connect).collect::<Vec<_>>())
    });
    assert_eq!((ask(&modest, "example.test").0, ask(&greedy, "web").0), (0, 0));
    // The queries above the limit have failed at once. The remaining queries fail too, because the upstream server
    // is silent.
    let (socket, connections) = open;
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut answer = [0; 1500];
    for _ in 0..200 {
        socket.recv(&mut answer).unwrap();
        assert_eq!(answer[3] & 15, 2);
    }
    drop(connections);
}

#[test(needs(NETWORKS, MACHINES))]
fn a_connection_serves_several_questions_and_no_endless_one() {
    let host = Host::new("t");
    let good = Upstream::start(&host, Behaviour::Good);
    let container = host.container(&[&good]);
    let mut stream = container.within(|| TcpStream::connect(SERVER).unwrap());
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    for (number, name, last) in [(1, "web", 200), (2, "example.test", 9), (3, "web.2", 2)] {
        let message = question(number, name);
        stream.write_all(&[0, u8::try_from(message.len()).unwrap()]).unwrap();
        stream.write_all(&message).unwrap();
        let mut length = [0; 2];
        stream.read_exact(&mut length).unwrap();
        let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
        stream.read_exact(&mut answer).unwrap();
        assert_eq!((answer[0], answer.last()), (number, Some(&last)), "{name}");
    }
    // A response is not a query, so the server closes the connection without an answer.
    stream.write_all(&[0, 12, 0, 0, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0]).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}
