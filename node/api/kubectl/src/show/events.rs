//! The cluster's own events. They are derived from the tasks, runs, updates and nodes that the cluster still has,
//! and are listed together with the events that clients store.

use serde_json::{Value, json};
use swarm_model::container_status::{ContainerPhase, WaitReason};
use swarm_model::job::RunPhase;
use swarm_model::lifecycle::{AWAITS_IMAGE, PULLS};
use swarm_model::node::Reachability;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_native::types::{NodeEntry, Outlook, TaskEntry};

use super::draft::Draft;
use super::jobs;
use super::owner::Owner;
use super::pod::Pod;
use crate::snapshot::{Record, Snapshot};

/// An event has the type `Warning` if its `reason` is in this list.
const WARNINGS: [&str; 9] = [
    "BackOff",
    "Failed",
    "FailedCreate",
    "FailedScheduling",
    "MissSchedule",
    "NodeNotReady",
    "ProgressDeadlineExceeded",
    "RolloutPaused",
    "Unhealthy",
];

/// What has happened: the reason, the time and the message.
type Fact = (&'static str, Timestamp, String);

/// The fields that the events about one task, run, update or node share.
struct Source<'a> {
    namespace: &'a str,
    /// The object that the events are about.
    subject: Owner,
    /// Distinguishes sources with the same subject.
    id: String,
    version: u64,
}

impl<'a> Source<'a> {
    fn draft(&self, (reason, at, message): Fact) -> Draft<'a> {
        let Self { namespace, version, .. } = *self;
        // Clients show events in the order of their names.
        let name = format!(
            "{}.{:011x}.{}-{}",
            self.subject.name,
            at.as_millis(),
            reason.to_lowercase(),
            self.id
        );
        let (subject, own, inputs) =
            (self.subject.clone(), name.clone(), (version, message.clone()));
        let render = move || {
            let at = at.to_string();
            let inside = if subject.kind == "Node" { Value::Null } else { namespace.into() };
            Some(json!({
                "kind": "Event", "apiVersion": "v1",
                "metadata": {
                    "name": own, "namespace": namespace, "uid": format!("{own}.{namespace}"),
                    "resourceVersion": version.to_string(), "creationTimestamp": at,
                },
                "involvedObject": {
                    "apiVersion": subject.version, "kind": subject.kind, "namespace": inside, "name": subject.name,
                    "uid": subject.uid,
                },
                "type": if WARNINGS.contains(&reason) { "Warning" } else { "Normal" },
                "reason": reason, "message": message, "source": {"component": "swarm"},
                "firstTimestamp": at, "lastTimestamp": at, "count": 1,
            }))
        };
        Draft::new(namespace, name, render).stamped(inputs)
    }
}

/// The events about workloads and their pods.
pub(super) fn drafts(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let mut all: Vec<Draft<'_>> = Vec::new();
    for record in snapshot.workloads() {
        of_workload(snapshot, record, &mut all);
        of_pods(snapshot, record, &mut all);
    }
    let is_paused = |it: &Record| it.object.json["spec"]["paused"] == true;
    for record in snapshot.records.iter().filter(|it| snapshot.is_behind(it) && !is_paused(it)) {
        let missing = Vec::from_iter(swarm_kube::missing(&record.object.json, &snapshot.view));
        let message =
            format!("No pod is created or changed: the workload {}", missing.join(", and "));
        let source = source(record, Owner::of(record), "0", record.meta.version.0);
        all.push(source.draft(("FailedCreate", record.meta.updated_at, message)));
    }
    all
}

fn source(record: &Record, subject: Owner, id: impl ToString, version: u64) -> Source<'_> {
    Source { namespace: record.namespace(), subject, id: id.to_string(), version }
}

