//! Published ports: a program listens on the target port, and is reached at the published port.

use std::fs;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::sync::Arc;

use conformance::{Bench as _, within};
use swarm_model::id::TaskId;
use swarm_model::port::{Port, Protocol, PublishMode};
use swarm_model::probe::Check;
use swarm_runtime::{Answer, Launch, TaskRuntime};
use swarm_testing::Need;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::containers::Image;
use super::execs::{told, well};
use super::probes::{ends, started};
use super::{ProcessBench, conformance, draw, groups};

/// A server with two sockets that listen on the same address and port. It prints the port that each socket
/// reports.
const SERVER: &str = r#"use IO::Socket::IP; $| = 1; my ($host, $port) = @ARGV;
    my @all = map { IO::Socket::IP->new(LocalHost => $host, LocalPort => $port, Listen => 9,
        ReusePort => 1, V6Only => 0) or die "$host $port: $@" } 1, 2;
    print join(" ", map { $_->sockport } @all), "\n"; sleep 1000"#;

/// A server and a client that exchange datagrams. Prints the server's port as seen by the server and by the
/// client.
const DATAGRAMS: &str = r#"use Socket; $| = 1; my $port = shift;
    socket(my $server, PF_INET, SOCK_DGRAM, 0); socket(my $client, PF_INET, SOCK_DGRAM, 0);
    bind($server, sockaddr_in($port, INADDR_ANY)) or die $!;
    send($client, "ask", 0, sockaddr_in($port, INADDR_LOOPBACK)) or die $!;
    send($server, "answer", 0, recv($server, my $asked, 9, 0)) or die $!;
    my ($seen) = sockaddr_in(recv($client, my $answer, 9, 0));
    my ($own) = sockaddr_in(getsockname $server);
    print "$own $seen $answer\n"; sleep 1000"#;

const PORT_TRANSLATION: Need = Need::Probe("root, and BPF programs for cgroups", can_translate);

#[tokio::main(flavor = "current_thread")]
async fn can_translate() -> bool {
    ProcessBench::new().runtime.port_obstacle().await.is_none()
}

/// A free port.
fn free() -> u16 {
    TcpListener::bind("[::]:0")
        .or_else(|_no_ipv6| TcpListener::bind("0.0.0.0:0"))
        .and_then(|listener| listener.local_addr())
        .unwrap()
        .port()
}

fn port(protocol: Protocol, published: u16, target: u16) -> Port {
    Port { protocol, target, published, mode: PublishMode::Host }
}

fn server(host: &str, listens: u16, port: Port) -> Launch {
    let command = ["/usr/bin/perl", "-e", SERVER, host, &listens.to_string()];
    Launch { ports: vec![port], ..Launch::new(draw(), command) }
}

async fn is_open(ip: &str, port: u16) -> bool {
    TcpStream::connect((ip.parse::<IpAddr>().unwrap(), port)).await.is_ok()
}

/// Whether a program in the task can connect to `ip` and `port`.
async fn reaches(bench: &ProcessBench, task: TaskId, ip: &str, port: u16) -> bool {
    let connect = "IO::Socket::IP->new(PeerHost => shift, PeerPort => shift) or exit 7";
    let script = format!("/usr/bin/perl -MIO::Socket::IP -e '{connect}' {ip} {port}");
    told(bench, task, &script).await.0 == well()
}

#[test(one_thread, needs(PORT_TRANSLATION, PERL))]
async fn a_program_that_listens_on_its_target_is_reached_at_the_published_port() {
    let bench = ProcessBench::new();
    let mut hosts = vec![("0.0.0.0", vec!["127.0.0.1"])];
    if TcpListener::bind("[::1]:0").is_ok() {
        hosts.push(("::1", vec!["::1"]));
        hosts.push(("::", vec!["::1", "127.0.0.1"]));
        hosts.push(("::ffff:127.0.0.1", vec!["127.0.0.1"]));
    }
    for (host, ways) in hosts {
        let (published, target) = (free(), free());
        let launch = server(host, target, port(Protocol::Tcp, published, target));
        let task = started(&bench, launch).await;
        assert_eq!(bench.first_line(task).await, format!("{target} {target}"), "{host}");
        for ip in ways {
            assert!(is_open(ip, published).await && !is_open(ip, target).await, "{host} by {ip}");
            assert!(reaches(&bench, task, ip, target).await, "{host} by {ip}, from inside");
        }
        // Probes and `swarm forward` use the target port.
        let probe = bench.runtime.probe(task, Arc::new(Check::Tcp { port: target }), super::GRACE);
        assert_eq!(within(probe).await, Answer::Passed, "{host}");
        within(bench.runtime.connect(task, target)).await.unwrap();
        let refused = within(bench.runtime.connect(task, free())).await.unwrap_err();
        assert!(refused.to_line().ends_with(&format!("only on {target}")), "{refused}");
        ends(&bench, task).await;
    }
}

