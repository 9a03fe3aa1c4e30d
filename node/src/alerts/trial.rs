//! Tries the channels that have never delivered, so that a wrong one shows before the first alert needs it.
//!
//! No message is sent. A wrong path or token of an HTTP receiver therefore goes unnoticed.

use std::collections::BTreeSet;

use futures::future::join_all;
use swarm_alerts::one_line;
use swarm_gate::alerts::destination::Destination;
use swarm_model::alert::{AlertChannel, AlertEdit, ChannelKind};
use swarm_model::id::ObjectId;
use swarm_web::{Web, WebUrl};

use super::destination::{DEADLINE, Failure, within};
use super::{smtp, table};
use crate::core::Core;
use crate::membership::sealing;

/// Begins the error of a trial. Other errors are those of deliveries.
const FAILED: &str = "it has never worked: ";
/// The number of evaluations before a trial: usually, and if all channels have failed theirs.
const PAUSE: (u32, u32) = (12, 60);

/// Has no timer unless this node leads, and has yet to reach such a channel of the cluster.
pub(super) async fn run(core: &Core) {
    let (mut views, mut leadership) = (core.consensus.cluster_views(), core.leadership.subscribe());
    let mut reached = BTreeSet::<ObjectId>::new();
    let is_due = |it: &AlertChannel, reached: &BTreeSet<_>| {
        it.delivered_at.is_none()
            && it.owner.is_none()
            && it.kind != ChannelKind::Heartbeat
            && (it.error.is_empty() || it.error.starts_with(FAILED))
            && !reached.contains(&it.id)
    };
    loop {
        let alerts = views.newest().alerts.clone();
        let leads = leadership.borrow_and_update().is_some();
        if !leads || !alerts.channels.iter().any(|it| is_due(it, &reached)) {
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                _ = leadership.changed() => {}
            }
            continue;
        }

        let is_new = alerts.channels.iter().any(|it| is_due(it, &reached) && it.error.is_empty());
        let pause = if is_new { PAUSE.0 } else { PAUSE.1 };
        tokio::time::sleep(swarm_alerts::Policy(&alerts).interval() * pause).await;
        let alerts = views.newest().alerts.clone();
        let due = Vec::from_iter(alerts.channels.iter().filter(|it| is_due(it, &reached)));
        let trials = Vec::from_iter(due.iter().map(|it| Box::pin(try_once(core, it))));
        reached.extend(join_all(trials).await.into_iter().flatten());
    }
}

/// Records a change of the result. Returns the id of a channel that needs no further trial.
async fn try_once(core: &Core, channel: &AlertChannel) -> Option<ObjectId> {
    let result = within(DEADLINE, reach(core, channel)).await;
    let error = result.as_ref().err().map(|why| one_line(&format!("{FAILED}{why}")));
    // A delivery may have ended meanwhile.
    let is_unchanged = core.consensus.view().alerts.channels.contains(channel);
    let is_recorded = error.is_none() == channel.error.is_empty() || {
        let (done, error) = (channel.done, error.unwrap_or_default());
        is_unchanged
            && table::decide(core, AlertEdit::Delivery { channel: channel.id, done, error }).await
    };
    (is_recorded && result.is_ok()).then_some(channel.id)
}

/// Logs in to a mail server. Of an HTTP server, any answer counts.
async fn reach(core: &Core, channel: &AlertChannel) -> Result<(), Failure> {
    let opened = sealing::open(core, channel.id, &channel.sealed).await;
    let opened = opened.map_err(|why| format!("cannot decrypt the URL: {why}"))?;
    let to: Destination =
        serde_json::from_slice(opened.as_slice()).map_err(std::io::Error::other)?;
    let (web, url) = (Web::new(&to.authorities), WebUrl::parse(&to.url)?);
    if channel.kind == ChannelKind::Email {
        return smtp::Session::open(&web, &url, core.addr().ip(), &to.from).await.map(drop);
    }
    web.get(&format!("{}/robots.txt", url.origin()), &[], DEADLINE).await?;
    Ok(())
}
