//! `bench [NAMES…] [--runs N] [--markdown]`: benchmarks the `swarm` binary, and prints each result next to its
//! target value. A number after `sites` or `nodes` says how many.

use std::io::{self, Write as _};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use swarm_chaos::bench::{self, NAMES, Report};
use swarm_runtime::process;

/// Default number of runs for each measurement.
const RUNS: usize = 5;

struct Options {
    /// The selected benchmarks, in the order of [`NAMES`]. The order matters, because memory has to be measured
    /// before the larger benchmarks run.
    names: Vec<&'static str>,
    runs: usize,
    markdown: bool,
    sites: u32,
    nodes: usize,
}

fn options() -> Result<Options> {
    let mut options = Options {
        names: Vec::new(),
        runs: RUNS,
        markdown: false,
        sites: bench::sites::SITES,
        nodes: bench::nodes::NODES,
    };
    let mut chosen = Vec::new();
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--runs" => {
                options.runs = arguments.next().context("--runs needs a number")?.parse()?;
            }
            "--markdown" => options.markdown = true,
            name if NAMES.contains(&name) => chosen.push(argument),
            count if chosen.last().is_some_and(|it| it == "sites") => {
                options.sites = count.parse().context("the number of sites")?;
            }
            count if chosen.last().is_some_and(|it| it == "nodes") => {
                options.nodes = count.parse().context("the number of nodes")?;
            }
            other => bail!("\"{other}\": choose from {}, --runs N, --markdown", NAMES.join(", ")),
        }
    }
    let is_chosen = |name: &&str| chosen.is_empty() || chosen.iter().any(|one| one == name);
    options.names = NAMES.iter().copied().filter(is_chosen).collect();
    Ok(options)
}

fn main() -> Result<ExitCode> {
    // This program also acts as the supervisor of the containers that run without a cluster.
    if let Some(code) = process::run_if_asked(std::env::args_os()) {
        return Ok(code);
    }
    // In the network benchmarks, the tasks run this same program.
    if let Some(done) = swarm_chaos::traffic::run_if_asked(std::env::args()) {
        return done.map(|()| ExitCode::SUCCESS);
    }
    let machine = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    machine.block_on(measure()).map(|()| ExitCode::SUCCESS)
}

/// The profile of a program, from the directory into which Cargo or `packaging/build` has put it.
fn profile(program: &std::path::Path) -> &str {
    match program.parent().and_then(|it| it.file_name()?.to_str()) {
        Some("debug") => "dev",
        Some("release") => "release",
        Some("dist" | "packages") => "dist",
        _ => "unknown",
    }
}

async fn measure() -> Result<()> {
    let options = options()?;
    let mut report = Report::new();
    let mut failed = Vec::new();
    for name in &options.names {
        report.note(&format!("— {name}"));
        let result = match *name {
            "sites" => Box::pin(bench::sites::run(options.sites, &mut report)).await,
            "nodes" => {
                Box::pin(bench::nodes::run(options.nodes, options.runs.max(1), &mut report)).await
            }
            _ => bench::run(name, options.runs.max(1), &mut report).await,
        };
        if let Err(error) = result {
            report.note(&format!("{name} failed: {error:#}"));
            failed.push(*name);
        }
    }
    let mut out = io::stdout().lock();
    let (program, own) = (swarm_chaos::real::swarm()?, std::env::current_exe()?);
    writeln!(out, "Profile of swarm: {}; of bench: {}\n", profile(&program), profile(&own))?;
    report.write(&mut out, options.markdown)?;
    out.flush()?;
    if !failed.is_empty() {
        bail!("failed: {}", failed.join(", "));
    }
    Ok(())
}
