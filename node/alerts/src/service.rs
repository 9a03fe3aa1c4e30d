//! The rules for a service. The first rule that applies gives the service's only problem.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_control::availability::stalled_by;
use swarm_control::taints::admits;
use swarm_control::why_stranded;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, HOUR};
use swarm_model::anchor::{Anchor, anchor};
use swarm_model::job::RunPhase;
use swarm_model::ordering::IntoMap as _;
use swarm_model::restart::RestartCondition;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::standalone::unscoped;
use swarm_model::task::{ExitStatus, Task};
use swarm_model::units::Timestamp;
use swarm_model::update::{PAUSED_BY_USER, UpdateKind, UpdatePhase};
use swarm_model::view::View;

use crate::advice::Verb;
use crate::policy::Policy;
use crate::restarts::{Ends, crashed_at};
use crate::slot::{self, Lapses, SlotState, ended_at, last_exit};
use crate::{data, job, problem};

/// A slot has recovered from its restarts when it has run as long as they lasted, within these limits.
const RECOVERY: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));
const READ_LOGS: (&str, Verb) = ("Read its output, and correct the cause.", Verb::ServiceLogs);
const FIND_NODE: (&str, Verb) =
    ("Change what the service asks for, or add a suitable node.", Verb::ExplainService);

/// The words in the error of a task that the storage quota, or another quota, has stopped.
pub(crate) const QUOTAS: [&str; 2] = ["storage quota", "twice the quota"];

/// A service at one moment.
pub(crate) struct Examination<'a> {
    view: &'a View,
    service: &'a Service,
    now: Timestamp,
    tasks: Vec<&'a Task>,
    slots: BTreeMap<Slot, SlotState<'a>>,
    ready: usize,
}

/// Why `service` lacks tasks, whichever rules are on; `None` if they are all ready or starting.
pub fn shortage(view: &View, service: &Service, now: Timestamp) -> Option<AlertProblem> {
    Examination::new(view, service, &Lapses::default(), now)
        .lacking(AlertRule::ServiceDegraded, "is degraded")
}

impl<'a> Examination<'a> {
    pub(crate) fn new(
        view: &'a View,
        service: &'a Service,
        lapses: &Lapses,
        now: Timestamp,
    ) -> Self {
        let tasks: Vec<&Task> = view.tasks_of(service.id).map(|it| &**it).collect();
        let is_active = |run| view.runs.get(&(service.id, run)).is_some_and(|it| it.is_active());
        let slots = tasks
            .chunk_by(|a, b| a.slot == b.slot)
            .filter(|own| own[0].slot.run().is_none_or(is_active))
            .filter_map(|own| Some((own[0].slot, slot::state(view, service, own, lapses, now)?)))
            .into_map();
        let ready = slots.values().filter(|it| matches!(it, SlotState::Ready)).count();
        Self { view, service, now, tasks, slots, ready }
    }

    /// Whether all slots are ready.
    fn is_complete(&self) -> bool {
        self.ready == self.slots.len()
    }

    /// Whether no problem can begin without a change of the view.
    pub(crate) fn is_settled(&self) -> bool {
        let is_timed = self.service.spec.schedule.is_some()
            && self.view.runs_of(self.service.id).any(|it| it.is_active());
        self.is_complete() && !is_timed
    }

    pub(crate) fn problem(&self, ends: &mut Ends) -> Option<AlertProblem> {
        ends.note(&self.tasks, self.now);
        if let Some(found) = self.out_of_memory().or_else(|| self.restarts(ends)) {
            ends.explain(self.now);
            return Some(found);
        }
        self.missing_tasks(AlertRule::ServiceDown)
            .or_else(|| self.failed_update())
            .or_else(|| self.failed_job())
            .or_else(|| self.overdue_job())
            .or_else(|| self.missing_tasks(AlertRule::ServiceDegraded))
            .or_else(|| self.stalled_update())
            .or_else(|| self.without_nodes())
            .or_else(|| self.crashes(ends))
    }

