//! `chaos`: injects faults into real clusters of the `swarm` binary, and checks the invariants.
#![expect(clippy::print_stdout, reason = "this program prints its results")]

mod life;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use swarm_chaos::catalogue::{self, Ask, Run, Scenario, Verdict};
use swarm_chaos::real::network;
use tokio::signal::unix::{SignalKind, signal};

const HELP: &str = "\
usage: chaos list                          lists the scenarios
       chaos run NAME... [OPTIONS]         runs scenarios by name or number, or `all`
       chaos soak [--minutes N] [OPTIONS]  random faults, with checks every few minutes
       chaos life [OPTIONS]                random commands and faults on a random site, with checks of its data

options: --seed S     determines all random choices (default 1)
         --short      a few rounds, as CI runs it
         --rounds N   the number of rounds (for scenarios with a duration: N times 10 seconds)
         --out DIR    the directory for histories (default target/chaos)

for life: --lives N        the number of lives, with the seeds from --seed on (default 1)
          --steps N        the number of steps in a life (default 30)
          --jobs N         the number of lives that run at once (default 1)
          --shrink N       the most lives that are spent on shrinking a failure (default 20)
          --without A,B    leaves these properties of sites and kinds of steps out
          --plan PLAN      repeats a printed plan, instead of drawing one

SWARM_BIN is the path of the swarm binary. The default is the swarm binary in this program's directory.
Under `cargo run`, that binary is built first if it is out of date.
SWARM_CHAOS_KEEP=1 keeps the nodes' directories and logs. A life always leaves its logs in --out, and nothing else.

exit status: 0 passed; 1 a check failed; 2 wrong usage; 3 invalid, because the faults did not happen or the load
was too low; 4 skipped, because there is no such scenario or this machine lacks something; 130 interrupted.
After several runs, the exit status is that of the worst run: 1 is worse than 3, and 3 is worse than 4.
Everything that a run creates is removed.";

/// The options.
#[derive(Debug)]
struct Args {
    words: Vec<String>,
    seed: u64,
    short: bool,
    rounds: Option<usize>,
    minutes: u32,
    out: PathBuf,
    life: life::Options,
}

fn parse(mut given: impl Iterator<Item = String>) -> Result<Args> {
    let (out, life) = (PathBuf::from("target/chaos"), life::Options::default());
    let mut args =
        Args { words: Vec::new(), seed: 1, short: false, rounds: None, minutes: 10, out, life };
    while let Some(word) = given.next() {
        let mut value = || given.next().with_context(|| format!("{word} needs a value"));
        match word.as_str() {
            "--seed" => args.seed = value()?.parse().context("--seed")?,
            "--rounds" => {
                let rounds: NonZeroUsize = value()?.parse().context("--rounds")?;
                args.rounds = Some(rounds.get());
            }
            "--minutes" => args.minutes = value()?.parse().context("--minutes")?,
            "--out" => args.out = value()?.into(),
            "--lives" => args.life.lives = value()?.parse().context("--lives")?,
            "--steps" => args.life.steps = value()?.parse().context("--steps")?,
            "--jobs" => args.life.jobs = value()?.parse().context("--jobs")?,
            "--shrink" => args.life.shrink = value()?.parse().context("--shrink")?,
            "--without" => args.life.without.extend(value()?.split(',').map(String::from)),
            "--plan" => args.life.plan = Some(value()?),
            "--short" => args.short = true,
            "-h" | "--help" => args.words = vec!["help".to_owned()],
            option if option.starts_with('-') => bail!("unknown option {option}"),
            _ => args.words.push(word),
        }
    }
    Ok(args)
}

fn main() -> ExitCode {
    // In scenarios with networks, the cluster's tasks also run this program. Handle that case first.
    if let Some(done) = swarm_chaos::traffic::run_if_asked(std::env::args()) {
        return done.map_or_else(|error| skipped(&error), |()| ExitCode::SUCCESS);
    }
    let args = match parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(error) => return wrong_usage(&error),
    };
    let words: Vec<&str> = args.words.iter().map(String::as_str).collect();
    match words.split_first() {
        Some((&"help", _)) => {
            println!("{HELP}");
            ExitCode::SUCCESS
        }
        Some((&"list", [])) => {
            list();
            ExitCode::SUCCESS
        }
        Some((&"run", names)) if !names.is_empty() => match chosen(names) {
            Ok(scenarios) => in_own_network(|| run(&scenarios, &args)),
            Err(error) => skipped(&error),
        },
        Some((&"soak", [])) => in_own_network(|| soak(&args)),
        Some((&"life", [])) => match life::Lives::draw(&args.life, args.seed) {
            Ok(lives) => {
                in_own_network(|| until_interrupted(async { worst(&lives.run(&args.out).await) }))
            }
            Err(error) => wrong_usage(&error),
        },
        _ => wrong_usage(&anyhow::anyhow!("expected list, run NAME, soak or life")),
    }
}

