//! Feeds malformed input to every decoder in a short run, and replays all inputs that ever broke a decoder.

mod costs;

use swarm_chaos::decoders::meter::{Meter, measure};
use swarm_chaos::decoders::{corpus, feed, run, targets};

#[global_allocator]
static METER: Meter = Meter;

/// Number of inputs for each target, which is one decoder under test. All inputs together take a few seconds.
const CASES: u64 = 400;

#[test]
fn no_changed_sample_causes_a_panic_or_takes_too_much_memory() {
    assert!(measure(|| vec![1u8; 9]).1 >= 9, "the allocator does not measure allocations");
    let mut findings = Vec::new();
    for target in targets() {
        assert!(!(target.samples)().is_empty(), "{} has no samples", target.name);
        let report = run(&target, CASES, 1);
        let found = report.findings.into_iter();
        findings.extend(found.map(|found| format!("{}: {}", found.target, found.what)));
    }
    assert!(findings.is_empty(), "decoders broke:\n  {}", findings.join("\n  "));
}

#[test]
fn every_decoder_accepts_one_of_its_samples() {
    for target in targets() {
        let taken = (target.samples)().iter().filter(|input| (target.feed)(input)).count();
        assert!(taken > 0, "{} accepts none of its samples", target.name);
    }
}

#[test]
fn inputs_that_once_broke_a_decoder_no_longer_do() {
    let names = corpus::names().expect("the corpus folder exists");
    assert!(names.len() >= 4, "inputs are missing: {names:?}");
    for name in names {
        let all = targets();
        let target = all.iter().find(|target| target.name == name);
        let target = target.unwrap_or_else(|| panic!("{name}.hex belongs to no target"));
        let inputs = corpus::found(&name);
        assert!(!inputs.is_empty(), "{name}.hex is empty");
        for input in inputs {
            let fed = feed(target, &input);
            assert!(fed.is_ok(), "{}: {fed:?} for the input {input:02x?}", target.name);
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_cases() {
    for name in ["state.command", "raft.append", "cli.duration"] {
        let target = targets().into_iter().find(|target| target.name == name).expect(name);
        let (one, two) = (run(&target, 2000, 7), run(&target, 2000, 7));
        assert_eq!((one.taken, one.kept), (two.taken, two.kept), "{name}");
    }
}

#[test]
fn each_target_has_a_unique_name() {
    let mut names: Vec<_> = targets().iter().map(|target| target.name).collect();
    let all = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), all);
}
