//! The runtimes of this node by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::TaskRuntime;

/// The runtimes by name.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    by_name: BTreeMap<&'static str, Arc<dyn TaskRuntime>>,
}

impl Registry {
    /// A registry with exactly these runtimes; if two have the same name, the last one wins.
    pub fn new(runtimes: impl IntoIterator<Item = Arc<dyn TaskRuntime>>) -> Self {
        Self { by_name: runtimes.into_iter().map(|runtime| (runtime.name(), runtime)).collect() }
    }

    /// The runtime of this name. Containers use the process runtime.
    pub fn find(&self, name: &str) -> Option<Arc<dyn TaskRuntime>> {
        self.by_name.get(if name == "container" { "process" } else { name }).cloned()
    }

    /// All runtimes, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<dyn TaskRuntime>> {
        self.by_name.values()
    }

    /// The names of all runtimes, sorted.
    pub fn names(&self) -> Vec<&'static str> {
        self.by_name.keys().copied().collect()
    }
}
