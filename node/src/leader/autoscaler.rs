//! Autoscaling: asks nodes for the CPU use of autoscaled services, and proposes the resulting steps. A step
//! changes the number of tasks, or records whether the load is low.
//!
//! swarm-control makes the decisions. This module does nothing if no service uses autoscaling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use swarm_control::{CHANGES_MAX, autoscale};
use swarm_gate::remote::metrics::{Answer, Question};
use swarm_model::autoscale::{Autoscale, ScaleStep};
use swarm_model::command::Op;
use swarm_model::event::Subject;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::meta::Term;
use swarm_model::node::Reachability;
use swarm_model::ordering::IntoMap as _;
use swarm_model::plan::Change;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_raft::{Error, News};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep_until};

use crate::metrics::meter::{Meter, Times};
use crate::metrics::part::Metrics;
use crate::metrics::{load, remote};
use crate::worker::Worker;

/// Maximum number of nodes that are asked at the same time.
const NODES_AT_ONCE: usize = 16;
/// The pause between two measurements of a service that has a task on a metered node.
const METERED_PAUSE: std::time::Duration = std::time::Duration::from_secs(300);

type Meters = BTreeMap<ServiceId, Watched>;

/// One leader's measurements of one service. They are not replicated, so a new leader needs two of them.
struct Watched {
    /// When the next measurement is due.
    due: Instant,
    trend: autoscale::Trend,
    cpu: Meter,
}

/// Scales services until this leader's term ends.
pub(super) async fn run(metrics: &Arc<Metrics>, term: Term) {
    let mut news = metrics.consensus.news();
    let mut meters = Meters::new();
    loop {
        let view = metrics.consensus.view();
        let scaled = |id: &ServiceId| view.services.get(id).and_then(|it| bounds(it)).is_some();
        meters.retain(|id, _| scaled(id));
        for id in view.services_with(Feature::Autoscaled).map(|it| &it.id).filter(|id| scaled(id)) {
            meters.entry(*id).or_insert_with(|| Watched {
                due: Instant::now(),
                trend: Default::default(),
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
        match look(metrics, term, &mut meters).await {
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
async fn look(metrics: &Arc<Metrics>, term: Term, meters: &mut Meters) -> Result<(), Error> {
    let now = Instant::now();
    let mut due: Vec<_> = meters.iter_mut().filter(|(_, meter)| meter.due <= now).collect();
    let view = metrics.consensus.view();
    let asked = due.iter().map(|(id, _)| (**id, working(&view, **id))).into_map();
    let seen = ask(metrics, asked.values().flatten().copied()).await;
    let watches = |id: &ServiceId| Some(bounds(view.services.get(id)?)?.rules?.watches_memory());
    let watched = asked.iter().filter(|it| watches(it.0) == Some(true)).flat_map(|it| it.1);
    let nodes: BTreeSet<NodeId> = watched.map(|it| it.0).collect();
    let mut used =
        autoscale::Usage { memory: Box::pin(memory(metrics, nodes)).await, ..Default::default() };
    let ready: BTreeSet<TaskId> = asked.values().flatten().map(|it| it.1).collect();
    used.memory.retain(|task, _| ready.contains(task));
    // Use the newest view, because the state may have changed while the nodes were being asked.
    let view = metrics.consensus.view();
    let mut changes = Vec::new();
    for (id, meter) in &mut due {
        let tasks: Vec<TaskId> = asked[*id].iter().map(|(_, task)| *task).collect();
        used.cpu = meter.cpu.read(&tasks, &seen);
        let Some(service) = view.services.get(*id) else { continue };
        let Some(scale) = bounds(service) else { continue };
        let is_metered = asked[*id].iter().any(|(node, _)| view.nodes.is_metered(*node));
        meter.due = now + if is_metered { METERED_PAUSE } else { autoscale::pause(scale) };
        let at = metrics.clock.now();
        let Some(step) = autoscale::step(&view, service, &used, &mut meter.trend, at) else {
            continue;
        };
        if let ScaleStep::Scale { replicas, reason } = &step {
            tracing::info!(service_id = %id, replicas, reason, "scaling a service by its load");
        }
        changes.push(Change::Scale { service: **id, version: service.meta.version, step });
    }
    for changes in changes.chunks(CHANGES_MAX) {
        let op = Op::ApplyPlan { term, base: view.revision, changes: changes.to_vec() };
        // A refused step is not retried, because the next measurement produces a new step.
        metrics.consensus.propose(&metrics.own_command(op)).await?;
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

/// The working sets of the tasks of `nodes`, from their newest samples.
async fn memory(metrics: &Arc<Metrics>, nodes: BTreeSet<NodeId>) -> BTreeMap<TaskId, u64> {
    let questions = nodes.into_iter().map(|node| remote::ask(metrics, node, Question::Sample));
    let (mut answers, mut all) =
        (stream::iter(questions).buffer_unordered(NODES_AT_ONCE), BTreeMap::new());
    while let Some(answer) = answers.next().await {
        if let Ok(Answer::Sample(sample)) = answer {
            all.extend(sample.tasks.into_iter().map(|(task, it)| (task, it.memory)));
        }
    }
    all
}

/// Asks the nodes of `tasks` for the tasks' CPU times, a limited number of nodes at a time.
async fn ask(worker: &Worker, tasks: impl Iterator<Item = (NodeId, TaskId)>) -> Times {
    let mut by_node: BTreeMap<NodeId, Vec<TaskId>> = BTreeMap::new();
    for (node, task) in tasks {
        by_node.entry(node).or_default().push(task);
    }
    let answers = by_node.into_iter().map(async |(node, tasks)| {
        let times = load::ask(worker, node, tasks).await;
        let at = Instant::now();
        times.into_iter().map(move |(task, used)| (task, (used, at)))
    });
    let answers: Vec<_> = stream::iter(answers).buffer_unordered(NODES_AT_ONCE).collect().await;
    answers.into_iter().flatten().collect()
}