pub(super) fn of_node(snapshot: &Snapshot, entry: &NodeEntry) -> Draft<'static> {
    let (node, name) = (&entry.node, &snapshot.view.unique_name(&entry.node));
    // As in Kubernetes, the events of a node give the node's name in place of the node's uid. `kubectl describe`
    // relies on that.
    let subject = Owner {
        version: "v1".to_owned(),
        kind: "Node".to_owned(),
        name: name.clone(),
        uid: name.clone(),
    };
    let source =
        Source { namespace: "default", subject, id: node.id.short(), version: node.meta.version.0 };
    let (reason, message) = match node.status.reachability {
        Reachability::Ready => ("NodeReady", format!("Node {name} is ready")),
        Reachability::Down | Reachability::Unknown => {
            ("NodeNotReady", format!("Node {name} is not ready: {}", node.status.message))
        }
    };
    source.draft((reason, node.status.since, message))
}

/// The events about the last update of a workload, and about its runs.
fn of_workload<'a>(snapshot: &'a Snapshot, record: &'a Record, all: &mut Vec<Draft<'a>>) {
    let Some(service) = snapshot.service(record).map(|it| &it.service) else { return };
    if let Some(update) = &service.update {
        let started = source(record, Owner::of(record), update.id, update.id.0);
        let why = Some(&update.reason).filter(|it| !it.is_empty() && !service.is_paused());
        let message =
            why.map_or("Replacing the pods".to_owned(), |why| format!("Replacing the pods: {why}"));
        all.push(started.draft(("RolloutStarted", update.started_at, message)));
        let end = match update.ended_at {
            Some(at) => Some(("RolloutCompleted", at, "Replaced the pods".to_owned())),
            None => service.is_paused().then(|| {
                let (why, name) = (&update.reason, service.spec.name.as_str());
                let message = match record.is_native() {
                    true => format!("{why}; continue with `swarm service resume {name}`"),
                    false => format!("{why}; {}", super::workload::CONTINUE),
                };
                ("RolloutPaused", service.meta.updated_at, message)
            }),
        };
        all.extend(end.map(|it| Source { version: service.meta.version.0, ..started }.draft(it)));
    }
    if let Some(task) = swarm_control::availability::stalled_by(&snapshot.view, service) {
        let source = source(record, Owner::of(record), task.id.short(), task.meta.version.0);
        let message = "The new pods are not ready within the deadline: see their events".to_owned();
        all.push(source.draft(("ProgressDeadlineExceeded", service.meta.updated_at, message)));
    }
    let is_scheduled = record.kind() == "CronJob";
    for run in jobs::runs(snapshot, record).into_iter().filter(|_| record.kind() != "Pod") {
        let job =
            if is_scheduled { Owner::below(record, "Job", run.number) } else { Owner::of(record) };
        let own = source(record, Owner::of(record), run.number, run.began.0);
        let (reason, message) = match &run.phase {
            RunPhase::Skipped { reason } => {
                all.push(own.draft(("MissSchedule", run.started_at, reason.clone())));
                continue;
            }
            RunPhase::Active | RunPhase::Complete => ("Completed", "Job completed"),
            RunPhase::Failed { .. } | RunPhase::Replaced | RunPhase::Stopped => {
                ("Failed", jobs::failure(run))
            }
        };
        if is_scheduled {
            all.push(own.draft((
                "SuccessfulCreate",
                run.started_at,
                format!("Created job {}", job.name),
            )));
        }
        let ended = source(record, job, run.number, run.ended.unwrap_or(run.began).0);
        all.extend(run.ended_at.map(|at| ended.draft((reason, at, message.to_owned()))));
    }
}

/// The events about the pods of a workload, including pods that were replaced.
fn of_pods<'a>(snapshot: &'a Snapshot, record: &'a Record, all: &mut Vec<Draft<'a>>) {
    let about = |pod: &Pod<'_>| {
        let (version, kind, task) = ("v1".to_owned(), "Pod".to_owned(), &pod.task.task);
        let subject = Owner { version, kind, name: pod.name.clone(), uid: pod.uid() };
        source(record, subject, task.id.short(), task.meta.version.0)
    };
    for pod in snapshot.tasks_of(record).iter().map(|it| Pod::new(record, it)) {
        let source = about(&pod);
        all.extend(of_task(pod.task).into_iter().map(|it| source.draft(it)));
        if record.kind() != "Pod" {
            let fact = (
                "SuccessfulCreate",
                pod.task.task.meta.created_at,
                format!("Created pod: {}", pod.name),
            );
            all.push(Source { subject: pod.owner(snapshot), ..source }.draft(fact));
        }
    }
    for pod in Pod::of(snapshot, record) {
        let Some(previous) = pod.earlier.first() else { continue };
        let message =
            format!("Restarting after the previous attempt ended: {}", outcome(&previous.task));
        all.push(about(&pod).draft(("BackOff", pod.task.task.meta.created_at, message)));
    }
}

