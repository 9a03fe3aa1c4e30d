//! Updates of services that have a readiness probe, but count their tasks as running without it.

use swarm_model::probe::{Check, Health, HealthState, Probe};
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::update::{UpdateKind, UpdatePhase};

use super::update_policies::{running_of, set_program, state, until_over};
use crate::testing::{Cluster, spec, template};

#[test]
fn an_update_fails_unless_one_of_its_tasks_becomes_ready() {
    for has_primary in [false, true] {
        let mut cluster = Cluster::new(2);
        let mut probed = template("ok");
        probed.ready = Some(Probe::new(Check::Tcp { port: 80 }));
        let web = cluster.create(spec("web", Some(2), probed));
        cluster.settle();
        set_program(&mut cluster, web, "new");
        let status = |cluster: &Cluster, ready| TaskStatus {
            health: Some(Health {
                status: HealthState::Healthy,
                ready,
                message: "refused".to_owned(),
            }),
            ..TaskStatus::new(ObservedState::Running, cluster.now, "")
        };
        for _ in 0..10 {
            cluster.round();
            let starting = cluster
                .active(web)
                .into_iter()
                .filter(|it| it.desired == DesiredState::Running && !it.status.runs());
            for task in starting.map(|it| it.id).collect::<Vec<_>>() {
                cluster.say(task, status(&cluster, false));
            }
            cluster.agents();
        }
        assert_eq!(
            (running_of(&cluster, web, "new"), state(&cluster, web).phase),
            (2, UpdatePhase::Rolling)
        );
        if has_primary {
            cluster.say(cluster.running(web)[0].id, status(&cluster, true));
        }
        let over = until_over(&mut cluster, web);
        let expect = match has_primary {
            true => (UpdateKind::Update, "", 2),
            false => (UpdateKind::Rollback, "no new task passes its readiness probe: refused", 0),
        };
        assert_eq!((over.kind, &*over.reason, running_of(&cluster, web, "new")), expect);
    }
}
