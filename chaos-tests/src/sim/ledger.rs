//! The ledger of all acknowledged writes. It checks that no such write is lost (invariant D in
//! docs/design/simulation.md). A write that was acknowledged at a revision must be present in the state at that
//! revision and at all later revisions.
//!
//! Each object has a single writer, which waits for an answer before its next write. An object therefore has only
//! one correct value at a time. An object is not checked while it has an unanswered write.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_model::kind::Kind;
use swarm_model::meta::Revision;
use swarm_model::service::ServiceMode;
use swarm_model::view::View;

/// The key of the label that holds an object's value, which is the number that was last written to the object.
pub const VALUE: &str = "v";

/// The state of an object after an acknowledged write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Value {
    /// A config with this value.
    Config(u64),
    /// A service with this value and number of replicas.
    Service(u64, u32),
    /// The object was removed.
    Absent,
}

#[derive(Debug, Clone)]
struct Entry {
    value: Value,
    /// Whether a write is in progress or has an unknown outcome.
    unsure: bool,
    writes: u64,
}

/// The ledger. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    entries: BTreeMap<String, Entry>,
    acknowledged: u64,
    newest: Revision,
}

/// The content of the ledger at one moment.
#[derive(Debug, Clone)]
pub struct Page {
    entries: BTreeMap<String, Entry>,
    newest: Revision,
}

impl Value {
    /// The last written number; `None` if the object was removed.
    pub fn number(self) -> Option<u64> {
        match self {
            Self::Config(number) | Self::Service(number, _) => Some(number),
            Self::Absent => None,
        }
    }
}

impl Page {
    /// The names of all objects, including objects whose writes were never acknowledged.
    pub fn names(&self) -> Vec<String> {
        self.entries.keys().cloned().collect()
    }
}

impl Ledger {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a write to `name` is in progress.
    pub fn begin(&self, name: &str) {
        let mut inner = self.lock();
        let fresh = Entry { value: Value::Absent, unsure: true, writes: 0 };
        let entry = inner.entries.entry(name.to_owned()).or_insert(fresh);
        entry.unsure = true;
        entry.writes += 1;
    }

    /// Records that the write was acknowledged.
    pub fn acknowledge(&self, name: &str, value: Value, at: Revision) {
        let mut inner = self.lock();
        inner.acknowledged += 1;
        inner.newest = inner.newest.max(at);
        if let Some(entry) = inner.entries.get_mut(name) {
            (entry.value, entry.unsure) = (value, false);
        }
    }

    /// The number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.lock().acknowledged
    }

    /// The current content.
    pub fn page(&self) -> Page {
        let inner = self.lock();
        Page { entries: inner.entries.clone(), newest: inner.newest }
    }

    /// Checks that `view` contains the acknowledged writes in `page`, except for objects that were written after
    /// `page` was taken. `view` must not be older than `page`. Returns the number of checked objects.
    ///
    /// # Errors
    /// Names the first object that differs.
    pub fn verify(&self, page: &Page, view: &View) -> Result<u64, String> {
        if view.revision < page.newest {
            return Err(format!(
                "D: revision {} was acknowledged, but a later read shows {}",
                page.newest, view.revision
            ));
        }
        let now = self.lock().entries.clone();
        let mut looked_at = 0;
        for (name, then) in &page.entries {
            if then.unsure || now.get(name).is_none_or(|entry| entry.writes != then.writes) {
                continue;
            }
            let shown = shown(name, view);
            if shown != then.value {
                return Err(format!(
                    "D: {name} was acknowledged as {:?}, but a read at revision {} shows {shown:?}",
                    then.value, view.revision
                ));
            }
            looked_at += 1;
        }
        Ok(looked_at)
    }
}

/// The state in `view` of the object with this name.
pub(super) fn shown(name: &str, view: &View) -> Value {
    let Ok(parsed) = name.parse() else { return Value::Absent };
    let value = |labels: &BTreeMap<String, String>| {
        labels.get(VALUE).and_then(|text| text.parse().ok()).unwrap_or_default()
    };
    if let Some(config) = view.object_named(Kind::Config, &parsed) {
        return Value::Config(value(config.spec.labels()));
    }
    match view.service_named(&parsed) {
        Some(service) => {
            let replicas = match service.spec.mode {
                ServiceMode::Replicated { replicas } => replicas,
                ServiceMode::ReplicatedJob { .. }
                | ServiceMode::Global {}
                | ServiceMode::GlobalJob {} => 0,
            };
            Value::Service(value(&service.spec.labels), replicas)
        }
        None => Value::Absent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_write_is_found_and_a_write_in_progress_is_not_checked() {
        let ledger = Ledger::default();
        ledger.begin("a");
        let empty = View { revision: Revision(9), ..View::default() };
        assert_eq!(ledger.verify(&ledger.page(), &empty), Ok(0));
        ledger.acknowledge("a", Value::Config(1), Revision(5));
        let page = ledger.page();
        assert!(ledger.verify(&page, &empty).is_err(), "the write is lost");
        ledger.begin("a");
        assert_eq!(ledger.verify(&page, &empty), Ok(0), "a write to the object is in progress");
        ledger.acknowledge("a", Value::Absent, Revision(10));
        assert!(ledger.verify(&ledger.page(), &empty).is_err(), "the read is stale");
    }
}
