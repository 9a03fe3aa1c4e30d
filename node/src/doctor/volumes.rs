//! Finds the data that this node had while their volume was restored on another node, and those of former nodes.
//! Also finds the shares whose locks do not reach other nodes.

use std::path::Path;

use swarm_gate::remote::finding::Finding;
use swarm_volumes::{SnapshotKind, Volumes, mount_points};

use crate::setup::kept;

pub(super) fn of_former_nodes(data_dir: &Path) -> Option<Finding> {
    kept::location(data_dir).map(|found| Finding::warn("kept data", found, kept::REMEDY))
}

pub(super) fn locks(data_dir: &Path) -> Option<Finding> {
    let shares = mount_points::with_local_locks(&mount_points::directory(data_dir));
    let found =
        format!("two nodes can hold the same lock on {}: NFSv3 needs rpc.statd", shares.join(", "));
    let remedy =
        "enable rpc.statd and reboot, use NFSv4, or accept this with the mount option nolock";
    (!shares.is_empty()).then(|| Finding::warn("NFS locks", found, remedy))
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
