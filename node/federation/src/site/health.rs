//! Judges the services of a fleet, by the rules with which `swarm apply` waits for them.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_control::progress::{Ending, Expect, Phase, Seen, progress};
use swarm_fleet::FleetReport;
use swarm_fleet::agent::{Health, Now, Observation};
use swarm_model::id::ServiceId;
use swarm_model::meta::Version;
use swarm_model::node::{Availability, Reachability};
use swarm_model::service::Service;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::update::UpdateKind;
use swarm_model::view::View;

use super::applier::{Drift, Home};
use super::baseline::{Baseline, RECENT};
use super::facts::count;

/// How long the tasks of a new release must run before its soak begins.
const MONITOR: Duration = Duration::from_secs(2);

/// After its soak, a service is not healthy for this long after a crash. A wave must not open between two crashes.
const UNSTEADY: Duration = Duration::from_secs(10);

/// What the agent has seen of a fleet since it last changed the fleet's objects.
#[derive(Default)]
pub(super) struct Monitor {
    /// The revision before the release that is on trial.
    pub(super) trial: Option<u64>,
    pub(super) drift: Drift,
    /// The members of the last comparison. Only a change of theirs needs another one.
    pub(super) compared: Option<BTreeMap<u128, Version>>,
    services: BTreeMap<(ServiceId, Version), Watched>,
}

#[derive(Default)]
struct Watched {
    seen: Seen,
    /// The restarts in place, which may begin and end between two looks.
    restarts: Option<u64>,
    /// The end of the last failed task, at the last look.
    crashed: Option<Option<swarm_model::units::Timestamp>>,
    unsteady_until: Duration,
    healthy_since: Option<Duration>,
    /// The release under which it has been healthy for so long that an earlier failure excuses no new one.
    recovered_in: Option<u64>,
}

impl Monitor {
    pub(super) fn observe(
        &mut self,
        view: &View,
        (home, baseline): (&Home, &Baseline),
        shares: &BTreeMap<String, u32>,
        now: &Now,
    ) -> Observation {
        let mut health = match &self.drift {
            Drift::Missing(name) => {
                Health::Pending(format!("service {name} was removed on the site"))
            }
            Drift::None | Drift::Changed(_) | Drift::Ending => Health::Healthy,
        };
        let (mut room, mut before) = (BTreeMap::new(), std::mem::take(&mut self.services));
        for service in home.services(view) {
            let key = (service.id, service.template_version);
            let watched =
                self.services.entry(key).or_insert(before.remove(&key).unwrap_or_default());
            let name = home.declared(service.spec.name.as_str(), &service.spec.owner);
            let active = view.tasks_of(service.id).filter(|it| it.is_active() && it.node.is_none());
            let unplaced = count(active.filter(|it| {
                it.status.state == ObservedState::Pending && !it.status.error.is_empty()
            }));
            // A replica with a volume would start empty on another site.
            let may_move = unplaced > 0
                && service.template.runtime.program().volumes().all(|it| it.name.is_empty());
            let fit = shares.get(name).filter(|_| may_move).map(|it| it.saturating_sub(unplaced));
            room.extend(fit.filter(|_| is_whole(view)).map(|fit| (name.to_owned(), fit)));
            let own = watched.judge(view, service, self.trial, fit, now);
            let since = watched.healthy_since.unwrap_or(now.uptime);
            if now.uptime >= since + RECENT {
                watched.recovered_in = Some(baseline.release);
            }
            watched.healthy_since = (own == Health::Healthy).then_some(since);
            let own = match own {
                Health::Pending(why) | Health::Failed(why)
                    if watched.recovered_in != Some(baseline.release)
                        && baseline.excuses(service) =>
                {
                    Health::AsBefore(why)
                }
                own => own,
            };
            if gravity(&own) > gravity(&health) {
                health = own;
            }
        }
        // A release does not answer for a lost node.
        if health == Health::Healthy
            && let Some(why) = home.services(view).find_map(|it| lost_task(view, it))
        {
            health = Health::AsBefore(why);
        }
        Observation { health, drifted: self.drift != Drift::None, room }
    }
}

/// Names a node that is down, if `service` lacks a task that last ran there. Its last report still says *running*.
fn lost_task(view: &View, service: &Service) -> Option<String> {
    let wanted = view.tasks_of(service.id).filter(|it| it.desired <= DesiredState::Running);
    let mut nodes = wanted.filter(|it| it.status.runs()).filter_map(|it| view.nodes.get(&it.node?));
    let down = nodes.find(|it| it.status.reachability == Reachability::Down)?;
    let (counts, node) = (swarm_control::counts(view, service), &down.description.hostname);
    (counts.running < counts.desired && !service.spec.mode.is_job()).then(|| {
        format!("a task of {} is on node {node}{}", service.spec.name, FleetReport::NODE_IS_DOWN)
    })
}

