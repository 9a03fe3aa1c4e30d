//! Values that all requests to a node share. A value is dropped soon after its last use, so a node without clients
//! keeps nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::node::Node;

/// An unused value is kept for at least this long, and at most twice as long. The value therefore survives the gap
/// between a client's list request and its watch request.
const LINGER: Duration = Duration::from_secs(30);

/// A cached value.
#[derive(Debug, Default)]
pub(crate) struct Shared<T> {
    value: Mutex<T>,
    was_used: AtomicBool,
}

/// The values of one type, by key.
type Values<T> = Mutex<BTreeMap<&'static str, Arc<Shared<T>>>>;

impl<T: Default + Send + 'static> Shared<T> {
    /// The value with this key. A new value starts as the default. The value stays cached while any request holds
    /// it.
    pub(crate) fn of(node: &Node, key: &'static str) -> Arc<Self> {
        let values: Arc<Values<T>> = node.0.replica().cache();
        let mut all = lock(&values);
        let value = all.entry(key).or_insert_with(|| {
            node.0.spawn("cache of kubectl", expire(values.clone(), key));
            Arc::default()
        });
        value.was_used.store(true, Ordering::Relaxed);
        value.clone()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        lock(&self.value)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Removes a value when no request has used or held it for a while.
async fn expire<T>(values: Arc<Values<T>>, key: &'static str) {
    loop {
        tokio::time::sleep(LINGER).await;
        let mut all = lock(&values);
        let is_needed = |it: &Arc<Shared<T>>| {
            let is_held = Arc::strong_count(it) > 1;
            it.was_used.swap(is_held, Ordering::Relaxed) || is_held
        };
        if !all.get(key).is_some_and(is_needed) {
            all.remove(key);
            return;
        }
    }
}
