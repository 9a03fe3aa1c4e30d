//! Which release a site's agent ends up with after replays, failures and silence.

use std::time::Duration;

use swarm_fleet::agent::{Action, Agent, Fault, Health, Now, Observation, Source};
use swarm_fleet::{FleetId, Order, ReleaseKind, SiteFacts, SiteRules, Target};

/// A release fails if its digest or the site's label is `bad`.
#[derive(Default)]
struct Site {
    agent: Agent,
    label: &'static str,
    is_cut: bool,
    seconds: u64,
    /// The number and the label of what is applied.
    applied: Option<(u64, String)>,
}

fn order(number: u64, digest: &str) -> Order {
    Order {
        number,
        digest: digest.into(),
        kind: ReleaseKind::Files,
        cleared: true,
        ..Order::default()
    }
}

impl Site {
    /// The release that is applied after ten minutes with this order.
    fn follow(&mut self, order: Order) -> Option<u64> {
        let id: FleetId = "default/pos".parse().unwrap();
        let (fleets, labels) =
            ([(id.clone(), order)].into(), [("x".into(), self.label.into())].into());
        self.agent.accept(Target { fleets, labels, ..Target::default() }, Source::Link).unwrap();
        for _ in 0..60 {
            self.seconds += 10;
            let now = Now {
                uptime: Duration::from_secs(self.seconds),
                wall: Default::default(),
                minute: 0,
            };
            for job in self.agent.step(&now, &SiteFacts::default()) {
                if !matches!(job.action, Action::Prepare | Action::Probe) {
                    let release = (job.release.order.number, job.release.labels["x"].clone());
                    self.applied = (job.action != Action::Remove).then_some(release);
                }
                let fails = self.is_cut && job.action == Action::Probe;
                self.agent.finished(
                    &job,
                    if fails { Err(Fault::Transient("cut".into())) } else { Ok(()) },
                );
            }
            let current = self.agent.state().fleets.get(&id).and_then(|it| it.current());
            let is_bad =
                current.is_some_and(|it| it.order.digest == "bad" || it.labels["x"] == "bad");
            let health = if is_bad { Health::Pending("exit 1".into()) } else { Health::Healthy };
            self.agent.observe(&id, Observation { health, drifted: false, room: [].into() });
        }
        self.applied.as_ref().map(|it| it.0)
    }
}

#[test]
fn a_ticket_permits_no_replay_and_a_removal_blocks_no_release() {
    let mut site = Site { agent: Agent::default().requiring_key(true), ..Site::default() };
    assert_eq!(site.follow(Order { kind: ReleaseKind::Removal, ..order(u64::MAX, "") }), None);
    for (number, ticket, expected) in [(8, 1, 8), (9, 2, 9), (8, 3, 9)] {
        assert_eq!(site.follow(Order { ticket, ..order(number, "") }), Some(expected));
    }
}

#[test]
fn silence_takes_no_proven_release_from_a_new_site() {
    for proven in [false, true] {
        let mut site = Site { is_cut: true, ..Site::default() };
        assert_eq!(site.follow(Order { proven, ..order(1, "") }).is_some(), proven);
    }
}

#[test]
fn a_first_release_that_still_soaks_is_restored() {
    let (mut site, rules) =
        (Site::default(), SiteRules { soak_ms: 86_400_000, ..SiteRules::default() });
    site.follow(Order { rules, ..order(1, "") });
    assert_eq!(site.follow(order(2, "bad")), Some(1));
}

#[test]
fn an_empty_site_takes_the_completed_release_unless_it_requires_a_key() {
    for (requires_key, expected) in [(false, Some(7)), (true, None)] {
        let mut site =
            Site { agent: Agent::default().requiring_key(requires_key), ..Site::default() };
        assert_eq!(site.follow(order(8, "bad")), None);
        assert_eq!(site.follow(Order { proven: true, ..order(7, "") }), expected);
    }
}

#[test]
fn labels_that_break_a_release_or_the_link_are_undone() {
    let mut site = Site::default();
    for (label, is_cut, expected) in
        [("a", false, "a"), ("bad", false, "a"), ("b", false, "b"), ("c", true, "b")]
    {
        (site.label, site.is_cut) = (label, is_cut);
        site.follow(order(1, ""));
        assert_eq!(site.applied, Some((1, expected.to_owned())));
        let message = site.agent.summary(SiteFacts::default()).fleets.remove(0).message;
        assert_eq!(message.contains("former labels"), label != expected, "{message}");
    }
}
