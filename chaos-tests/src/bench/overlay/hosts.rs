//! Two hosts in network namespaces, connected by a veth pair, by VXLAN, and by the data plane.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_model::subnet::Subnet;
use swarm_network::control::{Client, Hello, Request, Response};
use swarm_network::topology::{Endpoint, LocalTask, Network, Service, Topology, numbered};

use crate::real::site::ip;
use crate::real::{Stopwatch, swarm};
use crate::traffic::{ARGUMENT, Namespace, PATIENCE};

const NETWORK: ObjectId = ObjectId::from_raw(1);
/// The UDP port on which the data planes exchange frames.
const PORT: u16 = 4789;

/// How programs on two hosts reach each other. The discriminant is the second byte of the IP addresses that the
/// programs use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Veth = 99,
    Vxlan = 98,
    Overlay = 77,
}

/// One of the two hosts.
#[derive(Debug)]
pub(super) struct Host {
    number: u8,
    name: String,
    node: NodeId,
    client: Client,
    /// The host's processes: first the data plane, then the task.
    children: Vec<Child>,
}

impl Host {
    fn new(number: u8, home: &Path) -> Result<Self> {
        let id = std::process::id();
        let name = format!("overlay-{id}-{number}");
        let node = NodeId::from_raw((u128::from(id) << 8 | u128::from(number)) << 96);
        let dir = home.join(&name);
        ip(&format!("netns add {name}"))?;
        let mut host = Self { number, name, node, client: Client::new(&dir), children: Vec::new() };
        let mut plane = Command::new("nsenter");
        plane
            .arg(format!("--net=/run/netns/{}", host.name))
            .arg(swarm()?)
            .arg(swarm_network::ARGUMENT);
        host.children
            .push(plane.arg(&dir).arg(node.to_string()).arg(format!("0.0.0.0:{PORT}")).spawn()?);
        let began = Stopwatch::start();
        while let Err(error) = host.ask(&Request::Status) {
            let failure = std::fs::read_to_string(dir.join(swarm_network::FAILURE));
            ensure!(failure.is_err() && began.elapsed() < PATIENCE, "{error}: {failure:?}");
            std::thread::yield_now();
        }
        Ok(host)
    }

    fn start_task(&mut self, home: &Path) -> Result<()> {
        let mut task = Command::new("unshare");
        task.arg("--net").arg(std::env::current_exe()?).arg(ARGUMENT).arg(home.join(&self.name));
        task.args([
            self.task().to_string(),
            NETWORK.to_string(),
            self.address(Way::Overlay).to_string(),
        ]);
        let mut task = task.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        task.stdout.take().context("no output")?.read_exact(&mut [0]).context("start the task")?;
        self.children.push(task);
        Ok(())
    }

    fn task(&self) -> TaskId {
        TaskId::from_raw(self.number.into())
    }

    /// Sends a request to the host's data plane. Any reported problem is an error.
    pub(super) fn ask(&self, ask: &Request) -> Result<Response> {
        match self.client.ask(ask, PATIENCE)? {
            Response::Done(problems) if !problems.is_empty() => bail!("{}", problems.join("; ")),
            told => Ok(told),
        }
    }

    /// The process id of the host's data plane.
    pub(super) fn plane(&self) -> u32 {
        self.children[0].id()
    }

    pub(super) fn address(&self, way: Way) -> Ipv4Addr {
        Ipv4Addr::new(10, way as u8, 0, self.number)
    }

    /// The network namespace for programs that use `way`.
    pub(super) fn namespace(&self, way: Way) -> Result<Namespace> {
        match way {
            Way::Veth | Way::Vxlan => Namespace::named(&self.name),
            Way::Overlay => Namespace::of(self.children[1].id()),
        }
    }

    /// A topology with the tasks of both hosts, plus `count` services. `each` is the number of tasks per service.
    /// The tasks of these services are all on the host `other`.
    pub(super) fn topology(&self, other: &Self, count: u32, each: u32) -> Topology {
        let address = |number: u32| Ipv4Addr::from(u32::from_be_bytes([10, 77, 64, 0]) + number);
        let service = |number: u32| {
            let endpoint = |slot: u32| Endpoint {
                slot: (slot + 1).to_string(),
                address: address(count + number * each + slot),
                is_ready: true,
                hostname: None,
            };
            let (aliases, balance, ports) = Default::default();
            let (name, tasks) = (format!("service-{number}"), (0..each).map(endpoint).collect());
            Service {
                name,
                address: Some(address(number)),
                aliases,
                balance,
                tasks,
                ports,
                records: Vec::new(),
            }
        };
        let (name, subnet) = ("shop".to_owned(), Subnet::around(address(0), 16));
        let services = numbered((0..count).map(service));
        let network = Network { name, subnet, is_internal: false, is_isolated: false, services };
        let remote =
            (count..count + count * each).map(address).chain([other.address(Way::Overlay)]);
        let addresses = BTreeMap::from([(NETWORK, self.address(Way::Overlay))]);
        Topology {
            networks: BTreeMap::from([(NETWORK, network)]),
            tasks: BTreeMap::from([(self.task(), LocalTask { addresses, ..LocalTask::default() })]),
            remote: remote.map(|address| (address, other.node)).collect(),
            peers: BTreeMap::from([(other.node, (other.address(Way::Veth), PORT).into())]),
            ..Topology::default()
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.client.ask(&Request::Remove, PATIENCE).ok();
        for child in &mut self.children {
            child.kill().and_then(|()| child.wait()).ok();
        }
        ip(&format!("netns del {}", self.name)).ok();
    }
}

/// Two hosts that have exchanged keys, with a task each.
pub(super) fn connected(home: &Path) -> Result<[Host; 2]> {
    let [mut a, mut b] = [Host::new(1, home)?, Host::new(2, home)?];
    ip(&format!("-n {} link add wire type veth peer name wire netns {}", a.name, b.name))?;
    for (host, other) in [(&a, &b), (&b, &a)] {
        let (name, remote) = (&host.name, other.address(Way::Veth));
        ip(&format!(
            "-n {name} link add vxlan type vxlan id 7 dev wire remote {remote} dstport 8472"
        ))?;
        for (interface, way) in [("wire", Way::Veth), ("vxlan", Way::Vxlan)] {
            ip(&format!("-n {name} address add {}/24 dev {interface}", host.address(way)))?;
            ip(&format!("-n {name} link set {interface} up"))?;
        }
        host.ask(&Request::Set(Box::new(host.topology(other, 1, 1))))?;
    }
    let answer = b.ask(&Request::Answer(a.node, hello(a.ask(&Request::Offer(b.node))?)?))?;
    a.ask(&Request::Accept(b.node, hello(answer)?))?;
    a.start_task(home)?;
    b.start_task(home)?;
    Ok([a, b])
}

fn hello(told: Response) -> Result<Hello> {
    match told {
        Response::Hello(hello) => Ok(hello),
        other => bail!("expected a hello from the data plane, got {other:?}"),
    }
}
