//! A broken promise gives one message, and its end another.

use std::sync::Arc;

use serde_json::json;
use swarm_alerts::{Announcements, Disk, Fault, MachineFacts, Obstacle, Survey, machine_problems};
use swarm_data::sample;
use swarm_model::access::{AccessEdit, Account, Credential, CredentialKind};
use swarm_model::alert::{AlertEdit, AlertRule, AlertRuleSpec, HOUR};
use swarm_model::command::Op;
use swarm_model::container::ContainerSpec;
use swarm_model::edit::Edit;
use swarm_model::id::{AccountId, CredentialId, NodeId, ObjectId};
use swarm_model::ingress::INGRESS_ID;
use swarm_model::namespace::Namespace;
use swarm_model::network::NetworkSpec;
use swarm_model::node::NodeSpec;
use swarm_model::record::{RecordChange, RecordEdit};
use swarm_model::route::{HOSTS, RouteCertificate};
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::tenant::{NamespaceEdit, NamespaceSpec, Quota};

use crate::NOTHING;
use crate::site::{NODE, Site, service};

const NODES: [NodeId; 2] = [NODE, NodeId::from_raw(2)];

/// Expects one message about `alert` while the site is as it is, and another after `mend`.
#[track_caller]
pub(crate) fn check(site: &mut Site, alert: &str, mend: impl FnOnce(&mut Site)) {
    site.run(3 * 3600);
    assert_eq!(site.told(), [alert]);
    mend(site);
    site.run(4200);
    assert_eq!(site.told(), [alert.to_owned(), format!("-{alert}")]);
    assert!(site.problems.is_empty(), "{:?}", site.problems);
}

fn threshold(rule: AlertRule, value: u32) -> AlertEdit {
    let spec = AlertRuleSpec { threshold: Some(value), ..AlertRuleSpec::default() };
    AlertEdit::Rule(None, rule, Some(spec))
}

fn job(cron: &str, overlap: &str) -> ServiceSpec {
    let mode = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 1 };
    let schedule = serde_json::from_value(json!({"Cron": cron, "Overlap": overlap}));
    ServiceSpec { mode, schedule: Some(schedule.expect("is valid")), ..service("dump", 1, "done") }
}

fn needing_a_label(mut spec: ServiceSpec) -> ServiceSpec {
    spec.task_template
        .placement
        .constraints
        .push("node.labels.nas==yes".parse().expect("is valid"));
    spec
}

fn add_label(site: &mut Site) {
    let labels = serde_json::from_value(json!({"nas": "yes"})).expect("is valid");
    let spec = NodeSpec { labels, ..site.view().nodes[&NODE].spec.clone() };
    site.apply(Op::UpdateNode { id: NODE, version: None, spec, drain_deadline: None });
}

#[test]
fn a_job_that_hangs_or_finds_no_node_is_overdue() {
    for overlap in ["skip", "replace"] {
        let mut site = Site::new(1);
        site.life = u64::MAX;
        site.create(job("*/30 * * * *", overlap));
        check(&mut site, "job-overdue dump", |it| it.life = 60);
    }
    let mut site = Site::new(1);
    site.create(needing_a_label(job("*/30 * * * *", "skip")));
    check(&mut site, "job-overdue dump", add_label);
}

#[test]
fn a_job_that_waits_for_its_retry_is_not_overdue() {
    let mut site = Site::new(1);
    let mode = ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 1 };
    let mut spec = ServiceSpec { mode, ..service("dump", 1, "bad") };
    spec.task_template.restart_policy.delay_ms = Some(200_000);
    site.create(spec);
    site.run(550);
    assert!(site.view().tasks.len() > 2);
    assert_eq!(site.told(), NOTHING);
}

#[test]
fn a_job_may_be_slower_than_its_schedule_or_miss_it_while_the_site_is_off() {
    let mut site = Site::new(1);
    site.life = 400;
    site.create(job("* * * * *", "skip"));
    site.run(600);
    site.life = 1200;
    site.run(3 * 3600);
    assert_eq!(site.told(), NOTHING);

    let mut site = Site::new(1);
    site.life = 1200;
    site.create(job("0 * * * *", "skip"));
    site.run(5400);
    site.skip(HOUR * 100);
    site.change_leader();
    assert!(!site.run(7200));
}

