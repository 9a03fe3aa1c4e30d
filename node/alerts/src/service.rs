//! The rules for a service. The first rule that applies gives the service's only problem.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, HOUR};
use swarm_model::anchor::{Anchor, anchor};
use swarm_model::id::TaskId;
use swarm_model::job::RunPhase;
use swarm_model::meta::Version;
use swarm_model::ordering::IntoMap as _;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::standalone::unscoped;
use swarm_model::task::{ExitStatus, Task};
use swarm_model::units::Timestamp;
use swarm_model::update::{PAUSED_BY_USER, UpdateKind, UpdatePhase};
use swarm_model::view::View;

use crate::policy::Policy;
use crate::problem;
use crate::slot::{self, SlotState, ended_at, last_exit};

/// The period in which restarts are counted.
const WINDOW: Duration = Duration::from_secs(600);
/// A slot has recovered from its restarts when it has run as long as they lasted, within these limits.
const RECOVERY: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));
const READ_LOGS: (&str, &str) = ("Read its output, and correct the cause.", "logs");

/// The recent ends of programs, by slot, template, task and restart in place. The view keeps only the last few.
pub(crate) type Ends = BTreeMap<(Slot, Version), BTreeMap<(TaskId, u32), Timestamp>>;

/// A service at one moment.
pub(crate) struct Examination<'a> {
    view: &'a View,
    service: &'a Service,
    now: Timestamp,
    tasks: Vec<&'a Task>,
    slots: BTreeMap<Slot, SlotState<'a>>,
    ready: usize,
}

impl<'a> Examination<'a> {
    pub(crate) fn new(view: &'a View, service: &'a Service, now: Timestamp) -> Self {
        let tasks: Vec<&Task> = view.tasks_of(service.id).map(|it| &**it).collect();
        let is_active = |run| view.runs.get(&(service.id, run)).is_some_and(|it| it.is_active());
        let slots = tasks
            .chunk_by(|a, b| a.slot == b.slot)
            .filter(|own| own[0].slot.run().is_none_or(is_active))
            .filter_map(|own| Some((own[0].slot, slot::state(view, service, own, now)?)))
            .into_map();
        let ready = slots.values().filter(|it| matches!(it, SlotState::Ready)).count();
        Self { view, service, now, tasks, slots, ready }
    }

    /// Whether all slots are ready.
    pub(crate) fn is_complete(&self) -> bool {
        self.ready == self.slots.len()
    }

    /// Adds the ends that the view shows, and forgets the old ones.
    pub(crate) fn note(&self, ends: &mut Ends) {
        for (task, at) in self.tasks.iter().filter_map(|it| Some((it, ended_at(it)?))) {
            let run = (task.id, task.status.restarts.map_or(0, |it| it.count));
            ends.entry((task.slot, task.template_version)).or_default().insert(run, at);
        }
        ends.retain(|_, own| {
            own.retain(|_, at| self.now.since(*at) < WINDOW);
            !own.is_empty()
        });
    }

    pub(crate) fn problem(&self, ends: &Ends) -> Option<AlertProblem> {
        self.out_of_memory()
            .or_else(|| self.restarts(ends))
            .or_else(|| self.missing_tasks(AlertRule::ServiceDown))
            .or_else(|| self.failed_update())
            .or_else(|| self.failed_job())
            .or_else(|| self.missing_tasks(AlertRule::ServiceDegraded))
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
        let step = ("Raise its memory limit, or find out why it needs more.", "logs");
        (self.now.since(ended_at(task)?) < RECOVERY.1).then(|| {
            self.found(AlertRule::OutOfMemory, &self.counted("ran out of memory"), Some(task), step)
        })
    }

    fn restarts(&self, ends: &Ends) -> Option<AlertProblem> {
        let threshold = self.threshold(AlertRule::Restarts)?;
        ends.iter().find_map(|(&(slot, template), own)| {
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
            (is_current && own.len().max(next.restart.streak as usize) >= threshold).then(|| {
                let task = self.last_ended(|it| it.slot == slot);
                self.found(AlertRule::Restarts, &self.counted("keeps restarting"), task, READ_LOGS)
            })
        })
    }

