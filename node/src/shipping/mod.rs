//! Connects the node's shipper to the cluster: runs a sender for each log sink, and names the node's tasks.
//!
//! Without a sink, the loop only waits for a change of the cluster's record.

pub(crate) mod calls;
mod events;
mod origins;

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

/// The pause between two looks at the log files.
const SCAN: Duration = Duration::from_secs(1);
/// The pause between two attempts to get the credentials of a sink.
const RETRY: Duration = Duration::from_secs(2);

/// Runs until the node shuts down.
pub(crate) async fn run(core: Arc<Core>) {
    // A simulated node must not reach real servers.
    if core.work == Blocking::Threads {
        core.tasks.token().run_until_cancelled(follow(&core)).await;
        core.shipping.save().await;
    }
}

async fn follow(core: &Arc<Core>) {
    let mut views = core.consensus.cluster_views();
    let spool = Spool::of(core.logs.dirs().0);
    let mut has_files = core.work.run(move || spool.dir.exists()).await;
    loop {
        let has_sinks = !views.borrow().log_sinks.is_empty();
        // After a start, the replica may not have reached its sinks yet. Only the leader can tell.
        while has_files && views.borrow().log_sinks.is_empty() {
            if Box::pin(read_barrier(core)).await.is_ok() && views.borrow().log_sinks.is_empty() {
                core.work.run(journal::close).await;
                core.shipping.clear().await;
                break;
            }
            sleep(SCAN / 4).await;
        }
        if !has_sinks {
            if views.wait_for(|it| !it.log_sinks.is_empty()).await.is_err() {
                return;
            }
            // A new replica replays the log, and passes sinks that were removed long ago.
            Box::pin(read_barrier(core)).await.ok();
        }
        let origins = Arc::new(Origins::default());
        tokio::select! {
            () = Box::pin(ship(core, &origins)) => {}
            () = while_selected(core, LogKind::Tasks, || origins.follow(core)) => return,
            () = while_selected(core, LogKind::Events, || events::copy(core)) => return,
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
async fn ship(core: &Arc<Core>, origins: &Arc<Origins>) {
    let (mut views, mut senders) = (core.consensus.cluster_views(), BTreeMap::new());
    loop {
        let sinks = views.borrow().log_sinks.clone();
        senders
            .retain(|(id, version), _| sinks.get(id).is_some_and(|it| it.meta.version == *version));
        if sinks.is_empty() {
            return;
        }
        let (node, origins) = (core.clone(), origins.clone());
        core.shipping
            .scan(sinks.clone(), move |task| origins.of(&node.consensus.view(), task))
            .await;
        if !journal::is_open() {
            let node = core.clone();
            core.work.run(move || journal::open(node.logs.dirs().0, &node.clock)).await;
        }
        let role = views.borrow().nodes.get(&core.id).map_or(Role::Worker, |it| it.spec.role);
        // A demoted manager still sends the events that it has, with its stored credentials.
        let is_own = |id, sink| {
            calls::is_sender(role, sink)
                || core.shipping.status().iter().any(|it| it.sink == id && it.pending_bytes > 0)
        };
        for (id, sink) in sinks.iter().filter(|it| is_own(*it.0, it.1)) {
            senders.entry((*id, sink.meta.version)).or_insert_with(|| {
                let stop = core.tasks.token().child_token();
                let sender = stop.clone().run_until_cancelled_owned(Box::pin(send(
                    core.clone(),
                    *id,
                    sink.clone(),
                )));
                core.tasks.spawn("log sink", async move {
                    sender.await;
                });
                stop.drop_guard()
            });
        }
        drop(timeout(SCAN, views.wait_for(|it| it.log_sinks != sinks)).await);
    }
}

async fn send(core: Arc<Core>, id: ObjectId, sink: LogSink) -> Infallible {
    let host = Host {
        id: core.id.to_string(),
        cluster: core.cluster_id.to_string(),
        name: core.description.hostname.clone(),
    };
    loop {
        let target = calls::target(&core, id, &sink.settings.sealed).await;
        match target.and_then(|it| Client::new(sink.settings.format, it, host.clone())) {
            Ok(client) => return core.shipping.send(id, client).await,
            Err(why) => {
                core.shipping
                    .postpone(id, format!("the node cannot get its credentials: {why}"))
                    .await
            }
        }
        sleep(RETRY).await;
    }
}
