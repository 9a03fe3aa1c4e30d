//! Which messages a cluster sends, with the default settings and hours of virtual time.

mod causes;
mod formats;
mod promises;
mod site;
mod sites;
mod tenants;

use site::{NODE, Site, service};
use swarm_alerts::{Disk, MachineFacts, machine_problems};
use swarm_model::alert::{
    AlertEdit, AlertRule, AlertRuleSpec, AlertSilence, AlertStep, AlertTarget, Alerts, HOUR,
};
use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::Reachability::{Down, Ready};
use swarm_model::node::{Availability, NodeSpec};
use swarm_model::restart::RestartCondition;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::update::{FailureAction, Order};

const NOTHING: [&str; 0] = [];
const OFF: Option<AlertRuleSpec> =
    Some(AlertRuleSpec { enabled: Some(false), for_ms: None, threshold: None });

/// A service whose first failure is final.
fn fragile(name: &str) -> ServiceSpec {
    let mut spec = service(name, 1, "bad");
    spec.task_template.restart_policy.condition = RestartCondition::None;
    spec
}

#[test]
fn a_node_with_30_tasks_dies_and_one_message_is_sent() {
    let mut site = Site::new(1);
    for number in 0..30 {
        site.create(service(&format!("s{number}"), 1, "good"));
    }
    assert!(!site.run(30));
    site.set(NODE, Down);
    site.run(140);
    assert_eq!((site.problems.len(), site.told().len()), (31, 0));
    site.run(900);
    assert_eq!(site.told(), ["node-down n1"]);
    assert!(site.messages()[0].alerts[0].problem.cause.contains("s28, s29"));
    site.set(NODE, Ready);
    site.run(400);
    assert_eq!(site.told(), ["node-down n1", "-node-down n1"]);

    site.edit(AlertEdit::Rule(None, AlertRule::NodeDown, OFF));
    site.set(NODE, Down);
    site.run(120);
    assert_eq!(site.messages()[2].alerts.len(), 30, "nothing absorbs them now");
}

#[test]
fn a_service_flaps_for_an_hour_and_two_messages_are_sent() {
    for (program, life, replicas) in
        [("bad", 0, 1), ("bad", 20, 3), ("bad", 100, 1), ("oom", 0, 2), ("oom", 400, 1)]
    {
        let mut site = Site::new(2);
        site.life = life;
        site.create(service("web", replicas, program));
        site.run(1800);
        site.change_leader();
        site.run(1800);
        site.life = u64::MAX;
        site.run(900);
        let rule = if program == "oom" { "out-of-memory" } else { "restarts" };
        assert_eq!(site.told(), [format!("{rule} web"), format!("-{rule} web")], "{life}");
        assert_eq!(site.messages()[0].alerts[0].problem.exit_code, Some(3));
        assert!(site.view().alerts.open.is_empty() && site.problems.is_empty());
    }
}

#[test]
fn a_new_leader_neither_loses_nor_repeats_a_message() {
    for moment in (0..180).step_by(5) {
        let mut site = Site::new(1);
        site.set(NODE, Down);
        site.run(moment);
        site.change_leader();
        site.run(300);
        assert_eq!(site.told(), ["node-down n1"], "{moment}");
        let stale = AlertEdit::Step(AlertStep::default());
        assert!(Alerts::clone(&site.view().alerts).apply(&stale, site.now(), |_| true).is_err());
    }
}

#[test]
fn a_healthy_start_update_or_drain_is_no_problem() {
    let mut site = Site::new(2);
    site.start = 200;
    let version = |program| {
        let mut spec = service("web", 2, program);
        (spec.update.order, spec.update.parallelism) = (Some(Order::StopFirst), 2);
        spec
    };
    let id = site.create(version("one"));
    assert!(!site.run(300), "start");
    site.update(id, version("two"));
    assert!(!site.run(600), "update");
    let spec =
        NodeSpec { availability: Availability::Drain, ..site.view().nodes[&NODE].spec.clone() };
    site.apply(Op::UpdateNode { id: NODE, version: None, spec, drain_deadline: None });
    assert!(!site.run(600), "drain");
    site.set(NODE, Down);
    assert!(!site.run(600), "a drained node is turned off");
    assert_eq!(site.view().alerts.steps, 0);

    site.start = u64::MAX;
    site.create(service("stuck", 1, "good"));
    site.run(420);
    assert_eq!(site.told(), ["service-down stuck"]);
}

#[test]
fn a_site_starts_after_a_power_cut_without_a_message() {
    let mut site = Site::new(2);
    site.life = u64::MAX;
    site.create(service("web", 6, "bad"));
    site.run(60);
    site.set(NODE, Down);
    site.skip(HOUR);
    site.change_leader();
    // The programs fail until their database is back.
    site.life = 0;
    assert!(site.run(40));
    site.life = u64::MAX;
    site.run(50);
    site.set(NODE, Ready);
    site.run(900);
    // All programs end once, and need minutes to start.
    site.life = 0;
    assert!(site.run(5));
    (site.life, site.start) = (u64::MAX, 200);
    site.run(600);
    assert_eq!(site.told(), NOTHING);
}

#[test]
fn failed_updates_and_jobs_fire_and_absorb_their_dependents() {
    let mut site = Site::new(1);
    let id = site.create(service("web", 2, "good"));
    site.run(60);
    let mut bad = service("web", 2, "bad");
    (bad.update.failure_action, bad.update.monitor_ms) = (Some(FailureAction::Rollback), 30_000);
    site.update(id, bad);
    site.run(300);
    let mode = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 1 };
    site.create(ServiceSpec { mode, ..fragile("migrate") });
    site.create(ServiceSpec {
        depends_on: vec!["migrate".parse().unwrap()],
        ..service("app", 1, "good")
    });
    site.run(4000);
    assert_eq!(site.told(), ["update-failed web", "job-failed migrate", "-update-failed web"]);
    assert_eq!(site.problems.len(), 2);
}

