//! The hub's end of a transfer: sends a blob that belongs to the site's target, at the site's rate.

use std::io;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use swarm_file::blocking::Blocking;
use swarm_fleet::render::Content;
use swarm_images::{Delta, Digest, Hasher, Images};
use swarm_link::Stream;
use swarm_model::name::Name;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{sleep, timeout};

use super::payload::{Origin, Payload, reason};
use super::request::{DESCRIBE, MESSAGE_BYTES_MAX, Reply, Request, SILENCE, signatures_blob};
use crate::federation::Federation;

/// A refusal takes this long, so that a site does not make the hub ask a failing registry all the time.
const REFUSAL_PAUSE: Duration = Duration::from_secs(3);
/// At a limited rate, a second's bytes are sent in this many parts.
const PARTS_PER_SECOND: u64 = 8;
/// Time limit for the site to take one part of a blob.
const WRITE_LIMIT: Duration = Duration::from_secs(600);

/// Answers one request of `site`.
pub(crate) async fn serve(fed: Federation, site: Name, mut stream: Stream) {
    if let Err(error) = answer(&fed, &site, &mut stream).boxed().await {
        tracing::debug!(%site, %error, "a transfer has ended early");
    }
}

async fn answer(fed: &Federation, site: &Name, stream: &mut Stream) -> io::Result<()> {
    let message = timeout(SILENCE, stream.receive_bytes(MESSAGE_BYTES_MAX)).await??;
    let without_bases = |_older| swarm_link::decode(&message).map(|it| (it, Vec::new()));
    let (request, bases): (Request, Vec<Digest>) =
        swarm_link::decode(&message).or_else(without_bases)?;
    let mut opening = open(fed, site, &request, bases).boxed();
    let (found, images) = loop {
        match timeout(SILENCE / 4, &mut opening).await {
            Err(_slow) => timeout(SILENCE, stream.send(&Reply::Wait)).await??,
            Ok(Ok(blob)) => break blob,
            Ok(Err(why)) => {
                sleep(REFUSAL_PAUSE).await;
                let why = why.chars().take(MESSAGE_BYTES_MAX / 8).collect();
                return timeout(SILENCE, stream.send(&Reply::Refused(why))).await?;
            }
        }
    };
    let (blob, size) = match found {
        Found::Delta(delta) if request.offset == DESCRIBE => {
            return timeout(SILENCE, stream.send(&Reply::Delta(delta))).await?;
        }
        Found::Delta(Some(Delta { digest, size, .. })) | Found::Blob(digest, size) => {
            (Some(digest), size)
        }
        Found::Delta(None) | Found::NoSignatures => (None, 0),
    };
    timeout(SILENCE, stream.send(&Reply::Bytes(size.saturating_sub(request.offset)))).await??;
    let Some(blob) = blob else { return stream.shutdown().await };
    let (mut chunks, mut hasher) = (images.serve(blob, size.min(request.offset)), Hasher::new());
    while let Some(mut chunk) = chunks.next().await.transpose()? {
        hasher.update(&chunk);
        while !chunk.is_empty() {
            let rate = fed.hub().site(site).and_then(|it| it.transfer.rate).filter(|it| *it > 0);
            let most = rate.and_then(|it| usize::try_from(it.div_ceil(PARTS_PER_SECOND)).ok());
            let part = chunk.split_to(most.unwrap_or(usize::MAX).min(chunk.len()));
            if let Some(rate) = rate {
                sleep(Duration::from_micros(part.len() as u64 * 1_000_000 / rate)).await;
            }
            timeout(WRITE_LIMIT, stream.write_all(&part)).await??;
        }
    }
    // Sites would otherwise download a damaged blob again and again.
    if request.offset == 0 && hasher.finish() != blob {
        Blocking::Threads.run(move || images.discard_if_damaged(blob)).await;
    }
    stream.shutdown().await
}

enum Found {
    Blob(Digest, u64),
    Delta(Option<Delta>),
    NoSignatures,
}

/// Checks the request, and gets the blob to this node. Returns it with its store.
async fn open(
    fed: &Federation,
    site: &Name,
    request: &Request,
    mut bases: Vec<Digest>,
) -> Result<(Found, Images), String> {
    let Request { fleet, content, item, machines, blob, .. } = request;
    crate::hub::pace_blobs(fed, site).await;
    let content =
        crate::hub::content(fed, site, fleet, content).await.map_err(|it| it.to_string())?;
    let content = Blocking::Threads.run(move || Content::decode(content.as_slice())).await?;
    let payload = Payload::of_content(&fleet.namespace, &content);
    let foreign = || format!("{blob} is not part of this site's target");
    let mut items = payload.items(machines).into_iter();
    let item = items.find(|it| it.name.digest() == *item).ok_or_else(foreign)?;
    let store = payload.store(fed.host()).map_err(reason)?;
    let how = item.pull(&store, Origin::Registry).await;
    if let Some(image) = request.item.filter(|_| [true, false].map(signatures_blob).contains(blob))
    {
        match *blob == signatures_blob(true) {
            true => store.gather_signatures(&item.name, image, &how).await,
            false => store.here().copy_signatures(image, &how).await,
        }
        let images = store.here().clone();
        let document = Blocking::Threads.run(move || images.signatures(image)).await;
        let found = document.map(|it| Found::Blob(Digest::of(&it), it.len() as u64));
        return Ok((found.unwrap_or(Found::NoSignatures), store.here().clone()));
    }
    // A site also gets an index that has nothing for its machines, so that it can refuse the release.
    let none = Default::default();
    let machines = if request.item == Some(*blob) { &none } else { machines };
    let size =
        *item.blobs(&store, machines, &how).await.map_err(reason)?.get(blob).ok_or_else(foreign)?;
    item.fetch(&store, &[(*blob, size)].into(), &how).await.map_err(reason)?;
    let images = store.here().clone();
    if bases.is_empty() {
        return Ok((Found::Blob(*blob, size), images));
    }
    let had = bases.iter().copied().collect();
    let accepted = super::bases::among(fed, &images, (fleet, &item, *blob), had).await;
    bases.retain(|it| accepted.contains(it));
    Ok((Found::Delta(images.delta(*blob, bases).await), images))
}
