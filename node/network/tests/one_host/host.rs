//! A network namespace with a data plane, and containers in it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_model::endpoint::Balance;
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_model::port::Protocol;
use swarm_network::control::{Client, Request, Response};
use swarm_network::topology::{Closed, Endpoint, LocalTask, Network, Service, Topology, numbered};
use tempfile::TempDir;

use super::PATIENCE;
use super::machine::OTHER;

/// The number of tasks of the service `many`.
pub(super) const MANY: u8 = 100;
/// The UDP ports for the QUIC mesh and for the data plane's encrypted frames. This host and the node at `OTHER`
/// both use these ports.
pub(super) const MESH: u16 = 2377;
pub(super) const FRAMES: u16 = 2378;

pub(super) struct Host {
    name: String,
    node: NodeId,
    dir: TempDir,
    plane: Child,
    client: Client,
    topology: Mutex<Topology>,
}

/// A container that does nothing.
pub(super) struct Container {
    child: Child,
    network: File,
}

fn program() -> PathBuf {
    swarm_testing::example("data_plane").unwrap()
}

/// Runs `work` in a network namespace.
pub(super) fn within<T: Send>(network: &File, work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let work = || {
            let kind = Some(LinkNameSpaceType::Network);
            move_into_link_name_space(network.as_fd(), kind).unwrap();
            work()
        };
        scope.spawn(work).join().unwrap()
    })
}

/// Starts a data plane in the namespace `name`, and waits until it answers.
fn start_plane(name: &str, node: NodeId, dir: &Path) -> Child {
    let mut plane = Command::new("nsenter");
    plane.arg(format!("--net=/run/netns/{name}")).arg("--").arg(program());
    plane.arg(swarm_network::ARGUMENT).arg(dir).arg(node.to_string());
    let plane = plane.arg(format!("127.0.0.1:{FRAMES}")).stdin(Stdio::null()).spawn().unwrap();
    let began = std::time::Instant::now();
    while Client::new(dir).ask(&Request::Status, PATIENCE).is_err() {
        let failure = std::fs::read_to_string(dir.join(swarm_network::FAILURE));
        assert!(failure.is_err() && began.elapsed() < PATIENCE, "{failure:?}");
        thread::yield_now();
    }
    plane
}

impl Host {
    /// `name` is a letter that no other test uses.
    pub(super) fn new(name: &str) -> Self {
        let name = format!("swr{}{name}", std::process::id());
        for arguments in [&["netns", "add", &name][..], &["-n", &name, "link", "set", "lo", "up"]] {
            assert!(Command::new("ip").args(arguments).status().unwrap().success());
        }
        let dir = tempfile::tempdir().unwrap();
        let number =
            u128::from(std::process::id()) << 8 | u128::from(name.as_bytes()[name.len() - 1]);
        let node = NodeId::from_raw(number << 96);
        let (plane, client) = (start_plane(&name, node, dir.path()), Client::new(dir.path()));
        Self { name, node, dir, plane, client, topology: Mutex::new(topology()) }
    }

    /// Lets a new data plane take over.
    pub(super) fn restart(&mut self) {
        self.client.ask(&Request::End, PATIENCE).unwrap();
        self.plane.wait().unwrap();
        self.plane = start_plane(&self.name, self.node, self.dir.path());
        self.change(|_| {});
    }

    /// Changes the topology.
    pub(super) fn change(&self, change: impl FnOnce(&mut Topology)) {
        let mut topology = self.topology.lock().unwrap();
        change(&mut topology);
        let response =
            self.client.ask(&Request::Set(Box::new(topology.clone())), PATIENCE).unwrap();
        assert!(
            matches!(&response, Response::Done(problems) if problems.is_empty()),
            "{response:?}"
        );
    }

    /// The current failures of the data plane.
    pub(super) fn problems(&self) -> Vec<String> {
        match self.client.ask(&Request::Status, PATIENCE).unwrap() {
            Response::Status(status) => status.problems,
            other => panic!("{other:?}"),
        }
    }

    /// The host's interface to its containers.
    pub(super) fn interface(&self) -> String {
        swarm_network::interface(&self.node.to_string())
    }