#[test]
fn a_slow_crash_loop_is_one_problem_also_for_a_new_leader() {
    for life in [180, 1500] {
        let mut site = Site::new(1);
        site.life = life;
        site.create(service("web", 1, "bad"));
        check(&mut site, "crashes web", |it| {
            it.change_leader();
            it.run(7200);
            it.life = u64::MAX;
        });
    }
}

#[test]
fn a_follower_counts_the_crashes_that_the_view_has_forgotten() {
    let (mut site, mut follower) = (Site::new(1), Survey::default());
    site.life = 300;
    site.edit(threshold(AlertRule::Crashes, 10));
    site.create(service("web", 1, "bad"));
    for _ in 0..90 {
        site.run(30);
        follower.problems(&Arc::new(site.view().clone()), &site.announced, site.now());
    }
    assert_eq!(site.told(), NOTHING);
    site.change_leader();
    site.leader.0 = follower;
    site.run(700);
    assert_eq!(site.told(), ["crashes web"]);
}

#[test]
fn a_program_that_ends_well_or_crashes_rarely_is_no_problem() {
    for (program, life) in [("done", 180), ("bad", 5000)] {
        let mut site = Site::new(1);
        site.life = life;
        site.create(service("web", 1, program));
        site.run(8 * 3600);
        assert_eq!(site.told(), NOTHING, "{program}");
    }
}

#[test]
fn a_global_service_needs_a_node() {
    let mut site = Site::new(1);
    let spec = ServiceSpec { mode: ServiceMode::Global {}, ..service("agent", 1, "good") };
    site.create(needing_a_label(spec));
    check(&mut site, "service-degraded agent", add_label);
}

#[test]
fn a_failing_channel_is_told() {
    let delivery = |error: &str| AlertEdit::Delivery {
        channel: ObjectId::from_raw(1),
        done: 0,
        error: error.into(),
    };
    let mut site = Site::new(1);
    site.edit(delivery("connection refused"));
    check(&mut site, "channel-failing cluster", |it| it.edit(delivery("")));
}

#[test]
fn a_network_runs_out_of_addresses() {
    let mut view = sample::view(&[]);
    let (id, meta) = (ObjectId::from_raw(9), view.nodes[&sample::node(1)].meta);
    let spec: NetworkSpec =
        serde_json::from_value(json!({"Name": "back", "Subnet": "10.1.0.0/28"})).expect("is valid");
    view.put_object(swarm_model::object::Object { id, meta, spec: spec.into() });
    let mut survey = Survey::default();
    for number in 1..=14 {
        let holder = swarm_model::address::Holder::Balancer(ObjectId::from_raw(number.into()));
        view.set_address(id, holder, Some([10, 1, 0, number].into()));
        view.revision.0 += 1;
        let all =
            survey.problems(&Arc::new(view.clone()), &Announcements::default(), sample::minute(11));
        assert_eq!(
            all.iter().any(|it| it.rule == AlertRule::NetworkFull),
            number >= 13,
            "{number}"
        );
    }
}

#[test]
fn a_failover_that_cannot_happen_is_a_problem() {
    for (restore_after_ms, expect) in [(None, vec![]), (Some(5000), vec![AlertRule::NoFailover])] {
        let mut view = sample::view(&[(1, 1)]);
        view.revision.0 += 1;
        Arc::make_mut(view.backups.get_mut(&sample::VOLUME).expect("is valid"))
            .policy
            .restore_after_ms = restore_after_ms;
        let all = Survey::default().problems(
            &Arc::new(view),
            &Announcements::default(),
            sample::minute(11),
        );
        assert_eq!(Vec::from_iter(all.iter().map(|it| it.rule)), expect);
    }
}

