//! Tests the containers' DNS server with the resolvers of glibc, musl, Go and Java.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::host::{Host, MANY};
use super::servers::{Behaviour, Upstream};

/// The directory with the source code of the test programs. Each program resolves the name that it gets as its
/// argument, and prints one address per line.
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/one_host");

#[test(needs(NETWORKS, MACHINES, Program("getent")))]
fn glibc_finds_names_without_delay() {
    check("p", "true", "getent ahostsv4", true);
}

#[test(needs(NETWORKS, MACHINES, Program("musl-gcc")))]
fn musl_finds_names_without_delay() {
    check("m", r#"musl-gcc -static -o lookup "$0/lookup.c""#, "DIR/lookup", false);
}

#[test(needs(LONG, NETWORKS, MACHINES, Program("go")))]
fn go_finds_names_without_delay() {
    check("g", r#"GO111MODULE=off go build -o lookup "$0/lookup.go""#, "DIR/lookup", true);
}

#[test(needs(LONG, NETWORKS, MACHINES, Program("javac")))]
fn java_finds_names_without_delay() {
    check("j", r#"javac -d . "$0/Lookup.java""#, "java -cp DIR Lookup", true);
}

/// Runs the script `build` in a new directory `DIR`, and then the command `lookup` for several names. With
/// `has_tcp`, the resolver repeats its query over TCP if the answer is too long for UDP.
fn check(host: &str, build: &str, lookup: &str, has_tcp: bool) {
    let (host, dir) = (Host::new(host), tempfile::tempdir().unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", build, SOURCES]).current_dir(&dir).env("HOME", dir.path());
    assert!(shell.status().unwrap().success(), "{build}");
    let place = dir.path().to_string_lossy();
    let words: Vec<_> = lookup.split(' ').map(|word| word.replace("DIR", &place)).collect();

    let good = Upstream::start(&host, Behaviour::Good);
    let container = host.container(&[&good]);
    let file = dir.path().join("resolv.conf");
    std::fs::write(&file, "nameserver 127.0.0.11\noptions ndots:0\n").unwrap();
    for (name, expect, count) in [
        ("web", "10.77.0.200", 1),
        ("WEB.shop", "10.77.0.200", 1),
        ("web.2", "10.77.0.2", 1),
        ("tasks.web", "10.77.0.", 2),
        ("many", "10.77.2.", usize::from(MANY)),
        ("example.test", "192.0.2.9", 1),
        ("web.9", "", 0),
    ] {
        // A resolver that has to retry takes at least 2.5 s on every run. A busy machine is that slow only on
        // some runs, so one quick run out of five is enough.
        let is_quick = (0..5).any(|_| {
            let began = Instant::now();
            let mut command = container.command(&file, Path::new(&words[0]));
            let output = command.args(&words[1..]).arg(name).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let found: BTreeSet<&str> =
                text.lines().filter_map(|line| line.split(' ').next()).collect();
            let least = if has_tcp { count } else { count.min(30) };
            let is_right = found.iter().all(|address| address.starts_with(expect));
            assert!(
                is_right && (least..=count).contains(&found.len()),
                "{lookup} {name}: {output:?}"
            );
            began.elapsed() < Duration::from_millis(2400)
        });
        assert!(is_quick, "{lookup} {name}");
    }
}
