//! Measures containers: the time from `create` until they run, the time of an update, and the CPU time and memory
//! that each container needs besides its program. Some limits are relative to a baseline. The baselines are the
//! same runtime without a cluster, and `runc` if it is installed.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_model::container::ContainerSpec;
use swarm_model::id::TaskId;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::update::UpdatePolicy;
use swarm_native::types::Written;
use swarm_net::clock::SystemClock;
use swarm_runtime::logs::LogStore;
use swarm_runtime::{Container, Launch, ProcessConfig, ProcessRuntime, TaskRuntime};

use super::report::{Report, Row};
use super::samples::Samples;
use super::{create, rolling, runc};
use crate::real::{BUSYBOX, Cluster, Stopwatch, Swarm, busybox, processes, spec};

pub(super) const IMAGE: &str = "bench:1";
/// Maximum time until one replica runs, as a multiple of the time to start a container without a cluster.
const ONE: u32 = 5;
/// A number of replicas that is large enough for each node to get some.
const SPREAD: u32 = 9;
/// Number of replicas for the memory measurement. Each node gets ten, so that shared memory is divided among
/// several containers.
const DENSE: u32 = 30;
/// Maximum time until 100 replicas run.
const HUNDRED: Duration = Duration::from_secs(3);
/// Number of replicas in the update.
const UPDATED: u32 = 50;
/// Number of replicas that are updated at a time.
const UPDATED_AT_ONCE: u32 = 10;
/// Maximum time for the update. The update does not wait to monitor its new tasks.
const UPDATE: Duration = Duration::from_secs(3);
/// Number of starts whose CPU time is measured together, because the kernel reports CPU time in steps of 10 ms.
const STARTS: u32 = 40;
const PROCESSOR: Duration = Duration::from_millis(15);
/// A container may use at most the CPU time of `runc` divided by this number.
const SHARE: u32 = 5;
const MEMORY: u64 = 1 << 20;

/// Adds the rows to the report.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    if !can_run() {
        report.note(&format!("containers: skipped, they need root and {BUSYBOX}"));
        return Ok(());
    }
    let cluster = Cluster::start(3, 0).await?;
    import(&cluster).await?;
    let layer = cluster.scratch().join("bench");

    let bare = Bare::measure(&layer, cluster.scratch()).await?;
    started(&bare, report);
    create(&cluster, &bare, runs, report).await?;
    update(&cluster, runs, report).await
}

/// Whether this machine can run the containers of [`service`].
pub(super) fn can_run() -> bool {
    rustix::process::geteuid().is_root() && Path::new(BUSYBOX).exists()
}

/// Gives the cluster the image of [`service`].
pub(super) async fn import(cluster: &Cluster) -> Result<()> {
    let archive = busybox(cluster.scratch(), "bench", "exec sleep 86400")?;
    let files = archive.to_string_lossy().into_owned();
    Swarm::at(&cluster.nodes()[0].dir, &["image", "import", &files, IMAGE]).run().await?.ok()?;
    Ok(())
}

/// A service of containers that keep running.
pub(super) fn service(name: &str, replicas: u32) -> Result<ServiceSpec> {
    let mut made = spec::service(name, replicas, &[])?;
    let program = Program { command: vec!["/bin/app".to_owned()], ..Program::default() };
    let container = ContainerSpec { image: IMAGE.to_owned(), program, ..ContainerSpec::default() };
    made.task_template.runtime = RuntimeSpec::Container(Box::new(container));
    Ok(made)
}

async fn create(cluster: &Cluster, bare: &Bare, runs: usize, report: &mut Report) -> Result<()> {
    // A first service with replicas on all nodes makes each node copy the image before the measurement.
    create::of(cluster, 0, &service("first", SPREAD)?).await?;
    for (replicas, target) in [(1, bare.wall * ONE), (100, HUNDRED)] {
        let mut created = Samples::new();
        for run in 0..runs {
            let spec = service(&format!("container-{replicas}-{run}"), replicas)?;
            created.push(create::of(cluster, run % cluster.len(), &spec).await?);
        }
        let what = format!("create → Running, {replicas} containers, image present");
        report.add(Row::span(&what, created.median(), ("a bare start", bare.wall), target));
    }
    memory(cluster, report).await
}

