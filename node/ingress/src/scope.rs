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
    pub(crate) fn spawner(&self) -> Spawner {
        Spawner(Rc::downgrade(&self.0))
    }
}

impl Spawner {
    /// Runs a task, unless the scope has ended.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let Some(tasks) = self.0.upgrade() else { return };
        let mut tasks = tasks.borrow_mut();
        while tasks.try_join_next().is_some() {}
        tasks.spawn_local(task);
    }
}

impl<F: Future<Output = ()> + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, task: F) {
        self.spawn(task);
    }
}
