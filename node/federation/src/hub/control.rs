//! The hub's end of a site's streams: targets go down, summaries come up, and content is fetched. An idle stream
//! has no timer, and wakes only when its site's target may have changed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use swarm_file::blocking::Blocking;
use swarm_fleet::exchange::{Down, Fetch, Fetched, UP_BYTES_MAX, Up};
use swarm_link::{Stream, decode, encode};
use swarm_model::name::Name;
use tokio::time::timeout;

use super::content::content;
use super::memory::Slot;
use super::reports;
use crate::error::Error;
use crate::federation::Federation;
use crate::lock::lock;

const MESSAGE_PAUSE: Duration = Duration::from_millis(500);
const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// A larger message is not decoded on the threads that run consensus.
const INLINE_BYTES: usize = 2 << 10;
/// Enough for the largest release at 16 kbit/s.
const PATIENCE: Duration = Duration::from_secs(600);

fn slot(fed: &Federation, site: &Name) -> Arc<Slot> {
    lock(&fed.memory().hub.slots).entry(site.clone()).or_default().clone()
}

/// Wakes the streams of the sites whose targets may have changed.
pub(super) async fn announce(fed: &Federation) {
    let (mut views, slots) = (fed.host().views(), &fed.memory().hub.slots);
    while views.changed().await.is_ok() {
        let (changed, hub) = (fed.take_changes(), fed.hub());
        let mut slots = lock(slots);
        let sites = if changed.all { slots.keys().cloned().collect() } else { changed.sites };
        for site in &sites {
            let Some(slot) = slots.get(site) else { continue };
            if slot.changed.send(()).is_err() && hub.site(site).is_none() {
                slots.remove(site);
            }
        }
    }
}

/// Serves the control stream of an approved site.
pub(crate) async fn serve_control(fed: Federation, site: Name, mut stream: Stream) {
    if let Err(error) = exchange(&fed, &site, &mut stream).await {
        tracing::debug!(%site, %error, "a control stream has ended");
    }
}

async fn exchange(fed: &Federation, site: &Name, stream: &mut Stream) -> io::Result<()> {
    let (slot, mut sent) = (slot(fed, site), Vec::new());
    let mut changes = slot.changed.subscribe();
    changes.mark_changed();
    slot.messages.wait(MESSAGE_PAUSE).await;
    loop {
        let answer = tokio::select! {
            biased;
            Ok(()) = changes.changed() => new_target(fed, site, &mut sent),
            bytes = stream.receive_bytes(UP_BYTES_MAX) => {
                let bytes = bytes?;
                slot.messages.wait(MESSAGE_PAUSE).await;
                Box::pin(handle(fed, site, bytes)).await
            }
        };
        if let Some(answer) = answer {
            Box::pin(timeout(PATIENCE, stream.send(&answer))).await??;
        }
    }
}

async fn handle(fed: &Federation, site: &Name, bytes: Vec<u8>) -> Option<Down> {
    let message = if bytes.len() <= INLINE_BYTES {
        decode(&bytes)
    } else {
        let turn = fed.memory().hub.decoding.clone().lock_owned().await;
        let work = move || {
            let _turn = turn;
            decode(&bytes)
        };
        Blocking::Threads.run(work).await
    };
    match message.ok()? {
        Up::Summary(summary) => {
            reports::receive(fed, site, *summary);
            None
        }
        Up::Ping(number) => Some(Down::Pong(number)),
    }
}

/// The site's target, unless it says the same as the last one, of which `sent` is the digest.
fn new_target(fed: &Federation, site: &Name, sent: &mut Vec<u8>) -> Option<Down> {
    let mut target = fed.hub().target(site)?;
    let revision = std::mem::take(&mut target.serial.revision);
    let earlier = std::mem::replace(sent, digest(&SHA256, &encode(&target)).as_ref().to_vec());
    target.serial.revision = revision;
    (earlier != *sent).then(|| Down::Target(Box::new(target)))
}

/// Delays a site that asks for blobs too often.
pub(crate) async fn pace_blobs(fed: &Federation, site: &Name) {
    slot(fed, site).blobs.wait(MESSAGE_PAUSE).await;
}

/// Answers one request of an approved site for the content of a release.
pub(crate) async fn serve_release(fed: Federation, site: Name, mut stream: Stream) {
    let answer = async {
        let Fetch { fleet, digest, labels } = stream.receive(UP_BYTES_MAX).await?;
        slot(&fed, &site).fetches.wait(FETCH_PAUSE).await;
        let has_labels = || fed.hub().site(&site).is_some_and(|it| it.labels == labels);
        let (had_labels, part) = (has_labels(), content(&fed, &site, &fleet, &digest).await);
        let answer = match part {
            _ if !had_labels || !has_labels() => {
                Fetched::Unavailable("the site's labels have changed".to_owned())
            }
            Ok(data) => Fetched::Content(data),
            Err(Error::Invalid(reason)) => Fetched::Refused(reason),
            Err(error) => Fetched::Unavailable(error.to_string()),
        };
        stream.send(&answer).await
    };
    if let Ok(Err(error)) = timeout(PATIENCE, answer).await {
        tracing::debug!(%site, %error, "cannot send a release");
    }
}
