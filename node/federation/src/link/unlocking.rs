//! Unlocking by the hub. A site's leader lists its nodes there, and each listed node fetches half of its key.
//!
//! The half depends on the node's id and on the key of its connection, so no other caller can obtain it.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_fleet::{Site, SiteAdmission, store};
use swarm_gate::autolock::hub::HubQuestion;
use swarm_link::greeting::{BYTES_MAX, Greeting, Notice};
use swarm_link::{ClusterKey, Stream};
use swarm_model::id::NodeId;
use swarm_model::name::Name;
use swarm_model::public_key::PublicKey;
use swarm_model::view::View;
use tokio::time::{Instant, timeout};

use super::addresses::{self, Dialed};
use super::dialer::REASON_MAX;
use super::records::{Keys, Membership, change, printable};
use super::streams::OnDrop;
use crate::error::Error;
use crate::federation::Federation;
use crate::lock::lock;

const PATIENCE: Duration = Duration::from_secs(20);
/// The nodes in one list, and the room for their ids.
const LISTED_MAX: usize = 4096;
const LIST_BYTES_MAX: usize = 32 * LISTED_MAX;
/// Each list can be a write, and comes over a connection of its own.
const LIST_PAUSE: Duration = Duration::from_secs(5);

/// Asks the hub for its half of a node's key.
pub fn ask(question: HubQuestion) -> BoxFuture<'static, Result<[u8; 32], String>> {
    Box::pin(async move {
        let HubQuestion { membership, node, seed, internet } = question;
        let membership = serde_json::from_slice::<Membership>(membership.as_slice()).ok();
        let key = seed.as_slice().try_into().ok().map(ClusterKey::from_seed);
        let (membership, key) = membership.zip(key).ok_or("this cluster has no hub")?;
        let dialed = addresses::dial_through(Some(internet), &membership, &key).await;
        let greeting = Greeting::Unlock { name: membership.name, node };
        match exchange(dialed, &greeting, None).await.map_err(|it| it.to_string())? {
            Notice::Half(half) => Ok(half),
            _ => Err("the hub has sent no key".to_owned()),
        }
    })
}

/// Greets, and returns the hub's only notice. A refusal is an error.
pub(super) async fn exchange(
    dialed: io::Result<Dialed>,
    greeting: &Greeting,
    list: Option<&[NodeId]>,
) -> io::Result<Notice> {
    let Dialed { link, mut stream, .. } = dialed?;
    let _close = OnDrop(|| link.close());
    let talk = async {
        stream.send(greeting).await?;
        if let Some(list) = list {
            stream.send(list).await?;
        }
        stream.receive::<Notice>(BYTES_MAX).await
    };
    match timeout(PATIENCE, talk).await? {
        Ok(Notice::Refused(why) | Notice::Unavailable(why)) => {
            Err(io::Error::other(printable(&why, REASON_MAX)))
        }
        Err(error) => Err(io::Error::other(format!("{error}; a hub unlocks since version 0.12.0"))),
        notice => notice,
    }
}

/// The nodes that the hub may unlock; `None` if autolock was never on.
fn listed(view: &View) -> Option<Vec<NodeId>> {
    let state = view.autolock.as_ref()?;
    let has_slot = |id: &NodeId| state.nodes.get(id).is_some_and(|it| it.methods.hub);
    let is_listed = |id: &NodeId| state.methods.map_or_else(|| has_slot(id), |it| it.hub);
    Some(view.nodes.keys().copied().filter(is_listed).collect())
}

/// Whether some node depends on the hub.
pub(super) fn is_used(view: &View) -> bool {
    view.autolock.as_ref().and_then(|it| it.methods).is_some_and(|it| it.hub)
}

/// Runs on a site's leader: sends the list after each change, and on each new link.
pub(crate) async fn publish(fed: Federation) {
    let (mut views, mut states) = (fed.host().views(), fed.memory().links.uplink.state.subscribe());
    let (mut sent, mut since) = (None, Instant::now());
    loop {
        let is_up = states.borrow_and_update().is_up();
        // A removal must not wait until the hub has admitted the link of a new leader.
        let wanted = listed(&fed.host().view()).filter(|_| is_up || is_used(&fed.host().view()));
        if wanted != sent
            && let Some(list) = &wanted
            && let Err(error) = Box::pin(send(&fed, list)).await
        {
            tracing::debug!(%error, "the hub has not taken the list of the nodes that it may unlock");
            sent = None;
            timeout(swarm_link::redial_pause(since.elapsed()), states.changed()).await.ok();
            continue;
        }
        sent = wanted;
        tokio::select! {
            Ok(()) = views.changed() => {}
            Ok(()) = states.changed() => sent = None,
            else => return,
        }
        since = Instant::now();
    }
}

