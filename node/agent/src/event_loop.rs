//! The agent's main loop: handles the leader's messages and task exits, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_model::assignment::{Assignment, AssignmentMessage, Generation};
use swarm_model::config::ConfigSpec;
use swarm_model::id::TaskId;
use swarm_model::node_settings::Devices;
use swarm_model::object::Declaration as _;
use swarm_model::ordering::IntoMap as _;
use swarm_model::outcome::Kind;
use swarm_model::port::{HostPort, Port};
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_runtime::hindrance::Awaited;
use swarm_state::mistake::{Mistake, plant};
use swarm_state::store::{self, AgentWrite};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::beginning::Beginning;
use crate::launch::{self, Configs};
use crate::record::Record;
use crate::{Agent, ENDED_MAX, Entry, LEADER_PATIENCE, Life, Options, REWRITE, devices, ports};

/// After this time, a new task says that it waits for its configs. They usually reach the replica within a
/// heartbeat or two.
const CONFIG_PATIENCE: Duration = Duration::from_secs(3);

/// Waits until the agent may start its stored assignments without hearing from the leader. The wait does not end
/// while `epoch_unclear` is true, which means that this node may have been excluded from its cluster.
async fn patience(mut epoch_unclear: watch::Receiver<bool>) {
    tokio::time::sleep(LEADER_PATIENCE).await;
    if epoch_unclear.wait_for(|unclear| !unclear).await.is_err() {
        // The daemon is shutting down.
        std::future::pending::<()>().await;
    }
}

impl Agent {
    /// Runs until cancelled. The tasks keep running after that.
    pub async fn run(mut self, cancel: CancellationToken) {
        let mut generation = Generation::default();
        let patience = patience(self.options.epoch_unclear.clone());
        tokio::pin!(patience);
        let mut patient = true;
        let mut rewrite_at = Instant::now();
        let (mut views, mut late_at) = (self.options.views.clone(), Instant::now());
        loop {
            let mut ended = Vec::new();
            tokio::select! {
                () = cancel.cancelled() => return,
                message = self.inputs.1.recv() => {
                    let Some(message) = message else { return };
                    let mut deposed = message.generation().term < generation.term;
                    plant(Mistake::ForgetGeneration, &mut deposed, false);
                    if deposed {
                        tracing::warn!(term = message.generation().term.0, "ignoring a former leader");
                        continue;
                    }
                    generation = message.generation();
                    if self.late.is_empty() {
                        late_at = Instant::now();
                    }
                    self.take(message).await;
                }
                _ = self.ended.1.recv_many(&mut ended, ENDED_MAX) => self.note_ended(ended).await,
                () = &mut patience, if patient => {
                    patient = false;
                    self.release(None).await;
                }
                true = async { views.changed().await.is_ok() }, if !self.late.is_empty() => {
                    let view = views.newest();
                    let arrived = self.late.extract_if(.., |_, it| has_configs(&view, it));
                    let arrived = arrived.map(|(_, assignment)| assignment).collect();
                    self.assign(arrived).await;
                }
                () = tokio::time::sleep_until(late_at + CONFIG_PATIENCE), if !self.late.is_empty() => {
                    self.announce_late();
                    late_at = Instant::now();
                }
                () = tokio::time::sleep_until(rewrite_at), if !self.unwritten.is_empty() => {
                    self.rewrite().await;
                    rewrite_at = Instant::now() + REWRITE;
                }
            }
        }
    }

    async fn take(&mut self, message: AssignmentMessage) {
        match message {
            AssignmentMessage::Full { tasks, .. } => {
                let named: BTreeSet<_> = tasks.into_iter().collect();
                let known: BTreeSet<_> =
                    self.entries.keys().chain(self.late.keys()).copied().collect();
                let mut missing = known.difference(&named).copied().collect();
                plant(Mistake::KeepUnnamed, &mut missing, Vec::new());
                self.forget(missing).await;
                // A pod finds its containers itself.
                self.unclaimed.retain(|run, _| !run.relatives().any(|pod| named.contains(&pod)));
                let unclaimed = self.unclaimed.extract_if(.., |task, _| !named.contains(task));
                for (task, (runtime, _)) in unclaimed.collect::<Vec<_>>() {
                    self.clear_stray(task, runtime);
                }
                let going_on = self.entries.values().filter(|it| it.record.ended.is_none());
                let named = going_on.clone().flat_map(|it| it.record.assignment.configs.clone());
                let uses = going_on.flat_map(|it| launch::secrets(&it.record.assignment));
                let needed = uses.map(|secret| secret.version).chain(named).collect();
                self.options.secrets.retain(&needed).await;
            }
            AssignmentMessage::Delta { changed, removed, .. } => {
                self.forget(removed).await;
                self.assign(changed).await;
            }
            AssignmentMessage::Secrets { contents, forgotten, .. } => {
                self.options.secrets.take(contents, forgotten).await;
            }
        }
    }

