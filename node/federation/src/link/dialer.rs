//! The site's end of the link. The leader dials, and relays for the other managers.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, pending};
use swarm_fleet::store;
use swarm_gate::federation::Callers;
use swarm_link::greeting::{self, Greeting, Notice, Reply};
use swarm_link::{ClusterKey, Kind, Stream, decode, redial_pause};
use swarm_model::public_key::PublicKey;
use tokio::time::{Instant, sleep, timeout};

use super::addresses::{self, Dialed};
use super::records::{Keys, Membership, authority, printable};
use super::streams::{self, BYTES_MAX, OnDrop, PATIENCE};
use super::uplink::LinkState;
use crate::error::Error;
use crate::federation::Federation;

const TOPIC: &str = "link to the hub";
/// After a link of this age, the pauses between attempts begin anew.
const LASTING: Duration = Duration::from_secs(10);
/// The time for the hub's first notice, which may follow a probe of an earlier link.
const VERDICT: Duration = Duration::from_secs(40);
/// Bounds the work and the writes that a hub's notices cause.
const NOTICE_PAUSE: Duration = Duration::from_millis(200);
pub(super) const REASON_MAX: usize = 400;

/// Handles a stream of the hub.
pub(crate) type Handler = fn(Federation, Kind, Stream) -> BoxFuture<'static, ()>;

/// Asks the leader for a stream of this kind, or else for its state.
async fn ask_leader(fed: &Federation, kind: Option<Kind>) -> io::Result<Stream> {
    let leader = fed
        .host()
        .leader()
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotConnected, "the site has no leader"))?;
    let mut stream = Stream::new(fed.host().connect(leader, TOPIC).await?);
    stream.send(&kind).await?;
    Ok(stream)
}

pub(super) async fn open(fed: &Federation, kind: Kind) -> io::Result<Stream> {
    match fed.memory().links.uplink.link() {
        Some(link) => link.open(kind).await,
        None => streams::relayed(ask_leader(fed, Some(kind)).await?).await,
    }
}

pub(super) async fn leader_state(fed: &Federation) -> io::Result<LinkState> {
    timeout(PATIENCE, ask_leader(fed, None).await?.receive(BYTES_MAX)).await?
}

async fn answer(fed: Federation, mut stream: Stream) -> io::Result<()> {
    let uplink = &fed.memory().links.uplink;
    if let Some(kind) = timeout(PATIENCE, stream.receive(BYTES_MAX)).await?? {
        return streams::relay(stream, uplink.link(), kind).await;
    }
    let state = uplink.state.borrow().clone();
    stream.send(&state).await
}

/// Keeps a link while the cluster is a site. Runs on the leader.
pub(crate) async fn run(fed: Federation, handler: Handler) {
    let (mut views, mut managers) =
        (fed.host().views(), fed.host().listen(TOPIC, Callers::Managers));
    // Announced addresses matter only for the next link. A new CA needs a new greeting.
    let wanted = || {
        Membership::of(&fed.host().view()).map(|it| Membership {
            addresses: Vec::new(),
            rekeyed: None,
            offered: None,
            is_refused: false,
            authority: Some(authority(&fed.host().view())),
            ..it
        })
    };
    loop {
        let membership = wanted();
        let mut dialing = match &membership {
            Some(it) if !it.by_files => redial(&fed, handler).boxed(),
            _ => pending().boxed(),
        };
        while wanted() == membership {
            tokio::select! {
                () = &mut dialing => {}
                Ok(()) = views.changed() => {}
                Some((_node, stream)) = managers.accept() => {
                    fed.spawn("relay to the hub", answer(fed.clone(), Stream::new(stream)).map(drop));
                }
            }
        }
    }
}

/// Whether the site reaches its hub, but the hub does not admit it.
pub(crate) fn is_turned_away(fed: &Federation) -> bool {
    match *fed.memory().links.uplink.state.borrow() {
        LinkState::Waiting { .. } => true,
        LinkState::Down { .. } => fed.memory().links.uplink.is_refused.load(Relaxed),
        LinkState::Off | LinkState::Up { .. } => false,
    }
}

