//! The owner of async tasks on the proxy's thread. `TaskGroup` cannot be that, because it needs `Send`.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use tokio::task::JoinSet;

/// Owns tasks. Dropping the scope aborts them.
#[derive(Debug, Default)]
pub(crate) struct Scope(Rc<RefCell<JoinSet<()>>>);

/// Adds tasks to a scope, and does not keep it alive.
#[derive(Debug, Clone)]
pub(crate) struct Spawner(Weak<RefCell<JoinSet<()>>>);

impl Scope {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let mut tasks = self.0.borrow_mut();
        while tasks.try_join_next().is_some() {}
        // A finished task stays until the next call, and then holds only the pointer.
        tasks.spawn_local(Box::pin(task));
    }

    pub(crate) fn spawner(&self) -> Spawner {
        Spawner(Rc::downgrade(&self.0))
    }
}

impl Spawner {
    /// Runs a task, unless the scope has ended.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        if let Some(tasks) = self.0.upgrade() {
            Scope(tasks).spawn(task);
        }
    }
}
