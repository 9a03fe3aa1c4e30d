//! Opens the proxy's sockets on a node without root: the endpoints and the published ports.
//!
//! An endpoint is a loopback address at which local tasks reach one port of a service. Each task learns its
//! endpoints from environment variables and from its endpoint file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::Path;
use std::sync::Arc;

use swarm_model::id::TaskId;
use swarm_model::port::Protocol;
use swarm_model::view::View;
use swarm_network::control::TakenPort;
use swarm_network::endpoint_holder::{Addresses, Holder, listen_at};
use swarm_runtime::process::TASKS;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;

use super::endpoints::Endpoints;
use super::files;
use super::listeners::Listeners;
use super::planner::Planner;
use super::route::Route;
use crate::membership::interfaces;
use crate::network::tell_taken_ports;
use crate::proxy::part::Proxying;

/// The environment variable with the path of a task's endpoint file.
const FILE_VARIABLE: &str = "SWARM_ENDPOINTS_FILE";

/// The sockets and files of a node without root.
#[derive(Debug)]
pub(super) struct Rootless {
    /// The address on which the mesh listens.
    listen: IpAddr,
    planner: Planner,
    /// The addresses of the published ports.
    addresses: Vec<Ipv4Addr>,
    services: Listeners,
    published: Listeners,
    /// The content of the endpoint files; `None` if the content is unknown.
    written: Option<BTreeMap<TaskId, Endpoints>>,
    write_failed: bool,
    /// The connection to the endpoint holder, and the addresses that it has confirmed.
    holder: Option<(Holder, Addresses)>,
    hold_failed: bool,
    /// The ports that other programs occupy, as last reported to the other nodes.
    reported: String,
}

impl Rootless {
    pub(super) fn new(listen: IpAddr) -> Self {
        Self {
            listen,
            planner: Planner::default(),
            addresses: Vec::new(),
            services: Listeners::default(),
            published: Listeners::default(),
            written: None,
            write_failed: false,
            holder: None,
            hold_failed: false,
            reported: String::new(),
        }
    }

    /// Follows a view. Returns whether [`Self::apply`] is needed, because more than routes has changed.
    pub(super) fn follow(&mut self, proxying: &Proxying, view: Arc<View>) -> bool {
        let Some(routes) = self.planner.advance(view, proxying.id, proxying.heard()) else {
            return true;
        };
        for (at, route) in routes.services {
            self.services.reroute(at, route);
        }
        for (port, route) in routes.published {
            for ip in &self.addresses {
                self.published.reroute(SocketAddrV4::new(*ip, port), route.clone());
            }
        }
        false
    }

    /// Updates sockets, files and the tasks' variables to match the plan. Returns whether the call has to be
    /// repeated even if the view stays the same.
    pub(super) async fn apply(&mut self, proxying: &Arc<Proxying>) -> bool {
        let plan = &self.planner.plan;
        let (services, published, mut tasks) =
            (plan.services.clone(), plan.published.clone(), plan.tasks.clone());
        // Published ports require the call to be repeated, because the machine's addresses can change at any time.
        let has_ports = !published.is_empty();
        self.publish(proxying, published).await;
        self.services.set(proxying, services, listen_at);
        // If the proxy could not open an address, another program may be listening there. Tasks must therefore not
        // be given that address.
        for endpoints in tasks.values_mut() {
            endpoints.0.retain(|_name, at| !self.services.failed().contains_key(at));
        }
        self.hold(proxying, &tasks).await;
        self.write(proxying, &tasks).await;
        let variables = |(task, endpoints): (&TaskId, &Endpoints)| {
            let mut variables = endpoints.variables();
            let file = files::path(&proxying.data_dir, *task).display().to_string();
            variables.insert(FILE_VARIABLE.to_owned(), file);
            (*task, variables)
        };
        proxying.proxy.variables.set(tasks.iter().map(variables).collect());
        has_ports || self.write_failed || self.hold_failed || !self.services.failed().is_empty()
    }

