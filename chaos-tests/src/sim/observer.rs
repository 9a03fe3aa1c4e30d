//! Polls every node every few milliseconds and checks the invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use swarm_gate::backend::Replica as _;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::meta::Term;
use swarm_model::view::View;
use swarm_raft::Status;
use swarm_runtime::MockEventKind;
use tokio_util::sync::CancellationToken;

use super::invariants::{
    Agreement, Islands, Leaders, Progress, RESIDENT_LABEL, Returns, Running, Seen, Slots, State,
    Tasks, addresses_hold, cuts_spare_tasks, runs_only_when_well,
};
use super::trace::Hash;
use super::world::{Up, World};

/// Pause between two polls.
const LOOK: Duration = Duration::from_millis(20);

/// The state of all invariants.
#[derive(Debug, Default)]
struct Observer {
    leaders: Leaders,
    progress: Progress,
    agreement: Agreement,
    tasks: Tasks,
    slots: Slots,
    state: State,
    islands: Islands,
    returns: Returns,
    /// The service and slot of each task that was ever seen.
    filled: BTreeMap<TaskId, Running>,
    views: BTreeMap<u32, Arc<View>>,
}

/// Polls until `stop` is cancelled or an invariant is violated.
pub async fn run(world: World, stop: CancellationToken) {
    let mut observer = Observer::default();
    while !stop.is_cancelled() {
        if let Err(what) = observer.look(&world) {
            world.violate(&what);
            return;
        }
        // A poll compares whole views, so its cost grows with the square of the nodes.
        let crowds = u32::try_from(observer.views.len() / 16).unwrap_or(u32::MAX);
        tokio::time::sleep(LOOK * crowds.max(1)).await;
    }
}

impl Observer {
    fn look(&mut self, world: &World) -> Result<(), String> {
        if world.take_went_back() {
            *self = Self::default();
        }
        for node in world.take_drained() {
            self.returns.excuse(self.tasks.newest(), node);
        }
        for number in world.take_replaced() {
            self.progress.forget(number);
        }
        let mut leader: Option<(Term, u32, BTreeSet<NodeId>)> = None;
        for (number, up) in world.up() {
            let status = up.node.core().consensus.status_now();
            // After a panic, `status_now` still returns the last state, so the fault only shows up in the
            // published status.
            if status.fault.is_none()
                && let Some(fault) = &up.node.core().consensus.status().borrow().fault
            {
                return Err(format!("A: n{number} has stopped: {fault}"));
            }
            if status.is_leader() {
                if self.leaders.see(status.term.0, number)? {
                    world.note(&format!("n{number} leads in term {}", status.term.0));
                    world.count("check: leaders of terms");
                }
                leader = leader.max(Some((status.term, number, status.voters.clone())));
            }
            // Two cases are skipped. First, the status is empty until consensus has run for the first time.
            // Second, after a disk failure, the status may show a term that was never stored and is unknown to all
            // other nodes.
            if !status.voters.is_empty() && status.fault.is_none() {
                self.progress.see(number, seen(&up, &status))?;
            }
            // A replica is ignored if it accepts no records from the leader, or if it has records that a majority
            // has lost.
            let counts = up.node.core().consensus.gate().lets_records_in();
            if counts && !world.is_overtaken(number, up.life) {
                self.look_at_view(world, number, up.node.view())?;
            }
        }
        world.count("check: looks");
        self.look_at_islands(world)?;
        let leader = leader.filter(|(_, number, voters)| has_majority(world, *number, voters));
        self.look_at_tasks(world, leader.map(|(_, number, _)| number))
    }

    fn look_at_view(&mut self, world: &World, number: u32, view: Arc<View>) -> Result<(), String> {
        if self.views.get(&number).is_some_and(|known| Arc::ptr_eq(known, &view)) {
            return Ok(());
        }
        let compared = self.agreement.compared();
        self.agreement.see(number, &view)?;
        if self.agreement.compared() > compared {
            world.count("check: equal states");
        }
        if view.revision > self.tasks.newest().revision {
            addresses_hold(self.tasks.newest(), &view)?;
            let spared = cuts_spare_tasks(self.tasks.newest(), &view)?;
            world.count_many("check: tasks that outlived a cut", spared);
            self.returns.see(self.tasks.newest(), &view, world.clock.millis())?;
            self.state.learn(&view);
            for task in view.tasks.values() {
                let (service, slot) = (task.service, task.slot);
                let running = Running { service, slot, task: task.id, machine: 0 };
                self.filled.entry(task.id).or_insert(running);
            }
            world.note(&format!("n{number} at {} {:016x}", view.revision, digest(&view)));
        }
        runs_only_when_well(&view, |task| world.was_well(task))?;
        self.tasks.see(&view)?;
        self.views.insert(number, view);
        Ok(())
    }

