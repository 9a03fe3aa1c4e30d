//! What the proxy knows about each task: its idle connections, its load, and whether it answers.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io;
use std::rc::{Rc, Weak};
use std::time::Duration;

use swarm_model::fnv;
use swarm_model::id::NodeId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::connection::Connection;
use crate::error::Error;
use crate::scope::{Scope, Spawner};
use crate::table::{Task, Transport};
use crate::tls::Verifier;

/// The number of failed connections in a row after which a task is avoided, and for how long.
const FAILURES_MAX: u32 = 3;
const AVOIDANCE: Duration = Duration::from_secs(10);
/// Maximum number of idle connections to a task.
const IDLE_MAX: usize = 128;
/// How many times the limit for a connection applies with TLS, which needs two more round trips and a signature.
const TLS_FACTOR: u32 = 4;

/// A task with the protocol that is spoken to it. Routes share it.
pub(crate) struct Target {
    pub(crate) task: Task,
    /// Names the task in a cookie. It is the same on all nodes, and does not tell the task's id or address.
    pub(crate) mark: u64,
    pub(super) is_http2: bool,
    pub(super) tls: Option<Verifier>,
    /// The number of its open requests.
    pub(super) load: Cell<u32>,
    failures: Cell<u32>,
    avoided_until: Cell<Option<Instant>>,
    is_silent: Cell<bool>,
    /// Whether the table no longer has it.
    is_retired: Cell<bool>,
    changed: Notify,
    /// The idle connections with the times at which they are closed, the earliest first.
    idle: RefCell<VecDeque<(Instant, Connection)>>,
    has_sweeper: Cell<bool>,
    spawner: Spawner,
}

/// All targets that a route or an open request uses.
#[derive(Default)]
pub(crate) struct Targets {
    known: HashMap<Transport, Kind>,
    silent: BTreeSet<NodeId>,
    sweepers: Scope,
}

struct Kind {
    tls: Option<Verifier>,
    targets: HashMap<Task, Weak<Target>>,
}

impl Targets {
    /// Marks all targets as gone, until [`Self::find`] is asked for them.
    pub(crate) fn begin_update(&mut self) {
        self.all().for_each(|target| target.is_retired.set(true));
    }

    pub(super) fn find(
        &mut self,
        transport: &Transport,
        tasks: &[Task],
    ) -> Result<Vec<Rc<Target>>, Error> {
        if !self.known.contains_key(transport) {
            let tls = transport.tls.as_ref().map(Verifier::new);
            let kind = Kind { tls: tls.transpose()?, targets: HashMap::new() };
            self.known.insert(transport.clone(), kind);
        }
        let kind = self.known.get_mut(transport).expect("was just added");
        let find = |task: &Task| {
            let target = kind.targets.get(task).and_then(Weak::upgrade).unwrap_or_else(|| {
                Rc::new(Target {
                    task: *task,
                    mark: fnv::hash64(task.id.to_string().into_bytes()),
                    is_http2: transport.http2,
                    tls: kind.tls.clone(),
                    load: 0.into(),
                    failures: 0.into(),
                    avoided_until: None.into(),
                    is_silent: task.node.is_some_and(|node| self.silent.contains(&node)).into(),
                    is_retired: false.into(),
                    changed: Notify::new(),
                    idle: RefCell::default(),
                    has_sweeper: false.into(),
                    spawner: self.sweepers.spawner(),
                })
            });
            target.is_retired.set(false);
            kind.targets.insert(*task, Rc::downgrade(&target));
            target
        };
        Ok(tasks.iter().map(find).collect())
    }

    pub(crate) fn end_update(&mut self) {
        for target in self.all().filter(|target| target.is_retired.get()) {
            target.idle.take();
            target.changed.notify_waiters();
        }
        self.known.retain(|_, kind| {
            kind.targets.retain(|_, target| target.strong_count() > 0);
            !kind.targets.is_empty()
        });
    }

    pub(crate) fn set_silent(&mut self, nodes: BTreeSet<NodeId>) {
        for target in self.all() {
            let is_silent = target.task.node.is_some_and(|node| nodes.contains(&node));
            if target.is_silent.replace(is_silent) != is_silent {
                target.idle.take();
                target.changed.notify_waiters();
            }
        }
        self.silent = nodes;
    }

    fn all(&self) -> impl Iterator<Item = Rc<Target>> {
        self.known.values().flat_map(|kind| kind.targets.values()).filter_map(Weak::upgrade)
    }
}

impl Target {
    /// Whether the task is expected to answer.
    pub(super) fn is_sound(&self) -> bool {
        !self.is_silent.get() && self.avoided_until.get().is_none_or(|end| end <= Instant::now())
    }

    pub(super) fn is_silent(&self) -> bool {
        self.is_silent.get()
    }

    /// Waits until the task's node is silent. Cancel safe.
    pub(super) async fn silenced(&self) {
        while !self.is_silent.get() {
            self.changed.notified().await;
        }
    }

    /// Waits until the task has left the table and its node is silent, so that no answer will come. Cancel safe.
    pub(crate) async fn lost(&self) {
        while !(self.is_silent.get() && self.is_retired.get()) {
            self.changed.notified().await;
        }
    }

    /// The connection that was used last, so that the others expire.
    pub(super) fn reuse(&self) -> Option<Connection> {
        let mut idle = self.idle.borrow_mut();
        let position = idle.iter_mut().rposition(|(_, connection)| connection.is_ready())?;
        idle.remove(position).map(|(_, connection)| connection)
    }

    pub(super) async fn connect(&self, is_http2: bool, limit: Duration) -> io::Result<Connection> {
        let limit = if self.tls.is_some() { limit * TLS_FACTOR } else { limit };
        let opening = Connection::open(self.task.address, self.tls.as_ref(), is_http2);
        let opened = timeout(limit, opening).await.unwrap_or_else(|late| Err(late.into()));
        self.failures.update(|count| if opened.is_ok() { 0 } else { count.saturating_add(1) });
        let is_avoided = self.failures.get() >= FAILURES_MAX;
        self.avoided_until.set(is_avoided.then(|| Instant::now() + AVOIDANCE));
        opened
    }

    /// Keeps a connection for the next request.
    pub(super) fn keep(self: &Rc<Self>, connection: Connection, duration: Duration) {
        let mut idle = self.idle.borrow_mut();
        if self.is_retired.get() || idle.len() >= IDLE_MAX {
            return;
        }
        idle.push_back((Instant::now() + duration, connection));
        if !self.has_sweeper.replace(true) {
            self.spawner.spawn(self.clone().sweep());
        }
    }

    async fn sweep(self: Rc<Self>) {
        let next = || self.idle.borrow().front().map(|(end, _)| *end);
        while let Some(end) = next() {
            sleep_until(end).await;
            let now = Instant::now();
            self.idle.borrow_mut().retain(|(end, _)| *end > now);
        }
        self.has_sweeper.set(false);
    }
}
