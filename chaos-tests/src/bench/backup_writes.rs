//! What a node writes to its own disk for a later backup of 1 GB, on ext4.
//!
//! The figure is the device's count of written sectors. The target is on another disk.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use rustix::fs::{major, minor, syncfs};

use super::backups::content;
use super::{Report, Row};
use crate::real::{Cluster, Disk, Stopwatch, Swarm, busybox};

const FILES: u64 = 10;
const FILE: usize = 100_000_000;
const PAGE: usize = 8192;
/// Overwrites up to 20 random pages a second while the file `busy` exists.
const WRITER: &str = "while busybox usleep 50000; do test -e /data/busy && busybox dd if=/dev/urandom \
    of=/data/$((RANDOM % 10)) bs=8192 seek=$((RANDOM % 12000)) count=1 conv=notrunc status=none; done";

/// The bytes that were written to the disk of `dir`.
fn written(dir: &Path) -> Result<u64> {
    syncfs(File::open(dir)?)?;
    let device = dir.metadata()?.dev();
    let counts =
        fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device)))?;
    Ok(counts.split_whitespace().nth(6).context("no count of sectors")?.parse::<u64>()? * 512)
}

pub(super) async fn run(report: &mut Report) -> Result<()> {
    let cluster = Cluster::start_on(1, 0, &[], |at| Disk::ext4(at, 3000).map(Some)).await?;
    let (dir, scratch) = (&cluster.nodes()[0].dir, cluster.scratch());
    let swarm = async |line: &str| {
        let line = line.replace("$S", &scratch.to_string_lossy());
        let done =
            Swarm::at(dir, &Vec::from_iter(line.split(' '))).start()?.wait_with_output().await?;
        ensure!(done.status.success(), "{line}: {done:?}");
        Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned())
    };
    busybox(scratch, "app", WRITER)?;
    fs::create_dir(scratch.join("target"))?;
    swarm("image import $S/app.tar app:1").await?;
    swarm("service create --name db --monitor 0s -v data:/data app:1 /bin/app").await?;
    swarm("volume update data --backup-to $S/target").await?;
    swarm("volume backup data").await?;
    let files =
        dir.join(format!("volumes/{}/data", swarm("volume inspect data --format {{.ID}}").await?));
    let mut random = SmallRng::seed_from_u64(1);
    for file in 0..FILES {
        fs::write(files.join(file.to_string()), content(&mut random, file, FILE)?)?;
    }
    swarm("volume backup data").await?;

    for (is_busy, load) in
        [(false, "idle task"), (true, "the task overwrites up to 20 pages a second")]
    {
        for file in (0..FILES).flat_map(|it| std::iter::repeat_n(it, FILE / 100 / PAGE)) {
            let offset = random.next_u64() % (FILE / PAGE) as u64 * PAGE as u64;
            let table = File::options().write(true).open(files.join(file.to_string()))?;
            table.write_all_at(&content(&mut random, file, PAGE)?, offset)?;
        }
        if is_busy {
            fs::write(files.join("busy"), "")?;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (before, watch) = (written(dir)?, Stopwatch::start());
        swarm("volume backup data").await?;
        let (took, bytes) = (watch.elapsed(), (written(dir)? - before) as f64);
        let share = bytes / (FILES as f64 * FILE as f64);
        report.add(Row {
            what: format!("next backup, 1 % changed in scattered pages, {load}: written locally"),
            figure: format!("{:.1} MB in {:.0} s", bytes / 1e6, took.as_secs_f64()),
            raw: "the volume has 1,000 MB".to_owned(),
            ratio: format!("{share:.4}"),
            target: "≤ 0.15 × the volume".to_owned(),
            met: Some(share <= 0.15),
        });
    }
    Ok(())
}
