//! Updates to a version that is healthy at first, and then becomes unhealthy.

use std::time::Duration;

use swarm_model::probe::{Health, HealthState};
use swarm_model::task::TaskStatus;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{UpdateKind, UpdatePhase};

use super::update_policies::{running_of, service, state, until_over};
use crate::testing::{Cluster, program};

#[test]
fn unhealthy_task_fails_its_update_even_if_it_drains_beyond_the_monitor_time() {
    let mut cluster = Cluster::new(1);
    let web = service(&mut cluster, 1, |policy| policy.monitor_ms = 5000);
    let old = cluster.running(web)[0].id;
    cluster.update(web, |spec| {
        spec.task_template.runtime.program_mut().command = vec!["new".to_owned()];
        spec.task_template.drain_delay_ms = 20_000;
    });
    cluster.settle_now();
    let new = cluster.running(web).into_iter().find(|task| program(task) == "new");
    let new = new.expect("the new task runs").id;
    let report = |cluster: &mut Cluster, state: ObservedState| {
        let health = Health { status: HealthState::Unhealthy, ready: false, message: "x".into() };
        let status = TaskStatus::new(state, cluster.now, "seen");
        cluster.say(new, TaskStatus { health: Some(health), ..status });
    };

    cluster.now = cluster.now.after(Duration::from_secs(3));
    report(&mut cluster, ObservedState::Running);
    cluster.now = cluster.now.after(Duration::from_secs(20));
    cluster.settle_now();
    assert_eq!(
        (state(&cluster, web).phase, running_of(&cluster, web, "ok")),
        (UpdatePhase::Rolling, 1)
    );

    report(&mut cluster, ObservedState::Failed);
    let over = until_over(&mut cluster, web);
    assert_eq!((over.kind, over.phase), (UpdateKind::Rollback, UpdatePhase::Completed));
    assert_eq!(cluster.running(web)[0].id, old);
}