    fn look_at_tasks(&mut self, world: &World, leader: Option<u32>) -> Result<(), String> {
        let (mut running, mut everywhere) = (BTreeSet::new(), BTreeSet::new());
        for (number, machine) in world.machines() {
            // A real daemon restarts as soon as it asks to. A simulated one waits for the next round of faults.
            let reached =
                machine.up.is_some_and(|up| !up.node.core().standing.restart.is_cancelled())
                    && leader.is_some_and(|leader| world.connected(leader, number));
            for task in machine.runtime.running() {
                if let Some(known) = self.filled.get(&task) {
                    let task = Running { machine: number, ..*known };
                    everywhere.insert(task);
                    running.extend(reached.then_some(task));
                }
            }
        }
        world.count_many("check: starts with state or identity", self.state.see(&everywhere)?);
        self.slots.see(world.clock.millis(), &running)
    }

    fn look_at_islands(&mut self, world: &World) -> Result<(), String> {
        let up = world.up().into_iter();
        let leading = up.filter(|(_, up)| up.node.core().consensus.status_now().is_leader());
        let leading: Vec<u32> = leading.map(|(number, _)| number).collect();
        for (number, machine) in world.machines() {
            let is_alone = |up: &Up| {
                let core = up.node.core();
                let works = !core.standing.broken_disk.is_cancelled()
                    && !core.standing.restart.is_cancelled()
                    && core.consensus.status_now().fault.is_none();
                works && !leading.iter().any(|leader| world.connected(*leader, number))
            };
            let Some(up) = machine.up.filter(is_alone) else {
                self.islands.forget(number);
                continue;
            };
            let view = self.tasks.newest();
            let is_resident = |task: &TaskId| {
                let service = view.tasks.get(task).and_then(|it| view.services.get(&it.service));
                service.is_some_and(|it| it.spec.labels.contains_key(RESIDENT_LABEL))
            };
            // A task that the leader has stopped need not be restarted: its node may have heard of the stop.
            let has_crashed = |task: TaskId| {
                let last = machine
                    .runtime
                    .events()
                    .into_iter()
                    .rfind(|it| it.task == task && matches!(it.what, MockEventKind::Exited(_)));
                is_resident(&task)
                    && view.tasks.get(&task).is_some_and(|it| it.is_active())
                    && last.is_some_and(
                        |it| matches!(it.what, MockEventKind::Exited(exit) if exit.code == Some(1)),
                    )
            };
            let starts = |task: TaskId| {
                let events = machine.runtime.events().into_iter();
                events
                    .filter(|it| it.task == task && matches!(it.what, MockEventKind::Started))
                    .count()
            };
            let (running, now) = (machine.runtime.running(), world.clock.millis());
            let restarts =
                self.islands.see((number, up.life), now, running, has_crashed, starts)?;
            world.count_many("check: restarts without a leader", restarts);
        }
        Ok(())
    }
}

/// Whether `leader` reaches a majority of the voters. Without a majority, the leader cannot commit the decision to
/// stop a task. A voter in quarantine does not count, because it accepts no records.
fn has_majority(world: &World, leader: u32, voters: &BTreeSet<NodeId>) -> bool {
    let up = world.up().into_iter();
    let reached = up.filter(|(number, up)| {
        let core = up.node.core();
        voters.contains(&core.id)
            && core.consensus.gate().lets_records_in()
            && world.connected(leader, *number)
    });
    reached.count() * 2 > voters.len()
}

fn seen(up: &Up, status: &Status) -> Seen {
    Seen {
        life: up.life,
        term: status.term.0,
        applied: status.applied.0,
        last_log: status.last_log.0,
    }
}

/// A hash of the nodes, services, tasks and objects in the view. It leaves out cryptographic keys, which are truly
/// random and differ between runs.
fn digest(view: &View) -> u64 {
    let mut hash = Hash::default();
    let text = |hash: &mut Hash, item: &dyn std::fmt::Debug| {
        // Hashing never fails.
        write!(hash, "{item:?}").ok();
    };
    for node in view.nodes.values() {
        text(&mut hash, &(node.id, node.spec.availability, node.status.reachability));
    }
    for service in view.services.values() {
        text(&mut hash, &(service.id, service.meta, service.removing));
    }
    for task in view.tasks.values() {
        text(&mut hash, &(task.id, task.node, task.desired, task.status.state, task.meta.version));
    }
    for object in view.objects.values() {
        text(&mut hash, &(object.id, object.meta));
    }
    hash.value()
}