    /// Starts the tasks that the agent has held back, for example after a restart of the daemon. If `task` is
    /// given, only that task is started.
    pub(crate) async fn release(&mut self, task: Option<TaskId>) {
        let held: Vec<_> = self
            .entries
            .iter()
            .filter(|(id, entry)| {
                let is_stopped = entry.record.assignment.desired >= DesiredState::Shutdown;
                matches!(entry.life, Life::Held(_))
                    && task.is_none_or(|only| only == **id)
                    && (is_stopped || !self.unstored.contains(*id))
            })
            .map(|(id, _)| *id)
            .collect();
        self.renew_ports(&held).await;
        for task in held {
            self.begin(task);
        }
    }

    /// Stores new and changed assignments, then acts on them.
    async fn assign(&mut self, changed: Vec<Assignment>) {
        let mut writes = Vec::new();
        let mut begin = Vec::new();
        let mut fresh = Vec::new();
        let there = self.devices_there(&changed).await;
        for assignment in changed {
            let task = assignment.task;
            let configs = self.configs(&assignment);
            self.late.remove(&task);
            if let Some(entry) = self.entries.get_mut(&task) {
                entry.forgotten = false;
                let late = entry.record.take(assignment, configs.clone().ok().flatten());
                match (late, configs) {
                    (None, _) => {}
                    (Some(late), Ok(_)) => drop(self.late.insert(task, late)),
                    (Some(_), Err(error)) => {
                        tracing::warn!(task_id = %task, error, "invalid config: the task keeps its old configs");
                    }
                }
                if let Life::Live(desired, record) = &entry.life {
                    // The record comes first, so that a task whose turn has come sees its new trust rules.
                    record.send_replace(Arc::new(entry.record.clone()));
                    desired.send_replace(entry.record.assignment.desired);
                }
                writes.push(AgentWrite::Put(task, entry.record.encode()));
                begin.push(task);
                continue;
            }
            if matches!(configs, Ok(None)) && assignment.desired <= DesiredState::Running {
                self.late.insert(task, assignment);
                continue;
            }
            let entry = self.accept(assignment, configs, &there);
            writes.push(AgentWrite::Put(task, entry.record.encode()));
            if matches!(entry.life, Life::Held(Beginning::Fresh)) {
                fresh.push(task);
            }
            self.entries.insert(task, entry);
            begin.push(task);
        }
        plant(Mistake::ForgetAssignments, &mut writes, Vec::new());
        match self.write(writes).await {
            Ok(()) => self.report_ends(begin.iter().copied(), None),
            Err(failure) => {
                self.unstored.extend(fresh);
                self.announce_unstored(&failure);
            }
        }
        for task in begin {
            self.release(Some(task)).await;
        }
    }

    /// The entry of a new task, with its devices and ports. `there` has the devices that exist.
    fn accept(
        &mut self,
        assignment: Assignment,
        configs: Result<Option<Configs>, String>,
        there: &BTreeSet<String>,
    ) -> Entry {
        let task = assignment.task;
        let state = self.unclaimed.remove(&task).map(|(_, state)| state);
        let given = configs.as_ref().map_err(String::clone).and_then(|_valid| {
            let devices = self.hand_out(&assignment, there)?;
            Ok((devices, self.choose_ports(&assignment, state.is_some())?))
        });
        let ((devices, ports), ended) = match given {
            Ok(given) => (given, None),
            // A task that already runs is not rejected: it keeps the devices and ports that it has.
            Err(_few) if state.is_some() => Default::default(),
            Err(few) => (Default::default(), Some(refusal(self.options.clock.now(), few))),
        };
        if !ports.is_empty() {
            self.options.board.publish_ports(task, ports.clone());
        }
        let life = match &ended {
            None => Life::Held(self.beginning(&assignment, state)),
            Some(end) => {
                self.options.board.post(task, end.clone());
                Life::Ended
            }
        };
        let configs = configs.ok().flatten().unwrap_or_default();
        let record = Record { assignment, configs, ended, devices, ports, restarts: None };
        Entry { record, life, forgotten: false }
    }

    /// Posts that new tasks wait for their configs.
    fn announce_late(&self) {
        for task in self.late.keys().filter(|task| !self.entries.contains_key(*task)) {
            self.announce_wait(*task, Awaited::Node, "a config has not reached this node yet");
        }
    }

