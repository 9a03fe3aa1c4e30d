//! The agent's loop: observes, lets the state machine decide, stores its state, and only then acts and reports.

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_fleet::agent::{Action, Agent, AgentState, Fault, Health, Job, Now, Observation, Source};
use swarm_fleet::{FleetId, ReleaseKind, SiteFacts, Stage, Summary, Target};
use swarm_model::access::hub::HubTerms;
use swarm_model::meta::Version;
use swarm_model::view::View;
use tokio::time::{Instant, sleep};

use super::applier::{Applier, Drift, Step};
use super::baseline::Baseline;
use super::control::Control;
use super::health::Monitor;
use super::jobs::Jobs;
use super::{admission, clock, facts, records, status};
use crate::error::Error;
use crate::federation::Federation;
use crate::link::Membership;

const PAUSE_APPLYING: Duration = Duration::from_millis(250);
const PAUSE_BUSY: Duration = Duration::from_secs(1);
const PAUSE_IDLE: Duration = Duration::from_secs(5);
const TENANTS_PERIOD: Duration = Duration::from_secs(30);

/// Runs the agent while the cluster is a site. New terms start it anew, so that it checks waiting releases again.
pub(crate) async fn run(fed: Federation, applier: Arc<dyn Applier>) {
    let (fed, applier, mut views) = (&fed, &*applier, fed.host().views());
    let version = |view: &View| view.records.get(HubTerms::KEY).map(|it| it.version);
    loop {
        let view = views.newest();
        let (before, site) = (version(&view), HubTerms::of(&view).zip(Membership::of(&view)));
        drop(view);
        let work = async {
            let Some((terms, membership)) = site else { return pending().await };
            let (site, fetching) = (membership.name.to_string(), Default::default());
            let jobs = Jobs { fed, applier, control: Control::default(), site, terms, fetching };
            tokio::join!(
                drive(&jobs).boxed(),
                jobs.control.run(fed).boxed(),
                status::serve(fed, &jobs.control).boxed()
            );
        };
        tokio::select! {
            biased;
            is_open = views.wait_for(|it| version(it) != before).map(|it| it.is_ok()) => if !is_open { return },
            () = work => {}
        }
    }
}

/// The site's state when a job has started.
struct Start {
    revision: u64,
    members: Option<BTreeMap<u128, Version>>,
}

enum Work {
    Job(Box<Job>, Start),
    Comparison(FleetId),
}

impl Work {
    fn job(&self) -> Option<&Job> {
        if let Self::Job(job, _) = self { Some(job) } else { None }
    }
}

struct Driver<'a> {
    jobs: &'a Jobs<'a>,
    agent: Agent,
    /// The record as it was last read or written. A difference is a hold or a bundle from another manager.
    stored: AgentState,
    version: Option<Version>,
    monitors: BTreeMap<FleetId, Monitor>,
    /// Polled only while the state is stored.
    work: Vec<(Work, BoxFuture<'a, Result<Drift, Fault>>)>,
    began: Instant,
    tenants_due: Instant,
    premises: crate::tenants::Premises,
    conflicts: Vec<String>,
    /// Why the newest target was not taken.
    refusal: Option<String>,
}

async fn drive(jobs: &Jobs<'_>) {
    let host = jobs.fed.host();
    // A new leader may not have applied the last changes of its predecessor yet.
    while host.backend().read_barrier().await.is_err() {
        sleep(PAUSE_APPLYING).await;
    }
    let (mut views, mut targets) = (host.views(), jobs.control.target.subscribe());
    targets.mark_changed();
    let (stored, began) = (records::load(&host.view()), Instant::now());
    let (agent, tenants_due) =
        (Agent::new(stored.clone()).requiring_key(jobs.terms.required_key.is_some()), began);
    let (version, monitors, work, conflicts, refusal) = Default::default();
    let mut driver = Driver {
        jobs,
        agent,
        stored,
        version,
        monitors,
        work,
        began,
        tenants_due,
        premises: Default::default(),
        conflicts,
        refusal,
    };
    loop {
        if let Err(error) = driver.turn().await {
            tracing::debug!(%error, "cannot store the state of the site's agent");
            // The cause may be a lost quorum, which the hub has to hear of.
            jobs.control.summary.send_modify(|last| {
                *last = last.take().map(|it| facts::with_problems(jobs.fed, &host.view(), it));
            });
            sleep(PAUSE_APPLYING).await;
            continue;
        }
        let is_applying = driver.stored.fleets.values().any(|it| it.stage == Stage::Applying);
        let pause = match (is_applying, driver.agent.is_busy()) {
            (true, _) => PAUSE_APPLYING,
            (false, true) => PAUSE_BUSY,
            (false, false) => PAUSE_IDLE,
        };
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = views.changed() => {}
            () = driver.finish_one() => {}
            Ok(()) = targets.changed() => match targets.borrow_and_update().as_deref() {
                Some(target) => driver.accept(target, Source::Link),
                None => driver.agent.disconnected(),
            },
        }
    }
}

