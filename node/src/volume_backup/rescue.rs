//! Restores that the cluster begins by itself: `--on-node-loss restore`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_model::backup::{BackupEdit, BackupReport};
use swarm_model::command::Op;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::{Availability, Reachability};
use swarm_model::view::View;
use tokio::time::{Instant, sleep};

use super::absence::{Absence, sign_of_life};
use super::choice::{Wish, choose, command};
use super::points;
use super::run::is_in_transfer;
use super::target::{holds, host};
use crate::core::Core;
use crate::{propose, volume_users, volumes};

const TICK: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(300);

/// A node, and a volume that has data on it.
type Holding = (NodeId, ObjectId);

/// Watches for lost nodes. Only the leader acts.
pub(super) async fn run(core: &Arc<Core>) {
    let mut views = core.consensus.cluster_views();
    // The times are this leader's own: after a power cut of the site, each node has its whole time to come back.
    let mut absent: BTreeMap<Holding, Absence> = BTreeMap::new();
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
        let is_leader = core.leader() == Some(core.id);
        absent.retain(|key, _| is_leader && lost.iter().any(|(other, _)| other == key));
        let due =
            if is_leader { Box::pin(probe(core, &lost, &mut absent)).await } else { Vec::new() };
        let view = core.consensus.view();
        let mut groups = due.iter().map(|&(node, id)| {
            let mut ids = companions(&view, id);
            ids.retain(|it| holds(&view, *it, node));
            (node, ids)
        });
        if let Some((node, ids)) = groups.find(|(node, ids)| {
            !ids.is_empty()
                && ids.iter().all(|id| {
                    (due.contains(&(*node, *id)) || waits(&view, *id))
                        && !is_in_transfer(&view, *id)
                })
        }) {
            for &id in &ids {
                absent.entry((node, id)).and_modify(|it| it.postpone(Instant::now() + RETRY));
            }
            if let Err(error) = Box::pin(begin(core, &ids, node)).await {
                tracing::warn!(node_id = %node, error, "cannot restore the volumes of a lost node");
                for &id in &ids {
                    report(core, (node, id), format!("--on-node-loss has failed: {error}")).await;
                }
            }
        }
        sleep(TICK).await;
    }
}

/// Probes the machines of the `lost` data. Returns the data whose machine has been silent for their whole delay.
async fn probe(
    core: &Core,
    lost: &[(Holding, Duration)],
    absent: &mut BTreeMap<Holding, Absence>,
) -> Vec<Holding> {
    let (now, mut due) = (Instant::now(), Vec::new());
    let mut signs: BTreeMap<NodeId, Option<&'static str>> = BTreeMap::new();
    for &((node, id), delay) in lost {
        let absence = absent.entry((node, id)).or_insert_with(|| Absence::new(now));
        if absence.needs_probe(now) {
            let sign = match signs.get(&node).copied() {
                Some(known) => known,
                None => sign_of_life(core, node).await,
            };
            signs.insert(node, sign);
            absence.record(sign.is_some(), delay, now);
            if let Some(part) = sign {
                let why = why_waiting(&core.consensus.view(), (node, id), part);
                report(core, (node, id), why).await;
            }
        }
        if absence.has_lasted(delay, now) {
            due.push((node, id));
        }
    }
    due
}

fn why_waiting(view: &View, (node, id): Holding, part: &str) -> String {
    let ids = companions(view, id).into_iter().filter(|it| holds(view, *it, node));
    let volumes = ids.filter_map(|it| view.objects.get(&it));
    let names = Vec::from_iter(volumes.map(|it| it.spec.name().as_str())).join(" ");
    let namespace = view.objects.get(&id).map(|it| it.spec.namespace());
    let scope =
        namespace.filter(|it| !it.is_default()).map(|it| format!(" -n {it}")).unwrap_or_default();
    format!(
        "--on-node-loss waits: the {part} of {} has answered, so its tasks may still write. Start its daemon, \
         turn it off, or run `swarm{scope} volume restore {names} --node NODE`",
        host(view, node)
    )
}

/// Shows `error` as the problem of the volume's backups. A node that returns replaces it by its own report.
async fn report(core: &Core, (node, id): Holding, error: String) {
    let view = core.consensus.view();
    let Some(plan) = view.backups.get(&id) else { return };
    let last = plan.reports.get(&node).cloned().unwrap_or_default();
    // The stored text may be truncated.
    let is_known = !last.error.is_empty() && error.starts_with(&last.error);
    if !is_known && is_lost(&view, node) {
        let edit = BackupEdit::Report(node, BackupReport { since: plan.since, error, ..last });
        Box::pin(volumes::propose_own(core, Op::Backups(id, Box::new(edit)), None)).await.ok();
    }
}

/// A drained node is expected to be turned off.
fn is_lost(view: &View, node: NodeId) -> bool {
    view.nodes.get(&node).is_none_or(|it| {
        it.status.reachability == Reachability::Down && it.spec.availability != Availability::Drain
    })
}

/// The data on lost nodes whose policy asks for a restore, each with its time to wait.
fn lost(view: &View) -> Vec<(Holding, Duration)> {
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
        // The last probe may be old, and listing the backups takes time.
        if let Some(part) = sign_of_life(core, lost).await {
            return Err(format!("the {part} of {} answers again", host(&view, lost)));
        }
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
