//! What the managers of a hub ask each other about their links.

use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_gate::federation::Callers;
use swarm_link::greeting::{Notice, Reply};
use swarm_link::{Kind, Stream, decode, encode};
use swarm_model::id::NodeId;
use swarm_model::name::Name;
use tokio::time::{sleep, timeout};

use super::presence::{Held, Presence, Table};
use super::streams::{self, BYTES_MAX, OnDrop, PATIENCE};
use crate::federation::Federation;
use crate::lock::lock;

const TOPIC: &str = "links of sites";
const RETRY: Duration = Duration::from_millis(500);
/// The time for a site's reply, apart from the way there and back. A rebooted site waits this long.
const REPLY: Duration = Duration::from_secs(3);
const ROUND_TRIP_MAX: Duration = Duration::from_secs(3);
const UPDATE_BYTES_MAX: usize = 16 << 10;

/// A link is named by its site and its id.
#[derive(Serialize, Deserialize)]
enum Request {
    /// For the links of each site, now and after each change.
    Follow,
    Open(Name, u64, Kind),
    /// For the site's reply to a notice. A link without a reply is closed.
    Ask(Name, u64, Notice),
}

async fn request(fed: &Federation, node: NodeId, request: Request) -> io::Result<Stream> {
    let mut stream = Stream::new(fed.host().connect(node, TOPIC).await?);
    stream.send(&request).await?;
    Ok(stream)
}

pub(super) async fn open(fed: &Federation, site: &Name, kind: Kind) -> io::Result<Stream> {
    let table = &fed.memory().links.table;
    let offline = || io::Error::new(io::ErrorKind::NotConnected, format!("site {site} is offline"));
    let Presence { node, id, .. } = table.admitted(site).ok_or_else(offline)?;
    match table.held(site, id) {
        Some(held) => held.link.open(kind).await,
        None => {
            streams::relayed(request(fed, node, Request::Open(site.clone(), id, kind)).await?).await
        }
    }
}

/// The reply of one link. The holder finishes the exchange in a task of its own, so this is cancel safe.
pub(super) async fn ask(
    fed: &Federation,
    site: &Name,
    link: &Presence,
    notice: Notice,
) -> Option<Reply> {
    let mut stream =
        request(fed, link.node, Request::Ask(site.clone(), link.id, notice)).await.ok()?;
    timeout(PATIENCE, stream.receive(BYTES_MAX)).await.ok()?.ok()
}

/// Keeps the links of another manager in the table, while that manager answers.
pub(super) async fn follow(fed: Federation, node: NodeId) {
    let table = &fed.memory().links.table;
    loop {
        if let Ok(mut stream) = request(&fed, node, Request::Follow).await {
            let _forget = OnDrop(|| {
                for site in table.names(&|it| it.node == node) {
                    table.set_remote(&site, node, Vec::new());
                }
            });
            while let Ok((site, links)) =
                stream.receive::<(Name, Vec<Vec<u8>>)>(UPDATE_BYTES_MAX).await
            {
                table.set_remote(&site, node, links.iter().flat_map(|it| decode(it)).collect());
            }
        }
        sleep(RETRY).await;
    }
}

pub(super) async fn serve(fed: &Federation) {
    let mut listener = fed.host().listen(TOPIC, Callers::Managers);
    while let Some((_node, stream)) = listener.accept().await {
        let answer = answer(fed.clone(), Stream::new(stream));
        fed.spawn("request about a link", async move { drop(answer.await) });
    }
}

async fn answer(fed: Federation, mut stream: Stream) -> io::Result<()> {
    let table = &fed.memory().links.table;
    match timeout(PATIENCE, stream.receive(BYTES_MAX)).await?? {
        Request::Follow => publish(table, fed.host().node_id(), stream).await,
        Request::Open(site, id, kind) => {
            let link = table.held(&site, id).map(|it| it.link.clone());
            streams::relay(stream, link, kind).await
        }
        Request::Ask(site, id, notice) => {
            let held = table.held(&site, id).ok_or(io::ErrorKind::NotConnected)?;
            let reply = exchange(&held, &notice).await.inspect_err(|_| held.link.close())?;
            stream.send(&reply).await
        }
    }
}

async fn exchange(held: &Held, notice: &Notice) -> io::Result<Reply> {
    let mut notices = held.notices.lock().await;
    let exchange = async {
        notices.send(notice).await?;
        notices.receive(BYTES_MAX).await
    };
    timeout(REPLY + held.link.round_trip().min(ROUND_TRIP_MAX) * 4, exchange).await?
}

async fn publish(table: &Table, node: NodeId, mut stream: Stream) -> io::Result<()> {
    let follower = table.follow(node);
    loop {
        let changed = std::mem::take(&mut *lock(&follower.changed));
        for site in changed {
            // Each link is a message of its own, so that later versions can append fields.
            let links: Vec<_> =
                table.all(&site).iter().filter(|it| it.node == node).map(encode).collect();
            stream.send(&(site, links)).await?;
        }
        tokio::select! {
            () = follower.wake.notified() => {}
            _ended = stream.receive_bytes(0) => return Ok(()),
        }
    }
}
