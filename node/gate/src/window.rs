//! Windows: the filtered view and the caches that all requests with the same lens share.

use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_access::{Filter, Lens};
use swarm_model::view::View;
use tokio::time::Instant;

use crate::backend::Backend;

/// Maximum number of windows that are kept while no request uses them.
const IDLE_MAX: usize = 64;
/// An unused window holds an old view, so the first request after this time drops it.
const LINGER: Duration = Duration::from_secs(60);

/// At most one value of each type.
#[derive(Debug, Default)]
pub(crate) struct Caches(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl Caches {
    pub(crate) fn of_type<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut all = lock(&self.0);
        all.iter().find_map(|it| it.clone().downcast().ok()).unwrap_or_else(|| {
            let new = Arc::<T>::default();
            all.push(new.clone());
            new
        })
    }
}

#[derive(Debug)]
pub(crate) struct Window {
    filter: Mutex<Filter>,
    pub(crate) caches: Caches,
}

impl Window {
    /// The newest filtered view. The state is read under the lock, so the results never go back.
    pub(crate) fn view(&self, backend: &dyn Backend) -> Arc<View> {
        lock(&self.filter).advance(backend.view())
    }

    /// The visible part of an earlier view. The filter follows differences, so it also runs backwards.
    pub(crate) fn past_view(&self, whole: Arc<View>) -> Arc<View> {
        lock(&self.filter).advance(whole)
    }
}

/// The windows of a node, the most recently opened one first.
#[derive(Debug, Default)]
pub(crate) struct Windows {
    open: Mutex<Vec<(Lens, Arc<Window>, Instant)>>,
    /// The values that all callers share.
    pub(crate) shared: Caches,
}

impl Windows {
    pub(crate) fn open(&self, lens: &Lens) -> Arc<Window> {
        let (mut all, now, mut idle) = (lock(&self.open), Instant::now(), 0);
        let known = all.iter().position(|it| it.0 == *lens).map(|at| all.remove(at).1);
        let window = known.unwrap_or_else(|| {
            Arc::new(Window {
                filter: Mutex::new(Filter::new(lens.clone())),
                caches: Caches::default(),
            })
        });
        all.retain_mut(|(_, window, used)| {
            if Arc::strong_count(window) > 1 {
                *used = now;
                return true;
            }
            idle += 1;
            idle <= IDLE_MAX && now - *used < LINGER
        });
        all.insert(0, (lens.clone(), window.clone(), now));
        window
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