fn gravity(health: &Health) -> u8 {
    match health {
        Health::Healthy => 0,
        Health::AsBefore(_) => 1,
        Health::Pending(_) => 2,
        Health::Failed(_) => 3,
    }
}

/// Whether all nodes take tasks. The hub remembers a lack of room, so a reboot or drain must not count as one.
fn is_whole(view: &View) -> bool {
    view.nodes.values().all(|it| {
        it.status.reachability == Reachability::Ready
            && it.spec.availability == Availability::Active
    })
}

/// A message without its advice, which is for a service that is managed by hand.
fn short(text: &str) -> String {
    ["; ", " (its output"]
        .iter()
        .fold(text, |text, end| text.split(end).next().unwrap_or(text))
        .to_owned()
}

impl Watched {
    /// `fit` is the number of replicas that suffices, if a share has no room.
    fn judge(
        &mut self,
        view: &View,
        service: &Service,
        trial: Option<u64>,
        fit: Option<u32>,
        now: &Now,
    ) -> Health {
        let (name, is_job) = (&service.spec.name, service.spec.mode.is_job());
        let rollback = service.update.as_ref().filter(|it| it.kind == UpdateKind::Rollback);
        let expect = Expect {
            since: (!is_job).then_some(Version(0)),
            // A rollback counts only against the release that has caused it.
            back: rollback.is_some_and(|it| trial.is_none_or(|start| it.id.0 <= start)),
            monitor: trial.map_or(Duration::ZERO, |_| MONITOR),
        };
        self.seen.elapsed = now.uptime;
        let found = progress(view, service, expect, &mut self.seen, now.wall);
        let active = || view.tasks_of(service.id).filter(|it| it.is_active());
        let restarts =
            active().filter_map(|it| it.status.restarts).map(|it| u64::from(it.count)).sum();
        if self.restarts.replace(restarts).is_some_and(|before| before < restarts) {
            self.unsteady_until = now.uptime + trial.map_or(UNSTEADY, |_| MONITOR);
        }
        let crashed = view.tasks_of(service.id).filter(|it| {
            it.template_version == service.template_version && it.status.failed_by_program()
        });
        let crashed = crashed.map(|it| it.status.since).max();
        if self.crashed.replace(crashed).is_some_and(|before| before < crashed) && trial.is_none() {
            self.unsteady_until = now.uptime + UNSTEADY;
        }

        let (message, reason) =
            (short(&found.message), found.reasons.first().map(|it| short(&it.text)));
        let why = reason
            .filter(|it| !message.contains(it))
            .map_or(message.clone(), |it| format!("{message}: {it}"));
        let is_scaling =
            service.spec.autoscale.is_some() && found.ready > 0 && found.reasons.is_empty();
        match found.phase {
            Phase::Ended(Ending::Replaced) => {
                self.seen = Seen::default();
                Health::Pending(why)
            }
            Phase::Ended(ending) if !ending.is_success() => Health::Failed(why),
            Phase::RollingBack if !expect.back => Health::Failed(why),
            _ if now.uptime < self.unsteady_until && !is_job => {
                Health::Pending(format!("a task of {name} has restarted"))
            }
            Phase::Starting if is_scaling || fit.is_some_and(|fit| found.ready >= fit) => {
                Health::Healthy
            }
            Phase::Starting if found.ready == found.desired && found.reasons.is_empty() => {
                let own = view
                    .tasks_of(service.id)
                    .filter(|it| it.template_version == service.template_version);
                let failed =
                    own.filter(|it| it.status.failed_by_program()).max_by_key(|it| it.status.since);
                Health::Pending(
                    failed.map_or(why, |it| {
                        format!("a task of {name} has failed: {}", it.status.error)
                    }),
                )
            }
            Phase::Ended(_)
                if !is_job && active().any(|it| it.status.runs() && !it.status.is_ready()) =>
            {
                Health::Pending(format!("a task of {name} is not ready"))
            }
            Phase::Ended(_) => Health::Healthy,
            Phase::Starting
            | Phase::Updating
            | Phase::RollingBack
            | Phase::Running
            | Phase::Draining => Health::Pending(why),
        }
    }
}
