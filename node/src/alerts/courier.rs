//! Delivery. Each channel has a loop of its own, so a receiver that hangs delays no other.
//!
//! A message counts as delivered only after its receiver has accepted it, so a new leader sends it again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use swarm_alerts::{Policy, one_line};
use swarm_model::alert::{Alert, AlertChannel, AlertEdit, AlertMessage, AlertRule, ChannelKind};
use swarm_model::backoff::Backoff;
use swarm_model::id::ObjectId;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::destination::{self, Failure};
use super::part::Alerts;
use super::quorum::{self, Notice};
use super::recipients::Recipients;
use super::table;
use crate::core::Core;

/// How long a message waits for its channel.
const KEPT: Duration = Duration::from_secs(24 * 3600);
const HEARTBEAT: Duration = Duration::from_secs(60);
/// The first and the longest pause after a failure.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// The loops of one tenant. That of a removed channel counts until its attempt and its pause are over.
const TENANT_LOOPS_MAX: usize = 8;

/// The channels that have a loop, with their tenants.
#[derive(Default)]
struct Served(BTreeMap<ObjectId, Option<Namespace>>);

impl Served {
    /// Whether the channel gets a new loop now.
    fn begin(&mut self, id: ObjectId, tenant: Option<&Namespace>) -> bool {
        let loops = || self.0.values().filter(|it| it.as_ref() == tenant).count();
        let begins = !self.0.contains_key(&id) && (tenant.is_none() || loops() < TENANT_LOOPS_MAX);
        if begins {
            self.0.insert(id, tenant.cloned());
        }
        begins
    }
}

/// Delivers the messages about the quorum, and those of the table while this node leads.
pub(super) async fn run(alerts: &Alerts, notice: &watch::Sender<Notice>) {
    let mut views = alerts.consensus.cluster_views();
    let (mut known, mut loops) = (Served::default(), FuturesUnordered::new());
    loop {
        let table = views.newest().alerts.clone();
        for channel in &table.channels {
            if known.begin(channel.id, channel.tenant()) {
                loops.push(serve(alerts, channel.id, notice));
            }
        }
        tokio::select! {
            Some(id) = loops.next() => { known.0.remove(&id); }
            changed = views.changed() => if changed.is_err() { return },
        }
    }
}

/// Serves one channel until it is removed.
async fn serve(alerts: &Alerts, id: ObjectId, notice: &watch::Sender<Notice>) -> ObjectId {
    let core: &Core = alerts;
    let (mut views, mut leadership) = (core.consensus.cluster_views(), core.leadership.subscribe());
    let mut local = notice.subscribe();
    // `done` keeps a leader that cannot commit from sending a message again and again.
    let (mut done, mut retry) = (0, Backoff::new(RETRY, core.id.raw()));
    let (mut works, mut recipients) = (false, Recipients::default());
    loop {
        let table = views.newest().alerts.clone();
        let Some(channel) = table.channels.iter().find(|it| it.id == id) else { return id };
        let leads = leadership.borrow_and_update().is_some();
        let is_heartbeat = channel.kind == ChannelKind::Heartbeat;
        let outage = local.borrow_and_update().due(id, quorum::exists(core));
        let outage = outage.as_deref().filter(|_| channel.owner.is_none());
        let waiting = Vec::from_iter(table.waiting(channel).filter(|_| leads));
        let shared = waiting.first().copied();
        let own = outage.filter(|own| shared.is_none_or(|it| own.at < it.at || it.number <= done));
        let is_over = if is_heartbeat && leads {
            beat(alerts, channel).await
        } else if let Some(message) = own.filter(|_| !is_heartbeat) {
            let (is_over, _) = attempt(alerts, channel, message, &mut recipients).await;
            if is_over {
                notice.send_modify(|it| it.delivered(id, message));
            }
            is_over
        } else if let Some(message) = shared {
            let (is_over, error) = match message.number <= done || is_stale(channel, message, works)
            {
                true => (true, String::new()),
                false => attempt(alerts, channel, message, &mut recipients).await,
            };
            works = error.is_empty();
            done = if is_over { message.number } else { done };
            record(core, channel, done, error).await && is_over
        } else {
            recipients = Recipients::default();
            tokio::select! {
                Ok(()) = views.changed() => {}
                Ok(()) = local.changed() => {}
                _ = leadership.changed() => {}
            }
            true
        };
        if is_over {
            retry.reset();
        } else {
            let later = waiting.into_iter().filter(|it| it.number > done).chain(outage).collect();
            overtake(alerts, channel, later, &mut recipients).await;
            sleep(retry.pause().min(Policy(&table).group() * 2)).await;
        }
        recipients.deferred.clear();
    }
}