    fn missing_tasks(&self, rule: AlertRule) -> Option<AlertProblem> {
        let percent = self.threshold(rule).filter(|_| !self.service.spec.mode.is_job())?;
        let (applies, what) = match rule == AlertRule::ServiceDown {
            true => (self.ready == 0, "is down"),
            false => (self.ready * 100 < percent * self.slots.len(), "is degraded"),
        };
        let lacking = self.slots.values().filter_map(|it| match *it {
            SlotState::Failing(task) => Some((None, task)),
            SlotState::Lost(task, node) => Some((Some(node), task)),
            SlotState::Ready | SlotState::Starting => None,
        });
        // A node is the cause only if no slot has another one.
        let (node, task) = lacking.min_by_key(|it| it.0).filter(|_| applies)?;
        let step = match (node, task.node) {
            (Some(_), _) => ("Bring the node back.", "ps"),
            (None, None) => {
                ("Change what the service asks for, or add a suitable node.", "explain")
            }
            (None, Some(_)) if ended_at(task).is_some() || task.status.pid.is_some() => READ_LOGS,
            (None, Some(_)) => ("Correct the cause in the service or on the node.", "ps"),
        };
        let mut found = self.found(rule, &self.counted(what), Some(task), step);
        if let Some(node) = node.and_then(|id| self.view.nodes.get(&id)) {
            let anchor = anchor(self.view, self.service, task);
            let (task, name) = (slot::label(task), &node.description.hostname);
            let cause = match anchor {
                Some(Anchor::Data(store)) => {
                    format!("{task} cannot move: {store} is on {name}, which is down")
                }
                _ => format!("{task} ran on {name}, which is down"),
            };
            found.cause = problem::one_line(&cause);
            found.caused_by = Some(AlertTarget::Node(node.id));
            found.exit_code = None;
        }
        Some(found)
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
        let step = ("Correct the cause, and update the service again.", "ps");
        let found = self.found(AlertRule::UpdateFailed, what, task, step);
        Some(AlertProblem { cause: problem::one_line(&update.reason), ..found })
    }

    fn failed_job(&self) -> Option<AlertProblem> {
        // The user of a standalone container gets its exit code.
        self.threshold(AlertRule::JobFailed)
            .filter(|_| self.service.template.standalone().is_none())?;
        let mut runs = self.view.runs_of(self.service.id);
        let run =
            runs.rfind(|it| matches!(it.phase, RunPhase::Complete | RunPhase::Failed { .. }))?;
        let RunPhase::Failed { reason } = &run.phase else { return None };
        let task = self.last_ended(|it| it.slot.run() == Some(run.number));
        let what = format!("failed in run {}", run.number);
        let step = ("Correct the cause, and run the job again.", "logs");
        let found = self.found(AlertRule::JobFailed, &what, task, step);
        Some(AlertProblem { cause: problem::one_line(reason), ..found })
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
        (step, verb): (&str, &str),
    ) -> AlertProblem {
        let spec = &self.service.spec;
        let (prefix, option) = match spec.namespace.is_default() {
            true => Default::default(),
            false => (format!("{}/", spec.namespace), format!(" -n {}", spec.namespace)),
        };
        let name = spec.name.as_str();
        let (summary, command) = if self.service.template.standalone().is_some() {
            let name = unscoped(name);
            (format!("Container {prefix}{name} {what}"), format!("docker logs {name}"))
        } else {
            let noun = if spec.mode.is_job() { "Job" } else { "Service" };
            (
                format!("{noun} {prefix}{name} {what}"),
                format!("swarm service {verb} {name}{option}"),
            )
        };
        let cause = task.map(|it| slot::cause(self.view, it)).unwrap_or_default();
        let target = AlertTarget::Service(self.service.id);
        AlertProblem {
            namespace: Some(spec.namespace.clone()),
            task: task.map(|it| it.id),
            exit_code: task.and_then(last_exit).map(ExitStatus::shell_code),
            ..problem::new(rule, target, name, [&summary, &cause, step, &command])
        }
    }
}
