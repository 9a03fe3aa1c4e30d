//! Work that is complete runs again only for a new template.

use swarm_model::command::Op;
use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::reference::ConfigReference;
use swarm_model::restart::RestartCondition;
use swarm_model::service::ServiceSpec;
use swarm_model::update::{UpdateKind, UpdatePhase, UpdatePolicy};

use super::update_policies::{set_program, until_over};
use crate::declare::{Declared, declare};
use crate::testing::{Cluster, Ids, job, program, spec, template};

#[test]
fn a_new_version_of_a_config_runs_a_job_only_if_it_is_declared_with_the_job() {
    let config = |text: &str| {
        ConfigSpec::new(
            "settings".parse().expect("valid"),
            [].into(),
            text.as_bytes().to_vec().into(),
        )
    };
    let (mut cluster, mut ids, id) = (Cluster::new(1), Ids::default(), ObjectId::from_raw(9000));
    cluster.apply(Op::CreateConfig { id, spec: config("1") }).expect("is new");
    let mut migrate = job("migrate", 1, 0, "once");
    migrate.task_template.runtime.program_mut().configs.push(ConfigReference {
        config: ObjectId::default(),
        name: "settings".to_owned(),
        target: "settings".to_owned(),
        uid: None,
        gid: None,
        mode: 0o444,
        version: None,
    });
    let mut runs_after = |cluster: &mut Cluster, job: &ServiceSpec, text: Option<&str>| {
        let objects = text.map(|text| config(text).into()).into_iter().collect();
        let declared = Declared { objects, services: vec![job.clone()], ..Declared::default() };
        let steps = declare(cluster.view(), &declared, &mut ids).expect("is valid").steps;
        let edits = steps.into_iter().filter_map(|step| step.edit).collect();
        cluster.apply(Op::EditAll { edits }).expect("is accepted");
        cluster.view().runs.len()
    };
    assert_eq!(runs_after(&mut cluster, &migrate, None), 1);
    cluster.apply(Op::UpdateConfig { id, version: None, spec: config("2") }).expect("exists");
    migrate.job.keep_runs += 1;
    assert_eq!(runs_after(&mut cluster, &migrate, None), 1, "the config has changed elsewhere");
    let stored = cluster.view().service_named(&migrate.name).expect("exists").spec.clone();
    assert_eq!(runs_after(&mut cluster, &stored, Some("3")), 1, "the job names its version");
    assert_eq!(runs_after(&mut cluster, &migrate, Some("4")), 2);
}

#[test]
fn a_failed_update_does_not_go_back_to_a_version_that_has_completed() {
    let mut cluster = Cluster::new(1);
    let mut migrate = spec("migrate", Some(1), template("ok"));
    migrate.task_template.restart_policy.condition = RestartCondition::None;
    let id = cluster.create(migrate);
    cluster.settle();
    set_program(&mut cluster, id, "once");
    cluster.settle();
    let once = |cluster: &Cluster| {
        cluster.view().tasks_of(id).filter(|task| program(task) == "once").count()
    };
    assert_eq!(once(&cluster), 1);
    cluster.update(id, |spec| spec.update = UpdatePolicy::default());
    set_program(&mut cluster, id, "fail");
    let over = until_over(&mut cluster, id);
    assert_eq!((over.kind, over.phase), (UpdateKind::Update, UpdatePhase::Paused), "{over:?}");
    assert!(over.reason.ends_with("would run the completed version again"), "{}", over.reason);
    cluster.settle();
    assert_eq!(once(&cluster), 1);
}
