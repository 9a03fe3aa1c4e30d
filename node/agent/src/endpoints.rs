//! The environment variables with which a task on a node without root finds the services of its networks.

use std::collections::BTreeMap;

use swarm_model::id::TaskId;
use tokio::sync::watch;

type Variables = BTreeMap<String, String>;

/// The variables of the tasks whose endpoints the proxy has opened.
#[derive(Debug, Clone, Default)]
pub struct EndpointVariables(watch::Sender<BTreeMap<TaskId, Variables>>);

impl EndpointVariables {
    /// Replaces the variables of all tasks.
    pub fn set(&self, all: BTreeMap<TaskId, Variables>) {
        self.0.send_replace(all);
    }

    /// Waits until the endpoints of `task` are open, and returns the environment variables that hold their
    /// addresses.
    ///
    /// # Cancel safety
    /// Safe.
    pub(crate) async fn variables_of(&self, task: TaskId) -> BTreeMap<String, String> {
        let mut all = self.0.subscribe();
        // The wait cannot fail, because this handle keeps the channel open.
        let found = all.wait_for(|all| all.contains_key(&task)).await;
        found.ok().and_then(|all| all.get(&task).cloned()).unwrap_or_default()
    }
}
