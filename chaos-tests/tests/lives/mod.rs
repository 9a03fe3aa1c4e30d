//! Simulated lives of a site: the product decides, and a model of machines acts. See docs/design/lives.md.
//!
//! `SWARM_SIM_SEEDS=N` runs N seeds, beginning with `SWARM_SEED`.

mod backups;
mod chance;
mod feature;
mod leader;
mod ledger;
mod life;
mod mirrored;
mod restores;
mod setup;
mod worker;
mod world;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use self::feature::Coverage;
use self::ledger::Rule;
use self::world::{Mistake, World};

/// Default number of seeds, which suffices for all pairs of features.
const USUAL: u64 = 300;

fn seeds(usual: u64) -> Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("SWARM_SEED").unwrap_or(0);
    first..first + number("SWARM_SIM_SEEDS").unwrap_or(usual)
}

fn live(seed: u64, mistake: Option<Mistake>) -> World {
    let mut world = World::new(seed, mistake);
    if catch_unwind(AssertUnwindSafe(|| world.live())).is_err() {
        world.ledger.require(false, Rule::Panic);
    }
    world
}

#[test]
fn no_life_breaks_a_rule_and_each_pair_of_features_occurs() {
    let all = seeds(USUAL);
    let (first, seeds) = (all.start, all.end - all.start);
    let (mut coverage, mut failures) = (Coverage::default(), Vec::<(u64, Rule)>::new());
    for seed in all {
        let world = live(seed, None);
        coverage.add(&world.features);
        let Some(rule) = world.ledger.broken else { continue };
        if failures.iter().all(|(_, known)| *known != rule) {
            println!("SWARM_SEED={seed} SWARM_SIM_SEEDS=1 breaks {rule:?}:\n{}\n", world.story());
        }
        failures.push((seed, rule));
    }
    println!("{seeds} lives from seed {first}, {} violations\n{coverage}", failures.len());
    assert!(failures.is_empty(), "{failures:?}");
    let missing = coverage.missing();
    assert!(seeds < USUAL || missing.is_empty(), "these pairs never occurred: {missing:?}");
}

#[test]
fn each_planted_mistake_is_found() {
    let mut hidden = vec![
        (Mistake::NoFence, Rule::TwoWriters),
        (Mistake::NewestByClock, Rule::StaleStart),
        (Mistake::VolumesChosenSingly, Rule::TornStart),
        (Mistake::NoLastPass, Rule::StaleStart),
        (Mistake::NoInstall, Rule::EmptyStart),
        (Mistake::AncestorPruned, Rule::BadBackup),
        (Mistake::DivergedExpires, Rule::LostRows),
        (Mistake::EndlessPatience, Rule::NoRecovery),
    ];
    hidden.retain(|&(mistake, rule)| {
        let found = (0..1000).find(|seed| {
            live(*seed, Some(mistake)).ledger.broken == Some(rule)
                && live(*seed, None).ledger.broken.is_none()
        });
        println!("{mistake:?} breaks {rule:?} in seed {found:?}");
        found.is_none()
    });
    assert!(hidden.is_empty(), "no seed finds {hidden:?}");
}

#[test]
fn a_seed_repeats_its_life() {
    assert_eq!(live(1, None).story(), live(1, None).story());
}
