//! A simulated machine outside the cluster, which is connected to only one of the hosts.

use std::io::Write as _;
use std::net::UdpSocket;
use std::process::{Child, Command, Stdio};

use crate::hosts::{Host, eventually, on, program, run};
use crate::sockets::Place;

/// A client machine in its own network namespace. The host is its router.
pub(crate) struct Outsider(String);

impl Outsider {
    pub(crate) const ADDRESS: &str = "10.98.0.9";

    pub(crate) fn new(host: &Host) -> Self {
        let name = format!("{}o", host.name);
        run("ip", &["netns", "add", &name]);
        let pair = ["link", "add", "door", "type", "veth", "peer", "name", "door", "netns"];
        run("ip", &[&["-n", &name][..], &pair, &[&host.name]].concat());
        for (name, address) in [(&name, Self::ADDRESS), (&host.name, "10.98.0.1")] {
            run("ip", &["-n", name, "address", "add", &format!("{address}/24"), "dev", "door"]);
            run("ip", &["-n", name, "link", "set", "door", "up"]);
        }
        run("ip", &["-n", &name, "route", "add", "default", "via", "10.98.0.1"]);
        Self(name)
    }

    /// A UDP socket on this machine.
    pub(crate) fn socket(&self, port: u16) -> UdpSocket {
        Place::named(&self.0).socket(&format!("{}:{port}", Self::ADDRESS))
    }

    /// Starts a client of `server`. `how` is the mode: `ask` for TCP, or `ask-udp`. In the mode `ask-udp`, the
    /// client sends a request for each line of its input.
    pub(crate) fn client(&self, how: &str, server: &str) -> Child {
        let mut client = on(&self.0, &program());
        client.args([how, server]).stdin(Stdio::piped()).stdout(Stdio::piped());
        client.stderr(Stdio::null()).spawn().unwrap()
    }

    pub(crate) fn asks(&self, how: &str, server: &str) -> String {
        let mut client = self.client(how, server);
        // Ignore errors: a client whose connection was refused has already exited.
        client.stdin.take().unwrap().write_all(b"\n").ok();
        let output = client.wait_with_output().unwrap();
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// Repeats a request until the response is as expected.
    pub(crate) fn expect(&self, how: &str, server: &str, is_expected: impl Fn(&str) -> bool) {
        eventually(&format!("{how} {server}"), || match self.asks(how, server) {
            answer if is_expected(&answer) => Ok(()),
            answer => Err(answer),
        });
    }
}

impl Drop for Outsider {
    fn drop(&mut self) {
        Command::new("ip").args(["netns", "del", &self.0]).status().ok();
    }
}
