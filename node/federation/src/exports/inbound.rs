//! Calls from other sites, on the exporter's leader. It checks each call against its own records.

use std::io;

use futures::FutureExt as _;
use swarm_link::{Stream, tls};

use super::backends;
use super::messages::{Call, MESSAGE_BYTES_MAX, Peer, answer, in_time, refusal};
use crate::federation::Federation;
use crate::link::Links;

/// Serves a call that the hub relays.
pub(crate) async fn serve(fed: Federation, hub: Stream) {
    match in_time(accept(&fed, hub).boxed()).await {
        Ok((caller, task)) => caller.splice(task).await,
        Err(error) => tracing::debug!(%error, "refused a call from another site"),
    }
}

async fn accept(fed: &Federation, mut hub: Stream) -> io::Result<(Stream, Stream)> {
    let call: Call = hub.receive(MESSAGE_BYTES_MAX).await?;
    // The hub tries the next site if no task accepts. It names the caller only to the site that does.
    let task = backends::connect(fed, None, &call).await;
    answer(&mut hub, task.as_ref().err()).await?;
    let task = task?;
    let Peer { name, key } = hub.receive(MESSAGE_BYTES_MAX).await?;
    let own = Links::of(fed).site_key().await.map_err(io::Error::other)?;
    let (caller, proven) = tls::accept(hub, &own).await?;
    if *proven.as_bytes() != key {
        return Err(refusal(&format!("the caller does not have the key of site {name}")));
    }
    Ok((caller, task))
}
