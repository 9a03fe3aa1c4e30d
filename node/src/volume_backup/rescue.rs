//! Restores that the cluster begins by itself: `--on-node-loss restore`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::{Availability, Reachability};
use swarm_model::view::View;
use tokio::time::{Instant, sleep};

use super::choice::{Wish, choose, command};
use super::points;
use super::run::is_in_transfer;
use super::target::holds;
use crate::core::Core;
use crate::{propose, volume_users, volumes};

const TICK: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(300);

/// Watches for lost nodes. Only the leader acts.
pub(super) async fn run(core: &Arc<Core>) {
    let mut views = core.consensus.cluster_views();
    // The times are this leader's own: after a power cut of the site, each node has its whole time to come back.
    let mut absent: Vec<((NodeId, ObjectId), Instant)> = Vec::new();
    loop {
        let view = core.consensus.view();
        let lost = lost(&view);
        if lost.is_empty() {
            absent.clear();
            if views.changed().await.is_err() {
                return;
            }
            continue;
        }
        absent
            .retain(|it| core.leader() == Some(core.id) && lost.iter().any(|lost| lost.0 == it.0));
        for (key, wait) in lost {
            if absent.iter().all(|it| it.0 != key) {
                absent.push((key, Instant::now() + wait));
            }
        }
        let now = Instant::now();
        let due = Vec::from_iter(absent.iter().filter(|it| it.1 <= now).map(|it| it.0));
        let mut groups = due.iter().map(|&(node, id)| {
            let mut ids = companions(&view, id);
            ids.retain(|it| holds(&view, *it, node));
            (node, ids)
        });
        if let Some((node, ids)) = groups.find(|(node, ids)| {
            ids.iter().all(|id| {
                (due.contains(&(*node, *id)) || waits(&view, *id)) && !is_in_transfer(&view, *id)
            })
        }) {
            absent
                .iter_mut()
                .filter(|it| it.0.0 == node && ids.contains(&it.0.1))
                .for_each(|it| it.1 = now + RETRY);
            if let Err(error) = Box::pin(begin(core, &ids, node)).await {
                tracing::warn!(node_id = %node, error, "cannot restore the volumes of a lost node");
            }
        }
        sleep(TICK).await;
    }
}

/// A drained node is expected to be turned off.
fn is_lost(view: &View, node: NodeId) -> bool {
    view.nodes.get(&node).is_none_or(|it| {
        it.status.reachability == Reachability::Down && it.spec.availability != Availability::Drain
    })
}

/// The data on lost nodes whose policy asks for a restore, each with its time to wait.
fn lost(view: &View) -> Vec<((NodeId, ObjectId), Duration)> {
    let mut all = Vec::new();
    for (id, plan) in &view.backups {
        let Some((ms, data)) = plan.policy.restore_after_ms.zip(view.volume_data.get(id)) else {
            continue;
        };
        let nodes = data.nodes.keys().filter(|it| is_lost(view, **it));
        all.extend(nodes.map(|node| ((*node, *id), Duration::from_millis(ms))));
    }
    all
}

/// `id`, and the volumes that its services need on the same node.
pub(crate) fn companions(view: &View, id: ObjectId) -> Vec<ObjectId> {
    let (mut all, mut open) = (BTreeSet::new(), vec![id]);
    while let Some(id) = open.pop() {
        if all.insert(id) {
            let mounts = volume_users::services(view, id)
                .flat_map(|it| it.template.runtime.program().node_volumes());
            open.extend(mounts.filter_map(|it| it.volume));
        }
    }
    all.into_iter().collect()
}

/// Whether the volume waits for its node, however long that takes.
fn waits(view: &View, id: ObjectId) -> bool {
    view.backups.get(&id).is_none_or(|it| it.policy.restore_after_ms.is_none())
}

/// Begins to restore the data that the volumes have on the node `lost`.
async fn begin(core: &Arc<Core>, ids: &[ObjectId], lost: NodeId) -> Result<(), String> {
    let (view, mut found) = (core.consensus.view(), Vec::new());
    if let Some(other) =
        ids.iter().find(|it| waits(&view, **it)).and_then(|it| view.objects.get(it))
    {
        let name = other.spec.name();
        return Err(format!(
            "their tasks also need volume {name}, which lacks --on-node-loss restore"
        ));
    }
    let wish = Wish { from: Some(lost), ..Wish::default() };
    for &id in ids {
        found.push((id, points::backups(core, id, None).await?));
    }
    for (from, parts) in choose(&core.consensus.view(), &found, &wish, core.clock.now())? {
        propose::read_barrier(core).await.map_err(|it| it.to_string())?;
        let view = core.consensus.view();
        if is_lost(&view, lost) {
            let op = command(
                &view,
                ObjectId::from_raw(core.draw()),
                (from, &parts),
                None,
                core.clock.now(),
            )?;
            volumes::propose_own(core, op, None).await?;
        }
    }
    Ok(())
}
