//! Each translation reads, modifies and writes, so concurrent ones would make each other start again. They take
//! turns instead. Each tenant has its own lock, because a change can wait for a slow registry.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use swarm_model::tenant::Tenant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::node::Node;

/// Waits for the lock of a namespace. It must not be held while a webhook is called.
pub(crate) async fn turn(node: &Node, namespace: &str) -> Option<OwnedSemaphorePermit> {
    let pass = node.0.backend();
    let tenant = namespace.parse().ok().and_then(|it| pass.view().namespaces.tenant(&it));
    pass.shared::<WriteLocks>().of(tenant).acquire_owned().await.ok()
}

#[derive(Debug, Default)]
struct WriteLocks(Mutex<BTreeMap<Option<Tenant>, Weak<Semaphore>>>);

/// Like [`turn`], but among evictions. The eviction of a bare Pod also takes the turn of a translation.
pub(crate) async fn eviction_turn(node: &Node, namespace: &str) -> Option<OwnedSemaphorePermit> {
    #[derive(Default)]
    struct Evictions(WriteLocks);
    let pass = node.0.backend();
    let tenant = namespace.parse().ok().and_then(|it| pass.view().namespaces.tenant(&it));
    pass.shared::<Evictions>().0.of(tenant).acquire_owned().await.ok()
}

impl WriteLocks {
    /// The lock of a tenant; for `None`, that of all other objects.
    fn of(&self, tenant: Option<Tenant>) -> Arc<Semaphore> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(Semaphore::new(1));
            all.retain(|_, it| it.strong_count() > 0);
            all.insert(tenant, Arc::downgrade(&new));
            new
        })
    }
}