#[test]
fn an_image_that_no_node_has_is_lost_although_its_service_runs() {
    let (mut site, digest) = (Site::new(1), format!("sha256:{}", "a".repeat(64)));
    let mut spec = service("web", 1, "good");
    let (image, program) =
        (format!("app:1@{digest}"), spec.task_template.runtime.program().clone());
    let container = ContainerSpec { image, program, ..ContainerSpec::default() };
    spec.task_template.runtime = RuntimeSpec::Container(container.into());
    site.create(spec);
    let hold = |site: &mut Site, digests| site.apply(Op::ReportImages { node: NODE, digests });
    hold(&mut site, vec![digest.clone()]);
    assert!(!site.run(60), "{:?}", site.problems);
    hold(&mut site, Vec::new());
    check(&mut site, "image-lost app:1", |it| hold(it, vec![digest]));
}

#[test]
fn a_certificate_that_fails_or_expires_is_told_once_for_all_hosts() {
    let store = |site: &mut Site, state: &RouteCertificate| {
        let edit = |host: &str| {
            let (key, value) =
                (format!("{HOSTS}{host}"), serde_json::to_vec(state).expect("is JSON").into());
            let expected = site.view().records.get(key.as_str()).map(|it| it.version);
            RecordEdit { key, expected, change: RecordChange::Put { value, sealed: None } }
        };
        let edits = ["a.example", "b.example"].map(edit).into();
        site.apply(Op::EditRecords(edits));
    };
    let until = |hours| RouteCertificate {
        expires_at: Some(Site::new(1).now().after(HOUR * hours)),
        ..RouteCertificate::default()
    };
    let refused = RouteCertificate {
        problem: "the CA is down".to_owned(),
        advice: "wait".to_owned(),
        ..until(99)
    };
    for broken in [refused, until(1)] {
        let (mut site, mut spec) = (Site::new(1), service("web", 0, "good"));
        spec.task_template.runtime = RuntimeSpec::Container(
            ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() }.into(),
        );
        spec.routes = ["a.example", "b.example"].map(|it| it.parse().expect("is valid")).into();
        let mut spec = spec.declared().expect("is valid");
        spec.task_template.runtime.program_mut().networks[0].network = INGRESS_ID;
        site.create(spec);
        store(&mut site, &broken);
        check(&mut site, "route-certificate cluster", |it| store(it, &until(99)));
    }
}

const ACCOUNT: AccountId = AccountId::from_raw(5);

fn add_token(site: &mut Site, number: u128, days: u32) {
    let token = Credential {
        id: CredentialId::from_raw(number),
        account: ACCOUNT,
        kind: CredentialKind::Token,
        digest: format!("{number:064}"),
        created_at: site.now(),
        expires_at: Some(site.now().after(HOUR * 24 * days)),
        namespace: None,
        description: String::new(),
        parent: None,
        login: None,
    };
    site.apply(Op::EditAll { edits: vec![Edit::Access(AccessEdit::AddCredential(token).into())] });
}

#[test]
fn a_lasting_token_is_told_before_its_end_until_it_has_a_successor() {
    let mut site = Site::new(1);
    let name = "user:ci".parse().expect("is valid");
    let account = AccessEdit::AddAccount(Account { id: ACCOUNT, name, created_at: site.now() });
    site.apply(Op::EditAll { edits: vec![Edit::Access(account.into())] });
    for (number, days) in [(1, 1), (2, 90), (3, 90), (4, 365)] {
        add_token(&mut site, number, days);
    }
    assert!(!site.run(60));
    site.skip(HOUR * 24 * 82);
    assert!(!site.run(60));
    site.skip(HOUR * 24 * 2);
    check(&mut site, "token-expiring cluster", |it| add_token(it, 5, 90));
}