    /// Posts that new tasks wait because their assignments cannot be stored. A task that another node can take is
    /// rejected instead, unless a sync has failed: a later daemon may then find the assignment, and start it.
    pub(crate) fn announce_unstored(&mut self, failure: &store::Error) {
        const WHY: &str = "the node cannot store assignments: its disk is full or broken";
        let (view, now) = (self.options.views.peek(), self.options.clock.now());
        let may_be_stored = matches!(failure, store::Error::Poisoned { .. });
        for task in self.unstored.clone() {
            let is_held = |entry: &&mut Entry| matches!(entry.life, Life::Held(_));
            let Some(entry) = self.entries.get_mut(&task).filter(is_held) else { continue };
            if !may_be_stored && swarm_control::moves_if_rejected(&view, task, now) {
                // The entry is kept until the leader removes the task, because part of its data may already be on
                // the disk.
                let end = refusal(now, WHY.to_owned());
                entry.life = Life::Ended;
                entry.record.ended = Some(end.clone());
                self.options.board.post(task, end);
            } else {
                self.announce_wait(task, Awaited::Disk, WHY);
            }
        }
    }

    /// Posts and logs why a task without an actor waits, unless that reason is already posted.
    fn announce_wait(&self, task: TaskId, awaited: Awaited, why: &str) {
        let Options { board, clock, views, .. } = &self.options;
        if board.status(task).is_none_or(|status| status.error != why) {
            tracing::warn!(task_id = %task, why, "the task waits for this node");
            board.post_wait(task, awaited.status(clock.now(), why.to_owned()), &views.peek());
        }
    }

    /// The paths of this node's devices that exist now, for the classes that `assignments` need.
    async fn devices_there(&self, assignments: &[Assignment]) -> BTreeSet<String> {
        let offered = &self.options.devices;
        let of = |it: &Assignment| {
            devices::classes(offered, needs(it))
                .flat_map(|(_, it, _)| it.to_vec())
                .collect::<Vec<_>>()
        };
        let paths: BTreeSet<String> = assignments.iter().flat_map(of).collect();
        if paths.is_empty() {
            return paths;
        }
        self.options
            .work
            .run(move || crate::cdi::present(&paths).into_iter().cloned().collect())
            .await
    }

    /// Chooses devices for a new task from the existing paths in `there`. Devices that other tasks hold are
    /// skipped. A task that waits for its predecessor to end may get the devices of that predecessor.
    fn hand_out(
        &self,
        assignment: &Assignment,
        there: &BTreeSet<String>,
    ) -> Result<Devices, String> {
        let choose = |inherits: bool| {
            let holds =
                |it: &Record| !(it.devices.is_empty() || inherits && follows(assignment, it));
            let taken = self.holders(holds).flat_map(|(_, it)| it.devices.values().flatten());
            devices::choose(
                &self.options.devices,
                needs(assignment),
                &taken.cloned().collect(),
                there,
            )
        };
        choose(false).or_else(|_few| choose(true))
    }

    /// The records for which `uses` returns true. Records of tasks that have ended are left out.
    fn holders(&self, uses: impl Fn(&Record) -> bool) -> impl Iterator<Item = (TaskId, &Record)> {
        // Check the status table (`board`) too, because it may show a task's end earlier than the task's record
        // does.
        let over = |task| self.options.board.status(task).is_some_and(|it| it.state.is_terminal());
        let all = self.entries.iter().map(|(task, entry)| (*task, &entry.record));
        all.filter(move |(task, it)| uses(it) && it.ended.is_none() && !over(*task))
    }

    /// Chooses numbers for the ports that `assignment` publishes without a number. The result is empty if there
    /// are no such ports. If `runs` is true, an earlier daemon has started the task. In that case, the ports are
    /// taken from the cluster's state, which is the only remaining record of the earlier choice.
    fn choose_ports(&self, assignment: &Assignment, runs: bool) -> Result<Vec<Port>, String> {
        let wanted = &assignment.template.ports;
        let runtime = self.options.runtime_of(assignment);
        let Some(runtime) = runtime.filter(|_| wanted.iter().any(Port::is_free)) else {
            return Ok(Vec::new());
        };
        let before = self.former_ports(assignment);
        let taken = self.holders(|record| !record.ports().is_empty());
        let taken = taken.filter(|(task, _)| *task != assignment.task);
        let taken: BTreeSet<_> =
            taken.flat_map(|(_, record)| record.ports()).map(Port::host).collect();
        // A task that waits for its predecessor to end takes over the ports of that predecessor.
        let inherits =
            self.holders(|it| follows(assignment, it) && it.ports == before).next().is_some();
        let is_free = |port: HostPort| {
            runs || inherits && before.iter().any(|it| it.host() == port)
                || !taken.contains(&port) && runtime.can_listen(port)
        };
        let first = ports::first(assignment);
        ports::choose(wanted, &before, first, &runtime.free_ports(), &is_free)
    }

