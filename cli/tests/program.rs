//! Tests of the program from a shell, without a daemon. These tests also make `cargo test` build the binary, which
//! the tests with real daemons need.

use std::process::{Command, Output};

fn swarm(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_swarm"));
    command.args(args).env_remove("SWARM_HOST").env_remove("SWARM_DATA_DIR");
    command.output().expect("the program was built beside this test")
}

#[test]
fn version_needs_no_daemon() {
    let output = swarm(&["version", "--format", "{{.Client.Version}}"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), env!("CARGO_PKG_VERSION"));
}

#[test]
fn wrong_usage_has_exit_code_2_and_names_the_mistake() {
    let output = swarm(&["service", "creat"]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("creat"), "{output:?}");
}