#[test]
fn a_namespace_may_declare_its_whole_quota_but_not_more() {
    let (mut site, name) = (Site::new(1), "shop".parse::<Namespace>().expect("is valid"));
    let quota = Quota { tasks: Some(200), ..Quota::default() };
    let tenant =
        NamespaceEdit::Create(NamespaceSpec { name: name.clone(), quota, ..Default::default() });
    site.apply(Op::EditAll { edits: vec![Edit::Namespace(tenant.into())] });
    let spec = |count| ServiceSpec { namespace: name.clone(), ..service("web", count, "good") };
    let id = site.create(spec(200));
    let found = |site: &mut Site| {
        site.run(5);
        let all = site.problems.iter().filter(|it| it.rule == AlertRule::NamespaceQuota);
        String::from_iter(all.map(|it| it.summary.as_str()))
    };
    assert_eq!(found(&mut site), "");
    site.edit(threshold(AlertRule::NamespaceQuota, 1));
    assert_eq!(found(&mut site), "Namespace shop is running out of room for objects");
    site.update(id, spec(201));
    assert_eq!(found(&mut site), "Namespace shop exceeds its quota");
}

pub(crate) fn report(site: &mut Site, nodes: &[NodeId], facts: &MachineFacts) {
    for &id in nodes {
        let name = format!("n{}", id.raw());
        let found = machine_problems(&site.view().alerts, (id, &name), facts, site.now());
        site.edit(AlertEdit::Report(id, found));
    }
}

fn disk(name: &str, bytes: u64, inodes: u64) -> Disk {
    Disk { name: name.into(), bytes: (100, bytes), inodes: (100, inodes), full_in: None }
}

#[test]
fn each_resource_of_a_machine_gives_one_message() {
    let (shop, none) = ("shop".parse::<Namespace>().expect("is valid"), MachineFacts::default);
    let obstacles =
        |it: Obstacle| ["a", "b"].map(|name| (shop.clone(), name.to_owned(), it.clone())).into();
    for (nodes, facts, alert) in [
        (
            1,
            MachineFacts { disks: vec![disk("", 50, 50), disk("/ssd", 0, 0)], ..none() },
            "disk-usage n1",
        ),
        (1, MachineFacts { disks: vec![disk("", 50, 5)], ..none() }, "disk-usage n1"),
        (1, MachineFacts { quotas: vec![(shop.clone(), (100, 5))], ..none() }, "storage-quota n1"),
        (
            1,
            MachineFacts { kernel_tables: vec![("kernel.pid_max", (100, 5))], ..none() },
            "kernel-limit n1",
        ),
        (
            2,
            MachineFacts { failing_sinks: vec![("central".into(), "401".into())], ..none() },
            "sink-failing cluster",
        ),
        (
            2,
            MachineFacts { obstacles: obstacles(Obstacle::Distrust("unsigned".into())), ..none() },
            "cannot-restart cluster",
        ),
        (
            2,
            MachineFacts { obstacles: obstacles(Obstacle::MissingPath("/srv".into())), ..none() },
            "cannot-restart cluster",
        ),
        (
            1,
            MachineFacts { obstacles: obstacles(Obstacle::LostVolume("db".into())), ..none() },
            "cannot-restart cluster",
        ),
    ] {
        let mut site = Site::new(2);
        report(&mut site, &NODES[..nodes], &facts);
        check(&mut site, alert, |it| report(it, &NODES, &none()));
    }
}

#[test]
fn each_fault_of_a_machine_gives_one_message() {
    let (text, none) = (str::to_owned, MachineFacts::default);
    let broken = |fault| MachineFacts { faults: vec![fault], ..none() };
    let share = Fault::Share { namespace: Namespace::default(), volume: text("a"), why: text("") };
    let now = Site::new(1).now();
    let kubeconfig = Some((sample::minute(0), now.after(HOUR * 24)));
    let open_files = vec![(text("its daemon"), (100, 5))];
    for (nodes, facts, alert) in [
        (1, broken(Fault::ReadOnly(text("/ssd"))), "disk-fault n1"),
        (1, broken(Fault::Disk { name: text("/ssd"), why: text("") }), "disk-fault n1"),
        (2, broken(share), "share-fault cluster"),
        (1, broken(Fault::Networks(text("no nftables"))), "network-fault n1"),
        (1, broken(Fault::Proxy(text("port 80 is in use"))), "route-blocked n1"),
        (2, broken(Fault::Paths { nodes: vec![], port: 1 }), "path-blocked cluster"),
        (
            1,
            broken(Fault::Unheld { address: text("10.0.0.9"), why: text(""), is_taken: true }),
            "address-unheld cluster",
        ),
        (
            2,
            broken(Fault::Provider { issuer: text("a"), why: text("") }),
            "provider-failing cluster",
        ),
        (2, MachineFacts { packet_losses: vec![(text("n3"), 40)], ..none() }, "link-lossy cluster"),
        (1, MachineFacts { open_files, ..none() }, "kernel-limit n1"),
        (1, MachineFacts { kubeconfig, ..none() }, "certificate n1"),
    ] {
        let mut site = Site::new(2);
        report(&mut site, &NODES[..nodes], &facts);
        check(&mut site, alert, |it| report(it, &NODES, &none()));
    }
}