async fn redial(fed: &Federation, handler: Handler) {
    let uplink = &fed.memory().links.uplink;
    let _off = OnDrop(|| uplink.set(LinkState::Off, None));
    uplink.set(LinkState::Down { reason: "dialing".to_owned() }, None);
    let (mut lost, mut other) = (Instant::now(), None);
    loop {
        let began = Instant::now();
        let ended = connect(fed, handler, other).await;
        uplink.is_refused.store(matches!(ended, Ok(End::Refused(_))), Relaxed);
        let was_connected = !matches!(*uplink.state.borrow(), LinkState::Down { .. });
        if was_connected && began.elapsed() > LASTING {
            lost = Instant::now();
        }
        let next = other.map_or(0, |it| it + 1);
        let with_next = matches!(ended, Ok(End::Refused(_)))
            && Keys::load(fed, Membership::KEY).await.is_ok_and(|it| next < it.others.len());
        other = with_next.then_some(next);
        if !with_next && matches!(ended, Ok(End::Refused(_))) {
            note_refusal(fed, true).await;
        }
        let reason = match ended {
            _ if with_next => "dialing".to_owned(),
            Ok(End::Refused(reason) | End::Other(reason)) => reason,
            Err(error) => error.to_string(),
        };
        uplink.set(LinkState::Down { reason: printable(&reason, REASON_MAX) }, None);
        if !with_next {
            sleep(redial_pause(lost.elapsed())).await;
        }
    }
}

enum End {
    Refused(String),
    Other(String),
}

/// Dials once, with the current key or the `other` one at this index, and serves the link until it ends.
async fn connect(fed: &Federation, handler: Handler, other: Option<usize>) -> io::Result<End> {
    let mut membership = Membership::required(&fed.host().view()).map_err(io::Error::other)?;
    let keys = Keys::load(fed, Membership::KEY).await.map_err(io::Error::other)?;
    let other = other.and_then(|it| keys.others.get(it).cloned());
    let (with_next, key) = (other.is_some(), other.unwrap_or(keys.current));
    if let Some(settings) = fed.hub().settings() {
        membership.addresses =
            vec![reachable(addresses::listening(fed, settings).await?).to_string()];
    }
    let dialed = addresses::dial(fed, &membership, &key).await?;
    let (link, is_tcp) = (dialed.link.clone(), dialed.tcp.is_some());
    let _close = OnDrop(|| link.close());
    if let Some(successor) = link.key().filter(|it| *it != membership.hub) {
        membership.pin(fed, successor).await.map_err(io::Error::other)?;
        return Ok(End::Other("the hub has a new key".to_owned()));
    }
    let handle = |kind, stream| handler(fed.clone(), kind, stream);
    let greeting = Greeting::Link {
        wants_key: !with_next
            && fed.hub().settings().is_none()
            && membership.authority != Some(authority(&fed.host().view())),
        name: membership.name.clone(),
        hostname: fed.host().backend().facts().hostname,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    tokio::select! {
        biased;
        error = streams::serve(&link, Duration::ZERO, &handle) => Err(error),
        end = converse(fed, dialed, &greeting, &key, with_next) => end,
        () = link.unanswered() => Ok(End::Other("the hub has stopped answering".to_owned())),
        () = addresses::until_udp(&membership, &key), if is_tcp => {
            Ok(End::Other("changing from TCP to UDP".to_owned()))
        }
    }
}

/// The address at which a machine reaches its own listener.
fn reachable(listening: SocketAddr) -> SocketAddr {
    match listening {
        _ if !listening.ip().is_unspecified() => listening,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, listening.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, listening.port()).into(),
    }
}

