//! A test cluster of three managers, each on its own machine. The cluster has the network `shop` with the service
//! `web` in it, and there are clients both inside and outside that network.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_model::node::Role;

use super::clients::{look_up, request};
use super::namespace::Namespace;
use super::server::{ARGUMENT, PORT};
use crate::real::site::{Site, can_build, ip};
use crate::real::{Cluster, Swarm, wait_until};

pub(crate) const MACHINES: usize = 3;
/// Default time limit for operations that have no limit of their own.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// The number of tasks of `web`: two on the second machine, and two on the third machine.
const REPLICAS: u32 = 4;

/// Whether this machine can run a [`Shop`].
pub(crate) fn can_run() -> bool {
    can_build() && Path::new("/dev/net/tun").exists()
}

/// The cluster with its machines and clients. `cluster` is declared first, so it is dropped before `site`.
#[derive(Debug)]
pub(crate) struct Shop {
    pub(crate) cluster: Cluster,
    pub(crate) site: Site,
    /// For each machine, the network namespace of a task on that machine.
    pub(crate) inside: Vec<Namespace>,
    /// The namespace of the switch, for clients outside of the cluster.
    pub(crate) outside: Namespace,
}

impl Shop {
    /// Starts everything, and waits until all tasks of `web` answer at the virtual address and the published port,
    /// through every machine.
    pub(crate) async fn start() -> Result<Self> {
        let site = Site::build(MACHINES)?;
        let switch = site.network("switch");
        ip(&format!("-n {switch} address add 10.66.0.99/24 dev br0"))?;
        let outside = Namespace::named(&switch)?;
        let mut shop = Self { cluster: Cluster::empty()?, site, inside: Vec::new(), outside };
        for role in [None, Some(Role::Manager), Some(Role::Manager)] {
            shop.site.start(&mut shop.cluster, role).await?;
        }
        shop.cluster.settled().await?;
        shop.run("network create shop").await?;
        let ids = shop.cluster.ids().await;
        for (machine, id) in ids.iter().enumerate() {
            shop.create(&format!("client{machine} --constraint node.id=={id}")).await?;
            shop.inside.push(shop.client(machine).await?);
        }
        let first = ids.first().context("there is no node")?;
        let options = format!(
            "--constraint node.id!={first} --publish 80:{PORT} --health-tcp {PORT} --update-monitor 1s"
        );
        shop.create(&format!("web --replicas {REPLICAS} {options}")).await?;
        shop.serves().await?;
        Ok(shop)
    }

    /// Waits until the client on a machine runs, and returns its network namespace.
    pub(super) async fn client(&self, machine: usize) -> Result<Namespace> {
        let line = format!(
            "service ps client{machine} --filter desired-state=running --format {{{{.PID}}}}"
        );
        wait_until("the client runs", PATIENCE, async || {
            let namespace = Namespace::of(self.run(&line).await.ok()?.trim().parse().ok()?).ok()?;
            namespace
                .run(move || look_up(&format!("client{machine}")))
                .ok()
                .map(|_address| namespace)
        })
        .await
    }

    /// Runs a command line on the first node.
    pub(crate) async fn run(&self, line: &str) -> Result<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let output = Swarm::at(&self.cluster.nodes()[0].dir, &words).run().await?;
        output.ok().with_context(|| format!("swarm {line}"))
    }

    /// Creates a service in the network. `name` may contain options after the service's name.
    pub(crate) async fn create(&self, name: &str) -> Result<()> {
        let program = std::env::current_exe()?;
        let create = "service create --runtime process --network shop --name";
        self.run(&format!("{create} {name} -- {} {ARGUMENT}", program.display())).await.map(drop)
    }

    /// The published port of a machine.
    pub(crate) fn published(machine: usize) -> SocketAddr {
        (Ipv4Addr::new(10, 66, 0, u8::try_from(machine + 1).unwrap_or_default()), 80).into()
    }

    /// Resolves a name as a task on a machine would.
    pub(crate) fn find(&self, machine: usize, name: &str) -> Result<SocketAddr> {
        let name = name.to_owned();
        Ok((self.inside[machine].run(move || look_up(&name))?, PORT).into())
    }

    /// The two addresses that reach `web` through a machine: the virtual address and the published port. Each
    /// address is paired with the network namespace that a client must connect from.
    pub(crate) fn ways(&self, machine: usize) -> Result<[(Namespace, SocketAddr); 2]> {
        let inside = (self.inside[machine].clone(), self.find(machine, "web")?);
        Ok([inside, (self.outside.clone(), Self::published(machine))])
    }

    /// Waits until each task of `web` has answered at both addresses of [`Shop::ways`], through every machine.
    pub(crate) async fn serves(&self) -> Result<()> {
        for machine in 0..MACHINES {
            let ways =
                wait_until("the name web resolves", PATIENCE, async || self.ways(machine).ok())
                    .await?;
            for (namespace, to) in ways {
                let mut missing: Vec<u32> = (1..=REPLICAS).collect();
                let all = wait_until("all tasks answer", PATIENCE, async || {
                    let answer = namespace.run(move || request(to, Duration::from_secs(1))).ok()?;
                    missing.retain(|slot| *slot != answer.slot);
                    missing.is_empty().then_some(())
                });
                let all = all.await;
                all.with_context(|| format!("machine {machine}, {to}: silent slots {missing:?}"))?;
            }
        }
        Ok(())
    }

    /// Connects a machine to the switch (`up`), or disconnects it (`down`).
    pub(crate) fn plug(&self, machine: usize, state: &str) -> Result<()> {
        ip(&format!("-n {} link set p{machine} {state}", self.site.network("switch")))
    }

    /// Restarts the daemon of a node, and waits until the daemon serves requests.
    pub(crate) async fn restart(&mut self, machine: usize) -> Result<()> {
        self.cluster.node(machine).restart()?;
        self.cluster.node(machine).serving().await
    }
}