#[test]
fn a_degraded_service_is_told_again_when_it_goes_down_and_then_daily() {
    let mut site = Site::new(1);
    let mut spec = ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..fragile("web") };
    spec.task_template.placement.max_replicas_per_node = 1;
    site.life = 600;
    site.create(spec);
    site.run(300);
    assert_eq!(site.told(), NOTHING);
    site.run(1200);
    assert_eq!(site.told(), ["service-degraded web", "service-down web"]);
    for told in [2, 3, 3, 4] {
        site.skip(HOUR * 12);
        site.run(60);
        assert_eq!(site.told().len(), told);
    }
}

#[test]
fn silences_and_settings_of_a_service_affect_only_that_service() {
    let mut site = Site::new(1);
    let [_, silenced, patient] = ["a", "b", "c"].map(|name| site.create(fragile(name)));
    let (target, until) = (AlertTarget::Service(silenced), site.now().after(HOUR / 6));
    site.edit(AlertEdit::Silence(AlertSilence {
        target,
        rule: None,
        until,
        comment: String::new(),
        by: String::new(),
    }));
    let spec = AlertRuleSpec { for_ms: Some(900_000), ..AlertRuleSpec::default() };
    site.edit(AlertEdit::Rule(Some(patient), AlertRule::ServiceDown, Some(spec)));
    site.run(590);
    assert_eq!(site.told(), ["service-down a"]);
    site.run(400);
    assert_eq!(site.told(), ["service-down a", "service-down b", "service-down c"]);
    site.apply(Op::RemoveService { id: patient });
    site.run(400);
    assert!(site.view().alerts.rules.is_empty() && site.view().alerts.silences.is_empty());
}

#[test]
fn beyond_ten_messages_come_digests_but_a_dead_node_does_not_wait() {
    let mut site = Site::new(2);
    for number in 0..30 {
        site.create(fragile(&format!("s{number}")));
        site.run(60);
    }
    site.set(NodeId::from_raw(2), Down);
    site.run(170);
    let digests: Vec<_> = site.messages().iter().map(|it| it.is_digest).collect();
    assert_eq!(digests, [&[false; 10][..], &[true; 2]].concat());
    assert_eq!(site.messages().iter().map(|it| it.alerts.len()).sum::<usize>(), 31);
}

#[test]
fn the_work_does_not_grow_with_the_healthy_services() {
    for size in [3, 300] {
        let mut site = Site::new(1);
        for number in 0..size {
            site.create(service(&format!("s{number}"), 1, "good"));
        }
        site.run(30);
        let revision = site.view().revision;
        site.run(30);
        assert_eq!((site.leader.0.examined(), site.view().revision), (0, revision));
        site.create(fragile("new"));
        site.run(30);
        assert_eq!(site.leader.0.examined(), 1);
    }
}

#[test]
fn backups_are_watched_from_the_first_one_on() {
    let mut site = Site::new(1);
    for (backup, days, has_problem) in [
        (None, 30, false),
        (Some(""), 7, false),
        (None, 1, true),
        (Some(""), 0, false),
        (Some("disk full"), 0, true),
    ] {
        backup.into_iter().for_each(|it| site.edit(AlertEdit::Backup(it.into())));
        site.skip(HOUR * 24 * days);
        assert_eq!(site.run(400), has_problem);
    }
    assert_eq!(
        site.told(),
        ["backup-overdue cluster", "-backup-overdue cluster", "backup-failed cluster"]
    );
}

#[test]
fn a_node_reports_the_problems_of_its_machine() {
    let mut site = Site::new(1);
    let began = site.now();
    site.skip(HOUR * 3);
    let now = site.now();
    let mut check = |facts: MachineFacts, expected: &str| {
        let found = machine_problems(&site.view().alerts, (NODE, "n1"), &facts, now);
        assert_eq!(found.iter().map(|it| it.rule.name()).collect::<Vec<_>>().join(" "), expected);
        let of_another = AlertEdit::Report(NodeId::from_raw(2), found.clone());
        assert_eq!(of_another.validate().is_ok(), found.is_empty());
        site.edit(AlertEdit::Report(NODE, found));
    };
    let disk = |free, hours: u32| MachineFacts {
        disks: vec![Disk { bytes: (100, free), full_in: Some(HOUR * hours), ..Disk::default() }],
        ..MachineFacts::default()
    };
    let others = |free, hours: u32, lost| MachineFacts {
        memory: Some((100, free)),
        certificate: Some((began, began.after(HOUR * hours))),
        log_loss: Some((lost, "central".into())),
        ..MachineFacts::default()
    };
    check(disk(11, 25), "");
    check(disk(11, 24), "disk-filling");
    check(disk(10, 1), "disk-usage");
    check(disk(11, 99), "disk-usage");
    check(disk(13, 99), "");
    check(others(6, 5, began), "");
    let failed_check = Some(["clock", "unset", "set it"].map(String::from));
    check(
        MachineFacts { failed_check, ..others(5, 4, now) },
        "memory-usage certificate doctor logs-lost",
    );
    site.run(660);
    assert_eq!(
        site.told(),
        ["logs-lost cluster", "doctor n1", "certificate n1", "memory-usage n1"]
    );
}