/// Measures the memory that a running container needs besides its program.
async fn memory(cluster: &Cluster, report: &mut Report) -> Result<()> {
    let mut client = cluster.client(0);
    client.post::<Written>("/v1/services/create", &service("memory", DENSE)?).await?;
    cluster.converged(0, "memory", Duration::from_secs(60)).await?;
    let (mut supervisors, mut zygotes) = (Vec::new(), Vec::new());
    for node in cluster.nodes() {
        for process in processes::of_node(&node.dir)? {
            if process.supervisor {
                supervisors.push(share_of(process.pid)?);
            } else if process.is_zygote() {
                zygotes.push(share_of(process.pid)?);
            }
        }
    }
    client.delete("/v1/services/memory").await?;
    create::gone(cluster).await?;
    let median = |mut shares: Vec<u64>| {
        shares.sort_unstable();
        shares.get(shares.len() / 2).copied()
    };
    let share = median(supervisors).context("no supervisor runs")?;
    let zygote = median(zygotes).map_or(0, |share| share >> 10);
    report.add(Row {
        what: "memory of each of ten containers on a node, besides its program (PSS)".to_owned(),
        figure: format!("{} KiB, and {zygote} KiB per node", share >> 10),
        target: format!("≤ {} KiB", MEMORY >> 10),
        met: Some(share <= MEMORY),
        ..Row::default()
    });
    Ok(())
}

/// The memory of a process, including its proportional share of shared memory.
fn share_of(pid: i32) -> Result<u64> {
    let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    let line = rollup.lines().find_map(|line| line.strip_prefix("Pss:")).context("no Pss")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? << 10)
}

async fn update(cluster: &Cluster, runs: usize, report: &mut Report) -> Result<()> {
    let mut updates = Samples::new();
    for run in 0..runs {
        let mut spec = service(&format!("updated-{run}"), UPDATED)?;
        let parallelism = UPDATED_AT_ONCE;
        spec.update = UpdatePolicy { parallelism, monitor_ms: 0, ..UpdatePolicy::default() };
        updates.push(rolling::of(cluster, spec).await?);
    }
    let what = format!("rolling update, {UPDATED} containers, {UPDATED_AT_ONCE} at a time");
    report.add(Row {
        what,
        figure: format!("{:.2} s", updates.median().as_secs_f64()),
        target: format!("≤ {} s", UPDATE.as_secs()),
        met: Some(updates.median() <= UPDATE),
        ..Row::default()
    });
    Ok(())
}

/// The cost of a container that exits at once, without a cluster.
struct Bare {
    wall: Duration,
    processor: Duration,
    /// CPU time of `runc` for the same container, if it is installed.
    runc: Option<Duration>,
}

impl Bare {
    async fn measure(layer: &Path, scratch: &Path) -> Result<Self> {
        let home = scratch.join("bare");
        fs::create_dir_all(&home)?;
        let logs = LogStore::open(home.join("logs"))?;
        let config = ProcessConfig::new(&home, logs, Arc::new(SystemClock));
        let runtime = ProcessRuntime::new(config);
        let (mut walls, before) = (Samples::new(), used()?);
        for number in 0..STARTS {
            let task = TaskId::from_raw(u128::from(std::process::id()) << 64 | u128::from(number));
            let container = Some(Container::new([layer]));
            let command = ["/bin/busybox", "true"];
            let launch = Arc::new(Launch { container, ..Launch::new(task, command) });
            let watch = Stopwatch::start();
            runtime.prepare(launch.clone()).await?;
            runtime.start(launch).await?;
            walls.push(watch.elapsed());
            ensure!(runtime.wait(task).await.code == Some(0), "a bare container failed");
            runtime.remove(task).await?;
        }
        // The CPU time of the process that forks supervisors is only counted once that process has exited.
        drop(runtime);
        let processor = (used()? - before) / STARTS;
        let runc = runc::measure(&scratch.join("bundle"), layer, STARTS);
        let runc = runc.inspect_err(|error| tracing::warn!(%error, "could not measure runc"));
        Ok(Self { wall: walls.median(), processor, runc: runc.ok() })
    }
}

fn started(bare: &Bare, report: &mut Report) {
    let millis = |span: Duration| format!("{:.1} ms", span.as_secs_f64() * 1000.0);
    let share = bare.runc.map(|runc| bare.processor.as_secs_f64() / runc.as_secs_f64());
    let is_small = bare.runc.is_none_or(|runc| bare.processor * SHARE <= runc);
    report.add(Row {
        what: "CPU time of a container's start and end".to_owned(),
        figure: millis(bare.processor),
        raw: bare
            .runc
            .map_or_else(|| "runc is missing".to_owned(), |it| format!("runc {}", millis(it))),
        ratio: share.map_or_else(String::new, |share| format!("{share:.2}×")),
        target: format!("≤ {}, ≤ 1/{SHARE}", millis(PROCESSOR)),
        met: Some(bare.processor <= PROCESSOR && is_small),
    });
}

/// CPU time of this process and of all its descendants that have exited.
pub(super) fn used() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields =
        stat.rsplit_once(')').context("no program name")?.1.split_whitespace().skip(11).take(4);
    let ticks = fields.map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    Ok(Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second()))
}
