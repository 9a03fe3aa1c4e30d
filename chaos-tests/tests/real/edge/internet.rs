//! Machines with different uplinks to an internet of their own, which has an HTTP proxy and the name `hub.test`.
//!
//! ```text
//! machine 10.66.0.2 ── its router 192.0.2.N ── switch with the proxy 192.0.2.254 ── open machine 192.0.2.N
//! ```

use std::fs;
use std::os::fd::AsFd as _;

use anyhow::{Context as _, Result};
use futures::FutureExt as _;
use rustix::process::{Pid, Signal, kill_process_group};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_model::node::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::federation::lab::Place;
use crate::pages::{commands, page};

/// The proxy's port for everybody, and the port that demands the login `me:p@ss`.
pub(super) const PROXY: &str = "192.0.2.254:3128";
pub(super) const STRICT_PROXY: &str = "192.0.2.254:3129";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Uplink {
    Open,
    Nat,
    RandomPorts,
    NoUdp,
    /// The machine has no name service either.
    ProxyOnly,
}

pub(super) struct Internet {
    pub(super) place: Place,
    uplinks: Vec<Uplink>,
    cables: Vec<tokio::process::Child>,
}

impl Internet {
    /// Each router adds `delay_ms` in each direction.
    pub(super) fn build(uplinks: &[Uplink], delay_ms: u32) -> Result<Self> {
        let place = Place::empty("internet", "192.0.2", 2 * uplinks.len())?;
        fs::create_dir(&place.files)?;
        let mut internet = Self { place, uplinks: uplinks.to_vec(), cables: Vec::new() };
        internet.name_hub("192.0.2.1")?;
        for (number, uplink) in uplinks.iter().enumerate() {
            let public = format!("192.0.2.{}", number + 1);
            if *uplink == Uplink::Open {
                internet.place.lan.give(number, &public)?;
            } else {
                internet.place.lan.give(uplinks.len() + number, &public)?;
                internet.add_router(number, delay_ms)?;
            }
        }
        for address in [PROXY, STRICT_PROXY] {
            let (switch, tasks) =
                (internet.place.lan.network("switch"), internet.place.cluster.tasks());
            let socket = socket_in(&switch)?;
            socket.bind(address.parse()?)?;
            tasks.spawn("proxy", proxy(socket.listen(64)?, switch, tasks.clone()));
        }
        Ok(internet)
    }

    pub(super) fn name_hub(&self, ip: &str) -> Result<()> {
        Ok(fs::write(self.place.files.join("hosts"), format!("{ip} hub.test\n"))?)
    }

    /// Runs a script on the router of a machine. The chain `ip edge filter` has its restrictions.
    pub(super) fn on_router(&self, number: usize, script: &str) -> Result<String> {
        let enter = self.place.enter(self.uplinks.len() + number);
        self.place.on_gateway(&format!("nsenter {enter} sh -e <<'END'\n{script}\nEND"))
    }