#[test]
fn a_message_names_its_cause_and_a_step_that_fits() {
    let (text, mut site) = (str::to_owned, Site::new(1));
    let faults = vec![
        Fault::Unheld { address: text("10.0.0.9"), why: text("in use by x"), is_taken: true },
        Fault::Provider { issuer: text("https://idp/"), why: text("refused") },
    ];
    let validity = (sample::minute(0), sample::minute(1));
    let expired = swarm_alerts::StoredCertificate {
        namespace: Namespace::default(),
        secret: text("tls"),
        validity,
    };
    site.skip(HOUR);
    let facts =
        MachineFacts { faults, stored_certificates: vec![expired], ..MachineFacts::default() };
    report(&mut site, &[NODE], &facts);
    site.run(10);
    let of = |rule: &str| site.problems.iter().find(|it| it.rule.name() == rule).expect(rule);
    assert_eq!(of("address-unheld").cause, "in use by x");
    assert!(of("address-unheld").next_step.starts_with("Give that device another address"));
    assert_eq!(
        of("provider-failing").command,
        "curl 'https://idp/.well-known/openid-configuration'"
    );
    assert!(of("secret-expiring").summary.ends_with("has expired"));
    assert!(of("secret-expiring").cause.starts_with("it was valid until"));
}

#[test]
fn one_full_disk_does_not_hide_another() {
    let mut site = Site::new(1);
    for (own, other) in [(0, 50), (0, 0), (50, 0)] {
        let disks = vec![disk("", own, 50), disk("/ssd", other, 50)];
        report(&mut site, &[NODE], &MachineFacts { disks, ..MachineFacts::default() });
        site.run(600);
    }
    assert_eq!(site.told(), ["disk-usage n1", "disk-usage n1", "-disk-usage n1"]);
    assert!(site.problems[0].summary.ends_with("for /ssd"));
}

#[test]
fn what_a_node_announces_gives_one_message() {
    let (said, none) = (|| [(NODE, "why".to_owned())].into(), Announcements::default);
    for (announced, disks, alert) in [
        (Announcements { quarantined: said(), ..none() }, vec![], "quarantine n1"),
        (Announcements { taken_ports: said(), ..none() }, vec![], "port-taken n1"),
        (Announcements { full_disks: said(), ..none() }, vec![], "disk-usage n1"),
        (Announcements { full_disks: said(), ..none() }, vec![disk("", 0, 50)], "disk-usage n1"),
    ] {
        let mut site = Site::new(1);
        site.announced = announced;
        report(&mut site, &[NODE], &MachineFacts { disks, ..MachineFacts::default() });
        check(&mut site, alert, |it| {
            it.announced = none();
            report(it, &[NODE], &MachineFacts::default());
        });
    }
}

#[test]
fn the_advice_for_a_tenant_names_its_namespace_before_the_command() {
    let mut site = Site::new(1);
    site.create(ServiceSpec {
        namespace: "shop".parse().expect("is valid"),
        ..service("web", 1, "bad")
    });
    site.run(300);
    assert_eq!(site.problems[0].command, "swarm -n shop service logs web");
}
