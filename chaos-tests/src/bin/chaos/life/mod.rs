//! `chaos life`: draws a site, and the commands and faults of its life. Real daemons live it while a client writes
//! numbered rows. `ledger`, `recovery`, `pager` and `audit` have the rules.

mod audit;
mod bucket;
mod coverage;
mod database;
mod faults;
mod feature;
mod hub;
mod ledger;
mod machine;
mod pager;
mod plan;
mod recovery;
mod setup;
mod shrink;
mod steps;
mod world;

use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::{Result, ensure};
use futures::StreamExt as _;
use swarm_chaos::catalogue::Verdict;
use swarm_testing::Need;
use swarm_testing::needs::{CURL, FAKETIME, POWER_CUTS, RESTIC, SITE};

use self::coverage::{Coverage, Features};
use self::feature::{Action, Property};
use self::ledger::Rule;
use self::plan::Plan;
use self::world::World;

const NEEDS: Need = Need::All(&[SITE, POWER_CUTS, FAKETIME, RESTIC, CURL]);

#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) lives: NonZeroUsize,
    pub(crate) steps: NonZeroUsize,
    pub(crate) jobs: NonZeroUsize,
    /// The most lives that are spent on shrinking one failure.
    pub(crate) shrink: usize,
    pub(crate) without: Vec<String>,
    pub(crate) plan: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        let one = NonZeroUsize::MIN;
        Self {
            lives: one,
            steps: one.saturating_add(29),
            jobs: one,
            shrink: 20,
            without: Vec::new(),
            plan: None,
        }
    }
}

/// The lives to run, each with its seed.
#[derive(Debug)]
pub(crate) struct Lives<'a> {
    options: &'a Options,
    plans: Vec<(u64, Plan)>,
}

#[derive(Debug)]
struct Outcome {
    /// An error without a rule says nothing about the product.
    result: Result<()>,
    /// The plan up to the last step that was begun.
    lived: Plan,
    features: Features,
    transcript: String,
}

impl<'a> Lives<'a> {
    pub(crate) fn draw(options: &'a Options, first_seed: u64) -> Result<Self> {
        for name in &options.without {
            if let (Err(properties), Err(actions)) =
                (name.parse::<Property>(), name.parse::<Action>())
            {
                anyhow::bail!("--without: {properties}\n{actions}");
            }
        }
        ensure!(options.plan.is_none() || options.without.is_empty(), "--plan excludes --without");
        let plans =
            (first_seed..=u64::MAX).take(options.lives.get()).map(|seed| match &options.plan {
                Some(text) => Ok((seed, text.parse()?)),
                None => Ok((seed, Plan::draw(seed, options.steps.get(), &options.without)?)),
            });
        Ok(Self { options, plans: plans.collect::<Result<_>>()? })
    }

    /// Writes the transcripts and the daemons' logs into `out`.
    pub(crate) async fn run(&self, out: &Path) -> Vec<Verdict> {
        let has_s3 = self.plans.iter().any(|(_, plan)| plan.has(Property::ToS3));
        if let Some(missing) = NEEDS.missing().or(bucket::NEED.missing().filter(|_| has_s3)) {
            let verdict = Verdict::Skipped(format!("needs {missing}"));
            println!("{verdict}");
            return vec![verdict];
        }
        let lives =
            futures::stream::iter(&self.plans).map(|(seed, plan)| self.judge(*seed, plan, out));
        let ends: Vec<_> = lives.buffer_unordered(self.options.jobs.get()).collect().await;

        if self.options.plan.is_none() && ends.len() > 1 {
            let mut coverage = Coverage::new(self.options.steps.get(), &self.options.without);
            ends.iter().for_each(|(_, features)| coverage.add(features));
            println!("{coverage}");
        }
        let passed = ends.iter().filter(|(verdict, _)| *verdict == Verdict::Passed).count();
        println!("{passed} of {} lives have passed", ends.len());
        ends.into_iter().map(|(verdict, _)| verdict).collect()
    }

    async fn judge(&self, seed: u64, plan: &Plan, out: &Path) -> (Verdict, Features) {
        println!("== life {seed}: {plan}");
        let out = out.join(format!("life-{seed}"));
        let mut outcome = live(plan, &out).await;
        let features = std::mem::take(&mut outcome.features);
        if let Some(rule) = outcome.rule() {
            println!(
                "life {seed} breaks the rule {rule:?} within {} steps",
                outcome.lived.steps.len()
            );
            shrink::shrink(outcome.lived.clone(), self.options.shrink, async |smaller| {
                let next = live(smaller, &out.join("shrinking")).await;
                let fails = next.rule() == Some(rule);
                if fails {
                    outcome = next;
                }
                fails
            })
            .await;
        }

        let verdict = match &outcome.result {
            Ok(()) => Verdict::Passed,
            Err(error) if outcome.rule().is_some() => Verdict::Violated(format!("{error:#}")),
            Err(error) => Verdict::Invalid(format!("{error:#}")),
        };
        if verdict != Verdict::Passed {
            println!("{}\nrepeat with: chaos life --plan {}", outcome.transcript, outcome.lived);
        }
        println!("-- life {seed}: {verdict}");
        (verdict, features)
    }
}

impl Outcome {
    fn rule(&self) -> Option<Rule> {
        self.result.as_ref().err().and_then(Rule::of)
    }
}

/// Each life has a thread, because booting a machine or cutting its power blocks. Dropping the future ends the life.
async fn live(plan: &Plan, out: &Path) -> Outcome {
    let (plan, out, runtime) = (plan.clone(), out.to_owned(), tokio::runtime::Handle::current());
    let (mut end, ended) = tokio::sync::oneshot::channel();
    tokio::task::spawn_blocking(move || {
        runtime.block_on(async {
            tokio::select! {
                outcome = live_here(&plan, &out) => drop(end.send(outcome)),
                () = end.closed() => {}
            }
        });
    });
    ended.await.expect("the life has not panicked")
}

async fn live_here(plan: &Plan, out: &Path) -> Outcome {
    let mut lived = Plan { steps: Vec::new(), ..plan.clone() };
    let mut world = match World::new(plan.clone()).await {
        Ok(world) => world,
        Err(error) => {
            return Outcome {
                result: Err(error),
                lived,
                features: Features::new(),
                transcript: String::new(),
            };
        }
    };
    let result = Box::pin(async {
        world.set_up().await?;
        for step in &plan.steps {
            lived.steps.push(*step);
            world.take(*step).await?;
        }
        world.note("# end");
        world.heal().await?;
        world.await_ends(0).await?;
        world.audit().await
    });
    let result = result.await.and(keep_logs(&world, out));
    Outcome {
        result,
        lived,
        features: world.features.clone(),
        transcript: world.transcript.join("\n"),
    }
}

fn keep_logs(world: &World, out: &Path) -> Result<()> {
    fs::create_dir_all(out)?;
    for machine in &world.machines {
        let log =
            machine.path(machine.data_dir.join("daemon.log")).and_then(|it| Ok(fs::read(it)?));
        fs::write(out.join(format!("{}.log", machine.name)), log.unwrap_or_default())?;
    }
    Ok(fs::write(out.join("transcript"), world.transcript.join("\n") + "\n")?)
}
