//! Autoscaling: asks nodes for the CPU use of autoscaled services, and proposes the resulting steps. A step
//! changes the number of tasks, or records whether the load is low.
//!
//! swarm-control makes the decisions. This module does nothing if no service uses autoscaling.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream;
use swarm_control::{CHANGES_MAX, autoscale};
use swarm_model::autoscale::{Autoscale, ScaleStep};
use swarm_model::command::Op;
use swarm_model::event::Subject;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::meta::Term;
use swarm_model::node::Reachability;
use swarm_model::plan::Change;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_raft::{Error, News};
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::{Instant, sleep_until};

use crate::core::Core;
use crate::metrics::load;
use crate::metrics::meter::{Meter, Times};

/// Maximum number of nodes that are asked at the same time.
const NODES_AT_ONCE: usize = 16;

type Meters = BTreeMap<ServiceId, Watched>;

/// One leader's measurements of one service. They are not replicated, so a new leader needs two of them.
struct Watched {
    /// When the next measurement is due.
    due: Instant,
    /// A period of low CPU use that is not in the replicated state yet.
    lull: autoscale::Lull,
    cpu: Meter,
}

/// Scales services until this leader's term ends.
pub(super) async fn run(core: &Core, term: Term) {
    let mut news = core.consensus.news();
    let mut meters = Meters::new();
    loop {
        let view = core.consensus.view();
        let scaled = |id: &ServiceId| view.services.get(id).and_then(|it| bounds(it)).is_some();
        meters.retain(|id, _| scaled(id));
        for id in view.services_with(Feature::Autoscaled).map(|it| &it.id).filter(|id| scaled(id)) {
            meters.entry(*id).or_insert_with(|| Watched {
                due: Instant::now(),
                lull: Default::default(),
                cpu: Meter::default(),
            });
        }
        let Some(next) = meters.values().map(|meter| meter.due).min() else {
            if until_a_service_changes(&mut news).await {
                continue;
            }
            return;
        };
        sleep_until(next).await;
        match look(core, term, &mut meters).await {
            Ok(()) => {}
            Err(Error::NotLeader { .. } | Error::Stopped { .. }) => return,
            Err(error) => {
                tracing::warn!(%error, "an autoscaling step was not committed, trying again later");
            }
        }
    }
}

/// The scaling settings of `service`, if it has any.
fn bounds(service: &Service) -> Option<&Autoscale> {
    service.spec.autoscale.as_ref().filter(|_| !service.removing)
}

/// Waits until a service changes. Returns `false` if there will be no more events.
async fn until_a_service_changes(news: &mut Receiver<Arc<News>>) -> bool {
    loop {
        match news.recv().await {
            Ok(item) => match &*item {
                News::Applied { events, .. } => {
                    if events.iter().any(|event| matches!(event.subject, Subject::Service(_))) {
                        return true;
                    }
                }
                News::Replaced { .. } => return true,
            },
            Err(RecvError::Lagged(_)) => return true,
            Err(RecvError::Closed) => return false,
        }
    }
}

/// Measures the services that are due, and proposes their next step.
async fn look(core: &Core, term: Term, meters: &mut Meters) -> Result<(), Error> {
    let now = Instant::now();
    let mut due: Vec<_> = meters.iter_mut().filter(|(_, meter)| meter.due <= now).collect();
    let view = core.consensus.view();
    let asked: BTreeMap<_, _> = due.iter().map(|(id, _)| (**id, working(&view, **id))).collect();
    let seen = ask(core, asked.values().flatten().copied()).await;
    // Use the newest view, because the state may have changed while the nodes were being asked.
    let view = core.consensus.view();
    let mut changes = Vec::new();
    for (id, meter) in &mut due {
        let tasks: Vec<TaskId> = asked[*id].iter().map(|(_, task)| *task).collect();
        let used = meter.cpu.read(&tasks, &seen);
        let Some(service) = view.services.get(*id) else { continue };
        let Some(scale) = bounds(service) else { continue };
        meter.due = now + autoscale::pause(scale);
        let at = core.clock.now();
        let Some(step) = autoscale::step(&view, service, &used, &mut meter.lull, at) else {
            continue;
        };
        if let ScaleStep::Scale { replicas, reason } = &step {
            tracing::info!(service_id = %id, replicas, reason, "scaling a service by its CPU use");
        }
        changes.push(Change::Scale { service: **id, version: service.meta.version, step });
    }
    for changes in changes.chunks(CHANGES_MAX) {
        let op = Op::ApplyPlan { term, base: view.revision, changes: changes.to_vec() };
        // A refused step is not retried, because the next measurement produces a new step.
        core.consensus.propose(&core.own_command(op)).await?;
    }
    Ok(())
}

/// The active and ready tasks of a service on nodes that are not down, each with its node. Other tasks do not
/// reflect the service's load.
fn working(view: &View, service: ServiceId) -> Vec<(NodeId, TaskId)> {
    let heard = |node: &NodeId| {
        let node = view.nodes.get(node);
        node.is_some_and(|node| node.status.reachability != Reachability::Down)
    };
    let works = |task: &&Arc<Task>| task.is_active() && task.status.is_ready();
    let tasks = view.tasks_of(service).filter(works);
    tasks.filter_map(|task| Some((task.node.filter(heard)?, task.id))).collect()
}

/// Asks the nodes of `tasks` for the tasks' CPU times, a limited number of nodes at a time.
async fn ask(core: &Core, tasks: impl Iterator<Item = (NodeId, TaskId)>) -> Times {
    let mut by_node: BTreeMap<NodeId, Vec<TaskId>> = BTreeMap::new();
    for (node, task) in tasks {
        by_node.entry(node).or_default().push(task);
    }
    let answers = by_node.into_iter().map(async |(node, tasks)| {
        let times = load::ask(core, node, tasks).await;
        let at = Instant::now();
        times.into_iter().map(move |(task, used)| (task, (used, at)))
    });
    let answers: Vec<_> = stream::iter(answers).buffer_unordered(NODES_AT_ONCE).collect().await;
    answers.into_iter().flatten().collect()
}
