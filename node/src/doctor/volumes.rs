//! Finds the data that this node had while their volume was restored on another node, and those of former nodes.

use std::path::Path;

use swarm_gate::remote::finding::Finding;
use swarm_volumes::{SnapshotKind, Volumes};

use crate::setup::kept;

pub(super) fn of_former_nodes(data_dir: &Path) -> Option<Finding> {
    kept::location(data_dir).map(|found| Finding::warn("kept data", found, kept::REMEDY))
}

pub(super) fn check(data_dir: &Path) -> Option<Finding> {
    let all = Volumes::new(data_dir).snapshots(None);
    let old = all.into_iter().find(|it| it.kind == SnapshotKind::Diverged)?;
    Some(Finding::bad(
        "volumes",
        format!(
            "{} may have writes that its volume lacks since a restore or a move",
            old.path.display()
        ),
        format!(
            "save what you need, and run `swarm volume snapshot --rm {} {}`",
            old.name, old.volume
        ),
    ))
}