const STARTED: &str = "Started the containers";

fn outcome(task: &Task) -> &str {
    if task.status.error.is_empty() { &task.status.message } else { &task.status.error }
}

fn of_task(entry: &TaskEntry) -> Vec<Fact> {
    let (task, status) = (&entry.task, &entry.task.status);
    let mut facts = Vec::new();
    if task.node.is_some() {
        let message = format!("Successfully assigned to {}", entry.node_hostname);
        facts.push(("Scheduled", task.meta.created_at, message));
    }
    let began = status.containers.iter().filter_map(|it| it.end()).map(|it| it.started_at).min();
    if let Some(at) = began.filter(|_| status.state.is_terminal() && status.exit.is_some()) {
        facts.push(("Started", at, STARTED.to_owned()));
    }
    let is_given_up = entry.outlook == Outlook::GivenUp && !entry.note.is_empty();
    let present = match status.state {
        ObservedState::New | ObservedState::Pending => {
            let why = if entry.note.is_empty() || !status.error.is_empty() {
                outcome(task)
            } else {
                &entry.note
            };
            Some(("FailedScheduling", why.to_owned()))
        }
        ObservedState::Preparing => {
            status.message.strip_prefix(PULLS).map(|it| ("Pulling", format!("Pulling image {it}")))
        }
        ObservedState::Assigned
        | ObservedState::Accepted
        | ObservedState::Ready
        | ObservedState::Starting => None,
        ObservedState::Running => Some(("Started", STARTED.to_owned())),
        ObservedState::Complete => Some(("Completed", "The containers have exited".to_owned())),
        ObservedState::Shutdown => Some(("Stopped", "Stopped the containers".to_owned())),
        ObservedState::Failed | ObservedState::Rejected | ObservedState::Orphaned => {
            Some(match is_given_up {
                true => ("Failed", format!("{}; {}", outcome(task), entry.note)),
                false => ("Failed", outcome(task).to_owned()),
            })
        }
    };
    facts.extend(present.map(|(reason, message)| (reason, status.since, message)));
    let mut waiting = status.containers.iter().filter(|_| task.is_active());
    facts.extend(waiting.find_map(|it| match it.state {
        ContainerPhase::Waiting(WaitReason::Image | WaitReason::Files | WaitReason::Config) => {
            Some(("Failed", status.since, it.message.clone()))
        }
        _ => it.last.as_ref().map(|end| {
            let how = end
                .exit
                .map_or_else(|| end.message.clone(), |it| format!("exit code {}", it.shell_code()));
            (
                "BackOff",
                end.ended_at,
                format!("Back-off restarting failed container {}: {how}", it.name),
            )
        }),
    }));
    if task.is_active() && status.message == AWAITS_IMAGE && status.containers.is_empty() {
        facts.push(("Failed", status.since, outcome(task).to_owned()));
    }
    if task.holds_node() && task.desired > DesiredState::Running {
        facts.push(("Killing", task.meta.updated_at, "Stopping the containers".to_owned()));
    } else if let Some(it) = status.containers.iter().find(|it| it.runs() && !it.message.is_empty())
    {
        facts.push(("Unhealthy", task.meta.updated_at, it.message.clone()));
    } else if let Some(health) = status
        .health
        .as_ref()
        .filter(|it| task.holds_node() && !it.message.is_empty() && status.containers.is_empty())
    {
        facts.push(("Unhealthy", task.meta.updated_at, health.message.clone()));
    }
    facts
}
