//! Caches recent responses to the reads that clients poll, so that a response is translated into Docker's form
//! only once for many clients.
//!
//! Each read still gets the current view, and a response is reused only for the view that it was made from.
//! Responses are dropped after [`LINGER`], so the cache of a node without clients is empty.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;
use swarm_model::id::TaskId;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;
use swarm_native::types::ManagerStatus;

use super::call::Call;
use super::error::Error;
use super::query::Query;
use super::reply::{self, Reply};

/// The longest time for which a response is cached.
const LINGER: Duration = Duration::from_secs(5);
/// Limits for the number of cached responses and for their total size. Further responses are not cached.
const ANSWERS_MAX: usize = 128;
const BYTES_MAX: usize = 4 << 20;

/// The part of a response that can change while the view stays the same.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Volatile {
    Nothing,
    /// The desired states shown for tasks. They are volatile because the clock decides whether an ended task will
    /// be replaced.
    Tasks(Vec<(TaskId, DesiredState)>),
    /// The status of managers comes from consensus and gossip.
    Managers(Vec<Option<ManagerStatus>>),
}

/// Everything besides the view that a response depends on.
#[derive(Debug, PartialEq, Eq)]
struct Key {
    path: Vec<String>,
    query: Query,
    volatile: Volatile,
}

/// The cached responses for one view.
#[derive(Debug, Default)]
struct ResponseCache {
    /// The view that the responses were made from. A revision would not identify the view: without a quorum, a
    /// view also contains gossip about nodes, and that gossip can change while the revision stays the same.
    view: Weak<View>,
    bodies: Vec<(Key, Bytes)>,
    /// Whether a background task is already scheduled to drop the responses.
    expires: bool,
}

impl ResponseCache {
    fn is_of(&self, view: &Arc<View>) -> bool {
        self.view.as_ptr() == Arc::as_ptr(view)
    }

    fn find(&self, view: &Arc<View>, key: &Key) -> Option<Bytes> {
        let found = self.bodies.iter().find(|(own, _)| own == key);
        found.filter(|_| self.is_of(view)).map(|(_, body)| body.clone())
    }

    fn keep(&mut self, view: &Arc<View>, key: Key, body: &Bytes) {
        if !self.is_of(view) {
            self.view = Arc::downgrade(view);
            self.bodies.clear();
        }
        let bytes: usize = self.bodies.iter().map(|(_, body)| body.len()).sum();
        if self.bodies.len() < ANSWERS_MAX && bytes + body.len() <= BYTES_MAX {
            self.bodies.push((key, body.clone()));
        }
    }
}

fn lock(answers: &Mutex<ResponseCache>) -> MutexGuard<'_, ResponseCache> {
    answers.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Responds to `call` with the cached document, or with a new one from `translate`. The document may depend only
/// on the path and the query of `call`, on `view` and on `volatile`.
///
/// # Errors
/// The error of `translate`.
pub(crate) fn reuse<T: Serialize>(
    call: &Call,
    view: &Arc<View>,
    volatile: Volatile,
    translate: impl FnOnce() -> Result<T, Error>,
) -> Result<Reply, Error> {
    let shared: Arc<Mutex<ResponseCache>> = call.node.0.replica().cache();
    let key = Key { path: call.path.clone(), query: call.query.clone(), volatile };
    let ok = |body| Ok(reply::with_body(StatusCode::OK, "application/json", body));
    if let Some(body) = lock(&shared).find(view, &key) {
        return ok(body);
    }
    let body = serde_json::to_vec(&translate()?);
    let body = body.map_err(|error| Error::internal(error.to_string()))?;
    let body = Bytes::from(body.into_boxed_slice());
    let mut answers = lock(&shared);
    answers.keep(view, key, &body);
    let expires = std::mem::replace(&mut answers.expires, true);
    drop(answers);
    if !expires {
        call.node.0.spawn("answers of docker", async move {
            tokio::time::sleep(LINGER).await;
            *lock(&shared) = ResponseCache::default();
        });
    }
    ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(path: &str, query: &str, status: ManagerStatus) -> Key {
        let volatile = Volatile::Managers(vec![Some(status)]);
        Key { path: vec![path.to_owned()], query: Query::parse(Some(query)), volatile }
    }

    #[test]
    fn an_answer_is_reused_only_if_nothing_differs() {
        use ManagerStatus::{Leader, Unreachable};
        let (mut answers, view, body) =
            (ResponseCache::default(), Arc::default(), Bytes::from("[]"));
        let asked = || key("nodes", "", Leader);
        answers.keep(&view, asked(), &body);
        assert_eq!(answers.find(&view, &asked()), Some(body.clone()));
        for other in
            [key("tasks", "", Leader), key("nodes", "a=1", Leader), key("nodes", "", Unreachable)]
        {
            assert_eq!(answers.find(&view, &other), None, "{other:?}");
        }
        let next = Arc::new(View::clone(&view));
        assert_eq!(answers.find(&next, &asked()), None);
        answers.keep(&next, key("tasks", "", Leader), &body);
        assert_eq!(answers.find(&next, &asked()), None);
    }

    #[test]
    fn the_number_and_the_size_of_answers_are_limited() {
        for (size, kept) in [(1, ANSWERS_MAX), (BYTES_MAX / 2, 2), (BYTES_MAX + 1, 0)] {
            let (mut answers, view) = (ResponseCache::default(), Arc::default());
            let body = Bytes::from(vec![0; size]);
            for number in 0..=ANSWERS_MAX {
                answers.keep(&view, key(&number.to_string(), "", ManagerStatus::Leader), &body);
            }
            assert_eq!(answers.bodies.len(), kept, "{size}");
        }
    }
}
