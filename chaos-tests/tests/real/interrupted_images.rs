//! Interrupts pulls, the unpacking of layers, and the start and removal of containers. The work is interrupted by
//! a kill at an arbitrary moment, by a full disk, or by a damaged file. The next attempt must succeed, and no
//! incomplete data may be left behind.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Disk, NodeProcess, Registry, Swarm, busybox, wait_until};
use tokio::time::sleep;

use crate::support::{LONG, SOON, fails};

/// Number of services that are interrupted. For each service, the kill comes a bit later than for the previous
/// service.
const ROUNDS: u32 = 8;
const LATER: Duration = Duration::from_millis(60);
/// Size of a layer that takes a moment to pull and unpack, in bytes.
const LAYER: usize = 6 << 20;
/// Size of a layer in bytes. The layer does not fit on a disk of `SMALL` MiB, because the image store always
/// leaves 256 MiB of the disk free.
const LARGE: usize = 96 << 20;
const SMALL: u64 = 320;

/// An archive with one file of `size` bytes, all set to `fill`.
fn archive(scratch: &Path, name: &str, size: usize, fill: u8) -> Result<Vec<u8>> {
    fs::write(scratch.join(name), vec![fill; size])?;
    let packed = Command::new("tar").arg("-c").arg("-C").arg(scratch).arg(name).output()?;
    fs::remove_file(scratch.join(name))?;
    Ok(packed.stdout)
}

/// The leftovers of interrupted work in the image store: entries that were still being written (`tmp-`) or removed
/// (`gone-`).
fn unfinished(images: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for dir in ["layers", "partial"] {
        for entry in fs::read_dir(images.join(dir))? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name.starts_with("tmp-") || name.starts_with("gone-") {
                found.push(path);
            }
        }
    }
    Ok(found)
}

/// Waits until no processes, directories or mounts of tasks are left.
async fn is_empty(node: &NodeProcess) -> Result<()> {
    let mut left = String::new();
    let empty = wait_until("nothing of the tasks is left", SOON, async || {
        let (processes, tasks) = (node.task_processes().ok()?, node.dir.join("tasks"));
        let tasks: Vec<_> = fs::read_dir(tasks).ok()?.collect();
        left = format!("{processes:?} {tasks:?}");
        (processes.is_empty() && tasks.is_empty()).then_some(())
    });
    empty.await.with_context(|| left)?;
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    ensure!(!mounts.contains(&*node.dir.join("tasks").to_string_lossy()), "{mounts}");
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_kill_during_the_start_of_a_container_leaves_no_remains() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (dir, scratch) = (cluster.nodes()[0].dir.clone(), cluster.scratch().to_owned());
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    let registry = Registry::start()?;
    let program = fs::read(busybox(&scratch, "program", "exec sleep 86400")?)?;
    for round in 0..ROUNDS {
        let name = format!("cut-{round}");
        // Each round has a layer that the node does not have yet.
        let layer = archive(&scratch, &name, LAYER, u8::try_from(round)?)?;
        let image = registry.image(vec![program.clone(), layer]);
        run(&["service", "create", "-d", "--stop-grace-period=1s", "--name", &name, &image])
            .await?;
        sleep(LATER * round).await;
        // Even rounds kill only the daemon. Odd rounds also kill the supervisors of tasks.
        let node = cluster.node(0);
        if round % 2 == 0 {
            node.kill()?
        } else {
            node.lose_machine()?
        }
        node.restart()?;
        node.serving().await?;
        cluster.converged(0, &name, LONG).await.with_context(|| name.clone())?;
        run(&["service", "rm", &name]).await?;
        sleep(LATER * round / 4).await;
        let node = cluster.node(0);
        if round % 2 == 0 {
            node.lose_machine()?
        } else {
            node.kill()?
        }
        node.restart()?;
        node.serving().await?;
        is_empty(node).await.with_context(|| name.clone())?;
    }
    run(&["image", "prune", "-a"]).await?;
    ensure!(run(&["image", "ls", "-q"]).await?.is_empty(), "images are left");
    let left = unfinished(&dir.join("images"))?;
    ensure!(left.is_empty(), "{left:?}");
    for dir in ["images/layers", "images/blobs/sha256"] {
        ensure!(fs::read_dir(cluster.nodes()[0].dir.join(dir))?.count() == 0, "{dir} is not empty");
    }
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_layer_that_does_not_fit_on_the_disk_is_removed_again() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (dir, scratch) = (cluster.nodes()[0].dir.clone(), cluster.scratch().to_owned());
    cluster.node(0).stop().await?;
    let _disk = Disk::small(&dir.join("images"), SMALL)?;
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    // The compressed layer is small enough to be pulled. Only the unpacked layer does not fit.
    let large = archive(&scratch, "large", LARGE, b'l')?;
    let mut pack = Command::new("gzip");
    let mut pack = pack.arg("-1").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut input = pack.stdin.take().context("stdin is not a pipe")?;
    let packed = std::thread::scope(|scope| -> Result<_> {
        let large = &large;
        scope.spawn(move || input.write_all(large));
        Ok(pack.wait_with_output()?.stdout)
    })?;
    let registry = Registry::start()?;
    let image = registry.packed_image(packed.into(), &large);
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    run(&["service", "create", "-d", "--restart-condition", "none", "--name", "big", &image])
        .await?;
    let mut last = String::new();
    let told = wait_until("service ps reports the full disk", LONG, async || {
        last = run(&["service", "ps", "--no-trunc", "big"]).await.ok()?;
        let words = ["the disk is full at", " MiB must be free", "swarm image prune"];
        words.iter().all(|word| last.contains(word)).then_some(())
    });
    told.await.with_context(|| last)?;
    // The node may be in its next attempt already.
    wait_until("the unfinished layer is removed", LONG, async || {
        unfinished(&dir.join("images")).ok()?.is_empty().then_some(())
    })
    .await?;
    run(&["service", "rm", "big"]).await?;
    cluster.node(0).lose_machine()
}

#[test(needs(CONTAINERS))]
async fn a_container_runs_again_after_its_program_was_damaged_on_the_disk() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    let files = busybox(cluster.scratch(), "one", "exec sleep 86400")?;
    run(&["image", "import", &files.to_string_lossy(), "app:1"]).await?;
    let create = ["service", "create", "--name", "web", "app:1", "/bin/app"];
    run(&create).await?;
    let layers = fs::read_dir(dir.join("images/layers"))?.collect::<Result<Vec<_>, _>>()?;
    let program = layers.first().context("the image has no layer")?.path().join("fs/bin/app");
    // Flipping one bit turns `exec` into `dxec`. The update fails and is rolled back.
    fs::File::options().write(true).open(&program)?.write_all_at(b"d", 10)?;
    let update = Swarm::at(&dir, &["service", "update", "--force", "web"]).run().await?;
    fails(&update, 1, "exit code 127")?;
    let log = cluster.nodes()[0].log_file();
    wait_until("the damaged file is reported and replaced", SOON, async || {
        let log = fs::read_to_string(&log).ok()?;
        let says =
            |what: &str| log.lines().any(|line| line.contains(what) && line.contains("fs/bin/app"));
        (says("a file of an image is damaged") && says("was replaced")).then_some(())
    })
    .await?;
    run(&["service", "update", "--force", "web"]).await?;
    assert_eq!(run(&["exec", "web", "cat", "/version"]).await?, "one");
    Ok(())
}
