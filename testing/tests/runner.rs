//! Runs the sample tests, and reads the report. These checks use Rust's own runner, which cannot share a fault.

use std::process::Command;

fn check(selection: &str, arguments: &str, code: i32, expect: &str) {
    let mut samples = Command::new(env!("CARGO_BIN_EXE_sample-tests"));
    samples.env("SWARM_TESTS", selection).args(arguments.split(' ')).arg("--color=never");
    let done = samples.output().expect("the program was built beside this test");
    let said = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    assert!(done.status.code() == Some(code) && said.contains(expect), "{}: {said}", done.status);
}

#[test]
fn any_filter_selects() {
    check("", "^met old ^rror", 0, "1 passed; 0 failed; 1 ignored");
}

#[test]
fn an_ignored_test_has_a_reason() {
    check("", "old", 0, "ignored (needs tool 1.11 or later)");
}

#[test]
fn a_list_has_the_ignored_tests() {
    check("", "--list --ignored met old", 0, "old: test");
}

#[test]
fn a_forced_test_fails_without_its_tool() {
    check("", "--include-ignored old", 101, "needs tool");
}

#[test]
fn a_requested_test_fails_without_its_tool() {
    check("usual", "old", 101, "needs tool");
}

#[test]
fn long_tests_are_not_usual() {
    check("usual", "long unequipped", 0, "0 passed; 0 failed; 2 ignored");
}

#[test]
fn long_tests_run_on_request() {
    check("all", "long", 0, "1 passed");
}

#[test]
fn a_long_test_fails_without_its_tool() {
    check("all", "unequipped", 101, "needs no-such-tool");
}

#[test]
fn an_error_is_a_failure() {
    check("", "error", 101, "wrong");
}

#[test]
fn a_panic_is_a_failure() {
    check("", "panics", 101, "test panicked: wrong");
}

#[test]
fn an_unknown_selection_is_refused() {
    check("al", "met", 1, "not `al`");
}