    /// The name of its namespace.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Runs `work` in the network of the host.
    pub(super) fn within<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        within(&File::open(Path::new("/run/netns").join(&self.name)).unwrap(), work)
    }

    /// Starts a container whose queries for names outside the cluster go to `servers`.
    pub(super) fn container(&self, servers: &[&str]) -> Container {
        self.container_in(SHOP, servers)
    }

    /// Starts a container in an internal network, which has no access to the outside.
    pub(super) fn internal_container(&self) -> Container {
        self.container_in(BACK, &[])
    }

    /// Starts a container in `network`. The address of the host's n-th container is 10.`network`.1.n.
    pub(super) fn container_in(&self, network: u8, servers: &[&str]) -> Container {
        let resolvers = servers.iter().map(|server| server.parse().unwrap()).collect();
        self.container_like(network, LocalTask { resolvers, ..LocalTask::default() })
    }

    /// Like [`Self::container_in`], with the settings of `like`.
    pub(super) fn container_like(&self, network: u8, like: LocalTask) -> Container {
        let number = u8::try_from(self.topology.lock().unwrap().tasks.len() + 1).unwrap();
        let (task, address) =
            (TaskId::from_raw(number.into()), Ipv4Addr::new(10, network, 1, number));
        let addresses = BTreeMap::from([(id(network), address)]);
        self.change(|topology| drop(topology.tasks.insert(task, LocalTask { addresses, ..like })));
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/run/netns/{}", self.name))
            .args(["--", "unshare", "--net", "--"]);
        command.arg(program()).arg("run").arg(self.dir.path()).arg(task.to_string());
        command.arg(format!("{}={address}", id(network))).args([
            "--",
            "sh",
            "-c",
            "echo; exec cat",
        ]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        let network = File::open(format!("/proc/{}/ns/net", child.id())).unwrap();
        Container { child, network }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if self.client.ask(&Request::Remove, PATIENCE).is_err() {
            // The data plane is stuck or has exited. Kill it, because waiting for a stuck process would hide the
            // test's failure.
            self.plane.kill().ok();
        }
        self.plane.wait().ok();
        Command::new("ip").args(["netns", "del", &self.name]).status().ok();
    }
}

impl Container {
    /// The id of its process.
    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Runs `work` in the network of the container.
    pub(super) fn within<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        within(&self.network, work)
    }

    /// A command that runs in the network of the container, with the file `resolver` as `/etc/resolv.conf`.
    pub(super) fn command(&self, resolver: &Path, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/proc/{}/ns/net", self.child.id()))
            .args(["--", "unshare", "--mount"]);
        command.args(["--", "sh", "-c", r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#]);
        command.arg(resolver).arg(program);
        command
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).ok();
    }
}

/// Each network is identified by the second byte of its addresses. `BACK` is internal.
pub(super) const SHOP: u8 = 77;
pub(super) const BACK: u8 = 78;

pub(super) fn id(network: u8) -> ObjectId {
    ObjectId::from_raw(network.into())
}

/// The network `shop` with two services: `web`, which has tasks 1 and 2, and `many`, which has no virtual address.
/// The internal network `back` has no services.
fn topology() -> Topology {
    let service = |name: &str, address, place, count| {
        let endpoint = |slot: u8| Endpoint {
            slot: slot.to_string(),
            address: Ipv4Addr::new(10, 77, place, slot),
            is_ready: true,
            hostname: None,
        };
        let ports = vec![(Protocol::Tcp, 80)];
        let (name, tasks) = (name.to_owned(), (1..=count).map(endpoint).collect());
        Service {
            name,
            address,
            aliases: Vec::new(),
            balance: Balance::Random,
            tasks,
            ports,
            records: Vec::new(),
        }
    };
    let shop = Network {
        name: "shop".to_owned(),
        subnet: "10.77.0.0/20".parse().unwrap(),
        is_internal: false,
        is_isolated: false,
        services: numbered([
            service("web", Some(Ipv4Addr::new(10, 77, 0, 200)), 0, 2),
            service("many", None, 2, MANY),
        ]),
    };
    let mut back = shop.clone();
    (back.name, back.is_internal) = ("back".to_owned(), true);
    back.subnet = "10.78.0.0/20".parse().unwrap();
    back.services.clear();
    let networks = BTreeMap::from([(id(SHOP), shop), (id(BACK), back)]);
    let known = [MESH, FRAMES].map(|port| SocketAddrV4::new(OTHER, port)).into();
    let closed = Closed { own: [MESH].into(), known, tunnels: None };
    Topology { networks, closed, ..Topology::default() }
}
