//! Runs random faults under random load. No acknowledged write may be lost, the cluster must converge, and a seed
//! must replay exactly. `SWARM_SIM_SEEDS=N` runs N seeds instead of the default. `.ci/run sim` runs a thousand
//! seeds with an optimised build, which is ten times as fast.

mod lives;

use std::process::Command;

/// Default number of seeds.
const USUAL: u64 = 8;
/// Counters that the program `fuzz` prints, each with its minimum per seed, averaged over all seeds. With lower
/// counts, the run would not be meaningful.
const LEAST_PER_SEED: [(&str, u64); 7] = [
    ("check: starts with state or identity", 6),
    ("check: tasks that outlived a cut", 1),
    ("load: writes acknowledged", 40),
    ("check: equal states", 100),
    ("check: linearizable reads", 5),
    ("check: leaders of terms", 2),
    ("check: writes of the final log", 20),
];
/// Events that must have occurred in at least one of the seeds: faults, and checks that need the log.
const HAPPENED: [&str; 9] = [
    "check: restarts without a leader",
    "fault: daemon killed",
    "fault: power cut",
    "fault: partition",
    "fault: one-way cut",
    "fault: task crashed",
    "fault: links changed",
    "check: unanswered writes found in the log",
    "check: unanswered writes without an effect",
];

fn fuzz(args: &[&str]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_fuzz")).args(args).output();
    let output = output.expect("the program was built beside this test");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn counted(text: &str, what: &str) -> u64 {
    let line = text.lines().rev().find(|line| line.trim_start().ends_with(what));
    let count = line.and_then(|line| line.split_whitespace().next());
    count.and_then(|count| count.parse().ok()).unwrap_or(0)
}

#[test]
fn random_faults_break_no_invariant() {
    let asked = std::env::var("SWARM_SIM_SEEDS").ok().and_then(|text| text.parse().ok());
    let seeds: u64 = asked.unwrap_or(USUAL);
    let (held, text) = fuzz(&["--seeds", &seeds.to_string()]);
    println!("{text}");
    assert!(held, "a seed failed; the output above shows how to replay it");
    for (what, least) in LEAST_PER_SEED {
        let count = counted(&text, what);
        assert!(
            count >= least * seeds,
            "\"{what}\" happened only {count} times: the run proves nothing"
        );
    }
    for what in HAPPENED.iter().filter(|_| seeds >= USUAL) {
        assert!(counted(&text, what) > 0, "\"{what}\" never happened: the run proves nothing");
    }
}

/// Runs a seed twice. The second run has a different directory, more environment variables and different memory
/// addresses, and the load on the machine differs too.
#[test]
fn one_seed_gives_the_same_trace_in_every_environment() {
    let (held, text) = fuzz(&["--from", "1000", "--seeds", "1", "--twice"]);
    assert!(held, "{text}");
}

/// In this seed, a task with a volume crashes beside a daemon that has started without a leader, and whose replica
/// lacks the record of the volume.
#[test]
fn restart_in_place_does_not_wait_for_a_lagging_replica() {
    let (held, text) = fuzz(&["--seed", "900000309"]);
    assert!(held, "{text}");
    assert!(counted(&text, "check: restarts without a leader") > 0, "{text}");
}

/// In this seed, a node is elected before it has applied the log that it had at its restart.
#[test]
fn new_leader_assigns_no_task_from_its_older_state() {
    let (held, text) = fuzz(&["--seed", "900001784"]);
    assert!(held, "{text}");
}

/// In this seed, the new task of an update reaches its node before the node's replica has the task's placement.
#[test]
fn lagging_replica_does_not_reject_a_task_beside_its_folder() {
    let (held, text) = fuzz(&["--seed", "900031205"]);
    assert!(held, "{text}");
    assert!(counted(&text, "load: residents updated") > 0, "{text}");
}

/// In these seeds, the campaigns of the surviving manager and the witness cross, and jitter alone parts them late.
#[test]
fn split_vote_is_not_repeated_for_seconds() {
    for seed in ["930137", "931132"] {
        let (held, text) = fuzz(&["--scenario", "witness", "--seed", seed]);
        assert!(held, "{text}");
    }
}
