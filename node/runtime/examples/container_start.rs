//! Measures the cost of one container from start to end: wall time, and CPU time of all processes involved.
//!
//! `container_start LAYER COUNT COMMAND…` runs the command `COUNT` times, one after another, on one unpacked
//! layer.
#![expect(clippy::unwrap_used, reason = "a measurement ends at the first surprise")]

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::clock::Clock;
use swarm_model::id::TaskId;
use swarm_model::units::Timestamp;
use swarm_runtime::logs::LogStore;
use swarm_runtime::process;
use swarm_runtime::{Container, Launch, ProcessConfig, ProcessRuntime, TaskRuntime};

#[derive(Debug)]
struct Fixed;

impl Clock for Fixed {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(1)
    }
}

fn main() -> ExitCode {
    process::run_if_asked(std::env::args_os()).unwrap_or_else(measure)
}

/// CPU time of this process and of all its descendants that have exited.
fn used() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(4);
    let ticks: u64 = fields.map(|field| field.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second())
}

#[expect(clippy::print_stdout, clippy::disallowed_methods, reason = "it is a measurement")]
fn measure() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [layer, count, command @ ..] = &arguments[..] else { return ExitCode::FAILURE };
    let home = tempfile::tempdir().unwrap();
    let logs = LogStore::open(home.path().join("logs")).unwrap();
    let runtime = ProcessRuntime::new(ProcessConfig::new(home.path(), logs, Arc::new(Fixed)));
    let machine = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let count: u128 = count.parse().unwrap();
    let (mut walls, before) = (Vec::new(), used());
    for number in 0..count {
        let task = TaskId::from_raw(u128::from(std::process::id()) << 64 | number);
        let container = Some(Container::new([layer]));
        let launch = Arc::new(Launch { container, ..Launch::new(task, command) });
        let began = std::time::Instant::now();
        machine.block_on(async {
            runtime.prepare(launch.clone()).await.unwrap();
            runtime.start(launch).await.unwrap();
            assert_eq!(runtime.wait(task).await.code, Some(0));
            runtime.remove(task).await.unwrap();
        });
        walls.push(began.elapsed());
    }
    walls.sort_unstable();
    // The CPU time of the process that forks supervisors is counted only after that process has exited.
    drop(runtime);
    let each = (used() - before) / u32::try_from(count).unwrap();
    println!("processor time {each:?} each, wall time {:?} (median)", walls[walls.len() / 2]);
    ExitCode::SUCCESS
}