impl Driver<'_> {
    fn accept(&mut self, target: &Target, source: Source) {
        self.tenants_due = self.began;
        self.refusal = admission::target(self.agent.state(), target).err();
        let mut target = target.clone();
        if self.refusal.is_some() {
            // Fleets that a target omits stay as they are, and revoked keys must still go.
            (target.fleets, target.exports, target.imports) = Default::default();
        }
        if admission::target(self.agent.state(), &target).is_ok()
            && let Err(error) = self.agent.accept(target, source)
        {
            self.refusal = Some(error.to_string());
        }
    }

    /// Takes over what others have written into the record.
    fn follow(&mut self, view: &View) {
        let version = view.records.get(AgentState::KEY).map(|it| it.version);
        if std::mem::replace(&mut self.version, version) != version {
            let stored = records::load(view);
            if stored.hold != self.stored.hold {
                self.agent.hold(stored.hold);
            }
            if stored.source == Source::Bundle
                && (&stored.target, stored.source) != (&self.stored.target, self.stored.source)
            {
                self.accept(&stored.target, Source::Bundle);
            }
            self.stored = stored;
        }
    }

    async fn turn(&mut self) -> Result<(), Error> {
        let (jobs, host) = (self.jobs, self.jobs.fed.host());
        let (view, wall) = (host.view(), host.now());
        let now = Now { uptime: self.began.elapsed(), wall, minute: clock::minute(wall) };
        let facts = facts::of(&view);
        self.follow(&view);
        self.agent.note_adoptions(&|id| records::is_adopted(&view, id));
        if crate::link::dialer::is_turned_away(jobs.fed) {
            self.agent.turned_away();
        }
        self.observe(&view, &facts, &now);
        for job in self.agent.step(&now, &facts) {
            let is_new = self
                .agent
                .state()
                .fleets
                .get(&job.fleet)
                .is_some_and(|it| it.stage == Stage::Applying);
            let members = records::home(&view, &job.fleet).map(|it| it.watched(&view));
            let work =
                Work::Job(Box::new(job.clone()), Start { revision: view.revision.0, members });
            self.work.push((
                work,
                async move { jobs.run(&job, is_new).await.map(|()| Drift::None) }.boxed(),
            ));
        }
        self.work.retain(|(work, _)| !matches!(work, Work::Job(job, _) if !self.agent.wants(job)));
        let state = self.agent.state().clone();
        if state != self.stored {
            let running: Vec<&Job> = self.work.iter().filter_map(|(it, _)| it.job()).collect();
            let edits = [records::save(&view, &state), records::prune(&view, &state, &running)];
            jobs.fed.edit(edits.concat()).await?;
            for (fleet, it) in &state.fleets {
                if self.stored.fleets.get(fleet).map(|it| it.stage) != Some(it.stage) {
                    let (release, error) = (it.attempt.order.number, it.failure.as_deref());
                    tracing::info!(%fleet, release, stage = ?it.stage, error, "a release has reached a stage");
                }
            }
            self.stored = state;
        }
        if let Some(tenancy) = &self.stored.target.tenancy
            && (self.premises.advance(&host.view(), self.stored.hold.is_some())
                || Instant::now() >= self.tenants_due)
        {
            self.conflicts =
                crate::tenants::follow(host, tenancy, self.stored.hold.is_some()).boxed().await;
            self.tenants_due = Instant::now() + TENANTS_PERIOD;
        }
        let notes = self
            .refusal
            .iter()
            .chain(&self.conflicts)
            .cloned()
            .chain(self.stored.losses())
            .collect();
        let mut summary = Summary { notes, ..self.agent.summary(facts) };
        for report in summary.fleets.iter_mut().filter(|it| it.drifted && it.message.is_empty()) {
            if let Some(Drift::Changed(what)) = self.monitors.get(&report.fleet).map(|it| &it.drift)
            {
                report.message.clone_from(what);
            }
        }
        jobs.control.summary.send_replace(Some(facts::with_problems(jobs.fed, &view, summary)));
        Ok(())
    }

    fn observe(&mut self, view: &View, facts: &SiteFacts, now: &Now) {
        for (id, fleet) in self.agent.state().fleets.clone() {
            let Some(release) = fleet.current().cloned() else { continue };
            let changes =
                |it: &Job| it.fleet == id && !matches!(it.action, Action::Prepare | Action::Probe);
            if self.work.iter().any(|(it, _)| matches!(it, Work::Job(job, _) if changes(job))) {
                continue;
            }
            if release.order.kind == ReleaseKind::Programs {
                // A node that was down has been skipped, and still has its old version.
                let lost = view.nodes.values().filter(|it| {
                    it.status.reachability != swarm_model::node::Reachability::Ready
                        && it.description.version == env!("CARGO_PKG_VERSION")
                });
                let health = match lost.count() {
                    0 => Health::Healthy,
                    count => {
                        Health::Pending(format!("{count} of {} nodes are not ready", facts.nodes))
                    }
                };
                self.agent
                    .observe(&id, Observation { health, drifted: false, room: BTreeMap::new() });
            }
            let Some(home) = records::home(view, &id) else { continue };
            let (jobs, monitor) = (self.jobs, self.monitors.entry(id.clone()).or_default());
            monitor.trial.take_if(|_| {
                fleet.fallback.is_none() && !matches!(fleet.stage, Stage::Applying | Stage::Soaking)
            });
            let (seen, members) = (
                monitor.observe(
                    view,
                    (&home, &Baseline::of(view, &id)),
                    &release.order.shares,
                    now,
                ),
                Some(home.watched(view)),
            );
            // Tasks that start after a local change must not fail the soak. The comparison tells the cause.
            let is_known = monitor.compared == members
                && !self.work.iter().any(|(it, _)| matches!(it, Work::Comparison(it) if *it == id));
            if is_known
                || fleet.stage != Stage::Soaking
                || !matches!(seen.health, Health::Pending(_))
            {
                self.agent.observe(&id, seen);
            }
            // One comparison at a time leaves the planner to the site's users.
            let is_free = !self.work.iter().any(|(it, _)| matches!(it, Work::Comparison(_)));
            if is_free && fleet.stage != Stage::Applying && monitor.compared != members {
                monitor.compared = members;
                let work = Work::Comparison(id.clone());
                let compare = async move {
                    let drift = jobs.perform(&id, &release, Step::Compare).await;
                    if matches!(drift, Err(Fault::Transient(_))) {
                        sleep(PAUSE_IDLE).await;
                    }
                    drift
                };
                self.work.push((work, compare.boxed()));
            }
        }
    }

    /// Waits for one piece of work, and takes its result. Cancel safe.
    async fn finish_one(&mut self) {
        let first = poll_fn(|context| {
            let mut polls = self
                .work
                .iter_mut()
                .enumerate()
                .map(|(at, (_, it))| it.poll_unpin(context).map(|it| (at, it)));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let (at, result) = first.await;
        match self.work.remove(at).0 {
            Work::Comparison(id) => {
                let monitor = self.monitors.entry(id).or_default();
                match result {
                    Ok(drift) => monitor.drift = drift,
                    Err(Fault::Permanent(why)) => monitor.drift = Drift::Changed(why),
                    Err(Fault::Transient(_)) => monitor.compared = None,
                }
            }
            Work::Job(job, start) => {
                if result.is_ok() && !matches!(job.action, Action::Prepare | Action::Probe) {
                    self.work
                        .retain(|(it, _)| !matches!(it, Work::Comparison(id) if *id == job.fleet));
                    self.monitors.remove(&job.fleet);
                    let (view, monitor) = (
                        self.jobs.fed.host().view(),
                        self.monitors.entry(job.fleet.clone()).or_default(),
                    );
                    monitor.trial = Some(start.revision);
                    // A difference that an apply leaves as it is would otherwise be corrected for ever.
                    let members = records::home(&view, &job.fleet).map(|it| it.watched(&view));
                    monitor.compared = members
                        .filter(|all| !all.is_empty() && start.members.as_ref() == Some(all));
                }
                self.agent.finished(&job, result.map(drop));
            }
        }
    }
}