    /// The ports that the cluster has recorded for this task, or for the previous task in its slot on this node.
    fn former_ports(&self, assignment: &Assignment) -> Vec<Port> {
        let view = self.options.views.peek();
        let slot = view.tasks_in(assignment.service, assignment.slot);
        let here = |task: &&Arc<Task>| {
            task.node == Some(self.options.node) && !task.status.ports.is_empty()
        };
        let newest =
            |task: &&Arc<Task>| (task.id == assignment.task, task.meta.created_at, task.id);
        let found = slot.filter(here).max_by_key(newest);
        found.map(|task| task.status.ports.clone()).unwrap_or_default()
    }

    /// Chooses new ports for each task that has not started and has lost a port to another program.
    async fn renew_ports(&mut self, tasks: &[TaskId]) {
        let mut writes = Vec::new();
        for task in tasks {
            let Some(Entry { record, life, .. }) = self.entries.get(task) else { continue };
            let Life::Held(Beginning::Fresh | Beginning::Rebooted | Beginning::Moved) = life else {
                continue;
            };
            if record.assignment.desired == DesiredState::Ready {
                // Its predecessor may still use the ports. The actor checks them before the start.
                continue;
            }
            let Some(runtime) = self.options.runtime_of(&record.assignment) else { continue };
            if record.chosen_ports().all(|port| runtime.can_listen(port)) {
                continue;
            }
            // If no port is free, the program fails, and the leader tries another node.
            let Ok(ports) = self.choose_ports(&record.assignment, false) else { continue };
            tracing::info!(task_id = %task, "another program took a port of the task: choosing another port");
            self.options.board.publish_ports(*task, ports.clone());
            if let Some(entry) = self.entries.get_mut(task) {
                entry.record.ports = ports;
                writes.push(AgentWrite::Put(*task, entry.record.encode()));
            }
        }
        self.write(writes).await.ok();
    }

    /// The contents of the configs in `assignment`; `None` if this node's replica lacks one of the configs.
    ///
    /// # Errors
    /// When one of the configs is an invalid template.
    fn configs(&self, assignment: &Assignment) -> Result<Option<Configs>, String> {
        let view = self.options.views.peek();
        if !has_configs(&view, assignment) {
            return Ok(None);
        }
        // A task whose runtime is missing is rejected later.
        let Some(runtime) = self.options.runtime_of(assignment) else {
            return Ok(Some(Configs::new()));
        };
        let here =
            launch::Here::new(self.options.node, &self.options.hostname, assignment, &*runtime);
        let context = launch::context(assignment, &here);
        let uses = assignment.template.runtime.program().uses();
        let contents = uses.filter_map(|it| Some((it.id, ConfigSpec::of(view.used(&it)?.1)?)));
        // A spec may name one config many times.
        let contents = contents.into_map().into_iter();
        let contents = contents.map(|(id, config)| Ok((id, config.content(&context)?)));
        contents.collect::<Result<_, _>>().map(Some)
    }

    /// Stops and removes tasks that are no longer assigned.
    async fn forget(&mut self, tasks: Vec<TaskId>) {
        let mut clear = Vec::new();
        for task in tasks {
            self.late.remove(&task);
            let Some(entry) = self.entries.get_mut(&task) else {
                self.options.board.forget(task);
                continue;
            };
            match &entry.life {
                Life::Live(desired, _record) => {
                    entry.forgotten = true;
                    desired.send_replace(DesiredState::Remove);
                }
                Life::Held(_) | Life::Ended => clear.push(task),
            }
        }
        self.clear(clear).await;
    }
}

/// The generic resources that a task reserves.
fn needs(assignment: &Assignment) -> &BTreeMap<String, u64> {
    &assignment.template.resources.reservations.generic
}

/// Whether the task of `assignment` may not start yet, and `record` is another task of the same slot.
fn follows(assignment: &Assignment, record: &Record) -> bool {
    let other = &record.assignment;
    assignment.desired == DesiredState::Ready
        && other.task != assignment.task
        && (other.service, other.slot) == (assignment.service, assignment.slot)
}

/// The status of a task that was not accepted.
fn refusal(now: Timestamp, error: String) -> TaskStatus {
    TaskStatus { error, ..TaskStatus::new(ObservedState::Rejected, now, "not accepted") }
}

/// Whether `view` has every config of `assignment`, in the expected version or a newer one.
fn has_configs(view: &View, assignment: &Assignment) -> bool {
    let uses = assignment.template.runtime.program().uses();
    uses.filter(|it| it.kind == Kind::Config).all(|it| match assignment.configs.get(&it.id) {
        Some(wanted) => view.used(&it).is_some_and(|(version, _)| version >= *wanted),
        None => true,
    })
}
