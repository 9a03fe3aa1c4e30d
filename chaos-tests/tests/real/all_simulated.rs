//! Runs every scenario of the simulation, as many at a time as there are CPUs. `SWARM_SIM_SEEDS=N` runs N seeds of
//! each scenario instead of one. `.ci/run sim` runs more seeds, and runs each seed twice.
//!
//! The scenarios only compute, so they run at the lowest priority while the tests of real daemons wait. Tests start
//! in the order of their names, and this one has to start early.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use swarm_chaos::sim::scenarios;

fn seeds(usual: u64) -> u64 {
    let asked = std::env::var("SWARM_SIM_SEEDS").ok().and_then(|text| text.parse().ok());
    asked.unwrap_or(usual)
}

/// Runs `fuzz` with `args` and returns its output.
fn fuzz(args: &[&str]) -> String {
    let output =
        Command::new("nice").args(["-n", "19", env!("CARGO_BIN_EXE_fuzz")]).args(args).output();
    let output = output.expect("the program was built beside this test");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "fuzz {args:?} failed:\n{text}");
    text
}

#[test]
fn every_scripted_scenario_holds() {
    let list = fuzz(&["--list"]);
    let all: Vec<_> = scenarios::ALL.iter().map(|it| it.name).collect();
    assert_eq!(list.lines().collect::<Vec<_>>(), all, "`fuzz --list` lists every scenario");
    let seeds = seeds(1).to_string();
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(scenario) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
            fuzz(&["--scenario", scenario, "--seeds", &seeds]);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
}
