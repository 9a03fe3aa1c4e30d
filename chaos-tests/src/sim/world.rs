//! The state that all parts of a simulation share: the running nodes, the broken links, the events, and the first
//! violation of an invariant.
//!
//! The code that runs the scenario changes this state. The simulated clients read it, and so does the *observer*,
//! which checks the invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_model::id::{NodeId, TaskId};
use swarm_node::node::Node;
use swarm_runtime::MockRuntime;
use tokio_util::sync::CancellationToken;

use super::clock::SimClock;
use super::trace::Trace;
use crate::history::Recorder;

/// The shared state. Clones share the same data.
#[derive(Debug, Clone)]
pub struct World {
    inner: Arc<Mutex<Inner>>,
    /// The wall clock.
    pub clock: Arc<SimClock>,
    /// The requests and answers of the clients.
    pub history: Recorder,
}

#[derive(Debug, Default)]
struct Inner {
    machines: BTreeMap<u32, MachineState>,
    /// The runtimes of removed machines. They are kept so that [`World::was_well`] still knows which of their
    /// tasks were healthy.
    buried: Vec<MockRuntime>,
    cuts: BTreeSet<(u32, u32)>,
    replaced: BTreeSet<u32>,
    drained: BTreeSet<NodeId>,
    /// Set when a majority has lost committed records. Cleared when the observer reads the flag.
    went_back: bool,
    /// The machines that kept committed records when a majority lost them. Each machine maps to the number of its
    /// incarnation at that time.
    overtaken: BTreeMap<u32, u32>,
    violation: Option<String>,
    trace: Trace,
    counts: BTreeMap<&'static str, u64>,
}

/// The state of a machine, as other parts of the simulation see it.
#[derive(Debug, Clone)]
pub struct MachineState {
    /// The id of the machine's node.
    pub id: NodeId,
    /// The machine's task runtime, which keeps running when the daemon is down.
    pub runtime: MockRuntime,
    /// The machine's daemon; `None` while the daemon is down.
    pub up: Option<Up>,
}

/// An incarnation of a daemon.
#[derive(Debug, Clone)]
pub struct Up {
    /// The daemon.
    pub node: Node,
    /// The number of the incarnation.
    pub life: u32,
    /// Cancelled when the incarnation ends, to tell callers that no more answers will arrive.
    pub ended: CancellationToken,
}

impl World {
    /// An empty state.
    pub fn new(clock: Arc<SimClock>) -> Self {
        Self { inner: Arc::default(), clock, history: Recorder::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an event.
    pub fn note(&self, what: &str) {
        let at = self.clock.millis();
        self.lock().trace.note(at, what);
    }

    /// Counts a fault, an operation or a check.
    pub fn count(&self, what: &'static str) {
        self.count_many(what, 1);
    }

    /// Like [`Self::count`], but adds `number` to the counter.
    pub fn count_many(&self, what: &'static str, number: usize) {
        *self.lock().counts.entry(what).or_default() += number as u64;
    }

    /// All counters.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.lock().counts.clone()
    }

    /// The value of a counter.
    pub fn counted(&self, what: &str) -> u64 {
        self.lock().counts.get(what).copied().unwrap_or(0)
    }

    /// Reports a violation. Only the first one is kept.
    pub fn violate(&self, what: &str) {
        self.note(&format!("VIOLATION {what}"));
        self.lock().violation.get_or_insert_with(|| what.to_owned());
    }

    /// Returns an error if a violation has been reported.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&self) -> anyhow::Result<()> {
        match &self.lock().violation {
            Some(what) => Err(anyhow::anyhow!("{what}")),
            None => Ok(()),
        }
    }

    /// The hash and the lines of the trace so far.
    pub fn trace(&self) -> (u64, Vec<String>) {
        let inner = self.lock();
        (inner.trace.hash(), inner.trace.lines().to_vec())
    }

    /// All machines by number.
    pub fn machines(&self) -> BTreeMap<u32, MachineState> {
        self.lock().machines.clone()
    }

    /// The machines with running daemons.
    pub fn up(&self) -> Vec<(u32, Up)> {
        let inner = self.lock();
        let up = inner.machines.iter();
        up.filter_map(|(number, machine)| Some((*number, machine.up.clone()?))).collect()
    }

    /// The number of the machine with this node.
    pub fn number(&self, node: NodeId) -> Option<u32> {
        self.lock()
            .machines
            .iter()
            .find(|(_, machine)| machine.id == node)
            .map(|(number, _)| *number)
    }

    /// Adds or replaces a machine.
    pub(super) fn put_machine(&self, number: u32, machine: MachineState) {
        self.lock().machines.insert(number, machine);
    }

    /// Removes a machine forever.
    pub(super) fn bury(&self, number: u32) {
        let mut inner = self.lock();
        let gone = inner.machines.remove(&number);
        inner.buried.extend(gone.map(|machine| machine.runtime));
    }

    /// Whether the task was ever reported as healthy, on any current or removed machine.
    pub fn was_well(&self, task: TaskId) -> bool {
        let inner = self.lock();
        let current = inner.machines.values().map(|machine| &machine.runtime);
        current.chain(&inner.buried).any(|runtime| runtime.was_well(task))
    }

    /// Records that the tables in a machine's store were replaced.
    pub(super) fn replaced(&self, number: u32) {
        self.lock().replaced.insert(number);
    }

    /// The machines whose tables were replaced since the last call.
    pub(super) fn take_replaced(&self) -> BTreeSet<u32> {
        std::mem::take(&mut self.lock().replaced)
    }

    /// Records that a client has asked for the drain of a node.
    pub(super) fn drained(&self, node: NodeId) {
        self.lock().drained.insert(node);
    }

    /// The nodes whose drain was asked for since the last call.
    pub(super) fn take_drained(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.lock().drained)
    }

    /// Records that a majority has lost committed records, so earlier observations may no longer apply. `holders`
    /// lists the machines whose current incarnations still have these records.
    pub(super) fn went_back(&self, holders: &[u32]) {
        let mut inner = self.lock();
        inner.went_back = true;
        for holder in holders {
            let machine = inner.machines.get(holder);
            if let Some(life) = machine.and_then(|machine| Some(machine.up.as_ref()?.life)) {
                inner.overtaken.insert(*holder, life);
            }
        }
    }

    /// Whether an incarnation has records that a majority has lost. `number` identifies the machine, and `life` is
    /// the number of the incarnation.
    pub(super) fn is_overtaken(&self, number: u32, life: u32) -> bool {
        self.lock().overtaken.get(&number) == Some(&life)
    }

    /// Whether a majority has lost committed records since the last call.
    pub(super) fn take_went_back(&self) -> bool {
        std::mem::take(&mut self.lock().went_back)
    }

    /// Records that the daemon of a machine has stopped.
    pub(super) fn down(&self, number: u32) {
        let ended = self.lock().machines.get_mut(&number).and_then(|machine| machine.up.take());
        if let Some(up) = ended {
            up.ended.cancel();
        }
    }

    /// Records that the link from one machine to another is blocked or works again.
    pub(super) fn set_cut(&self, from: u32, to: u32, cut: bool) {
        let cuts = &mut self.lock().cuts;
        if cut {
            cuts.insert((from, to));
        } else {
            cuts.remove(&(from, to));
        }
    }

    /// Whether the links in both directions work.
    pub fn connected(&self, a: u32, b: u32) -> bool {
        let cuts = &self.lock().cuts;
        !cuts.contains(&(a, b)) && !cuts.contains(&(b, a))
    }
}
