//! What a DNS provider has to do. The caller implements it for a user's job.

use std::time::Duration;

use futures::future::BoxFuture;
use swarm_model::units::Timestamp;
use tokio::time::timeout;

use crate::problem::{Problem, quoted};
use crate::record::Txt;

/// The time for one change. A job may have to pull its image.
const CHANGE_WITHIN: Duration = Duration::from_mins(5);

/// Changes TXT records. Each call may be cancelled or repeated, and must leave the name's other values alone: a
/// domain and its wildcard use one name. An error is a sentence for the user, without credentials.
pub trait Provider: Send + Sync {
    /// Adds the value, unless it exists.
    fn add<'a>(&'a self, txt: &'a Txt, now: Timestamp) -> BoxFuture<'a, Result<(), String>>;

    /// Removes the value, if it exists.
    fn remove<'a>(&'a self, txt: &'a Txt, now: Timestamp) -> BoxFuture<'a, Result<(), String>>;
}

pub(crate) async fn add(
    provider: Option<&dyn Provider>,
    txt: &Txt,
    now: Timestamp,
) -> Result<(), Problem> {
    limited(provider.map(|it| it.add(txt, now))).await
}

pub(crate) async fn remove(
    provider: Option<&dyn Provider>,
    txt: &Txt,
    now: Timestamp,
) -> Result<(), Problem> {
    limited(provider.map(|it| it.remove(txt, now))).await
}

async fn limited(change: Option<BoxFuture<'_, Result<(), String>>>) -> Result<(), Problem> {
    let done = timeout(CHANGE_WITHIN, change.ok_or(Problem::NeedsDnsProvider)?).await;
    let done = done.unwrap_or_else(|_late| Err("the provider does not answer".to_owned()));
    done.map_err(|why| Problem::DnsChallenge(quoted(why)))
}
