//! Two targets, and the target that follows a volume.

use std::fs;

use anyhow::{Result, ensure};

use super::rig::{Rig, restic, walk};

#[test(needs(LONG, CONTAINERS, RESTIC))]
async fn either_of_two_targets_suffices_and_another_node_follows_a_move() -> Result<()> {
    let mut rig = Rig::start(1).await?;
    let stored = |rig: &Rig, node: usize| rig.cluster.nodes()[node].dir.join("backups");
    rig.serve("").await?;
    rig.protect("data", "--backup-to $S/target --backup-to another-node").await?;
    let times = rig.ok("volume backups data --format {{.Time}}").await?;
    ensure!(matches!(Vec::from_iter(times.lines())[..], [one, other] if one == other), "{times}");
    for target in [stored(&rig, 0), rig.path("target")] {
        restic(&target.join(rig.repository("data").await?), "check --read-data").await?;
    }

    fs::rename(rig.path("target"), rig.path("away"))?;
    rig.write("db", "second").await?;
    rig.fails("volume backup data", "has the backup").await?;
    rig.write("db", "unsaved").await?;
    rig.ok("volume restore data").await?;
    rig.has("db", "second").await?;
    fs::rename(rig.path("away"), rig.path("target"))?;

    ensure!(walk(&stored(&rig, 1)).is_empty());
    rig.ok("volume move data").await?;
    rig.write("db", "third").await?;
    rig.ok("volume backup data").await?;
    ensure!(!walk(&stored(&rig, 1)).is_empty());
    rig.ok("backup update --backup-to another-node --backup-to $S/target").await?;
    ensure!(rig.ok("backup now --check").await?.lines().count() == 2);

    rig.cluster.node(1).stop().await?;
    rig.says("node ls", "Down").await?;
    rig.fails("node rm $1", "stores the last backup").await?;
    rig.write("db", "unsaved").await?;
    rig.ok("volume restore data").await?;
    rig.has("db", "third").await
}
