//! The smallest program with a data plane, for tests.
//!
//! `data_plane run DIR TASK NETWORK=ADDRESS… -- COMMAND…` runs a command like a container. `run` adds the task's
//! addresses to the network namespace of this process, which must be a new namespace. `data_plane serve PORT TEXT`
//! responds to each connection and each datagram with the text and the client's address. `data_plane ask
//! ADDRESS:PORT` and `data_plane ask-udp ADDRESS:PORT` print such a response. `ask-udp` sends a datagram for each
//! line of its input.
#![expect(
    clippy::panic,
    clippy::unwrap_used,
    reason = "only tests run this program, and they notice a panic"
)]

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use swarm_network::control::Client;

fn main() -> ExitCode {
    if let Some(code) = swarm_network::run_if_asked(std::env::args_os()) {
        return code;
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["serve", port, text] => serve(port.parse().unwrap(), text),
        ["ask", server] => ask(server),
        ["ask-udp", server] => ask_with_datagram(server),
        _ => container(),
    }
    ExitCode::SUCCESS
}

fn serve(port: u16, text: &str) {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap();
    let datagrams = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap();
    let answer = text.to_owned();
    std::thread::spawn(move || {
        loop {
            let (_, client) = datagrams.recv_from(&mut [0; 16]).unwrap();
            datagrams.send_to(format!("{answer} for {}", client.ip()).as_bytes(), client).unwrap();
        }
    });
    loop {
        let (mut client, address) = listener.accept().unwrap();
        // The client may have gone away.
        write!(client, "{text} for {}", address.ip()).ok();
    }
}

const PATIENCE: Duration = Duration::from_secs(5);

fn ask_with_datagram(server: &str) {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.connect(server).unwrap();
    for _line in std::io::stdin().lines() {
        let mut answer = [0; 128];
        let received = socket.send(b"?").and_then(|_| socket.recv(&mut answer));
        // If the datagram is refused or no answer arrives, print an empty line.
        let answer = &answer[..received.unwrap_or_default()];
        std::io::stdout().write_all(&[answer, b"\n"].concat()).unwrap();
    }
}

fn ask(server: &str) {
    let mut stream = TcpStream::connect_timeout(&server.parse().unwrap(), PATIENCE).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    std::io::stdout().write_all(answer.as_bytes()).unwrap();
}

fn container() {
    let arguments: Vec<String> = std::env::args().skip(2).collect();
    let end = arguments.iter().position(|word| word == "--").unwrap();
    let (place, command) = (&arguments[..end], &arguments[end + 1..]);
    let address = |word: &String| {
        let (network, address) = word.split_once('=').unwrap();
        (network.parse().unwrap(), address.parse().unwrap())
    };
    let addresses = place[2..].iter().map(address).collect();
    Client::new(Path::new(&place[0])).attach(place[1].parse().unwrap(), addresses).unwrap();
    let error = Command::new(&command[0]).args(&command[1..]).exec();
    panic!("{}: {error}", command[0]);
}