    /// The threshold of `rule`; `None` if the rule is off.
    fn threshold(&self, rule: AlertRule) -> Option<usize> {
        let settings = Policy(&self.view.alerts).rule(rule, Some(self.service.id));
        settings.enabled.then_some(settings.threshold as usize)
    }

    /// The task that ended last among those that `is_wanted` accepts.
    fn last_ended(&self, is_wanted: impl Fn(&Task) -> bool) -> Option<&'a Task> {
        let ended = self.tasks.iter().copied().filter(|it| ended_at(it).is_some() && is_wanted(it));
        ended.max_by_key(|it| ended_at(it))
    }

    fn out_of_memory(&self) -> Option<AlertProblem> {
        self.threshold(AlertRule::OutOfMemory)?;
        let task = self.last_ended(|it| {
            it.template_version == self.service.template_version
                && last_exit(it).is_some_and(|exit| exit.oom_killed)
        })?;
        let step = ("Raise its memory limit, or find out why it needs more.", Verb::ServiceLogs);
        (self.now.since(ended_at(task)?) < RECOVERY.1).then(|| {
            self.found(AlertRule::OutOfMemory, &self.counted("ran out of memory"), Some(task), step)
        })
    }

    fn restarts(&self, ends: &Ends) -> Option<AlertProblem> {
        let threshold = self.threshold(AlertRule::Restarts)?;
        ends.recent.iter().find_map(|(&(slot, template), own)| {
            let tasks = || {
                self.view
                    .tasks_in(self.service.id, slot)
                    .filter(|it| it.template_version == template)
            };
            let state = self.slots.get(&slot)?;
            let next = tasks().find(|it| it.is_active())?;
            let (first, last) = (*own.values().min()?, *own.values().max()?);
            let is_current = matches!(state, SlotState::Failing(_))
                || self.now.since(last) < last.since(first).clamp(RECOVERY.0, RECOVERY.1);
            let streak = next.restart.streak.max(crate::pod::streak(next));
            (is_current && own.len().max(streak as usize) >= threshold).then(|| {
                let task = self.last_ended(|it| it.slot == slot);
                self.found(AlertRule::Restarts, &self.counted("keeps restarting"), task, READ_LOGS)
            })
        })
    }

    /// Crashes that are too rare for the rule about restarts.
    fn crashes(&self, ends: &Ends) -> Option<AlertProblem> {
        let threshold =
            self.threshold(AlertRule::Restarts).and(self.threshold(AlertRule::Crashes))?;
        let template = self.service.template_version;
        let task = self.last_ended(|it| {
            it.template_version == template
                && self.slots.contains_key(&it.slot)
                && crashed_at(it).is_some_and(|at| self.now.since(at) < HOUR)
        })?;
        // The count is only in memory, so an alert that fires goes on without it.
        let key = (AlertTarget::Service(self.service.id), AlertRule::ServiceDown);
        let alert = self.view.alerts.open.get(&key).filter(|it| it.ended_at.is_none());
        let is_firing = alert.is_some_and(|it| it.problem.rule == AlertRule::Crashes);
        (is_firing || ends.crashes(template) >= threshold).then(|| {
            self.found(AlertRule::Crashes, "crashes again and again", Some(task), READ_LOGS)
        })
    }

    /// A global service has no slot that could fail if its constraints exclude all nodes.
    fn without_nodes(&self) -> Option<AlertProblem> {
        self.threshold(AlertRule::ServiceDegraded)?;
        let rules = &self.service.template.placement.constraints;
        let mut nodes = self.view.nodes.values().filter(|it| !it.is_witness());
        let is_nowhere = matches!(self.service.spec.mode, ServiceMode::Global {})
            && self.slots.is_empty()
            && !nodes.any(|node| rules.iter().all(|it| it.allows(node)));
        is_nowhere.then(|| AlertProblem {
            cause: "no node meets its constraints".to_owned(),
            ..self.found(AlertRule::ServiceDegraded, "runs on no node", None, FIND_NODE)
        })
    }

    fn missing_tasks(&self, rule: AlertRule) -> Option<AlertProblem> {
        let percent = self.threshold(rule).filter(|_| !self.service.spec.mode.is_job())?;
        let (applies, what) = match rule == AlertRule::ServiceDown {
            true => (self.ready == 0, "is down"),
            false => (self.ready * 100 < percent * self.slots.len(), "is degraded"),
        };
        applies.then(|| self.lacking(rule, &self.counted(what))).flatten()
    }

    /// The problem of a slot that is not ready, if there is one.
    fn lacking(&self, rule: AlertRule, what: &str) -> Option<AlertProblem> {
        let lacking = self.slots.values().filter_map(|it| match *it {
            SlotState::Failing(task) => Some((None, task)),
            SlotState::Lost(task, node) => Some((Some(node), task)),
            SlotState::Ready | SlotState::Starting => None,
        });
        // A node is the cause only if no slot has another one.
        let (node, task) = lacking.min_by_key(|it| it.0)?;
        let step = match (node, task.node) {
            (Some(_), _) => ("Bring the node back.", Verb::ServiceTasks),
            (None, _) if QUOTAS.iter().any(|it| task.status.error.contains(it)) => {
                ("Use less in its namespace, or raise the quota.", Verb::ServiceTasks)
            }
            (None, None) if self.waits_to_leave_out(task) => (
                "Wait. Ten minutes after the last upgrade of a node, the run leaves this one out.",
                Verb::ServiceRuns,
            ),
            (None, None) => FIND_NODE,
            (None, Some(_)) if ended_at(task).is_some() || task.status.pid.is_some() => READ_LOGS,
            (None, Some(_)) => {
                ("Correct the cause in the service or on the node.", Verb::ServiceTasks)
            }
        };
        let mut found = self.found(rule, what, Some(task), step);
        if let Some(node) = node.and_then(|id| self.view.nodes.get(&id)) {
            let anchor = anchor(self.view, self.service, task);
            let wait = why_stranded(self.view, task, self.now);
            let (task, name) = (slot::label(task), &node.description.hostname);
            let cause = match anchor {
                Some(Anchor::Data(store)) => {
                    format!("{task} cannot move: {store} is on {name}, which is down")
                }
                _ => format!("{task} {}", wait.unwrap_or(format!("ran on {name}, which is down"))),
            };
            found.cause = problem::one_line(&cause);
            found.caused_by = Some(AlertTarget::Node(node.id));
            found.exit_code = None;
        } else if let Some((what, remedy)) = data::losses(self.view, self.service, task).first() {
            found.cause = problem::one_line(what);
            found.next_step = problem::one_line(&format!("To go on, {remedy}."));
        }
        Some(found)
    }

    /// Whether only a recent upgrade keeps the node of `task` in the run of a global job.
    fn waits_to_leave_out(&self, task: &Task) -> bool {
        let Slot::JobNode { node, .. } = task.slot else { return false };
        self.view.nodes.unsettled_until(self.now).is_some()
            && self.view.nodes.get(&node).is_some_and(|it| !admits(self.view, self.service, it))
    }

    fn failed_update(&self) -> Option<AlertProblem> {
        self.threshold(AlertRule::UpdateFailed)?;
        let update = self.service.update.as_ref()?;
        // A rollback that a user has asked for has no reason.
        if ["", PAUSED_BY_USER].contains(&update.reason.as_str())
            || update.ended_at.is_some_and(|it| self.now.since(it) >= HOUR)
        {
            return None;
        }
        let (what, version) = match (update.phase, update.kind) {
            (UpdatePhase::Paused, _) => ("failed to update, and the update is paused", update.to),
            (_, UpdateKind::Rollback) => ("failed to update, and was rolled back", update.from),
            (_, UpdateKind::Update) => return None,
        };
        let task = self.last_ended(|it| it.template_version == version);
        let step = ("Correct the cause, and update the service again.", Verb::ServiceTasks);
        let found = self.found(AlertRule::UpdateFailed, what, task, step);
        Some(AlertProblem { cause: problem::one_line(&update.reason), ..found })
    }

    /// A rollout of Kubernetes goes on after its deadline, while the old pods serve.
    fn stalled_update(&self) -> Option<AlertProblem> {
        self.threshold(AlertRule::UpdateFailed)?;
        let task = stalled_by(self.view, self.service)?;
        let step = ("Correct the cause, or undo the rollout.", Verb::ServiceTasks);
        Some(self.found(AlertRule::UpdateFailed, "is stuck in its update", Some(task), step))
    }

    fn failed_job(&self) -> Option<AlertProblem> {
        // A standalone container promises to run only if it has a restart policy.
        let template = &self.service.template;
        let is_container = template.standalone().is_some();
        self.threshold(AlertRule::JobFailed).filter(|_| {
            !is_container || template.restart_policy.condition != RestartCondition::None
        })?;
        let mut runs = self.view.runs_of(self.service.id);
        let run = runs.rfind(|it| {
            is_container || matches!(it.phase, RunPhase::Complete | RunPhase::Failed { .. })
        })?;
        let RunPhase::Failed { reason } = &run.phase else { return None };
        let task = self.last_ended(|it| it.slot.run() == Some(run.number));
        let (what, step) = match is_container {
            true => ("has failed for good".to_owned(), "Correct the cause, and start it again."),
            false => (
                format!("failed in run {}", run.number),
                "Correct the cause, and run the job again.",
            ),
        };
        let found = self.found(AlertRule::JobFailed, &what, task, (step, Verb::ServiceLogs));
        Some(AlertProblem { cause: problem::one_line(reason), ..found })
    }

    fn overdue_job(&self) -> Option<AlertProblem> {
        let (rule, spec) = (AlertRule::JobOverdue, &self.service.spec);
        self.threshold(rule).filter(|_| {
            spec.mode.is_job() && !spec.job.suspend && self.service.template.standalone().is_none()
        })?;
        let is_idle = !self.tasks.iter().any(|it| it.is_active() && it.status.runs());
        // A task with an exit code has run, and its retries have the rules about restarts and failed jobs.
        let unable = is_idle.then(|| self.lacking(rule, "cannot run")).flatten();
        unable.filter(|it| it.exit_code.is_none()).or_else(|| {
            let run = job::overdue(self.view, self.service, self.now)?;
            let step =
                ("Stop the run if it hangs, and give the job a --job-deadline.", Verb::ServiceRuns);
            let cause =
                format!("no run has finished since run {} began at {}", run.number, run.started_at);
            Some(AlertProblem { cause, ..self.found(rule, "misses its schedule", None, step) })
        })
    }

    fn counted(&self, what: &str) -> String {
        if self.is_complete() || self.service.spec.mode.is_job() {
            return what.to_owned();
        }
        format!("{what}: {} of {} tasks ready", self.ready, self.slots.len())
    }

    fn found(
        &self,
        rule: AlertRule,
        what: &str,
        task: Option<&Task>,
        (step, verb): (&str, Verb),
    ) -> AlertProblem {
        let spec = &self.service.spec;
        let (name, is_container) =
            (spec.name.as_str(), self.service.template.standalone().is_some());
        let (noun, shown) = match (is_container, spec.mode.is_job()) {
            (true, _) => ("Container", unscoped(name)),
            (false, true) => ("Job", name),
            (false, false) => ("Service", name),
        };
        let summary = format!("{noun} {} {what}", problem::qualified(&spec.namespace, shown));
        let cause = task.map(|it| slot::cause(self.view, it, self.now)).unwrap_or_default();
        let (object, advice) =
            ((AlertTarget::Service(self.service.id), name), verb.within(&spec.namespace, name));
        let mut found = problem::new(rule, object, [&summary, &cause, step], advice);
        if is_container {
            found.command = format!("docker logs {shown}");
        }
        found.task = task.map(|it| it.id);
        found.exit_code = task.and_then(last_exit).map(ExitStatus::shell_code);
        found
    }
}
