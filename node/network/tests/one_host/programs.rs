//! Tests the containers' DNS server with the resolvers of glibc, musl, Go and Java.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::host::{Host, MANY};
use super::servers::{Behaviour, Upstream};

/// The directory with the source code of the test programs. Each program resolves the name that it gets as its
/// argument, and prints one address per line.
const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/one_host");

/// A program that resolves a name.
struct Resolver {
    name: &'static str,
    program: PathBuf,
    arguments: Vec<String>,
    /// Whether the resolver repeats its query over TCP if the answer is too long for UDP.
    has_tcp: bool,
}

/// The resolvers that are available on this machine. The resolvers of musl, Go and Java are included only if their
/// compilers are installed.
fn resolvers(dir: &Path) -> Vec<Resolver> {
    let compile = |compiler: &str, arguments: &[&str]| {
        let mut command = Command::new(compiler);
        command.args(arguments).current_dir(dir).env("HOME", dir).env("GO111MODULE", "off");
        command.status().is_ok_and(|status| {
            assert!(status.success(), "{command:?}");
            true
        })
    };
    let own = |name, program: &str, arguments: &[&str], has_tcp| Resolver {
        name,
        program: program.into(),
        arguments: arguments.iter().map(|&word| word.to_owned()).collect(),
        has_tcp,
    };
    let mut all = vec![own("glibc", "getent", &["ahostsv4"], true)];
    let at = |name: &str| dir.join(name).display().to_string();
    let source = |name: &str| format!("{SOURCES}/{name}");
    if compile("musl-gcc", &["-static", "-o", "musl", &source("lookup.c")]) {
        all.push(own("musl", &at("musl"), &[], false));
    }
    if compile("go", &["build", "-o", "go", &source("lookup.go")]) {
        all.push(own("Go", &at("go"), &[], true));
    }
    if compile("javac", &["-d", ".", &source("Lookup.java")]) {
        all.push(own("Java", "java", &["-cp", &dir.display().to_string(), "Lookup"], true));
    }
    all
}

#[test(needs(NETWORKS, MACHINES))]
fn all_resolvers_find_names_without_delay() {
    let (host, dir) = (Host::new("p"), tempfile::tempdir().unwrap());
    let good = Upstream::start(&host, Behaviour::Good);
    let container = host.container(&[&good]);
    let file = dir.path().join("resolv.conf");
    std::fs::write(&file, "nameserver 127.0.0.11\noptions ndots:0\n").unwrap();
    for resolver in resolvers(dir.path()) {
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
                let mut command = container.command(&file, &resolver.program);
                let output = command.args(&resolver.arguments).arg(name).output().unwrap();
                let text = String::from_utf8_lossy(&output.stdout).into_owned();
                let found: BTreeSet<&str> =
                    text.lines().filter_map(|line| line.split(' ').next()).collect();
                let least = if resolver.has_tcp { count } else { count.min(30) };
                let is_right = found.iter().all(|address| address.starts_with(expect));
                assert!(
                    is_right && (least..=count).contains(&found.len()),
                    "{} {name}: {output:?}",
                    resolver.name
                );
                began.elapsed() < Duration::from_millis(2400)
            });
            assert!(is_quick, "{} {name}", resolver.name);
        }
    }
}
