//! Checks two invariants of docs/design/reliability.md at the end of a run: the API is linearizable (L), and acknowledged
//! writes are not lost (D).
//!
//! The *history* lists the clients' reads and writes of *registers*, which are named values. The history is
//! checked twice: once by the revisions in the answers, and once only by times and values. The answers must match
//! what a single copy of the state would have answered.

use anyhow::anyhow;
use swarm_gate::backend::Replica as _;

use super::cluster::Cluster;
use super::final_log::FinalLog;
use super::ledger::{Ledger, shown};
use crate::history::{History, Record, revisions, wing_gong};

/// Reads every register once more from the first running node. Then checks all answers and the outcomes of
/// unanswered writes. The cluster must have converged.
///
/// # Errors
/// The first answer that a single copy of the state would not have given.
pub(super) fn check(cluster: &Cluster, ledger: &Ledger) -> anyhow::Result<()> {
    let (world, registers) = (&cluster.world, ledger.page().names());
    if let Some((number, up)) = world.up().first() {
        let (view, now) = (up.node.view(), world.clock.micros());
        for name in &registers {
            let read = Record { node: Some(*number), ..Record::read(now, u32::MAX, name) };
            world.history.note(read.clone());
            let value = shown(name, &view).number();
            world.history.note(read.answered(now, value, view.revision.0));
        }
    }
    let history = History::new(&world.history.records()).map_err(|wrong| anyhow!(wrong))?;
    let log = FinalLog::read(cluster, &registers.into_iter().collect())?;
    world.count_many("check: writes of the final log", log.len());
    let ordered = revisions::check(&history, log.evidence())
        .map_err(|wrong| anyhow!("L: by revision: {wrong}"))?;
    world.count_many("check: answers in the order of revisions", ordered.placed);
    world.count_many("check: unanswered writes found in the log", ordered.resolved);
    world.count_many("check: unanswered writes without an effect", ordered.refuted);
    let blind = wing_gong::check(&history).map_err(|wrong| anyhow!("L: {wrong}"))?;
    world.count_many("check: operations linearizable", blind.operations);
    world.count_many("check: registers with too many concurrent operations", blind.given_up);
    Ok(())
}