/// While the server defers some recipients, sends the waiting messages to the others.
async fn overtake(
    alerts: &Alerts,
    channel: &AlertChannel,
    mut waiting: Vec<&AlertMessage>,
    recipients: &mut Recipients,
) {
    if recipients.deferred.is_empty() {
        return;
    }
    waiting.order_by_key(|it| it.at);
    for message in waiting {
        let sent = destination::send(alerts, channel, message, recipients).await;
        if matches!(sent, Err(Failure::Temporary(_))) {
            return;
        }
    }
}

/// Whether `message` would only tell a channel that works again that it fails. The table may not know yet that the
/// last attempt has succeeded.
fn is_stale(channel: &AlertChannel, message: &AlertMessage, has_succeeded: bool) -> bool {
    let is_own = |Alert { problem, ended_at, .. }: &Alert| {
        problem.rule == AlertRule::ChannelFailing
            && problem.part == channel.title()
            && ended_at.is_none()
    };
    (has_succeeded || channel.error.is_empty()) && message.alerts.iter().all(is_own)
}

/// Returns whether the message needs no further attempt, and the error.
async fn attempt(
    alerts: &Alerts,
    channel: &AlertChannel,
    message: &AlertMessage,
    recipients: &mut Recipients,
) -> (bool, String) {
    // An old message gets one more attempt, because the clock may have been set meanwhile.
    let sent = destination::send(alerts, channel, message, recipients).await;
    let is_old = alerts.clock.now().since(message.at) >= KEPT;
    let (is_over, error) = match sent {
        Ok(()) => (true, String::new()),
        Err(Failure::Temporary(why) | Failure::Deferred(why)) if !is_old => (false, why),
        Err(why) => (true, format!("{why}; the message is not sent again")),
    };
    if is_over {
        recipients.forget(message);
    }
    let error = one_line(&error);
    if !error.is_empty() && (is_over || channel.error.is_empty()) {
        tracing::warn!(channel = channel.title(), error, "cannot deliver an alert");
    }
    (is_over, error)
}

/// Calls a heartbeat's URL. After a success, waits for the time of the next call.
async fn beat(alerts: &Alerts, channel: &AlertChannel) -> bool {
    if !quorum::exists(alerts) {
        return false;
    }
    let next = Instant::now() + HEARTBEAT;
    let message = destination::test_message(alerts);
    let (is_over, error) = attempt(alerts, channel, &message, &mut Recipients::default()).await;
    record(alerts, channel, channel.done, error).await;
    if is_over {
        sleep_until(next).await;
    }
    is_over
}

/// Writes only progress, and the beginning and the end of a failure: the text may differ in each attempt.
async fn record(core: &Core, channel: &AlertChannel, done: u64, error: String) -> bool {
    let is_known = done <= channel.done && error.is_empty() == channel.error.is_empty();
    is_known || table::decide(core, AlertEdit::Delivery { channel: channel.id, done, error }).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_that_replaces_its_channels_gets_no_further_loops() {
        let [shop, blog] = ["shop", "blog"].map(|it| it.parse::<Namespace>().unwrap());
        let (mut served, id) = (Served::default(), ObjectId::from_raw);
        assert_eq!((0..100).filter(|it| served.begin(id(*it), Some(&shop))).count(), 8);
        assert!(served.begin(id(100), Some(&blog)) && !served.begin(id(100), Some(&blog)));
        assert!((101..133).all(|it| served.begin(id(it), None)));
        served.0.remove(&id(0));
        assert!(served.begin(id(99), Some(&shop)));
    }
}
