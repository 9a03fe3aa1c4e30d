//! CPU time of tasks.

use std::fs;

use conformance::begin;
use swarm_runtime::{Detail, TaskRuntime};

use super::{ProcessBench, conformance, draw, shell, wait_until};

/// Runs many short processes one after the other, then prints their total usage and keeps running.
/// The shell stays, because a process has no resident memory in the middle of `exec`.
const SCRIPT: &str = "i=0; while [ $i -lt 30 ]; do i=$((i+1)); \
    sh -c 'j=0; while [ $j -lt 20000 ]; do j=$((j+1)); done'; done; \
    times > new; mv new spent; sleep 1000 & wait";

/// Converts a time as printed by `times`, such as `0m1.250000s`, to microseconds.
fn micros(text: &str) -> u64 {
    let (minutes, seconds) = text.trim_end_matches('s').split_once('m').unwrap();
    let (seconds, part) = seconds.split_once('.').unwrap();
    let part: u64 = format!("{part:0<6}")[..6].parse().unwrap();
    let seconds: u64 = seconds.parse().unwrap();
    (minutes.parse::<u64>().unwrap() * 60 + seconds) * 1_000_000 + part
}

#[test(one_thread)]
async fn ended_processes_count_towards_the_cpu_time_of_a_task() {
    for bench in [ProcessBench::new(), ProcessBench::without_cgroup()] {
        let launch = shell(SCRIPT);
        let task = launch.task;
        begin(&*bench.runtime, launch).await;
        let file = bench.work(task).join("spent");
        wait_until("the program has printed its CPU time", || file.exists()).await;
        let spent: u64 = fs::read_to_string(&file).unwrap().split_whitespace().map(micros).sum();
        let times = bench.runtime.counters(vec![draw(), task], Detail::Basic).await;
        assert!(times[&task].memory.working_set > 0);
        let known: Vec<_> = times.into_iter().map(|(task, it)| (task, it.cpu_us)).collect();
        let [(known, used)] = known[..] else {
            panic!("expected only the running task, but got {known:?}")
        };
        assert_eq!(known, task);
        assert!(spent > 100_000, "the task used too little CPU time: {spent}");
        // Some kernels measure each process's CPU time only in ticks, while others measure it exactly.
        assert!((spent / 2..spent * 2).contains(&used), "measured {used} us, `times` says {spent}");
    }
}
