//! The simulated hub and links. A tick is a second with one batch. Every test checks the invariants here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_fleet::agent::{Action, Job, Source};
use swarm_fleet::ops::{self, Change};
use swarm_fleet::status::{self, RolloutState, RolloutStatus};
use swarm_fleet::{
    Error, FleetId, FleetSpec, Hub, Reconciler, Release, ReleaseKind, Reports, Serial, Site,
    SiteAdmission, SiteRules, Summary, Target, store,
};
use swarm_model::labels::Labels;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::record::{self, RecordEdit};
use swarm_model::units::Timestamp;

use super::machine::{Machine, is_bad};

pub(super) const WEEK: u64 = 7 * 24 * 3600;
pub(super) const THEN: Timestamp = Timestamp::from_millis(0);

/// A linear congruential generator with Knuth's constants.
#[derive(Default)]
pub(super) struct Dice(pub u64);

impl Dice {
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }
}

#[derive(Default)]
pub(super) struct Heard {
    pub online: BTreeSet<Name>,
    pub summaries: BTreeMap<Name, Summary>,
}

impl Reports for Heard {
    fn is_online(&self, site: &Name) -> bool {
        self.online.contains(site)
    }

    fn summary(&self, site: &Name) -> Option<&Summary> {
        self.summaries.get(site)
    }
}

#[derive(Default)]
pub(super) struct World {
    pub now: u64,
    pub hub: Hub,
    pub heard: Heard,
    pub leader: Reconciler,
    pub machines: BTreeMap<Name, Machine>,
    pub dice: Dice,
    /// The percentage of batches that are lost, and of jobs that a reboot interrupts.
    pub mishaps: usize,
    /// The sites that have applied each digest.
    pub reached: BTreeMap<String, BTreeSet<Name>>,
    outdated: BTreeSet<Name>,
    /// The removals that a user has confirmed.
    confirmed: BTreeSet<(FleetId, Name)>,
    /// The releases whose last wave has opened.
    opened: BTreeSet<(FleetId, u64)>,
    admitted: BTreeSet<(FleetId, u64, Name)>,
}

pub(super) fn name(index: usize) -> Name {
    format!("s{index:05}").parse().unwrap()
}

pub(super) fn pos() -> FleetId {
    "default/pos".parse().unwrap()
}