/// Greets, and then acts on the hub's notices. `is_next` says that `key` is not yet the site's current key.
async fn converse(
    fed: &Federation,
    dialed: Dialed,
    greeting: &Greeting,
    key: &ClusterKey,
    mut is_next: bool,
) -> io::Result<End> {
    let Dialed { link, mut stream, address, tcp } = dialed;
    let shown = tcp.map_or_else(|| address.clone(), |host| format!("{host} over TCP"));
    let (uplink, backend, since) =
        (&fed.memory().links.uplink, fed.host().backend(), fed.host().now());
    let (term, next) = (backend.consensus().term, ClusterKey::generate());
    stream.send(greeting).await?;
    let mut message = timeout(VERDICT, stream.receive_bytes(greeting::BYTES_MAX)).await??;
    loop {
        match decode(&message) {
            Ok(Notice::Admitted { addresses }) => {
                if std::mem::take(&mut is_next)
                    && !promote(fed, key).await.map_err(io::Error::other)?
                {
                    return Ok(End::Other("the hub has an earlier key of this site".to_owned()));
                }
                uplink.set(LinkState::Up { address: shown.clone(), since }, Some(link.clone()));
                if let Err(error) = store_addresses(fed, &addresses, &address).await {
                    tracing::warn!(%error, "cannot store the hub's addresses");
                }
                note_refusal(fed, false).await;
            }
            Ok(Notice::Waiting(reason)) => {
                uplink.set(LinkState::Waiting { reason: printable(&reason, REASON_MAX) }, None)
            }
            Ok(Notice::Refused(reason)) => return Ok(End::Refused(reason)),
            Ok(Notice::Unavailable(reason)) => return Ok(End::Other(reason)),
            Ok(Notice::Probe) => {
                let is_confirmed = backend.read_barrier().await.is_ok();
                let now = backend.consensus();
                if !is_confirmed || now.term != term || now.leader != Some(backend.node_id()) {
                    return Ok(End::Other("this node no longer leads the site".to_owned()));
                }
                stream.send(&Reply::Leading).await?;
            }
            Ok(Notice::Half(_) | Notice::Order(_)) => {}
            Ok(Notice::Rekey) => {
                let keys = Keys::load(fed, Membership::KEY).await.map_err(io::Error::other)?;
                store_keys(fed, keys.with(key.clone(), next.clone()), None, Some(next.public()))
                    .await
                    .map_err(io::Error::other)?;
                stream
                    .send(&Reply::Rekeyed { key: next.public(), secret: *next.secret().expose() })
                    .await?;
            }
            Err(error) => tracing::debug!(%error, "skipping a notice of a newer hub"),
        }
        sleep(NOTICE_PAUSE).await;
        message = stream.receive_bytes(greeting::BYTES_MAX).await?;
    }
}

/// Returns whether `key` is the one that the site has just offered.
/// An earlier key may be stolen, so a new one is due.
async fn promote(fed: &Federation, key: &ClusterKey) -> Result<bool, Error> {
    tracing::info!(key = %key.public(), "the hub has accepted another key of this site");
    let keys = Keys::load(fed, Membership::KEY).await?;
    let (former, view) = (keys.current.clone(), fed.host().view());
    let is_offered = Membership::required(&view)?.offered == Some(key.public());
    let authority = is_offered.then(|| authority(&view));
    store_keys(fed, keys.with(key.clone(), former), authority, None).await?;
    Ok(is_offered)
}

async fn store_keys(
    fed: &Federation,
    keys: Keys,
    authority: Option<u64>,
    offered: Option<PublicKey>,
) -> Result<(), Error> {
    let view = fed.host().view();
    let sealed = keys.seal(fed, Membership::KEY).await?;
    fed.edit(vec![store::put_sealed(
        &view.records,
        Membership::KEY,
        &Membership {
            authority,
            offered,
            rekeyed: Some(fed.host().now()),
            ..Membership::required(&view)?
        },
        sealed,
    )])
    .await
}

/// Tells the nodes that the hub no longer unlocks them, or does so again.
async fn note_refusal(fed: &Federation, is_refused: bool) {
    let view = fed.host().view();
    let is_refused = is_refused && super::unlocking::is_used(&view);
    let outdated = Membership::of(&view).filter(|it| it.is_refused != is_refused);
    let edit = outdated
        .map(|it| store::put(&view.records, Membership::KEY, &Membership { is_refused, ..it }));
    if let Err(error) = fed.edit(Vec::from_iter(edit)).await {
        tracing::warn!(%error, "cannot store the hub's verdict");
    }
}

/// The address in use stays until another one has worked, so a mistyped address strands no site.
async fn store_addresses(
    fed: &Federation,
    announced: &[String],
    in_use: &String,
) -> Result<(), Error> {
    let view = fed.host().view();
    let (membership, mut addresses) =
        (Membership::required(&view)?, addresses::parse(announced, &[])?);
    if membership.addresses.contains(in_use) && !addresses.contains(in_use) {
        addresses.push(in_use.clone());
    }
    if addresses == membership.addresses {
        return Ok(());
    }
    fed.edit(vec![store::put(
        &view.records,
        Membership::KEY,
        &Membership { addresses, ..membership },
    )])
    .await
}
