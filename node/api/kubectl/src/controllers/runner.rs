//! Turns changes of the state into jobs of controllers, and runs the jobs. A namespace has one job at a time, so
//! its backlog or its slow webhook delays no other namespace. Without jobs, there is no timer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use swarm_kube::links;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;
use tokio::time::{Instant, sleep_until};

use crate::node::Node;
use crate::reply::Error;
use crate::source::differences;

/// Changes are collected for this long.
const DEBOUNCE: Duration = Duration::from_millis(20);
/// The pause before a failed job runs again, and the pause after a conflict.
const RETRY: [Duration; 2] = [Duration::from_secs(3), Duration::from_millis(200)];
const JOBS_MAX: usize = 32;
/// The longest pause that a job can ask for.
const PAUSE_MAX: Duration = Duration::from_secs(86_400);

/// After how long a job wants to run again.
pub(super) type Next = Result<Option<Duration>, Error>;

/// The keys of the jobs that follow from a changed resource, and the job.
pub(super) struct Controller(
    pub(super) fn(&View, &Resource) -> Vec<ResourceKey>,
    pub(super) for<'a> fn(&'a Node, &'a View, &'a ResourceKey) -> BoxFuture<'a, Next>,
);

/// The number of a controller, and a key.
type Job = (usize, ResourceKey);

/// The jobs that run one after another.
#[derive(Default)]
struct Lane {
    due: BTreeMap<Job, Instant>,
    order: BTreeSet<(Instant, Job)>,
    is_busy: bool,
}

#[derive(Default)]
struct Queue(BTreeMap<String, Lane>);

impl Queue {
    fn lane(&mut self, (_, key): &Job) -> &mut Lane {
        let is_long = key.kind == "Namespace" || key.kind == crate::definition::KIND;
        self.0.entry(if is_long { &key.name } else { &key.namespace }.clone()).or_default()
    }

    fn add(&mut self, job: Job, at: Instant) {
        let lane = self.lane(&job);
        let due = lane.due.entry(job.clone()).or_insert(at);
        lane.order.remove(&(*due, job.clone()));
        *due = at.min(*due);
        lane.order.insert((*due, job));
    }

    /// The idle lane whose job is due first.
    fn next(&mut self) -> Option<(Instant, &mut Lane)> {
        self.0.retain(|_, it| it.is_busy || !it.due.is_empty());
        let idle = self.0.values_mut().filter(|it| !it.is_busy);
        idle.filter_map(|it| Some((it.order.first()?.0, it))).min_by_key(|it| it.0)
    }

    fn take(&mut self) -> Option<Job> {
        let (_, lane) = self.next().filter(|it| it.0 <= Instant::now())?;
        let (_, job) = lane.order.pop_first()?;
        lane.due.remove(&job);
        lane.is_busy = true;
        Some(job)
    }
}

pub(super) async fn run(node: &Node, controllers: &[Controller]) {
    let mut views = node.0.backend().task_views();
    while views.wait_for(|view| !view.resources.all().is_empty() && leads(node)).await.is_ok() {
        lead(&crate::daemon::renewed(&node.0), controllers).boxed().await;
        tokio::time::sleep(DEBOUNCE).await;
    }
}

fn leads(node: &Node) -> bool {
    node.0.backend().consensus().leader == Some(node.0.backend().node_id())
}

async fn lead(node: &Node, controllers: &[Controller]) {
    let (mut views, mut seen) = (node.0.backend().views(), Arc::new(View::default()));
    let (mut queue, mut running) = (Queue::default(), FuturesUnordered::new());
    let mut look_at = Some(Instant::now());
    while leads(node) {
        if look_at.take_if(|it| *it <= Instant::now()).is_some() {
            let view = views.newest();
            for resource in changed(&seen, &view) {
                for (number, Controller(wakes, _)) in controllers.iter().enumerate() {
                    wakes(&view, resource)
                        .into_iter()
                        .for_each(|key| queue.add((number, key), Instant::now()));
                }
            }
            seen = view;
        }
        while running.len() < JOBS_MAX
            && let Some(job) = queue.take()
        {
            running.push(perform(node, &controllers[job.0], job));
        }
        let due = queue.next().filter(|_| running.len() < JOBS_MAX).map(|it| it.0);
        let alarm = due.into_iter().chain(look_at).min();
        tokio::select! {
            changed = views.changed(), if look_at.is_none() => match changed {
                Ok(()) => look_at = Some(Instant::now() + DEBOUNCE),
                Err(_shutdown) => return,
            },
            Some((job, pause)) = running.next() => {
                queue.lane(&job).is_busy = false;
                if let Some(pause) = pause {
                    queue.add(job, Instant::now() + pause);
                }
            }
            () = sleep_until(alarm.unwrap_or_else(Instant::now)), if alarm.is_some() => {}
        }
    }
}

async fn perform(node: &Node, controller: &Controller, job: Job) -> (Job, Option<Duration>) {
    tokio::task::yield_now().await;
    let pause =
        controller.1(node, &node.0.backend().view(), &job.1).await.unwrap_or_else(|error| {
            tracing::debug!(object = %job.1, error = error.message, "a controller tries again");
            Some(RETRY[usize::from(error.code == StatusCode::CONFLICT)])
        });
    (job, pause.map(|it| it.min(PAUSE_MAX)))
}

/// The resources that have changed, the workloads whose tasks, runs or taints have, and the holders of a new CA.
fn changed<'a>(old: &'a View, new: &'a View) -> Vec<&'a Arc<Resource>> {
    let owner = |id| new.services.get(&id)?.spec.owner.resource.as_deref();
    let mut owners =
        BTreeSet::from_iter(differences(&old.runs, &new.runs).filter_map(|it| owner(it.0.0)));
    for (_, task) in differences(&old.tasks, &new.tasks) {
        owners.extend(owner(task.service).filter(|it| {
            matches!(&*it.kind, "CronJob" | "Job" | "Pod" | "StatefulSet")
                || !super::tolerations::taints(new, task).is_empty()
        }));
    }
    for (id, node) in differences(&old.nodes, &new.nodes) {
        if old.nodes.get(id).is_some_and(|it| it.spec.taints != node.spec.taints) {
            owners.extend(new.tasks_on(*id).filter_map(|it| owner(it.service)));
        }
    }
    let mut all = new.resources.changed_since(&old.resources);
    all.extend(owners.into_iter().filter_map(|it| new.resources.get(it)));
    // The stored copies of provisioned PersistentVolumes follow the data of their namespace.
    for (id, _) in differences(&old.volume_data, &new.volume_data) {
        let Some(claim) = old.objects.get(id).and_then(|it| it.spec.owner().resource.as_deref())
        else {
            continue;
        };
        all.extend(new.resources.of_kind("PersistentVolume", None).filter(|it| {
            it.spec.key.name.rsplit_once('.').is_some_and(|it| it.1 == claim.namespace)
        }));
    }
    let authority = |view: &View| Some(view.cluster.as_ref()?.port_authority.as_ref()?.number);
    if authority(old) != authority(new) {
        all.extend(new.resources.linked(links::PROVIDED));
    }
    all
}