    /// Opens the published ports, with a separate socket for each IPv4 address of the node. A wildcard socket
    /// would conflict with tasks that use the same port on their own loopback addresses.
    async fn publish(&mut self, proxying: &Arc<Proxying>, ports: BTreeMap<u16, Route>) {
        let mut addresses = vec![self.listen];
        if self.listen.is_unspecified() && !ports.is_empty() {
            // After an error, the sockets stay as they are.
            let Ok(all) = proxying.work.run(interfaces::list).await else { return };
            addresses = all.into_iter().map(|it| it.ip).collect();
        }
        let ipv4 = |ip: IpAddr| match ip.to_canonical() {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        };
        let addresses: Vec<Ipv4Addr> = addresses.into_iter().filter_map(ipv4).collect();
        let wanted = ports.iter().flat_map(|(port, route)| {
            addresses.iter().map(|ip| (SocketAddrV4::new(*ip, *port), route.clone()))
        });
        self.published.set(proxying, wanted.collect(), TcpListener::bind);
        self.addresses = addresses;
        let taken = self.published.failed().iter().filter(|(_, why)| **why == ErrorKind::AddrInUse);
        let taken: BTreeSet<u16> = taken.map(|(at, _)| at.port()).collect();
        let entry =
            |port| TakenPort { protocol: Protocol::Tcp, port, program: None, process: None };
        let taken: Vec<TakenPort> = taken.into_iter().map(entry).collect();
        tell_taken_ports(proxying, &taken, &mut self.reported);
    }

    /// Keeps other users from the addresses that the tasks are about to get. A failure is logged and retried.
    async fn hold(&mut self, proxying: &Proxying, tasks: &BTreeMap<TaskId, Endpoints>) {
        let given = tasks.iter().filter(|(_, it)| !it.0.is_empty());
        let now: Addresses =
            given.map(|(id, it)| (*id, it.0.values().copied().collect())).collect();
        if now.is_empty() {
            (self.holder, self.hold_failed) = (None, false);
            return;
        }
        if self.holder.as_ref().is_some_and(|(_, held)| *held == now) {
            return;
        }

        let (dir, known) = (proxying.data_dir.clone(), self.holder.take());
        let hold = move || {
            let program = Path::new("/proc/self/exe");
            let mut holder = match known {
                Some((holder, _)) => holder,
                None => Holder::open(program, &files::directory(&dir)?, &dir.join(TASKS))?,
            };
            holder.hold(&now).map(|()| (holder, now))
        };
        let held = proxying.work.run(hold).await;
        if let Some(error) = held.as_ref().err().filter(|_| !self.hold_failed) {
            tracing::warn!(%error, "other users can take the endpoints while the daemon is down");
        }
        self.hold_failed = held.is_err();
        self.holder = held.ok();
    }

    /// Waits until the endpoint holder exits. The next [`Self::apply`] then starts another.
    ///
    /// # Cancel safety
    /// Safe: the closed connection stays readable.
    pub(super) async fn holder_exit(&mut self) {
        let watched = self.holder.as_ref().map(|(it, _)| it.watch().and_then(UnixStream::from_std));
        let Some(Ok(mut connection)) = watched else { return std::future::pending().await };
        connection.read_u8().await.ok();
        tracing::warn!("the endpoint holder has exited: starting another");
        self.holder = None;
    }

    /// Updates the endpoint files. A full disk must not keep tasks from starting, so a failure is only logged.
    async fn write(&mut self, proxying: &Proxying, tasks: &BTreeMap<TaskId, Endpoints>) {
        if self.written.as_ref() == Some(tasks) {
            return;
        }
        let (dir, now) = (proxying.data_dir.clone(), tasks.clone());
        let before = self.written.take().unwrap_or_default();
        let written =
            proxying.work.run(move || files::write(&dir, &before, &now).map(|()| now)).await;
        if let Some(error) = written.as_ref().err().filter(|_| !self.write_failed) {
            tracing::warn!(%error, "cannot write the endpoint files of tasks");
        }
        self.write_failed = written.is_err();
        self.written = written.ok();
    }
}
