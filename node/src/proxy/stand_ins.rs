//! Stand-ins: a node with root has a local network namespace for each task that runs on a node without root.
//!
//! A node without root cannot exchange IP packets. The data plane of a node with root therefore treats the tasks
//! of such a node as local, and the proxy listens on the addresses of those tasks. As a result, names, virtual
//! addresses, published ports and isolation need no special rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use swarm_control::rootless;
use swarm_model::id::{NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::ordering::IntoMap as _;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_network::StandIn;

use super::listeners::Listeners;
use super::route::{Route, Target};
use crate::network;
use crate::proxy::part::Proxying;

/// What a stand-in has to provide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) node: NodeId,
    pub(super) addresses: BTreeMap<ObjectId, Ipv4Addr>,
    pub(super) ports: BTreeSet<u16>,
}

/// The stand-ins that node `own` needs. Pure.
pub(super) fn wanted(view: &View, own: NodeId) -> BTreeMap<TaskId, Wanted> {
    let nodes = view.nodes.values().filter(|node| node.id != own && rootless::is_rootless(node));
    let tasks = nodes.flat_map(|node| view.tasks_on(node.id));
    let entry = |task: &Arc<Task>| {
        let addresses = network::addresses(view, task).into_map();
        let is_needed = task.holds_node() && rootless::is_proxied(view, task);
        let node = task.node.filter(|_| is_needed && !addresses.is_empty())?;
        Some((task.id, Wanted { node, addresses, ports: rootless::task_ports(view, task) }))
    };
    tasks.filter_map(entry).into_map()
}

/// Whether [`wanted`] may differ between two views. Pure.
pub(super) fn may_differ(old: &View, new: &View) -> bool {
    let has_other_ports = |id: &ServiceId| {
        let [before, after] =
            [old, new].map(|view| view.services.get(id).map(|it| &it.spec.proxy_ports));
        before != after && new.tasks_of(*id).next().is_some()
    };
    old.nodes != new.nodes
        || network::changed(&old.tasks, &new.tasks).any(|(_, task)| rootless::is_proxied(new, task))
        || network::changed(&old.services, &new.services).any(|(id, _)| has_other_ports(id))
}

/// The stand-ins that exist.
#[derive(Debug, Default)]
pub(super) struct StandIns {
    open: BTreeMap<TaskId, (StandIn, Listeners)>,
    failed: BTreeSet<TaskId>,
}

impl StandIns {
    /// Adapts the stand-ins to `view`. Returns whether the call has to be repeated even without a new view.
    pub(super) async fn apply(&mut self, proxying: &Arc<Proxying>, view: &View) -> bool {
        let wanted = wanted(view, proxying.id);
        self.open.retain(|task, _| wanted.contains_key(task));
        self.failed.retain(|task| wanted.contains_key(task));
        // The data plane has to create its network first.
        if self.open.len() < wanted.len() && network::status(proxying).await.is_none() {
            return true;
        }
        for (task, Wanted { node, addresses, ports }) in wanted {
            let inside: Vec<_> = addresses.keys().filter_map(|id| view.subnet(*id)).collect();
            if !self.open.contains_key(&task) {
                self.attach(proxying, view, task, addresses).await;
            }
            let Some((stand_in, listeners)) = self.open.get_mut(&task) else { continue };
            let route = |port| {
                // The route has a single target: the data plane has already chosen this task, and the client
                // cannot try another task.
                let targets = vec![Target { task, node, port, only_if_ready: false }];
                (
                    SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port),
                    Route { targets, inside: inside.clone(), ..Route::default() },
                )
            };
            listeners
                .set(proxying, ports.into_iter().map(route).collect(), |at| stand_in.listen(at));
        }
        !self.failed.is_empty() || self.open.values().any(|(_, it)| !it.failed().is_empty())
    }

    async fn attach(
        &mut self,
        proxying: &Proxying,
        view: &View,
        task: TaskId,
        addresses: BTreeMap<ObjectId, Ipv4Addr>,
    ) {
        let subnets = addresses.keys().filter_map(|id| Some((*id, view.subnet(*id)?))).collect();
        let namespace = swarm_network::interface(&proxying.id.to_string());
        match proxying
            .work
            .run(move || StandIn::attach(&namespace, task, &addresses, &subnets))
            .await
        {
            Ok(stand_in) => {
                self.failed.remove(&task);
                self.open.insert(task, (stand_in, Listeners::default()));
            }
            Err(error) => {
                if self.failed.insert(task) {
                    tracing::warn!(task_id = %task, %error, "cannot connect a task of a node without root");
                }
            }
        }
    }
}
