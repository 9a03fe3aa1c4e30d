//! Restores that the cluster begins by itself: `--on-node-loss restore`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_control::transfers::plan_restore;
use swarm_data::choice::{Wish, choose, mismatch};
use swarm_data::data_set::{DataSet, fails_over};
use swarm_data::guard::{Step, failover_delay, judge};
use swarm_data::holders::{host, is_in_transfer, is_lost};
use swarm_data::lease::promised_fence;
use swarm_model::backup::{BackupEdit, BackupReport};
use swarm_model::command::Op;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::view::View;
use tokio::time::{Instant, sleep};

use super::absence::{Absence, sign_of_life};
use super::points;
use crate::backup::succession::Succession;
use crate::core::Core;
use crate::data::part::Custody;
use crate::data::volumes;
use crate::propose;

const TICK: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(300);

/// A node, and a volume that has data on it.
type Holding = (NodeId, ObjectId);

/// Watches for lost nodes. Only the leader acts.
pub(super) async fn run(custody: &Arc<Custody>) {
    let mut views = custody.consensus.cluster_views();
    // The times are this leader's own: after a power cut of the site, each node has its whole time to come back.
    let mut absent: BTreeMap<Holding, Absence> = BTreeMap::new();
    let mut before = custody.consensus.view();
    loop {
        let view = custody.consensus.view();
        absent.retain(|holding, _| !may_have_renewed(&before, &view, *holding));
        let lost = lost(&view);
        before = view;
        if lost.is_empty() {
            absent.clear();
            if views.changed().await.is_err() {
                return;
            }
            continue;
        }
        let is_leader = custody.leader() == Some(custody.id);
        absent.retain(|key, _| is_leader && lost.iter().any(|(other, _)| other == key));
        let due =
            if is_leader { Box::pin(probe(custody, &lost, &mut absent)).await } else { Vec::new() };
        let view = custody.consensus.view();
        let mut sets = due.iter().map(|&(node, id)| (node, DataSet::of(&view, id, node).volumes));
        let ready = sets.find(|(node, ids)| {
            let is_ready = |id: &ObjectId| {
                (due.contains(&(*node, *id)) || !fails_over(&view, *id))
                    && !is_in_transfer(&view, *id)
            };
            !ids.is_empty() && ids.iter().all(is_ready)
        });
        if let Some((node, ids)) = ready {
            let silence = ids
                .iter()
                .filter_map(|id| Some(absent.get(&(node, *id))?.silence()))
                .min()
                .unwrap_or_default();
            for &id in &ids {
                absent.entry((node, id)).and_modify(|it| it.postpone(Instant::now() + RETRY));
            }
            if let Err(error) = Box::pin(begin(custody, &before, (node, &ids), silence)).await {
                tracing::warn!(node_id = %node, error, "cannot restore the volumes of a lost node");
                for &id in &ids {
                    report(custody, (node, id), format!("--on-node-loss has failed: {error}"))
                        .await;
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
                None => sign_of_life(core, node, Duration::ZERO).await,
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

fn why_waiting(view: &View, (node, id): Holding, part: &str) -> String {
    format!(
        "--on-node-loss waits: the {part} of {} has answered, so its tasks may still write. Start its daemon, \
         or turn it off and run `{}`",
        host(view, node),
        DataSet::of(view, id, node).restore_command()
    )
}

/// The data on lost nodes whose policy asks for a restore, each with its time to wait.
fn lost(view: &View) -> Vec<(Holding, Duration)> {
    let mut all = Vec::new();
    for id in view.backups.keys().copied().filter(|it| fails_over(view, *it)) {
        let nodes = view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys().copied());
        let nodes = nodes.filter(|it| is_lost(view, *it));
        all.extend(nodes.map(|node| ((node, id), failover_delay(view, id, node))));
    }
    all
}

/// Whether the node may have begun a lease between two views, in both of which it is down.
fn may_have_renewed(before: &View, after: &View, (node, id): Holding) -> bool {
    let signs =
        |view: &View| Some((view.nodes.get(&node)?.status.since, promised_fence(view, id, node)));
    signs(after).is_some() && signs(before) != signs(after)
}

/// Begins to restore the data that the volumes have on the node `lost`, which had been silent up to `before`.
async fn begin(
    custody: &Arc<Custody>,
    before: &View,
    (lost, ids): (NodeId, &[ObjectId]),
    silence: Duration,
) -> Result<(), String> {
    let check = |view: &View| {
        ids.iter().try_for_each(|id| judge(view, *id, lost, Step::Failover(silence)).map(drop))
    };
    check(before)?;
    let dir = custody.data_dir.clone();
    let is_left_out = before.cluster.as_ref().is_some_and(|it| it.left_out.contains_key(&lost));
    // The restore of a site chooses the instant and the nodes.
    if is_left_out && custody.work.run(move || Succession::load(&dir).is_some()).await {
        return Ok(());
    }
    let (wish, mut found) = (Wish { from: Some(lost), ..Wish::default() }, Vec::new());
    for &id in ids {
        found.push((id, points::backups(custody, id, None).await?));
    }
    // The node's watchdog may have renewed its lease between two probes.
    if let Some(part) = sign_of_life(custody, lost, failover_delay(before, ids[0], lost)).await {
        return Err(format!(
            "the {part} of {} is still heard: turn it off, or mend its link",
            host(before, lost)
        ));
    }
    propose::read_barrier(custody).await.map_err(|it| it.to_string())?;
    let (view, now) = (custody.consensus.view(), custody.clock.now());
    if ids.iter().any(|id| may_have_renewed(before, &view, (lost, *id))) {
        return Ok(());
    }
    check(&view)?;
    for (from, parts) in choose(&view, &found, &wish, now)? {
        if let Some(why) = mismatch(&view, lost, &parts) {
            return Err(format!(
                "{why}; to accept that, run `{}`",
                DataSet::of(&view, ids[0], lost).restore_command()
            ));
        }
        let op =
            plan_restore(&view, ObjectId::from_raw(custody.draw()), (from, &parts), &wish, now)?;
        volumes::propose_own(custody, op, None).await?;
    }
    Ok(())
}
