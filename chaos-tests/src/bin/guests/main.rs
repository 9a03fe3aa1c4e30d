//! Tests the Debian package on emulated Debian 12 machines, with their own kernel, systemd and firewalls.
//!
//! The program needs root, and the tools that the step `guests` of `.ci/run` installs.

/// Prints a line. A closed output must not end the run.
macro_rules! say {
    ($($text:tt)+) => {{
        use std::io::Write as _;
        let _written = writeln!(std::io::stdout(), $($text)+);
    }};
}

mod command;
mod emulator;
mod guest;
mod hub;
mod image;
mod lan;
mod sandbox;
mod scenarios;
mod trial;
mod wait;

use std::fs::{self, File};
use std::path::{self, Path, PathBuf};
use std::process::ExitCode;

use self::command::{Result, ensure};
use self::lan::Lan;
use self::sandbox::Stage;
use self::scenarios::{ALL, Scenario};
use self::trial::Trial;

const USAGE: &str = "usage: guests list
       guests run --package FILE.deb [--dir DIR] [SCENARIO...]

Without a name, all scenarios run. DIR keeps the image and the logs; the default is target/guests.";

/// The arguments of `guests run`.
struct Options {
    package: PathBuf,
    dir: PathBuf,
    scenarios: Vec<&'static Scenario>,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self> {
        let (mut package, mut dir, mut scenarios) = (None, "target/guests", Vec::new());
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--package" => package = arguments.next(),
                "--dir" => dir = arguments.next().ok_or(USAGE)?,
                name => {
                    let found = ALL.iter().find(|it| it.name == name);
                    scenarios.push(found.ok_or(format!("there is no scenario {name}\n{USAGE}"))?);
                }
            }
        }
        if scenarios.is_empty() {
            scenarios.extend(&ALL);
        }
        let package = path::absolute(package.ok_or(USAGE)?)?;
        ensure!(package.is_file(), "there is no file {}", package.display());
        Ok(Self { package, dir: path::absolute(dir)?, scenarios })
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let passed = match arguments.split_first() {
        Some((verb, [])) if verb == "list" => {
            ALL.iter().for_each(|it| say!("{:16}{}", it.name, it.about));
            Ok(true)
        }
        Some((verb, rest)) if verb == "run" => Options::parse(rest).and_then(|it| run(&it)),
        _ => Err(USAGE.into()),
    };
    passed.map(|passed| ExitCode::from(u8::from(!passed))).unwrap_or_else(|error| {
        say!("{error}");
        ExitCode::from(2)
    })
}

/// Returns whether all scenarios have passed.
fn run(options: &Options) -> Result<bool> {
    let (image, scratch) = (options.dir.join("image"), options.dir.join("scratch"));
    match Stage::current() {
        None => {
            fs::create_dir_all(&options.dir)?;
            let lock = File::create(options.dir.join("lock"))?;
            ensure!(lock.try_lock().is_ok(), "another run uses {}", options.dir.display());
            Ok(Stage::Image.run()? && Stage::Scenarios.run()?)
        }
        Some(Stage::Image) => {
            sandbox::end_with_caller(None);
            image::provide(&image).map(|()| true)
        }
        Some(Stage::Scenarios) => {
            sandbox::end_with_caller(Some(scratch.clone()));
            make_empty(&scratch)?;
            let passed = run_scenarios(options, &image, &scratch);
            fs::remove_dir_all(&scratch)?;
            passed
        }
    }
}

fn run_scenarios(options: &Options, image: &Path, scratch: &Path) -> Result<bool> {
    let lan = Lan::start(&scratch.join("lan"), image)?;
    lan.offer(&options.package, guest::PACKAGE)?;
    let mut failed = Vec::new();
    for Scenario { name, about, run } in &options.scenarios {
        say!("{name}: {about}");
        let logs = options.dir.join("logs").join(name);
        let trial = Trial::new(&lan, image, scratch.join(name), logs)?;
        trial.check("the scenario runs to its end", run(&trial));
        if !trial.finish()? {
            failed.push(*name);
        }
    }
    if !failed.is_empty() {
        say!("failed: {}", failed.join(" "));
    }
    Ok(failed.is_empty())
}

/// Creates a directory, without the files of an earlier run.
fn make_empty(dir: &Path) -> Result {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    Ok(fs::create_dir_all(dir)?)
}
