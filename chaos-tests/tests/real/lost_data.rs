//! Losses of data and images. A task never starts empty without consent, and an image outlives the node that has
//! loaded it.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};

use crate::support::{SOON, fails};
use crate::volumes::says;

const APP: &str = "echo start >>/data/log; exec sleep 86400";

async fn ok(dir: &Path, words: &str) -> Result<String> {
    Swarm::at(dir, &words.split(' ').collect::<Vec<_>>()).run().await?.ok()
}

#[test(needs(CONTAINERS))]
async fn removed_node_keeps_its_volume_and_a_later_node_leaves_it_alone() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let [dir, worker] = [0, 1].map(|at| cluster.nodes()[at].dir.clone());
    let (image, id) = (busybox(cluster.scratch(), "app", APP)?, cluster.ids().await[1]);
    ok(&worker, &format!("image import {} app:1", image.display())).await?;
    ok(&dir, "node update --availability pause self").await?;
    let options = "--monitor 0s --stop-grace-period 1s -v pgdata:/data";
    ok(&worker, &format!("service create --name db {options} app:1 /bin/app")).await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start").await?;

    ok(&dir, &format!("node rm --force {id}")).await?;
    ensure!(cluster.node(1).ended().await?.success());
    ensure!(worker.read_dir()?.count() == 1, "the volumes must remain, and nothing else");
    fails(&Swarm::at(&worker, &["info"]).run().await?, 5, "volumes/kept")?;

    let addr = cluster.nodes()[1].addr.to_string();
    cluster.node(1).spawn(&[
        "init",
        "--foreground",
        "--listen-addr",
        &addr,
        "--advertise-addr",
        &addr,
    ])?;
    cluster.node(1).serving().await?;
    let left = Swarm::at(&worker, &["leave", "--force"]).run().await?;
    ensure!(left.stderr.contains("swarm volume import"), "leave said {}", left.stderr);
    let mut kept = worker.join("volumes/kept/1").read_dir()?.flatten();
    let log = kept.find_map(|volume| std::fs::read_to_string(volume.path().join("data/log")).ok());
    ensure!(log.as_deref() == Some("start\n"), "the volume has {log:?}");
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn image_outlives_its_node_and_a_task_waits_for_the_lost_volume() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let [dir, worker] = [0, 1].map(|at| cluster.nodes()[at].dir.clone());
    let (image, id) = (busybox(cluster.scratch(), "app", APP)?, cluster.ids().await[1]);
    ok(&worker, &format!("image import {} app:1", image.display())).await?;
    fails(&Swarm::at(&worker, &["leave"]).run().await?, 4, "only copy of image app:1")?;
    ok(&dir, "node update --availability pause self").await?;
    ok(&worker, "service create --name db --monitor 0s -v pgdata:/data app:1 /bin/app").await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start").await?;
    says(&dir, &["image", "ls"], "app").await?;

    let export = Swarm::at(&dir, &["volume", "export", "pgdata", "-o", "-"]).run().await?;
    ensure!(export.stdout.contains("start\n") && export.stderr.contains("db.1 could write"));
    let archive = cluster.scratch().join("pgdata.tar");
    ok(&dir, &format!("volume export pgdata -o {}", archive.display())).await?;
    let backup = Swarm::at(&dir, &["backup", "create", "--plain", "-"]).run().await?;
    ensure!(backup.stderr.contains("volumes pgdata") && backup.stderr.contains("images app:1"));
    fails(&Swarm::at(&dir, &["service", "accept-loss", "db"]).run().await?, 4, "lost no data")?;
    let path = archive.display().to_string();
    ok(&dir, &format!("volume import --node {id} copy {path}")).await?;
    let beside = Swarm::at(&dir, &["volume", "import", "--replace", "copy", &path]).run().await?;
    fails(&beside, 4, "not on this node")?;
    ok(&dir, "volume rm copy").await?;

    cluster.node(1).lose_machine()?;
    ok(&dir, "node update --availability active self").await?;
    ok(&dir, &format!("node rm --force {id}")).await?;
    says(&dir, &["status"], "db.1 waits for the lost data of volume pgdata").await?;
    says(&dir, &["service", "ps", "--no-trunc", "db"], "swarm service accept-loss db").await?;
    fails(&Swarm::at(&dir, &["doctor"]).run().await?, 1, "BAD")?;
    ok(&dir, &format!("volume import --replace pgdata {}", archive.display())).await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start\nstart\n").await?;
    // The node reports its copy of the image in the background.
    wait_until("status shows nothing as missing", SOON, async || {
        (!ok(&dir, "status").await.ok()?.contains("Missing")).then_some(())
    })
    .await
}

