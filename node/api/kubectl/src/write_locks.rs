//! Each change reads, modifies and writes, so concurrent ones would make each other start again. They take turns
//! instead. Each tenant has its own lock, because a change can wait for a slow registry.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use swarm_model::tenant::Tenant;
use tokio::sync::Semaphore;

#[derive(Debug, Default)]
pub(crate) struct WriteLocks(Mutex<BTreeMap<Option<Tenant>, Weak<Semaphore>>>);

impl WriteLocks {
    /// The lock of a tenant; for `None`, that of all other objects.
    pub(crate) fn of(&self, tenant: Option<Tenant>) -> Arc<Semaphore> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(Semaphore::new(1));
            all.retain(|_, it| it.strong_count() > 0);
            all.insert(tenant, Arc::downgrade(&new));
            new
        })
    }
}
