//! The loop of each manager of a hub: it listens for sites, and tells their sessions about changes.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use imbl::ordmap::DiffItem;
use swarm_fleet::HubSettings;
use swarm_link::Listener;
use swarm_model::node::Role;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::session::{Handler, Reception};
use super::{addresses, peers, records};
use crate::federation::Federation;
use crate::lock::lock;

/// The pause before the port is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// The time for sites to hear of a new port on the old one.
const ANNOUNCEMENT: Duration = Duration::from_secs(2);
/// A manager that has heard no leader for this long sends its sites to the others.
const CUT_OFF: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_secs(2);

pub(crate) async fn run(fed: Federation, handler: Handler) {
    let reception = Arc::new(Reception { fed, handler, addresses: Mutex::default() });
    tokio::join!(watch(&reception), peers::serve(&reception.fed), listen(&reception));
}

async fn listen(reception: &Arc<Reception>) {
    let fed = &reception.fed;
    let wanted = || HubSettings {
        addresses: Vec::new(),
        ..fed.hub().settings().cloned().unwrap_or_default()
    };
    let (mut views, mut failures) = (fed.host().views(), 0_u64);
    loop {
        let settings = wanted();
        let moved = async {
            while wanted() == settings && views.changed().await.is_ok() {}
            sleep(ANNOUNCEMENT).await;
        };
        tokio::select! {
            () = moved => failures = 0,
            Err(error) = accept(reception, &settings) => {
                // The previous listener keeps the port until its links have closed.
                failures += 1;
                if failures % 600 == 5 {
                    tracing::warn!(%error, "cannot listen for sites");
                }
                sleep(RETRY).await;
            }
        }
    }
}

async fn accept(reception: &Arc<Reception>, settings: &HubSettings) -> io::Result<()> {
    let fed = &reception.fed;
    let key = records::hub_key(fed).await.map_err(io::Error::other)?;
    let address = addresses::listening(fed, settings).await?;
    let bound = Listener::bind(
        address,
        &key,
        settings.lineage.as_slice(),
        &fed.host().node_id().raw().to_be_bytes(),
    );
    let mut listener =
        bound.map_err(|error| io::Error::other(format!("UDP {address}: {error}")))?;
    fed.host().tunnels().inspect(|(_, port)| listener.attach(port));
    tracing::info!(%address, "listening for sites");
    while let Some(arrival) = listener.accept().await {
        let reception = reception.clone();
        fed.spawn("link of a site", async move {
            if let Err(error) = reception.receive(arrival).await {
                tracing::debug!(%error, "link ended");
            }
        });
    }
    Err(io::Error::other("the socket has failed"))
}

/// Follows the other managers, and wakes the sessions that a change concerns.
async fn watch(reception: &Reception) {
    let (fed, host) = (&reception.fed, reception.fed.host());
    let (table, mut views) = (&fed.memory().links.table, host.views());
    let (mut records, mut followed) = (host.view().records.clone(), BTreeMap::new());
    loop {
        let view = host.view();
        let is_peer = |id: &swarm_model::id::NodeId| {
            *id != host.node_id()
                && view.nodes.get(id).is_some_and(|it| it.spec.role == Role::Manager)
        };
        followed.retain(|id, _| is_peer(id));
        for id in view.nodes.keys().filter(|id| is_peer(id)) {
            followed.entry(*id).or_insert_with(|| {
                let stop = CancellationToken::new();
                let following =
                    stop.clone().run_until_cancelled_owned(peers::follow(fed.clone(), *id));
                fed.spawn("links of another manager", following.map(drop));
                stop.drop_guard()
            });
        }
        let limit = host.backend().timing().stretch(CUT_OFF);
        let is_in_touch = host.backend().consensus().leader_silent.is_some_and(|it| it < limit);
        let announced =
            fed.hub().settings().filter(|_| is_in_touch).map(|it| addresses::announced(&view, it));
        if std::mem::replace(&mut *lock(&reception.addresses), announced.clone()) != announced {
            table.names(&|it| it.node == host.node_id()).iter().for_each(|it| table.wake(it));
        }
        for change in records.diff(&view.records) {
            let (DiffItem::Add(key, _)
            | DiffItem::Remove(key, _)
            | DiffItem::Update { new: (key, _), .. }) = change;
            if let Some(Ok(site)) = key.strip_prefix("site/").map(str::parse) {
                table.wake(&site);
            }
        }
        records = view.records.clone();
        if let Ok(Err(_stopped)) = timeout(LOOK, views.changed()).await {
            return;
        }
    }
}