#[test(needs(CONTAINERS))]
async fn task_waits_for_a_vanished_directory_until_the_loss_is_accepted() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", APP)?;
    ok(&dir, &format!("image import {} app:1", image.display())).await?;
    let options = "--monitor 0s --restart-delay 0s -v pgdata:/data";
    ok(&dir, &format!("service create --name db {options} app:1 /bin/app")).await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start").await?;
    cluster.node(0).lose_machine()?;
    std::fs::remove_dir_all(dir.join("volumes")).context("the node has volumes")?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    says(&dir, &["status"], "db.1 waits for the lost data of volume pgdata").await?;
    ensure!(!dir.join("volumes").exists(), "the task has got an empty volume");
    ok(&dir, "service accept-loss db").await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start").await
}

#[test(needs(CONTAINERS))]
async fn lost_slot_is_restored_beside_a_running_one_and_only_from_its_own_archive() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let [dir, worker] = [0, 1].map(|at| cluster.nodes()[at].dir.clone());
    let (image, id) = (busybox(cluster.scratch(), "app", APP)?, cluster.ids().await[1]);
    ok(&worker, &format!("image import {} app:1", image.display())).await?;
    ok(&dir, "node update --availability pause self").await?;
    let options = "--monitor 0s --mount source=www,target=/data,volume-subpath={{.Task.Index}}";
    ok(&worker, &format!("service create --name db {options} app:1 /bin/app")).await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start").await?;
    ok(&dir, "node update --availability active self").await?;
    ok(&dir, &format!("node update --availability pause {id}")).await?;
    ok(&dir, "service scale db=2").await?;
    says(&dir, &["exec", "db.2", "cat", "/data/log"], "start").await?;
    let [lost, other] =
        ["lost.tar", "other.tar"].map(|name| cluster.scratch().join(name).display().to_string());
    ok(&dir, &format!("volume export --node {id} www -o {lost}")).await?;
    ok(&dir, &format!("volume export --node self www -o {other}")).await?;

    cluster.node(1).lose_machine()?;
    ok(&dir, &format!("node rm --force {id}")).await?;
    says(&dir, &["status"], "db.1 waits for the lost data of volume www").await?;
    let wrong =
        Swarm::at(&dir, &["volume", "import", "--replace", "www", other.as_str()]).run().await?;
    fails(&wrong, 1, "use an archive with the directory ./0/")?;
    says(&dir, &["status"], "db.1 waits for the lost data of volume www").await?;
    ok(&dir, &format!("volume import --replace www {lost}")).await?;
    says(&dir, &["exec", "db.1", "cat", "/data/log"], "start\nstart\n").await?;
    ensure!(ok(&dir, "exec db.2 cat /data/log").await?.trim() == "start");

    // A second import of the slot replaces only the slot's directory.
    ok(&dir, "service scale db=0").await?;
    ok(&dir, &format!("volume import --replace --slot 1 www {lost}")).await?;
    ok(&dir, "service scale db=2").await?;
    says(&dir, &["exec", "db.2", "cat", "/data/log"], "start\nstart\n").await?;
    Ok(())
}
