//! Problems that look like a healthy start or like two, and those that no task shows.

use std::sync::Arc;

use serde_json::json;
use swarm_alerts::cluster::needs_path;
use swarm_alerts::{Announcements, MachineFacts, StoredCertificate, Survey};
use swarm_data::copies::{Copies, SnapshotKind};
use swarm_data::sample;
use swarm_model::alert::{AlertRule, HOUR};
use swarm_model::command::{Op, StatusReport};
use swarm_model::container_status::{ContainerEnd, ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::edit::Edit;
use swarm_model::id::{Incarnation, NodeId, ObjectId};
use swarm_model::labels::Labelled as _;
use swarm_model::meta::Version;
use swarm_model::namespace::Namespace;
use swarm_model::node::Reachability;
use swarm_model::object::Object;
use swarm_model::pod::ContainerRole;
use swarm_model::port::{Port, Protocol, PublishMode};
use swarm_model::probe::{Health, HealthState};
use swarm_model::record::Record;
use swarm_model::resource::{ResourceKey, ResourceSpec};
use swarm_model::rollout::RolloutSpec;
use swarm_model::runtime::NetworkReference;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::share::Share;
use swarm_model::task::{ExitStatus, Restarts, Task, TaskStatus};
use swarm_model::task_state::ObservedState;
use swarm_model::tenant::{NamespaceEdit, NamespaceSpec};
use swarm_model::volume::VolumeSpec;

use crate::NOTHING;
use crate::promises::{check, report};
use crate::site::{NODE, Site, service};

/// Changes the status of the only active task.
fn change(site: &mut Site, edit: impl FnOnce(&mut TaskStatus)) {
    let task = site.view().tasks.values().find(|it| it.is_active()).expect("there is one");
    let (task, mut status) = (task.id, task.status.clone());
    edit(&mut status);
    site.apply(Op::ReportStatus { node: NODE, reports: vec![StatusReport { task, status }] });
}

#[test]
fn a_young_task_that_loses_its_readiness_is_down_unless_its_program_has_started_again() {
    for (pid, expect) in [(None, &["service-down web"][..]), (Some(7), &NOTHING)] {
        let mut site = Site::new(1);
        site.create(service("web", 1, "good"));
        site.run(30);
        let health = Health { status: HealthState::None, ready: false, message: "503".into() };
        change(&mut site, |it| (it.health, it.pid) = (Some(health), pid));
        site.run(110);
        assert_eq!(site.told(), expect);
    }
}

#[test]
fn a_pod_whose_container_cannot_start_is_down_within_its_start_timeout() {
    for (reason, expect) in
        [(WaitReason::Config, &["service-down web"][..]), (WaitReason::Creating, &NOTHING)]
    {
        let mut site = Site::new(1);
        site.start = u64::MAX;
        site.create(service("web", 1, "good"));
        site.run(30);
        let new = ContainerStatus::new("a".into(), ContainerRole::Main);
        let container = ContainerStatus { state: ContainerPhase::Waiting(reason), ..new };
        change(&mut site, |it| it.containers.push(container));
        site.run(110);
        assert_eq!(site.told(), expect);
    }
}

/// A site whose pod waits after the `number`th end of its container. Its init container has failed long ago.
fn with_crashed_pod(number: u32, exit: ExitStatus) -> Site {
    let mut site = Site::new(1);
    site.create(service("web", 1, "good"));
    site.run(30);
    let now = site.now();
    let end = |exit, ended_at| ContainerEnd {
        exit: Some(exit),
        started_at: ended_at,
        ended_at,
        message: String::new(),
    };
    let success = ExitStatus { code: Some(0), ..ExitStatus::default() };
    let init = ContainerStatus {
        state: ContainerPhase::Ended(end(success, Default::default())),
        last: Some(end(FAILURE, Default::default())),
        streak: 9,
        ready: true,
        ..ContainerStatus::new("init".into(), ContainerRole::Init)
    };
    let main = ContainerStatus {
        state: ContainerPhase::Waiting(WaitReason::BackOff),
        last: Some(end(exit, now)),
        restarts: number - 1,
        streak: number - 1,
        ..ContainerStatus::new("main".into(), ContainerRole::Main)
    };
    let restarts =
        Restarts { count: number, last_exit: Some(exit), ended_at: now, ..Restarts::default() };
    let health = Health { status: HealthState::None, ready: false, message: "waits".into() };
    change(&mut site, |it| {
        (it.containers, it.restarts) = (vec![init, main], Some(restarts));
        (it.health, it.error) = (Some(health), "exit code 3 in container main".into());
    });
    site
}

const FAILURE: ExitStatus = ExitStatus { code: Some(3), signal: None, oom_killed: false };

#[test]
fn a_young_pod_in_a_crash_loop_is_told_by_a_leader_that_has_seen_none_of_its_ends() {
    for (number, exit, expect) in [
        (1, FAILURE, &NOTHING[..]),
        (2, FAILURE, &["service-down web"]),
        (7, FAILURE, &["restarts web"]),
        (2, ExitStatus::default(), &NOTHING),
    ] {
        let mut site = with_crashed_pod(number, exit);
        site.run(110);
        assert_eq!(site.told(), expect, "{number}");
    }
}

#[test]
fn a_rollout_that_exceeds_its_deadline_is_told_although_the_old_pods_serve() {
    let spec = |program| {
        let rollout = RolloutSpec {
            max_surge: Some(Share::Count(1)),
            max_unavailable: Some(Share::Count(0)),
            deadline_ms: Some(600_000),
            ..RolloutSpec::default()
        };
        ServiceSpec { rollout: Some(Box::new(rollout)), ..service("web", 2, program) }
    };
    let mut site = Site::new(1);
    let id = site.create(spec("good"));
    site.run(30);
    site.start = u64::MAX;
    site.update(id, spec("other"));
    site.run(500);
    assert_eq!(site.told(), NOTHING);
    check(&mut site, "update-failed web", |it| it.start = 0);
}

#[test]
fn a_quota_that_stops_a_task_gives_only_the_message_of_its_service() {
    let mut site = Site::new(1);
    site.start = u64::MAX;
    site.create(service("web", 1, "good"));
    site.run(30);
    let error = "namespace default uses 21MiB on this node, and its storage quota is 20MiB";
    change(&mut site, |it| it.error = error.into());
    let quotas = vec![(Namespace::default(), (100, 0))];
    report(&mut site, &[NODE], &MachineFacts { quotas, ..MachineFacts::default() });
    check(&mut site, "service-down web", |it| {
        assert!(it.messages()[0].alerts[0].problem.next_step.contains("raise the quota"));
        report(it, &[NODE], &MachineFacts::default());
        it.start = 0;
    });
}

fn restart_daemon(site: &mut Site) {
    let node = site.view().nodes[&NODE].clone();
    site.apply(Op::DescribeNode {
        id: NODE,
        incarnation: Incarnation::of_boot(node.status.incarnation.boot() + 1, 0),
        description: node.description.clone(),
        addr: node.status.addr.clone(),
    });
    site.set(NODE, Reachability::Ready);
}

#[test]
fn a_daemon_that_keeps_restarting_gives_one_message_and_a_few_reboots_give_none() {
    let mut site = Site::new(2);
    site.run(5);
    for pause in [60, 60, 60, 3600, 60] {
        restart_daemon(&mut site);
        assert!(!site.run(pause));
    }
    for number in 0..40 {
        restart_daemon(&mut site);
        // The daemon is that of the leader, which forgets the age of each problem.
        site.change_leader();
        if number == 20 {
            site.starts = Default::default();
        }
        site.run(20);
    }
    assert_eq!(site.told(), ["restarts n1"]);
    site.run(1500);
    assert_eq!(site.told(), ["restarts n1", "-restarts n1"]);
}

#[test]
fn a_link_that_comes_and_goes_gives_one_message_and_a_few_short_losses_give_none() {
    let (mut site, other) = (Site::new(2), NodeId::from_raw(2));
    site.run(5);
    let lose = |site: &mut Site, pause| {
        site.set(other, Reachability::Down);
        site.run(20);
        site.set(other, Reachability::Ready);
        site.run(pause);
    };
    for pause in [40, 40, 40, 3600, 40] {
        lose(&mut site, pause);
    }
    assert_eq!(site.told(), NOTHING);
    (0..20).for_each(|_| lose(&mut site, 40));
    assert_eq!(site.told(), ["node-down n2"]);
    assert_eq!(site.problems[0].summary, "Node n2 keeps losing its connection");
    site.run(1500);
    assert_eq!(site.told(), ["node-down n2", "-node-down n2"]);
}

#[test]
fn a_boot_loop_absorbs_the_restarts_of_tasks_that_have_no_result() {
    for (code, expect) in
        [(None, &["restarts n1"][..]), (Some(0), &["restarts n1", "restarts web"])]
    {
        let mut site = Site::new(1);
        site.create(service("web", 1, "good"));
        site.run(30);
        for _ in 0..9 {
            let ended = TaskStatus::new(ObservedState::Failed, site.now(), "ended");
            let exit = Some(ExitStatus { code, ..ExitStatus::default() });
            change(&mut site, |it| *it = TaskStatus { exit, ..ended });
            restart_daemon(&mut site);
            site.run(70);
        }
        assert_eq!(site.told(), expect);
    }
}

#[test]
fn a_certificate_is_told_when_its_renewal_is_overdue() {
    let facts = |site: &Site, hours: u32, left: u32| {
        let end = site.now().after(HOUR * left);
        let start = sample::minute(end.as_millis() / 60_000 - u64::from(hours) * 60);
        let own = StoredCertificate {
            namespace: Namespace::default(),
            secret: "tls".into(),
            validity: (start, end),
        };
        MachineFacts { stored_certificates: vec![own; 2], ..MachineFacts::default() }
    };
    for (hours, left, is_due) in
        [(2160, 360, false), (2160, 300, true), (24, 8, false), (24, 5, true), (24, 0, true)]
    {
        let mut site = Site::new(1);
        let own = facts(&site, hours, left);
        report(&mut site, &[NODE], &own);
        assert_eq!(site.run(5), is_due, "{left} of {hours}");
        if is_due {
            check(&mut site, "secret-expiring cluster", |it| {
                let renewed = facts(it, hours, hours);
                report(it, &[NODE], &renewed);
            });
        }
    }
}

pub(crate) fn put(site: &mut Site, number: u128, spec: ResourceSpec) {
    let edit = Edit::PutResource { id: ObjectId::from_raw(number), spec: spec.into() };
    site.apply(Op::EditAll { edits: vec![edit] });
}

#[test]
fn a_workload_that_waits_is_told_unless_it_is_paused() {
    let workload = |waits, spec| ResourceSpec {
        key: ResourceKey::new("Deployment", "default", "web"),
        body: json!({"spec": spec}).to_string().into(),
        waits,
        ..ResourceSpec::default()
    };
    let mut site = Site::new(1);
    site.apply(Op::Migrate { resources: Vec::new(), has_more: false });
    put(&mut site, 50, workload(true, json!({"paused": true})));
    assert!(!site.run(60));
    put(&mut site, 50, workload(true, json!({})));
    check(&mut site, "object-pending web", |it| put(it, 50, workload(false, json!({}))));
}

#[test]
fn a_webhook_needs_its_service_only_if_its_failure_refuses_requests() {
    let hooks = |policy| {
        let config = json!({"service": {"namespace": "a", "name": "gone"}});
        let body = json!({"webhooks": [{"failurePolicy": policy, "clientConfig": config}]});
        let key = ResourceKey::new("ValidatingWebhookConfiguration", "", "policy");
        ResourceSpec { key, body: body.to_string().into(), ..ResourceSpec::default() }
    };
    let mut site = Site::new(1);
    site.apply(Op::Migrate { resources: Vec::new(), has_more: false });
    put(&mut site, 50, hooks("Fail"));
    check(&mut site, "object-pending policy", |it| put(it, 50, hooks("Ignore")));
}

#[test]
fn only_a_diverged_snapshot_is_a_problem() {
    for (kind, expect) in
        [(SnapshotKind::Moved, vec![]), (SnapshotKind::Diverged, vec![AlertRule::DataDiverged])]
    {
        let mut view = sample::view(&[(1, 1)]);
        let copies = Copies { snapshots: vec![("old".into(), kind)], ..Copies::default() };
        let value = serde_json::to_vec(&copies).expect("is encoded").into();
        let key = swarm_data::copies::key(sample::VOLUME, sample::node(2));
        view.records.insert(key.into(), Record { version: Version(1), value, sealed: None }.into());
        view.revision.0 += 1;
        let (view, none) = (Arc::new(view), Announcements::default());
        let all = Survey::default().problems(&view, &none, sample::minute(11));
        assert_eq!(Vec::from_iter(all.iter().map(|it| it.rule)), expect);
    }
}

#[test]
fn a_global_job_that_waits_for_the_end_of_an_upgrade_needs_no_further_node() {
    let mut site = Site::new(1);
    let node = site.view().nodes[&NODE].clone();
    let mut sent = node.description.clone();
    sent.version = env!("CARGO_PKG_VERSION").to_owned();
    let (description, addr) = (node.description_after(sent, site.now()), node.status.addr.clone());
    site.apply(Op::DescribeNode {
        id: NODE,
        incarnation: node.status.incarnation,
        description,
        addr,
    });
    let mut spec = node.spec.clone();
    spec.edit_labels(|all| all.insert("swarm.taint/gpu".to_owned(), "NoSchedule".to_owned()));
    site.apply(Op::UpdateNode { id: NODE, version: None, spec, drain_deadline: None });
    let template = service("sweep", 1, "done").task_template;
    site.create(ServiceSpec::new(
        "sweep".parse().expect("a name"),
        ServiceMode::GlobalJob {},
        template,
    ));
    site.run(60);
    assert!(
        site.problems.iter().any(|it| it.next_step.starts_with("Wait.")),
        "{:?}",
        site.problems
    );
}

#[test]
fn a_failed_dump_is_not_blamed_on_the_target_and_tenants_learn_no_error() {
    let (mut site, shop) = (Site::new(1), "shop".parse::<Namespace>().expect("is valid"));
    let tenant = NamespaceEdit::Create(NamespaceSpec { name: shop.clone(), ..Default::default() });
    site.apply(Op::EditAll { edits: vec![Edit::Namespace(tenant.into())] });
    for (error, is_tenant, expect) in [
        (swarm_alerts::data::DUMP_FAILED, false, "Try the command"),
        (swarm_alerts::data::DUMP_FAILED, true, "Try the command"),
        ("it is full", false, "Check the target"),
        ("it is full", true, "An administrator sees"),
    ] {
        let mut view = sample::view(&[(1, 1)]);
        if is_tenant {
            let mut spec = VolumeSpec::new("data".parse().expect("is valid"), Default::default());
            (spec.namespace, view.namespaces) = (shop.clone(), site.view().namespaces.clone());
            let meta = view.objects[&sample::VOLUME].meta;
            view.put_object(Object { id: sample::VOLUME, meta, spec: spec.into() });
        }
        let mut plan = swarm_model::backup::BackupPlan::clone(&view.backups[&sample::VOLUME]);
        plan.reports.values_mut().for_each(|it| it.error = error.to_owned());
        view.backups.insert(sample::VOLUME, plan.into());
        let all = Survey::default().problems(
            &Arc::new(view),
            &Announcements::default(),
            sample::minute(11),
        );
        assert!(all.iter().any(|it| it.next_step.starts_with(expect)), "{all:?}");
        assert_eq!(all.iter().any(|it| it.cause.contains(error)), !is_tenant, "{all:?}");
    }
}

#[test]
fn only_traffic_between_nodes_needs_the_port_for_networks() {
    let mut site = Site::new(2);
    site.create(service("web", 2, "good"));
    site.run(30);
    for (names, mode, expect) in [
        (["a", "a"], PublishMode::Host, true),
        (["a", "bb"], PublishMode::Host, false),
        (["ingress", "ingress"], PublishMode::Host, false),
        (["a", "bb"], PublishMode::Ingress, true),
    ] {
        let mut view = site.view().clone();
        for (task, name) in site.view().tasks.values().zip(names) {
            let mut task = Task::clone(task);
            let template = Arc::make_mut(&mut task.template);
            let (network, name) = (ObjectId::from_raw(name.len() as u128), name.to_owned());
            let joined = NetworkReference { network, name, aliases: Vec::new(), address: None };
            template.runtime.program_mut().networks.push(joined);
            template.ports.push(Port { protocol: Protocol::Tcp, target: 80, published: 80, mode });
            view.put_task(task);
        }
        assert_eq!(needs_path(&view, NODE, NodeId::from_raw(2)), expect, "{names:?} {mode:?}");
    }
}
