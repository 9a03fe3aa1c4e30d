//! Upstream DNS servers for names outside the cluster. Each server has an address of the host, or runs in a
//! container.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::ops::Deref;
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread;

use super::host::{Container, Host};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    /// Answers with an address that ends with 9.
    Good,
    Silent,
    /// Responds with an error.
    Failing,
    /// Sends messages that are not valid answers, and then the correct answer.
    Lying,
}

/// The address of a server. The server runs until the test ends.
pub(super) struct Upstream(String);

impl Upstream {
    pub(super) fn start(host: &Host, behaviour: Behaviour) -> Self {
        static LAST: AtomicU8 = AtomicU8::new(0);
        let address = format!("10.5.0.{}", LAST.fetch_add(1, Ordering::Relaxed) + 1);
        let add = ["-n", host.name(), "address", "add", &address, "dev", "lo"];
        assert!(Command::new("ip").args(add).status().unwrap().success());
        host.within(|| Self::here(&address, behaviour))
    }

    /// Starts a good server at an address of a container.
    pub(super) fn inside(container: &Container, address: &str) -> Self {
        container.within(|| Self::here(address, Behaviour::Good))
    }

    /// Starts a server in the network of the calling thread.
    pub(super) fn here(address: &str, behaviour: Behaviour) -> Self {
        let datagrams = UdpSocket::bind((address, 53)).unwrap();
        let connections = TcpListener::bind((address, 53)).unwrap();
        thread::spawn(move || {
            let mut buffer = [0; 1500];
            while let Ok((length, client)) = datagrams.recv_from(&mut buffer) {
                for answer in answers(&buffer[..length], behaviour) {
                    datagrams.send_to(&answer, client).unwrap();
                }
            }
        });
        thread::spawn(move || {
            while let Ok((mut client, _)) = connections.accept() {
                let mut length = [0; 2];
                client.read_exact(&mut length).unwrap();
                let mut question = vec![0; usize::from(u16::from_be_bytes(length))];
                client.read_exact(&mut question).unwrap();
                for answer in answers(&question, behaviour) {
                    let length = u16::try_from(answer.len()).unwrap().to_be_bytes();
                    client.write_all(&[&length[..], &answer].concat()).unwrap();
                }
            }
        });
        Self(address.to_owned())
    }
}

impl Deref for Upstream {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// The messages with which a server responds.
pub(super) fn answers(question: &[u8], behaviour: Behaviour) -> Vec<Vec<u8>> {
    let end = 12 + question[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
    let is_address = question[end - 3] == 1;
    let mut answer = question[..end].to_vec();
    answer[2..12].copy_from_slice(&[0x81, 0x80, 0, 1, 0, u8::from(is_address), 0, 0, 0, 0]);
    if is_address {
        answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 9]);
    }
    let changed = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut other = answer.clone();
        change(&mut other);
        other
    };
    match behaviour {
        Behaviour::Good => vec![answer],
        Behaviour::Silent => Vec::new(),
        Behaviour::Failing => vec![changed(&|it| it[3] |= 2)],
        Behaviour::Lying => vec![
            Vec::new(),
            vec![0xff; 1400],
            question.to_vec(),
            changed(&|it| it[0] ^= 1),
            changed(&|it| it[13] ^= 1),
            changed(&|it| it.truncate(15)),
            answer,
        ],
    }
}
