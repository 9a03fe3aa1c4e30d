//! Keeps all requests of a node away from a registry that has answered 429.
//!
//! A pause belongs to one login, so a new login with a higher limit is effective at once.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{HeaderMap, Method, Uri};
use tokio::time::Instant;

use super::caller::Caller;

/// The first pause if the registry names no time. Each further 429 makes the pause four times as long.
const FIRST: Duration = Duration::from_millis(500);
/// The first pause if the registry says that a quota is used up.
const FIRST_FOR_QUOTA: Duration = Duration::from_secs(60);
/// The longest pause. A registry may raise a limit earlier than it has announced.
const LONGEST: Duration = Duration::from_secs(600);

/// The requests that a pause holds back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    /// Downloads of manifests. Docker Hub counts only these, so lookups and layers go on.
    Manifests,
    /// All requests.
    All,
}

impl Limit {
    /// The limit that a 429 for this request shows.
    pub(super) fn of(method: &Method, url: &Uri) -> Self {
        let is_manifest = url.path().rsplit('/').nth(1) == Some("manifests");
        if is_manifest && method == Method::GET { Self::Manifests } else { Self::All }
    }
}

/// A pause.
#[derive(Debug, Clone)]
pub(super) struct Pause {
    until: Instant,
    length: Duration,
    /// The registry's message, in brackets.
    pub(super) why: String,
}

impl Pause {
    /// The remaining time.
    pub(super) fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }
}

/// The delay that a response asks for.
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    headers.get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok().map(Duration::from_secs)
}

/// The length of the pause after a 429 with `headers`. `before` is the length of the previous pause.
fn length(headers: &HeaderMap, before: Option<Duration>) -> Duration {
    // Docker Hub writes `0;w=21600`.
    let remaining = headers.get("ratelimit-remaining").and_then(|value| value.to_str().ok());
    let is_used_up = remaining.is_some_and(|text| text.split(';').next() == Some("0"));
    let first = if is_used_up { FIRST_FOR_QUOTA } else { FIRST };
    let own = before.map_or(first, |before| first.max(before * 4));
    retry_after(headers).unwrap_or(own).clamp(FIRST, LONGEST)
}

/// The pauses of a node. An ended pause stays until a request succeeds, because it determines the next one.
#[derive(Debug, Default)]
pub(super) struct Pauses(Mutex<BTreeMap<(Caller, Limit), Pause>>);

impl Pauses {
    fn all(&self) -> MutexGuard<'_, BTreeMap<(Caller, Limit), Pause>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The pause that holds back a request now.
    pub(super) fn find(&self, caller: &Caller, limit: Limit) -> Option<Pause> {
        let all = self.all();
        let found = [limit, Limit::All].map(|limit| all.get(&(caller.clone(), limit)));
        let running = found.into_iter().flatten().filter(|pause| !pause.left().is_zero());
        running.max_by_key(|pause| pause.until).cloned()
    }

    /// Begins a pause after a 429. Requests that were refused together cause only one pause.
    pub(super) fn begin(
        &self,
        caller: &Caller,
        limit: Limit,
        headers: &HeaderMap,
        why: String,
    ) -> Pause {
        let (mut all, key) = (self.all(), (caller.clone(), limit));
        all.retain(|_key, pause| pause.until.elapsed() < LONGEST);
        let before = all.get(&key);
        if let Some(running) = before.filter(|pause| !pause.left().is_zero()) {
            return running.clone();
        }
        let length = length(headers, before.map(|pause| pause.length));
        tracing::info!(registry = %caller.server, ?length, "pausing requests to a registry");
        let pause = Pause { until: Instant::now() + length, length, why };
        all.insert(key, pause.clone());
        pause
    }

    /// Notes that a request was not limited.
    pub(super) fn passed(&self, caller: &Caller, limit: Limit) {
        self.all().retain(|(its, kind), pause| {
            its != caller || ![limit, Limit::All].contains(kind) || !pause.left().is_zero()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_grows_unless_the_registry_names_a_time() {
        let check = |header: Option<(&'static str, &str)>, before: Option<u64>| {
            let mut headers = HeaderMap::new();
            if let Some((name, value)) = header {
                headers.insert(name, value.parse().unwrap());
            }
            length(&headers, before.map(Duration::from_secs)).as_millis()
        };
        assert_eq!(check(None, None), 500);
        assert_eq!(check(None, Some(2)), 8_000);
        assert_eq!(check(None, Some(500)), 600_000);
        assert_eq!(check(Some(("ratelimit-remaining", "0;w=21600")), None), 60_000);
        assert_eq!(check(Some(("ratelimit-remaining", "70;w=21600")), None), 500);
        assert_eq!(check(Some(("retry-after", "7")), Some(500)), 7_000);
        assert_eq!(check(Some(("retry-after", "0")), None), 500);
        assert_eq!(check(Some(("retry-after", "18446744073709551615")), None), 600_000);
    }
}