async fn send(fed: &Federation, list: &[NodeId]) -> io::Result<()> {
    if fed.hub().settings().is_some() {
        return Ok(());
    }
    let membership = Membership::required(&fed.host().view()).map_err(io::Error::other)?;
    let key = Keys::load(fed, Membership::KEY).await.map_err(io::Error::other)?.current;
    let dialed = addresses::dial(fed, &membership, &key).await;
    exchange(dialed, &Greeting::Unlockable { name: membership.name }, Some(list)).await.map(drop)
}

fn approved(view: &View, name: &Name) -> Result<Site, Error> {
    let site = store::get::<Site>(&view.records, &Site::key(name));
    let unknown = || Error::Forbidden(format!("the hub has no approved site {name}"));
    site.filter(|it| it.admission == SiteAdmission::Approved).ok_or_else(unknown)
}

/// The notice for the result of [`take_list`] or [`half`].
pub(super) fn notice(result: Result<Notice, Error>) -> Notice {
    result.unwrap_or_else(|error| match error {
        Error::Forbidden(reason) => Notice::Refused(reason),
        _ => Notice::Unavailable("the hub cannot decide now".to_owned()),
    })
}

/// On the hub: stores the list of the site `name`, whose leader has connected with `key`.
pub(super) async fn take_list(
    fed: &Federation,
    name: &Name,
    key: PublicKey,
    stream: &mut Stream,
) -> Result<Notice, Error> {
    let check = |view: &View| match approved(view, name)?.key.as_slice() == key.as_bytes() {
        true => Ok(()),
        false => Err(Error::Forbidden(format!("this is not the key of site {name}"))),
    };
    check(&fed.host().view())?;
    if lock(&fed.memory().links.lists).entry(name.clone()).or_default().take(LIST_PAUSE).is_some() {
        return Err(Error::Unavailable("too many lists".to_owned()));
    }
    let list = timeout(PATIENCE, stream.receive::<Vec<NodeId>>(LIST_BYTES_MAX)).await;
    let list = list.ok().and_then(Result::ok).filter(|it| it.len() <= LISTED_MAX);
    let list = list.ok_or_else(|| Error::Invalid("no list".to_owned()))?;
    let record = Site::unlock_key(name);
    change(fed, || async {
        let view = fed.host().view();
        check(&view)?;
        let edit = match store::get::<Vec<NodeId>>(&view.records, &record) {
            old if old.as_deref().unwrap_or_default() == list => return Ok(()),
            Some(_) => store::put(&view.records, &record, &list),
            None => {
                let secret = Keys::new(ClusterKey::generate()).seal(fed, &record).await?;
                store::put_sealed(&view.records, &record, &list, secret)
            }
        };
        fed.edit(vec![store::keep(&view.records, &Site::key(name)), edit]).await
    })
    .await?;
    tracing::info!(site = %name, unlockable = list.len(), "a site has listed its nodes");
    Ok(Notice::Admitted { addresses: Vec::new() })
}

/// On the hub: the half for `node` of the site `name`, which has connected with `key`.
pub(super) async fn half(
    fed: &Federation,
    name: &Name,
    node: NodeId,
    key: PublicKey,
) -> Result<Notice, Error> {
    let record = Site::unlock_key(name);
    let check = || {
        let view = fed.host().view();
        let list = store::get::<Vec<NodeId>>(&view.records, &record).unwrap_or_default();
        // One answer for both cases, so that a stranger learns no names of sites.
        let refusal = || {
            Error::Forbidden(format!("the hub has no approved site {name} that lists this node"))
        };
        (approved(&view, name).is_ok() && list.contains(&node)).then_some(()).ok_or_else(refusal)
    };
    check()?;
    // A manager that is cut off may have missed the removal of the site.
    fed.host().backend().read_barrier().await.map_err(|it| Error::Unavailable(it.to_string()))?;
    check()?;
    let secret = Keys::load(fed, &record).await?.current;
    tracing::info!(site = %name, peer = %node, "a node has fetched the hub's half of its key");
    Ok(Notice::Half(secret.unlock_half(node, key)))
}
