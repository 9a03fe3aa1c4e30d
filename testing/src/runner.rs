//! Runs the registered tests, with the options and the output of Rust's own runner. Output is not captured.

use std::fmt::Debug;
use std::process::ExitCode;

use clap::Parser;
use libtest_mimic::{Arguments, Completion, Failed, Trial};

use crate::Need;
use crate::selection::Selection;

/// A test, as `#[test]` registers it.
#[derive(Debug)]
pub struct Test {
    /// Crate, modules and function.
    pub path: &'static str,
    /// What the test needs.
    pub needs: &'static [Need],
    /// The test itself.
    pub run: fn() -> Result<(), String>,
}

inventory::collect!(Test);

/// What a test may return.
pub trait Outcome {
    /// Converts the result.
    ///
    /// # Errors
    /// The description of a failure.
    fn into_result(self) -> Result<(), String>;
}

impl Outcome for () {
    fn into_result(self) -> Result<(), String> {
        Ok(())
    }
}

impl<E: Debug> Outcome for Result<(), E> {
    fn into_result(self) -> Result<(), String> {
        self.map_err(|error| format!("{error:?}"))
    }
}

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    common: Arguments,
    /// Further filters. A test runs if any filter matches. `^` stands for the beginning of a name
    filters: Vec<String>,
}

/// The `main` of a test program.
///
/// # Errors
/// When `SWARM_TESTS` is invalid.
pub fn main() -> Result<ExitCode, String> {
    let Options { mut common, mut filters } = Options::parse();
    let selection = Selection::from_environment()?;
    let threads = || std::env::var("RUST_TEST_THREADS").ok()?.parse().ok();
    common.test_threads = common.test_threads.or_else(threads);
    filters.extend(common.filter.take());

    let matches = |name: &str, filter: &String| match filter.strip_prefix('^') {
        Some(beginning) => name.starts_with(beginning),
        None if common.exact => name == filter,
        None => name.contains(filter),
    };
    let mut tests: Vec<&Test> = inventory::iter::<Test>().collect();
    tests.retain(|test| filters.is_empty() || filters.iter().any(|it| matches(test.name(), it)));
    tests.sort_by_key(|test| test.path);

    let trials = tests.into_iter().map(|test| test.trial(selection, &common)).collect();
    Ok(libtest_mimic::run(&common, trials).exit_code())
}

impl Test {
    fn name(&self) -> &'static str {
        self.path.split_once("::").map_or(self.path, |(_crate, name)| name)
    }

    fn trial(&'static self, selection: Selection, options: &Arguments) -> Trial {
        let needs = Need::All(self.needs);
        let excuse = needs.excuse();
        let is_ignorable = excuse.is_some() || selection == Selection::Possible;
        let Some(missing) = excuse.or_else(|| needs.missing()) else {
            return Trial::test(self.name(), || self.run_on_own_thread());
        };

        let reason = format!("needs {missing}");
        // A test with the flag is listed as ignored, and fails if it is forced to run. The flag has no reason.
        if !is_ignorable || options.list || options.ignored || options.include_ignored {
            return Trial::test(self.name(), || Err(reason.into())).with_ignored_flag(is_ignorable);
        }
        Trial::ignorable_test(self.name(), || Ok(Completion::ignored_with(reason)))
    }

    /// A test may move its thread into a namespace, and a panic shows the thread's name.
    fn run_on_own_thread(&self) -> Result<(), Failed> {
        let thread = std::thread::Builder::new().name(self.name().to_owned()).spawn(self.run)?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)
    }
}
