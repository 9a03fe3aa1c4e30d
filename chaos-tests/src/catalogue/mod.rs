//! The catalogue of faults on real clusters. Each scenario injects a fault into a cluster under load, runs checks,
//! and compares a measured figure with a target. Scenarios treat the binary as a black box. `docs/design/reliability.md`
//! explains how to run them.

mod abuse;
mod bit_flips;
mod disk;
mod distance;
mod finish;
mod images;
mod members;
mod network;
mod options;
mod other_coverage;
mod overlay;
mod power;
mod process;
mod report;
mod requirements;
mod services;
mod soak;
mod stage;
mod tasks;
mod time;
mod unattended;
mod verdict;
mod watch;

pub use options::Ask;
pub use other_coverage::Place;
pub use report::{Figure, Sheet, percentile};
pub use soak::soak;
pub use stage::Stage;
pub use verdict::{Off, Verdict, invalid, skipped};
pub use watch::{Led, Watch, Watched};

use anyhow::Result;
use futures::future::LocalBoxFuture;
use swarm_model::similar::by_similarity;
use swarm_testing::Need;

/// How a scenario is run.
#[derive(Debug, Clone, Copy)]
pub enum Run {
    /// On a real cluster.
    Real(fn(Ask) -> LocalBoxFuture<'static, Result<Sheet>>),
    /// The program `chaos` does not run the scenario. The listed tests cover the fault instead.
    Elsewhere(&'static [Place]),
}

/// An entry of the catalogue.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The number in the catalogue.
    pub number: u8,
    /// The name.
    pub name: &'static str,
    /// The fault.
    pub injects: &'static str,
    /// The target figure that the scenario must reach, in addition to passing the checks of every run.
    pub figure: &'static str,
    /// Requirements on the machine.
    pub needs: &'static [Need],
    /// How the scenario is run.
    pub run: Run,
}

/// The catalogue has to cover all scenario numbers from 1 up to this number.
pub const ASKED: u8 = 87;

/// All scenarios, sorted by number.
pub fn all() -> Vec<Scenario> {
    let parts: [&[Scenario]; 15] = [
        &network::ALL,
        &distance::ALL,
        &process::ALL,
        &tasks::ALL,
        &power::ALL,
        &disk::ALL,
        &bit_flips::ALL,
        &members::ALL,
        &time::ALL,
        &abuse::ALL,
        &other_coverage::ALL,
        &images::ALL,
        &overlay::ALL,
        &services::ALL,
        &unattended::ALL,
    ];
    let mut all = parts.concat();
    all.sort_by_key(|scenario| scenario.number);
    all
}

/// Runs a scenario.
pub async fn run(scenario: &Scenario, ask: Ask) -> (Verdict, Option<Sheet>) {
    let result = match scenario.run {
        Run::Elsewhere(places) => {
            Err(skipped(format!("tested by {}", other_coverage::told(places))))
        }
        Run::Real(run) => match requirements::check_all(scenario.needs, &ask) {
            Ok(()) => run(ask).await,
            Err(error) => Err(error),
        },
    };
    (Verdict::of(&result), result.ok())
}

/// The scenario with this name or number.
///
/// # Errors
/// When there is no such scenario. The message lists similar names.
pub fn find(name: &str) -> Result<Scenario> {
    let all = all();
    if let Some(found) = all.iter().find(|it| it.name == name || it.number.to_string() == name) {
        return Ok(*found);
    }
    let near = by_similarity(name, all.iter().map(|it| it.name));
    let near: Vec<_> = near.into_iter().take(3).collect();
    anyhow::bail!(
        "there is no scenario \"{name}\"; similar names: {}; see `chaos list`",
        near.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_unique() {
        let all = all();
        for (index, one) in all.iter().enumerate() {
            for other in &all[index + 1..] {
                assert_ne!(one.name, other.name);
                assert_ne!(one.number, other.number, "{} and {}", one.name, other.name);
            }
        }
    }

    #[test]
    fn every_requested_number_has_an_entry_with_a_figure() {
        let all = all();
        for number in 1..=ASKED {
            let entry = all.iter().find(|it| it.number == number);
            assert!(
                entry.is_some_and(|it| !it.figure.is_empty()),
                "scenario {number} needs an entry with a figure"
            );
        }
        assert!(all.iter().all(|it| it.number <= ASKED));
    }

    #[test]
    fn unknown_name_is_refused_with_similar_names() {
        assert_eq!(find("leader-killed").expect("the scenario exists").number, 17);
        assert_eq!(find("17").expect("the number exists").name, "leader-killed");
        let error = find("leader-kiled").expect_err("the name has a typo").to_string();
        assert!(error.contains("similar names: leader-killed"), "{error}");
        let error = find("paused").expect_err("it is only part of a name").to_string();
        assert!(error.contains("leader-paused"), "{error}");
    }
}