    fn add_router(&mut self, number: usize, delay_ms: u32) -> Result<()> {
        if delay_ms == 0 {
            self.on_router(number, "ip link add inner type veth peer name cable")?;
        } else {
            // Between pipes, wirefilter loses the borders of packets. The programs end with their input.
            let script = format!(
                "for end in inner cable; do sleep 3600 | vde_switch --hub -s $PWD/${{end}}{number} -t $end & done
                 until [ -S inner{number}/ctl -a -S cable{number}/ctl ]; do sleep 0.1; done
                 sleep 3600 | wirefilter -d {delay_ms} -v $PWD/inner{number}:$PWD/cable{number}"
            );
            let mut cable = tokio::process::Command::new("nsenter");
            cable.arg(self.place.enter(self.uplinks.len() + number)).args(["sh", "-c", &script]);
            cable.current_dir(&self.place.files).stdout(std::process::Stdio::null());
            self.cables.push(cable.process_group(0).spawn()?);
        }
        let machine = self.place.lan.network(&number.to_string());
        let (ports, rule) = match self.uplinks[number] {
            Uplink::Open | Uplink::Nat => ("", ""),
            Uplink::RandomPorts => ("fully-random", ""),
            Uplink::NoUdp => ("", "ip protocol udp drop;"),
            Uplink::ProxyOnly => ("", "iifname inner ip daddr != 192.0.2.254 drop;"),
        };
        let script = format!(
            "timeout 30 sh -c 'until ip link show inner && ip link show cable; do sleep 0.1; done'
             ip link set cable netns {machine}
             ip addr add 10.66.0.1/24 dev inner
             ip link set inner up
             ip -n {machine} link del lan
             ip -n {machine} addr add 10.66.0.2/24 dev cable
             ip -n {machine} link set cable up
             ip -n {machine} route add default via 10.66.0.1
             echo 1 >/proc/sys/net/ipv4/ip_forward
             nft 'table ip edge {{
                chain out {{ type nat hook postrouting priority 100; oifname lan masquerade {ports}; }}
                chain in {{ type filter hook input priority 0; iifname lan drop; }}
                chain filter {{ type filter hook forward priority 0; {rule} }}
             }}'"
        );
        self.on_router(number, &script).map(drop)
    }

    /// Adds the place of the next machine's node, and returns its number.
    pub(super) fn add(&mut self) -> Result<usize> {
        let number = self.place.cluster.len();
        let hosts = match self.uplinks[number] {
            Uplink::ProxyOnly => "/dev/null".into(),
            _ => self.place.files.join("hosts"),
        };
        let script = format!(
            "unset HTTPS_PROXY https_proxy NO_PROXY no_proxy; [ -z \"$LAB_PROXY\" ] || export HTTPS_PROXY=$LAB_PROXY
             mount --bind {} /etc/hosts && mount --bind /dev/null /etc/resolv.conf && exec \"$@\"",
            hosts.display()
        );
        let enter = self.place.enter(number);
        let words = ["nsenter", &enter, "unshare", "--mount", "sh", "-c", &script, "sh"];
        self.place.cluster.add_place()?.wrap(words.map(str::to_owned).to_vec());
        Ok(number)
    }

    /// Runs `init` or `join` for the node `nNUMBER`. Later starts of its daemon have no proxy in the environment.
    pub(super) async fn start(&mut self, number: usize, line: &str, proxy: &str) -> Result<()> {
        let node = self.place.cluster.node(number);
        node.set_environment(vec![("LAB_PROXY".to_owned(), proxy.to_owned())]);
        let line = format!("{line} --foreground --name n{number}");
        node.spawn(&line.split_whitespace().collect::<Vec<_>>())?;
        node.set_environment(Vec::new());
        node.serving().await
    }

    /// The proxy that a machine needs. Every second machine logs in.
    pub(super) fn proxy_of(&self, number: usize) -> String {
        match (self.uplinks[number], number % 2) {
            (Uplink::ProxyOnly, 0) => format!("http://{PROXY}"),
            (Uplink::ProxyOnly, _) => format!("http://me:p%40ss@{STRICT_PROXY}"),
            _ => String::new(),
        }
    }

    /// Starts a cluster on the first machine.
    pub(super) async fn init(&mut self) -> Result<()> {
        self.add()?;
        self.start(0, &from_manual(0)?, "").await?;
        self.place.cluster.settled().await
    }

    /// Joins the next machine. `words` has the manager.
    pub(super) async fn join(&mut self, role: Role, words: &str) -> Result<()> {
        let token = self.place.cluster.token(role).await?;
        let number = self.add()?;
        let proxy = self.proxy_of(number);
        self.start(number, &format!("join --token {token} {words}"), &proxy).await
    }
}

impl Drop for Internet {
    fn drop(&mut self) {
        for group in self.cables.iter().filter_map(|it| Pid::from_raw(it.id()?.try_into().ok()?)) {
            kill_process_group(group, Signal::KILL).ok();
        }
    }
}

/// The arguments of `swarm` in a line of the manual's example.
pub(super) fn from_manual(line: usize) -> Result<String> {
    let manual = page("docs/operate/links.md")?.replace("hub.example.org", "hub.test");
    let lines = commands(&manual, "Join from anywhere")?;
    Ok(lines[line].split_once("swarm ").context("no command")?.1.to_owned())
}

fn socket_in(namespace: &str) -> Result<TcpSocket> {
    let namespace = fs::File::open(format!("/run/netns/{namespace}"))?;
    let opened = std::thread::spawn(move || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        TcpSocket::new_v4()
    });
    Ok(opened.join().ok().context("the thread panicked")??)
}

async fn proxy(listener: TcpListener, namespace: String, tasks: swarm_net::task::TaskGroup) {
    while let Ok((client, _)) = listener.accept().await {
        tasks.spawn("proxied", pass(client, namespace.clone()).map(drop));
    }
}

/// Like most proxies, this one connects only to port 443.
async fn pass(mut client: TcpStream, namespace: String) -> Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(client.read_u8().await?.into());
    }
    if client.local_addr()? == STRICT_PROXY.parse()? && !head.contains("Basic bWU6cEBzcw==") {
        return Ok(client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n").await?);
    }
    let Some(target) = head.split(' ').nth(1).filter(|it| it.ends_with(":443")) else {
        return Ok(client.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await?);
    };
    let target = target.replace("hub.test", "192.0.2.1").parse()?;
    let socket = socket_in(&namespace)?;
    let mut server = socket.connect(target).await?;
    server.set_nodelay(true).and(client.set_nodelay(true))?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    Ok(copy_bidirectional(&mut client, &mut server).await.map(drop)?)
}
