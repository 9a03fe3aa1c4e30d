//! What sampling and a full history cost a node with 100 idle tasks.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_gate::remote::metrics::unix_seconds;
use swarm_metrics::{Archive, Key};
use swarm_model::clock::Clock as _;
use swarm_model::id::ServiceId;
use swarm_native::types::{UsageHistory, Written};
use swarm_net::clock::SystemClock;
use tokio::time::sleep;

use super::processor_time::processor_time;
use super::report::{Report, Row};
use crate::real::{Cluster, processes, spec};

const TASKS: u32 = 100;
const ROUNDS: u32 = 4;
const DAY: u32 = 86_400;
const MIB: f64 = (1 << 20) as f64;

/// Adds a row each for CPU, memory and disk.
pub(super) async fn run(report: &mut Report) -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let service = spec::service("idle", TASKS, &spec::STAYS)?;
    let made: Written = cluster.client(0).post("/v1/services/create", &service).await?;
    cluster.converged(0, "idle", Duration::from_secs(60)).await?;
    cluster.node(0).stop().await?;
    let empty = own_memory(start(&mut cluster).await?)?;
    cluster.node(0).stop().await?;
    let (written, rings) = fill(cluster.node(0).dir.join("metrics"), made.id.parse()?)?;
    let pid = start(&mut cluster).await?;
    // The rings may fill pages that the start has freed, so their own size is the lower bound.
    let memory = own_memory(pid)?.saturating_sub(empty).max(rings);
    let (sampling, whole) = percentages(pid).await?;
    let month: UsageHistory = cluster.client(0).get("/v1/history?range=2592000").await?;
    ensure!(
        month.series.first().is_some_and(|it| it.mean.iter().all(Option::is_some)),
        "the rings are not full"
    );
    for (what, figure, unit, target, raw) in [
        ("processor", sampling, "%", 0.2, format!("whole daemon {whole:.3} %")),
        ("memory of full rings", memory as f64 / MIB, "MiB", 3.0, String::new()),
        ("written to disk", written as f64 / MIB, "MiB/day", 1.0, String::new()),
    ] {
        report.add(Row {
            what: format!("metrics of {TASKS} tasks: {what}"),
            figure: format!("{figure:.3} {unit}"),
            raw,
            target: format!("≤ {target} {unit}"),
            met: Some(figure <= target),
            ..Row::default()
        });
    }
    Ok(())
}

/// Starts the daemon, waits for its start-up work, and returns its pid.
async fn start(cluster: &mut Cluster) -> Result<i32> {
    cluster.node(0).restart()?;
    cluster.node(0).serving().await?;
    sleep(Duration::from_secs(14)).await;
    cluster.node(0).pid().context("the node is not running")
}

/// The resident memory of a process without the pages of its program.
fn own_memory(pid: i32) -> Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    let field = text.lines().find_map(|it| it.strip_prefix("Anonymous:")?.strip_suffix("kB"));
    Ok(field.context("the kernel reports no anonymous memory")?.trim().parse::<u64>()? << 10)
}

/// Writes 30 days of history with the node's code. Returns what the kernel has counted for the last day, and
/// the size of the rings.
fn fill(dir: PathBuf, service: ServiceId) -> Result<(u64, u64)> {
    std::fs::remove_dir_all(&dir)?;
    let ((mut archive, mut history, _lost), now) =
        (Archive::open(dir), unix_seconds(SystemClock.now()));
    let (own, mut before) = (i32::try_from(std::process::id())?, 0);
    let older =
        (now - 30 * DAY..now - DAY).step_by(3600).chain((now - DAY..now - 3600).step_by(300));
    for time in older.chain((now - 3600..now).step_by(10)) {
        if time == now - DAY {
            before = processes::usage(own)?.written;
        }
        if history.ends_hour(time) {
            archive.save_hour(&history)?;
        }
        let keys = (1..=TASKS).map(|it| Key::Slot(service, it));
        let keys = keys.chain([Key::Machine, Key::Disk, Key::Temperature, Key::Network]);
        history.record(time, keys.map(|it| (it, [1.0, 1e6])));
    }
    let written = processes::usage(own)?.written - before;
    ensure!(written > 0, "the kernel counts no writes here: set TMPDIR to a directory on a disk");
    archive.close(&history)?;
    Ok((written, history.bytes() as u64))
}

/// The share of a core for sampling, and for the whole daemon. A node samples in the second second of every ten,
/// and all of its work during half a second around that moment counts as sampling.
async fn percentages(pid: i32) -> Result<(f64, f64)> {
    let next =
        || sleep(Duration::from_millis(10_000 - (SystemClock.now().as_millis() + 9_100) % 10_000));
    next().await;
    let (first, mut sampling) = (processor_time(pid)?, Duration::ZERO);
    for _round in 0..ROUNDS {
        let before = processor_time(pid)?;
        sleep(Duration::from_millis(500)).await;
        sampling += processor_time(pid)? - before;
        next().await;
    }
    let percent = |time: Duration| time.as_secs_f64() * 10.0 / f64::from(ROUNDS);
    Ok((percent(sampling), percent(processor_time(pid)? - first)))
}
