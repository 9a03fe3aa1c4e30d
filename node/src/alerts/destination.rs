//! One attempt to reach the destination of a channel.

use std::io;
use std::time::Duration;

use swarm_alerts::{Addresses, Letter, post};
use swarm_gate::alerts::destination::Destination;
use swarm_model::alert::{AlertChannel, AlertMessage, ChannelKind};
use swarm_web::{Web, WebUrl};
use tokio::time::timeout;

use super::part::Alerts;
use super::recipients::Recipients;
use super::{fence, smtp};
use crate::core::Core;
use crate::membership::sealing;

/// The deadline of one step of an attempt.
pub(super) const DEADLINE: Duration = Duration::from_secs(20);
/// The time for a mail server to accept a message (RFC 5321, section 4.5.3.2.6). It has probably stored the
/// message by then, so an earlier retry makes a copy.
pub(super) const MAIL_PATIENCE: Duration = Duration::from_secs(600);
/// The same for a test, for which a user waits.
const TEST_PATIENCE: Duration = Duration::from_secs(45);

/// Why a message was not delivered.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// A later attempt may succeed.
    #[error("{0}")]
    Temporary(String),
    /// Like `Temporary`, but only for some recipients. The others have the message.
    #[error("{0}")]
    Deferred(String),
    /// The receiver objects to the content. Retries would only block the later messages.
    #[error("{0}")]
    Refused(String),
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self::Temporary(why)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Temporary(error.to_string())
    }
}

pub(super) fn test_message(core: &Core) -> AlertMessage {
    AlertMessage {
        number: 0,
        at: core.clock.now(),
        alerts: Vec::new(),
        truncated: 0,
        is_digest: false,
        tenant: None,
    }
}

/// Limits the time of a step.
pub(super) async fn within<T>(
    limit: Duration,
    step: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout(limit, step).await.map_err(|_late| format!("no answer within {limit:?}"))?
}

/// Makes one attempt. Only managers can decrypt the destination.
pub(super) async fn send(
    alerts: &Alerts,
    channel: &AlertChannel,
    message: &AlertMessage,
    recipients: &mut Recipients,
) -> Result<(), Failure> {
    Box::pin(deliver(alerts, channel, message, recipients)).await
}

async fn deliver(
    alerts: &Alerts,
    channel: &AlertChannel,
    message: &AlertMessage,
    recipients: &mut Recipients,
) -> Result<(), Failure> {
    let core: &Core = alerts;
    let opened = sealing::open(core, channel.id, &channel.sealed).await;
    let opened = opened.map_err(|why| format!("cannot decrypt the URL: {why}"))?;
    let to: Destination = serde_json::from_slice(opened.as_slice()).map_err(io::Error::other)?;
    let web = Web::new(&to.authorities).within(fence::of(alerts, channel));
    let dashboard = &dashboard(core);
    let name = core.consensus.view().alerts.settings.name.clone().unwrap_or_default();
    let letter = Letter {
        message,
        cluster: core.cluster_id,
        name: &name,
        channel: channel.name.as_str(),
        dashboard,
    };
    if channel.kind == ChannelKind::Email {
        let (url, addresses) = (WebUrl::parse(&to.url)?, Addresses::parse(&to.from, &to.to)?);
        let (served, deferred) = recipients.of(message);
        if served.union(deferred).count() == to.to.len() {
            let why = || Failure::Deferred("an earlier message is deferred".to_owned());
            return if served.len() == to.to.len() { Ok(()) } else { Err(why()) };
        }
        let session =
            within(DEADLINE, smtp::Session::open(&web, &url, core.addr().ip(), &to.from)).await?;
        let patience = if message.alerts.is_empty() { TEST_PATIENCE } else { MAIL_PATIENCE };
        let data = addresses.data(&letter)?;
        return session.send(&addresses, (served, deferred), &data, patience).await;
    }
    // The body of the answer is not read. It may repeat the secret path.
    let limits = (DEADLINE, 0);
    let answer = match post(channel.kind, &letter) {
        Some(post) => web.send("POST", &to.url, &post.headers, post.body.into(), limits).await?,
        None => web.send("GET", &to.url, &[], Vec::new().into(), limits).await?,
    };
    let why = format!("the server answered with status {}", answer.status);
    match answer.status {
        200..300 => Ok(()),
        400 | 413 | 422 => Err(Failure::Refused(why)),
        _ => Err(Failure::Temporary(why)),
    }
}

fn dashboard(core: &Core) -> String {
    let view = core.consensus.view();
    let is_served = view.cluster.as_ref().is_some_and(|it| it.spec.api_listen);
    let given = view.alerts.settings.url.clone().filter(|it| !it.is_empty());
    given.or_else(|| is_served.then(|| format!("https://{}", core.addr()))).unwrap_or_default()
}
