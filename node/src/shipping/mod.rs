//! Connects the node's shipper to the cluster: runs a sender for each log sink, and names the node's tasks.
//!
//! Without a sink, the loop only waits for a change of the cluster's record.

pub(crate) mod calls;
mod events;
mod origins;
pub(crate) mod part;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use swarm_file::blocking::Blocking;
use swarm_model::id::ObjectId;
use swarm_model::log_sink::{LogKind, LogSink};
use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_runtime::logs::Spool;
use swarm_shipping::{Client, Host, journal};
use tokio::time::{sleep, timeout};

use self::origins::Origins;
use crate::core::Core;
use crate::propose::read_barrier;
use crate::shipping::part::Shipping;

/// The pause between two looks at the log files.
const SCAN: Duration = Duration::from_secs(1);
/// The pause between two attempts to get the credentials of a sink.
const RETRY: Duration = Duration::from_secs(2);

/// Runs until the node shuts down.
pub(crate) async fn run(shipping: Arc<Shipping>) {
    // A simulated node must not reach real servers.
    if shipping.work == Blocking::Threads {
        shipping.tasks.token().run_until_cancelled(follow(&shipping)).await;
        shipping.shipper.save().await;
    }
}

async fn follow(shipping: &Arc<Shipping>) {
    let mut views = shipping.consensus.cluster_views();
    let spool = Spool::of(shipping.logs.dirs().0);
    let mut has_files = shipping.work.run(move || spool.dir.exists()).await;
    loop {
        let has_sinks = !views.peek().log_sinks.is_empty();
        // After a start, the replica may not have reached its sinks yet. Only the leader can tell.
        while has_files && views.peek().log_sinks.is_empty() {
            if Box::pin(read_barrier(shipping)).await.is_ok() && views.peek().log_sinks.is_empty() {
                shipping.work.run(journal::close).await;
                shipping.shipper.clear().await;
                break;
            }
            sleep(SCAN / 4).await;
        }
        if !has_sinks {
            if views.wait_for(|it| !it.log_sinks.is_empty()).await.is_err() {
                return;
            }
            // A new replica replays the log, and passes sinks that were removed long ago.
            Box::pin(read_barrier(shipping)).await.ok();
        }
        let origins = Arc::new(Origins::default());
        tokio::select! {
            () = Box::pin(ship(shipping, &origins)) => {}
            () = while_selected(shipping, LogKind::Tasks, || origins.follow(shipping)) => return,
            () = while_selected(shipping, LogKind::Events, || events::copy(shipping)) => return,
        }
        has_files = true;
    }
}

/// Runs `work` whenever a sink takes logs of this kind, until the node shuts down.
async fn while_selected<F: Future<Output = ()>>(core: &Core, kind: LogKind, work: impl Fn() -> F) {
    let mut views = core.consensus.cluster_views();
    let is_selected =
        |view: &Arc<View>| view.log_sinks.values().any(|it| it.settings.selector.has(kind));
    while views.wait_for(is_selected).await.is_ok() {
        let ended = async { views.wait_for(|it| !is_selected(it)).await.is_ok() };
        tokio::select! {
            () = Box::pin(work()) => return,
            _is_open = ended => {}
        }
    }
}

/// Returns when the last sink is removed.
async fn ship(shipping: &Arc<Shipping>, origins: &Arc<Origins>) {
    let (mut views, mut senders) = (shipping.consensus.cluster_views(), BTreeMap::new());
    loop {
        let sinks = views.peek().log_sinks.clone();
        senders
            .retain(|(id, version), _| sinks.get(id).is_some_and(|it| it.meta.version == *version));
        if sinks.is_empty() {
            return;
        }
        let (node, origins) = (shipping.clone(), origins.clone());
        shipping
            .shipper
            .scan(sinks.clone(), move |task| origins.of(&node.consensus.view(), task))
            .await;
        if !journal::is_open() {
            let node = shipping.clone();
            shipping.work.run(move || journal::open(node.logs.dirs().0, &node.clock)).await;
        }
        let role = views.peek().nodes.get(&shipping.id).map_or(Role::Worker, |it| it.spec.role);
        // A demoted manager still sends the events that it has, with its stored credentials.
        let is_own = |id, sink| {
            calls::is_sender(role, sink)
                || shipping.shipper.status().iter().any(|it| it.sink == id && it.pending_bytes > 0)
        };
        for (id, sink) in sinks.iter().filter(|it| is_own(*it.0, it.1)) {
            senders.entry((*id, sink.meta.version)).or_insert_with(|| {
                let stop = shipping.tasks.token().child_token();
                let sender = stop.clone().run_until_cancelled_owned(Box::pin(send(
                    shipping.clone(),
                    *id,
                    sink.clone(),
                )));
                shipping.tasks.spawn("log sink", async move {
                    sender.await;
                });
                stop.drop_guard()
            });
        }
        drop(timeout(SCAN, views.wait_for(|it| it.log_sinks != sinks)).await);
    }
}

async fn send(shipping: Arc<Shipping>, id: ObjectId, sink: LogSink) -> Infallible {
    let host = Host {
        id: shipping.id.to_string(),
        cluster: shipping.cluster_id.to_string(),
        name: shipping.description.hostname.clone(),
    };
    loop {
        let target = calls::target(&shipping, id, &sink.settings.sealed).await;
        match target.and_then(|it| Client::new(sink.settings.format, it, host.clone())) {
            Ok(client) => shipping.shipper.send(id, client).await,
            Err(why) => {
                shipping
                    .shipper
                    .postpone(id, format!("the node cannot get its credentials: {why}"))
                    .await
            }
        }
        sleep(RETRY).await;
    }
}
