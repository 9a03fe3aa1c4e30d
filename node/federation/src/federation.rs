//! What all parts of a hub or site share. It knows only their memories: `wiring` starts them.

use std::sync::{Arc, Mutex};

use futures::FutureExt as _;
use swarm_fleet::{Changed, Hub};
use swarm_gate::federation::Host;
use swarm_model::meta::Revision;
use swarm_model::node::Role;
use swarm_model::record::RecordEdit;
use swarm_net::task::TaskGroup;

use crate::error::Error;
use crate::lock::lock;
use crate::memory::Memory;

/// The node, the typed index of its records, and the state that the parts keep in memory. Cheap to clone.
#[derive(Clone)]
pub struct Federation(Arc<Shared>);

struct Shared {
    host: Host,
    tasks: TaskGroup,
    index: Mutex<Index>,
    memory: Memory,
}

#[derive(Default)]
struct Index {
    hub: Arc<Hub>,
    revision: Option<Revision>,
    /// The sites whose targets may have changed since [`Federation::take_changes`].
    changed: Changed,
}

impl Federation {
    /// Starts nothing.
    pub fn new(host: Host, tasks: TaskGroup) -> Self {
        Self(Arc::new(Shared { host, tasks, index: Mutex::default(), memory: Memory::default() }))
    }

    /// The node, with its unfiltered state. Other crates get the answers in `queries`.
    pub(crate) fn host(&self) -> &Host {
        &self.0.host
    }

    pub(crate) fn memory(&self) -> &Memory {
        &self.0.memory
    }

    /// The owner of spawned tasks.
    pub fn tasks(&self) -> &TaskGroup {
        &self.0.tasks
    }

    /// Runs `work` until it ends or the node stops.
    pub fn spawn(&self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        let work = self.tasks().token().run_until_cancelled_owned(work.boxed());
        self.tasks().spawn(name, work.map(drop));
    }

    /// The sites and fleets in this node's newest view.
    pub fn hub(&self) -> Arc<Hub> {
        let mut index = lock(&self.0.index);
        let view = self.host().view();
        if index.revision.replace(view.revision) != Some(view.revision) {
            let changed = Arc::make_mut(&mut index.hub).advance(&view);
            index.changed.all |= changed.all;
            index.changed.sites.extend(changed.sites);
        }
        index.hub.clone()
    }

    /// The sites whose targets may have changed since the last call. Only the hub's sender calls it.
    pub(crate) fn take_changes(&self) -> Changed {
        self.hub();
        std::mem::take(&mut lock(&self.0.index).changed)
    }

    /// Checks that this node is a manager.
    ///
    /// # Errors
    /// On a worker, with the names of the managers.
    pub fn manager(&self) -> Result<(), Error> {
        if self.host().is_manager() {
            return Ok(());
        }
        let view = self.host().view();
        let managers = view.nodes.values().filter(|it| it.spec.role == Role::Manager);
        let names: Vec<_> = managers.map(|it| it.description.hostname.as_str()).collect();
        Err(Error::Forbidden(format!(
            "this node is a worker: run the command on a manager ({})",
            names.join(", ")
        )))
    }

    /// Commits all edits or none, and waits until [`Federation::hub`] has them. No edits cause no write.
    ///
    /// # Errors
    /// When a record has changed (see [`Error::is_outdated`]), or there is no quorum.
    pub async fn edit(&self, edits: Vec<RecordEdit>) -> Result<(), Error> {
        if !edits.is_empty() {
            self.host().edit(edits).boxed().await?;
        }
        Ok(())
    }
}

impl std::fmt::Debug for Federation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Federation")
    }
}
