//! Tests that pass, fail and lack something, for the tests of the runner.

#[macro_use]
extern crate swarm_testing;
use swarm_testing::main;

#[test(needs(Program("sh"), Version("tool", [1, 9], "echo tool-2 v1.10.3-gke")))]
fn met() {}

#[test(needs(Program("sh"), Version("tool", [1, 11], "echo tool-2 v1.10.3-gke")))]
fn old() {}

#[test(needs(LONG))]
fn long() {}

#[test(needs(Program("no-such-tool"), LONG))]
fn unequipped() {}

#[test]
fn error() -> Result<(), &'static str> {
    Err("wrong")
}

#[test]
fn panics() {
    assert!(std::env::args().next().is_none(), "wrong");
}