#[test(one_thread, needs(PORT_TRANSLATION, PERL))]
async fn a_program_that_listens_on_the_published_port_itself_is_left_alone() {
    let bench = ProcessBench::new();
    let (published, other) = (free(), TcpListener::bind("127.0.0.1:0").unwrap());
    let target = other.local_addr().unwrap().port();
    let launch = server("0.0.0.0", published, port(Protocol::Tcp, published, target));
    let task = started(&bench, launch).await;
    assert_eq!(bench.first_line(task).await, format!("{published} {published}"));
    assert!(is_open("127.0.0.1", published).await);
    // The listener on the target port does not belong to the task. The task can still connect to that listener.
    assert!(reaches(&bench, task, "127.0.0.1", target).await);
    other.set_nonblocking(true).unwrap();
    assert!(other.accept().is_ok());
    ends(&bench, task).await;
}

#[test(one_thread, needs(PORT_TRANSLATION, PERL))]
async fn datagrams_are_exchanged_at_the_target() {
    let bench = ProcessBench::new();
    let (published, target) = (free(), free());
    let command = ["/usr/bin/perl", "-e", DATAGRAMS, &target.to_string()];
    let ports = vec![port(Protocol::Udp, published, target)];
    let task = started(&bench, Launch { ports, ..Launch::new(draw(), command) }).await;
    assert_eq!(bench.first_line(task).await, format!("{target} {target} answer"));
    assert!(UdpSocket::bind(("0.0.0.0", published)).is_err(), "the task has the published port");
    assert!(UdpSocket::bind(("0.0.0.0", target)).is_ok(), "the target is free");
    ends(&bench, task).await;
}

#[test(one_thread, needs(PERL))]
async fn without_a_cgroup_a_program_has_the_port_that_it_takes() {
    let bench = ProcessBench::without_cgroup();
    let obstacle = bench.runtime.port_obstacle().await.unwrap();
    assert_eq!(obstacle, "there is no writable cgroup v2");
    let (published, target) = (free(), free());
    let launch = server("0.0.0.0", target, port(Protocol::Tcp, published, target));
    let task = started(&bench, launch).await;
    assert_eq!(bench.first_line(task).await, format!("{target} {target}"));
    assert!(is_open("127.0.0.1", target).await);
    within(bench.runtime.connect(task, target)).await.unwrap();
    ends(&bench, task).await;
}

/// The response of a web server, as soon as the server responds.
async fn page(port: u16) -> String {
    let ask = async || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.write_all(b"GET /index.html HTTP/1.0\r\n\r\n").await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.map(|_length| answer)
    };
    let answered = async {
        loop {
            match ask().await {
                Ok(answer) => return answer,
                Err(_not_yet) => tokio::time::sleep(std::time::Duration::from_millis(5)).await,
            }
        }
    };
    within(answered).await
}

#[test(one_thread, needs(CONTAINERS, PORT_TRANSLATION))]
async fn two_containers_on_one_node_both_listen_on_port_80() {
    let (mut bench, image) = (ProcessBench::new(), Image::new());
    let mut tasks = Vec::new();
    for name in ["one", "two"] {
        let dir = image.layer().join(name);
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("index.html"), name).unwrap();
    }
    for name in ["one", "two"] {
        let published = free();
        let launch = Launch {
            // The kernel checks privileges against the published port rather than the target port, so this user
            // may listen on port 80.
            user: Some("web".to_owned()),
            ports: vec![port(Protocol::Tcp, published, 80)],
            ..image.shell(&format!("exec httpd -f -p 80 -h /{name}"))
        };
        tasks.push((name, published, started(&bench, launch).await));
    }
    for restarted in [false, true] {
        if restarted {
            bench.restart();
            within(bench.runtime.adopt()).await.unwrap();
        }
        for (name, published, task) in &tasks {
            assert!(page(*published).await.ends_with(name), "{name} at {published}");
            let itself = told(&bench, *task, "wget -qO- http://127.0.0.1/index.html").await;
            assert_eq!(itself, (well(), (*name).to_owned()));
            let check = Check::Http { path: "/index.html".to_owned(), port: 80 };
            let probe = bench.runtime.probe(*task, Arc::new(check), super::GRACE);
            assert_eq!(within(probe).await, Answer::Passed, "{name}");
        }
    }
    for (name, published, task) in tasks {
        ends(&bench, task).await;
        assert!(!is_open("127.0.0.1", published).await, "{name}");
        let left = groups("swarm-test", task);
        assert!(left.is_empty(), "no cgroup of {name} is left: {left:?}");
    }
}