pub(super) fn labels(text: &str) -> Labels {
    text.split(' ')
        .filter_map(|it| it.split_once('='))
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

/// With a soak of 4 s and a timeout of 10 s.
pub(super) fn spec(sites: &str, waves: &str) -> FleetSpec {
    FleetSpec {
        sites: sites.parse().unwrap(),
        waves: waves.split(',').map(|wave| wave.parse().unwrap()).collect(),
        rules: SiteRules { soak_ms: 4000, timeout_ms: 10_000, ..SiteRules::default() },
        ..FleetSpec::default()
    }
}

impl World {
    pub(super) fn new(sites: usize) -> Self {
        let mut world = Self::default();
        for _ in 0..sites {
            world.join("kind=store", false);
        }
        world.run(1);
        world
    }

    /// All sites run the release `one`.
    pub(super) fn running(sites: usize) -> Self {
        let mut world = Self::new(sites);
        world.deploy("one", spec("kind==store", "1,50%"));
        world.run(25);
        assert_eq!(world.with("one"), sites);
        world
    }

    pub(super) fn join(&mut self, text: &str, by_files: bool) {
        let name = name(self.machines.len());
        let site = Site {
            labels: labels(text),
            admission: SiteAdmission::Approved,
            by_files,
            ..Site::default()
        };
        self.machines.entry(name.clone()).or_default().is_cut = by_files;
        assert!(self.commit(&[store::put(self.hub.records(), &Site::key(&name), &site)]));
    }

    pub(super) fn site(&mut self, index: usize) -> &mut Machine {
        let machine = self.machines.get_mut(&name(index)).unwrap();
        machine.is_idle = false;
        machine
    }

    pub(super) fn commit(&mut self, edits: &[RecordEdit]) -> bool {
        let serial = Serial { revision: self.hub.serial().revision + 1, ..self.hub.serial() };
        let mut records = self.hub.records().clone();
        if edits.is_empty() || record::apply(&mut records, edits, Version(serial.revision)).is_err()
        {
            return edits.is_empty();
        }
        let changed = self.hub.follow(&records, serial);
        for (id, fleet) in self.hub.fleets() {
            let digest = &self.hub.release(id, fleet.release).unwrap().digest;
            assert!(
                digest.is_empty() || self.hub.content(id, digest).is_some(),
                "content was pruned"
            );
            let has_passed = fleet.wave > 0 || fleet.completed == Some(fleet.release);
            assert!(!(has_passed && is_bad(digest)), "a bad release has passed a wave");
            if fleet.wave == fleet.spec.last_wave() {
                self.opened.insert((id.clone(), fleet.release));
            }
            for site in &changed.sites {
                self.admitted.extend(
                    self.hub.progress(id, site).map(|it| (id.clone(), it.number, site.clone())),
                );
            }
        }
        self.outdated.extend(if changed.all {
            self.machines.keys().cloned().collect()
        } else {
            changed.sites
        });
        true
    }

    /// Confirms and commits a user's change.
    pub(super) fn change(&mut self, ids: &[FleetId], change: Change) {
        for id in ids {
            self.confirmed.extend(change.emptied.iter().map(|site| (id.clone(), site.clone())));
        }
        assert!(self.commit(&change.edits));
    }

    pub(super) fn plan(
        &self,
        id: &FleetId,
        digest: &str,
        spec: FleetSpec,
    ) -> Result<Change, Error> {
        let kind =
            if *id == FleetId::upgrade() { ReleaseKind::Programs } else { ReleaseKind::Files };
        let release = Release { kind, digest: digest.to_owned(), spec, ..Release::default() };
        ops::deploy(&self.hub, &self.heard, id, release, vec![1].into(), false)
    }

    pub(super) fn deploy(&mut self, digest: &str, spec: FleetSpec) {
        self.change(&[pos()], self.plan(&pos(), digest, spec).unwrap());
    }

    pub(super) fn resume(&mut self, id: &FleetId) {
        self.change(&[], ops::resume(&self.hub, &self.heard, id, "", THEN).unwrap_or_default());
    }

    pub(super) fn remove(&mut self, id: &FleetId) {
        let change = ops::remove(&self.hub, &self.heard, id, None, "", THEN).unwrap_or_default();
        self.change(std::slice::from_ref(id), change);
    }

    pub(super) fn relabel(&mut self, index: usize, text: &str) {
        let ids: Vec<_> = self.hub.fleets().map(|(id, _)| id.clone()).collect();
        self.change(&ids, ops::relabel(&self.hub, &name(index), labels(text)).unwrap());
    }

    /// Ends all links, and starts a leader with these summaries.
    pub(super) fn restart(&mut self, summaries: BTreeMap<Name, Summary>) {
        (self.leader, self.heard) =
            (Reconciler::default(), Heard { summaries, ..Heard::default() });
        for machine in self.machines.values_mut() {
            machine.sent = None;
            machine.agent.disconnected();
        }
    }

    pub(super) fn restore(&mut self, backup: &Hub) {
        let epoch = self.hub.serial().epoch.next(self.dice.0 ^ (self.now << 20));
        self.hub.follow(backup.records(), Serial { epoch, ..backup.serial() });
        self.restart(BTreeMap::new());
    }

    /// Brings a site's receipt to the hub, and a new bundle to the site.
    pub(super) fn carry(&mut self, index: usize) -> Target {
        let receipt = self.site(index).summary();
        self.heard.summaries.insert(name(index), receipt);
        self.leader.touch(&name(index));
        let bundle = self.hub.bundle_target(&name(index)).unwrap();
        assert!(self.site(index).insert(bundle.clone()));
        bundle
    }

    pub(super) fn decide(&mut self) -> Vec<RecordEdit> {
        self.leader.reconcile(&self.hub, &self.heard, Duration::from_secs(self.now))
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += 1;
            let edits = self.decide();
            if self.dice.below(100) >= self.mishaps {
                assert!(self.commit(&edits));
            }
            let mut machines = std::mem::take(&mut self.machines);
            for (name, machine) in &mut machines {
                self.serve(name, machine);
            }
            self.machines = machines;
        }
    }

    fn serve(&mut self, name: &Name, machine: &mut Machine) {
        if machine.reaches_hub() {
            machine.is_idle &= machine.heard + 1 == self.now;
            machine.heard = self.now;
            if (self.outdated.remove(name) || machine.sent.is_none())
                && let Some(target) = self.hub.target(name)
                && !machine.sent.as_ref().is_some_and(|sent| sent.says_the_same(&target))
            {
                machine.agent.accept(target.clone(), Source::Link).unwrap();
                (machine.sent, machine.is_idle) = (Some(target), false);
            }
        } else if self.now > machine.heard + 2 {
            machine.sent = None;
            machine.agent.disconnected();
            if self.heard.online.remove(name) {
                self.leader.touch(name);
            }
        }
        if machine.is_idle {
            return;
        }
        for job in machine.work(self.now, &mut || self.dice.below(100) < self.mishaps) {
            self.check_start(name, job);
        }
        if machine.reaches_hub() && machine.sent.is_some() {
            let summary = machine.summary();
            if self.heard.online.insert(name.clone()) || self.heard.summary(name) != Some(&summary)
            {
                self.heard.summaries.insert(name.clone(), summary);
                self.leader.touch(name);
            }
        }
    }

    fn check_start(&mut self, name: &Name, Job { fleet, action, release, .. }: Job) {
        let order = release.order;
        if action == Action::Remove {
            assert!(
                self.confirmed.contains(&(fleet.clone(), name.clone())),
                "removed without a record: {name} {order:?}"
            );
        }
        let is_due = order.ticket != 0
            || self.opened.contains(&(fleet.clone(), order.number))
            || self.admitted.contains(&(fleet, order.number, name.clone()));
        assert!(is_due, "ahead of its wave: {name} {order:?}");
        self.reached.entry(order.digest).or_default().insert(name.clone());
    }

    /// How many sites have applied this release now.
    pub(super) fn with(&self, digest: &str) -> usize {
        let objects = self.machines.values().flat_map(|machine| machine.disk.objects.values());
        objects.filter(|(applied, _)| applied.order.digest == digest).count()
    }

    pub(super) fn status(&self) -> RolloutStatus {
        status::fleet(&self.hub, &self.heard, &pos()).unwrap()
    }

    pub(super) fn count(&self, state: RolloutState) -> usize {
        self.status().counts.get(&state).copied().unwrap_or(0)
    }

    /// The replicas of the service `api` that each site runs.
    pub(super) fn replicas(&self, id: &FleetId) -> Vec<u32> {
        let share =
            |machine: &Machine| machine.disk.objects.get(id)?.0.order.shares.get("api").copied();
        self.machines.values().map(|machine| share(machine).unwrap_or(0)).collect()
    }
}