fn in_own_network(work: impl FnOnce() -> ExitCode) -> ExitCode {
    match network::enter() {
        Ok(()) => work(),
        Err(error) => skipped(&error),
    }
}

/// Reports that nothing was run.
fn skipped(error: &anyhow::Error) -> ExitCode {
    let verdict = Verdict::Skipped(format!("{error:#}"));
    println!("{verdict}");
    ExitCode::from(verdict.code())
}

fn wrong_usage(error: &anyhow::Error) -> ExitCode {
    println!("{error:#}\n\n{HELP}");
    ExitCode::from(2)
}

fn list() {
    for Scenario { number, name, injects, figure, run, .. } in catalogue::all() {
        println!("{number:>3} {name:<20} {injects}");
        println!("{:25}figure: {figure}", "");
        match run {
            Run::Real(_) => {}
            Run::Elsewhere(places) => {
                for place in places {
                    println!("{:25}tested elsewhere: {place}", "");
                }
            }
        }
    }
}

fn chosen(names: &[&str]) -> Result<Vec<Scenario>> {
    if names == ["all"] {
        return Ok(catalogue::all());
    }
    names.iter().map(|name| catalogue::find(name)).collect()
}

/// Runs the scenarios one after the other. The worst verdict determines the exit status.
fn run(scenarios: &[Scenario], args: &Args) -> ExitCode {
    let asks = scenarios.iter().map(|scenario| (*scenario, ask(scenario.name, args)));
    let asks: Vec<_> = asks.collect();
    until_interrupted(async move {
        let mut verdicts = Vec::new();
        for (scenario, ask) in asks {
            println!("== {} {}: {}", scenario.number, scenario.name, scenario.injects);
            let seed = ask.seed;
            let (verdict, sheet) = catalogue::run(&scenario, ask).await;
            if let Some(sheet) = sheet {
                println!("-- {} {} (seed {seed})", scenario.number, scenario.name);
                sheet.print();
            }
            println!("-- {} {}: {verdict}\n", scenario.number, scenario.name);
            verdicts.push(verdict);
        }
        worst(&verdicts)
    })
}

/// Injects faults into one cluster for the given time.
fn soak(args: &Args) -> ExitCode {
    let (ask, minutes) = (ask("soak", args), args.minutes);
    until_interrupted(async move {
        let seed = ask.seed;
        println!("== soak of {minutes} min, seed {seed}");
        let result = catalogue::soak(ask, Duration::from_secs(60 * u64::from(minutes))).await;
        let verdict = Verdict::of(&result);
        if let Ok(sheet) = result {
            sheet.print();
        }
        println!("-- soak of {minutes} min, seed {seed}: {verdict}");
        verdict.code()
    })
}

fn ask(name: &str, args: &Args) -> Ask {
    let Args { seed, short, rounds, .. } = *args;
    Ask { name: name.to_owned(), seed, short, rounds, out: args.out.clone() }
}

/// The exit status for several runs.
fn worst(verdicts: &[Verdict]) -> u8 {
    let codes: Vec<u8> = verdicts.iter().map(Verdict::code).collect();
    [1, 3, 4].into_iter().find(|code| codes.contains(code)).unwrap_or(0)
}

/// Runs `work` until it completes, or until SIGINT (Ctrl-C) or SIGTERM arrives. On a signal, `work` is dropped,
/// which removes everything that it created.
fn until_interrupted(work: impl Future<Output = u8>) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return wrong_usage(&error.into()),
    };
    runtime.block_on(async {
        let (interrupt, terminate) =
            (signal(SignalKind::interrupt()), signal(SignalKind::terminate()));
        let (Ok(mut interrupt), Ok(mut terminate)) = (interrupt, terminate) else {
            println!("cannot install the signal handlers");
            return ExitCode::FAILURE;
        };
        tokio::select! {
            code = work => ExitCode::from(code),
            _ = interrupt.recv() => stopped(),
            _ = terminate.recv() => stopped(),
        }
    })
}

fn stopped() -> ExitCode {
    println!("interrupted: removing everything");
    ExitCode::from(130)
}
