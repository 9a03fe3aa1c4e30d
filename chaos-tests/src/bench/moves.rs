//! Measures the pause of a service whose volume of 1 GB moves, from its last write to its first on the new node.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::containers;
use super::report::{Report, Row};
use crate::real::{Cluster, Stopwatch, Swarm, busybox, wait_until};

const TARGET: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(300);
const PAGE: usize = 8192;
const PAGES: u64 = 1 << 17;
/// Notes the times of its start and its end, and lets the benchmark change the volume before it ends.
const PROGRAM: &str = "trap ': >/data/stopping
until [ -e /data/changed ]; do sleep 0.01; done; : >/data/ended; exit' TERM
: >/data/started; sleep 86400 & wait";

/// The volume is one file, in which every hundredth page changes after the copy. All of it has to be compared.
pub(super) async fn run(report: &mut Report) -> Result<()> {
    if !containers::can_run() {
        report.note("moves: skipped, its containers need root and busybox");
        return Ok(());
    }
    let cluster = Cluster::start(1, 1).await?;
    let ok = async |line: &str| {
        Swarm::at(&cluster.nodes()[0].dir, &Vec::from_iter(line.split(' '))).run().await?.ok()
    };
    ok(&format!("image import {} app:1", busybox(cluster.scratch(), "app", PROGRAM)?.display()))
        .await?;
    ok("service create --name db --stop-grace-period 1m -v data:/data app:1 /bin/app").await?;
    let id = ok("volume inspect --format {{.ID}} data").await?;
    let mut dirs =
        [0, 1].map(|at| cluster.nodes()[at].dir.join(format!("volumes/{}/data", id.trim())));
    dirs.sort_by_key(|it| !it.exists());
    let [old, new] = dirs;
    let file = File::create(old.join("table"))?;
    (0..PAGES).try_for_each(|page| {
        file.write_all_at(&page.to_le_bytes().repeat(PAGE / 8), page * PAGE as u64)
    })?;
    file.sync_all()?;

    let watch = Stopwatch::start();
    ok("volume move --detach data").await?;
    wait_until("the copy", PATIENCE, async || old.join("stopping").exists().then_some(())).await?;
    report.note(&format!("moves: the copy took {:.1?}", watch.elapsed()));
    let changed = || (0..PAGES).step_by(100).map(|page| page * PAGE as u64);
    changed().try_for_each(|at| file.write_all_at(&[0xff; PAGE], at))?;
    file.sync_all()?;
    fs::write(old.join("changed"), "")?;
    let time = |name: &str| new.join(name).metadata().ok()?.modified().ok();
    let pause = wait_until("the start", PATIENCE, async || {
        time("started")?.duration_since(time("ended")?).ok()
    })
    .await?;
    let (copy, mut page) = (File::open(new.join("table")).context("the copy")?, vec![0; PAGE]);
    ensure!(
        changed().all(|at| copy.read_exact_at(&mut page, at).is_ok() && page == [0xff; PAGE]),
        "a change is lost"
    );
    report.add(Row::alone(
        "volume of 1 GB moves, 1 % changed → pause of its service",
        pause,
        TARGET,
    ));
    Ok(())
}
