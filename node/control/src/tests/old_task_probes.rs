//! Tests of health commands that may succeed only because the old task responds to them. A new version must prove
//! healthy without the old task.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::probe::{Check, Probe};
use swarm_model::runtime::Namespace;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{UpdateKind, UpdatePhase, UpdatePolicy};

use super::update_policies::{running_of, set_program, state, until_over};
use crate::testing::{Cluster, program, spec, template};

/// Creates a service of one task on the only node, with `check` as its probe (every second, three attempts). Then
/// updates the service, and returns when the new task has replaced the old one.
fn probed(check: Check) -> (Cluster, swarm_model::id::ServiceId) {
    probed_in(BTreeSet::new(), check)
}

/// Like `probed`, but the task has these private namespaces.
fn probed_in(
    namespaces: BTreeSet<Namespace>,
    check: Check,
) -> (Cluster, swarm_model::id::ServiceId) {
    let mut cluster = Cluster::new(1);
    let mut template = template("ok");
    template.runtime.program_mut().namespaces = namespaces;
    let probe = Probe { interval_ms: 1000, timeout_ms: 500, ..Probe::new(check) };
    template.health = Some(probe);
    let mut spec = spec("web", Some(1), template);
    (spec.update, spec.rollback) = (UpdatePolicy::default(), UpdatePolicy::default());
    let web = cluster.create(spec);
    cluster.settle();
    set_program(&mut cluster, web, "new");
    cluster.settle_now();
    cluster.now = cluster.now.after(Duration::from_secs(5));
    cluster.settle_now();
    assert_eq!((running_of(&cluster, web, "new"), running_of(&cluster, web, "ok")), (1, 0));
    (cluster, web)
}

#[test]
fn version_that_is_unhealthy_without_the_old_task_is_rolled_back() {
    let (mut cluster, web) = probed(Check::Command(vec!["curl".into(), "localhost:80".into()]));
    assert_eq!(
        state(&cluster, web).phase,
        UpdatePhase::Rolling,
        "the new task must stay healthy after the end of the old one"
    );
    // Advance to the time of the probe's third consecutive failure, just before the update would accept the new
    // task as healthy.
    cluster.now = cluster.now.after(Duration::from_millis(3400));
    let new = cluster.running(web)[0].id;
    cluster.settle_now();
    assert_eq!(state(&cluster, web).phase, UpdatePhase::Rolling);
    cluster.report(new, ObservedState::Failed);
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    cluster.settle();
    assert_eq!(running_of(&cluster, web, "ok"), 1);
    let history = &cluster.view().histories[&web];
    let proven = history.records().iter().filter(|record| record.proven);
    let back = cluster.running(web)[0].template_version;
    assert!(proven.into_iter().all(|record| record.template_version == back));
}

#[test]
fn version_that_is_healthy_without_the_old_task_completes_its_update() {
    let (mut cluster, web) = probed(Check::Command(vec!["curl".into(), "localhost:80".into()]));
    let alone = cluster.now;
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Completed));
    assert_eq!(cluster.now.since(alone), Duration::from_millis(3500));
    assert_eq!(program(cluster.running(web)[0]), "new");
}

#[test]
fn health_command_in_a_network_of_its_own_needs_no_additional_time() {
    let check = Check::Command(vec!["curl".into(), "localhost:80".into()]);
    let (cluster, web) = probed_in([Namespace::Net].into(), check);
    assert_eq!(state(&cluster, web).phase, UpdatePhase::Completed);
}

#[test]
fn probe_of_the_tasks_own_port_needs_no_additional_time() {
    let (cluster, web) = probed(Check::Tcp { port: 80 });
    assert_eq!(state(&cluster, web).phase, UpdatePhase::Completed);
}
