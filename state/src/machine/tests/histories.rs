//! Random histories of commands: every replica reaches the same state, even a replica that is restored from a
//! snapshot.

use swarm_model::object::{NEWEST, ObjectSpec};
use swarm_model::runtime::{ConfigReference, SecretReference};
use swarm_model::secret::SecretSpec;
use swarm_model::task_template::OnChange;
use swarm_model::volume::VolumeSpec;

use super::*;

fn any_state() -> impl Strategy<Value = ObservedState> {
    prop::sample::select(vec![
        ObservedState::Accepted,
        ObservedState::Running,
        ObservedState::Complete,
        ObservedState::Failed,
    ])
}

/// A config, a secret or a volume. Its id is derived from its kind and its name.
fn object(kind: usize, name: usize, content: u8) -> (ObjectId, ObjectSpec) {
    let id = ObjectId::from_raw((kind * 3 + name + 1) as u128);
    let name = ["a", "b", "c"][name].parse().expect("a valid name");
    let (labels, data) = (BTreeMap::new(), vec![content].into());
    let spec = match kind {
        0 => ConfigSpec::new(name, labels, data).into(),
        1 => SecretSpec::new(name, labels, data).into(),
        _ => VolumeSpec::new(name, labels).into(),
    };
    (id, spec)
}

/// Service `a`, which uses the newest version of a config (if `kind` is 0) or of a secret.
fn user(kind: usize) -> Box<ServiceSpec> {
    let mut user = spec("a", 1);
    user.task_template.on_change = OnChange::Restart;
    let program = user.task_template.runtime.program_mut();
    let (id, object) = object(kind, 0, 0);
    let (name, target) = (object.name().to_string(), "file".to_owned());
    let (uid, gid, mode, version) = (None, None, 0o400, Some(NEWEST));
    match kind {
        0 => {
            program.configs.push(ConfigReference {
                config: id,
                name,
                target,
                uid,
                gid,
                mode,
                version,
            });
        }
        _ => program.secrets.push(SecretReference {
            secret: id,
            name,
            target,
            uid,
            gid,
            mode,
            version,
        }),
    }
    user
}

fn any_object_op() -> impl Strategy<Value = Op> {
    // Use only one name for each kind, so that updates hit the objects that services use. The state then also has
    // to keep earlier versions of these objects for the services.
    (0usize..3, any::<u8>(), 0u8..5).prop_map(|(kind, content, what)| {
        let (id, spec) = object(kind, 0, content);
        match what {
            0 | 1 => Op::CreateObject { id, spec: spec.into(), key: None },
            2 => Op::UpdateObject { id, version: None, spec: spec.into(), key: None },
            3 => Op::RemoveObject { kind: spec.kind(), id },
            _ => Op::CreateService { id: ServiceId::from_raw(1), spec: user(kind.min(1)) },
        }
    })
}

/// One to three new objects or services. Occasionally there is also a removal, which fails unless it names the
/// right version.
fn any_edits() -> impl Strategy<Value = Op> {
    let made = (0usize..4, 0usize..3, any::<u8>()).prop_map(|(kind, name, content)| match kind {
        3 => {
            let id = ServiceId::from_raw(name as u128 + 1);
            Edit::CreateService { id, spec: spec(["a", "b", "c"][name], 1) }
        }
        _ => {
            let (id, spec) = object(kind, name, content);
            Edit::CreateObject { id, spec: spec.into(), key: None }
        }
    });
    let removed = (1u128..5, (1u64..40).prop_map(Version))
        .prop_map(|(id, version)| Edit::RemoveService { id: ServiceId::from_raw(id), version });
    let removed = prop::collection::vec(removed, 0..2);
    (prop::collection::vec(made, 1..4), removed)
        .prop_map(|(made, removed)| Op::EditAll { edits: [made, removed].concat() })
}

fn any_op() -> impl Strategy<Value = Op> {
    prop_oneof![6 => any_task_op(), 3 => any_object_op(), 1 => any_edits()]
}

fn any_task_op() -> impl Strategy<Value = Op> {
    let small = || 1u128..5;
    let task = || 50u128..55;
    let version = || (1u64..40).prop_map(Version);
    prop_oneof![
        (small(), "[a-c]").prop_map(|(id, name)| create(id, &name)),
        small().prop_map(|id| Op::RemoveService { id: ServiceId::from_raw(id) }),
        (small(), "[a-c]", 0u32..4).prop_map(|(id, name, replicas)| Op::UpdateService {
            id: ServiceId::from_raw(id),
            version: None,
            spec: spec(&name, replicas),
            steered: replicas > 0,
        }),
        (small(), small(), 1u64..4).prop_map(|(id, word, force)| {
            let mut spec = spec(["a", "b", "c", "a"][word as usize % 4], 1);
            spec.task_template.force_update = force;
            let id = ServiceId::from_raw(id);
            Op::UpdateService { id, version: None, spec, steered: true }
        }),
        (small(), prop::option::of(version())).prop_map(|(id, to)| {
            Op::RollbackService { id: ServiceId::from_raw(id), version: None, to }
        }),
        (small(), any::<bool>())
            .prop_map(|(id, paused)| { Op::PauseUpdate { id: ServiceId::from_raw(id), paused } }),
        small().prop_map(|id| Op::PromoteUpdate { id: ServiceId::from_raw(id) }),
        (small(), version(), task(), 0u8..4).prop_map(|(service, version, task, step)| {
            let (service, task) = (ServiceId::from_raw(service), TaskId::from_raw(task));
            let reason = "because".to_owned();
            let step = match step {
                0 => UpdateStep::Pause { reason },
                1 => UpdateStep::RollBack { reason },
                2 => UpdateStep::Prove { promoted: version.0 % 2 == 0 },
                _ => UpdateStep::Complete { reason },
            };
            let changes = vec![
                Decision::Yield { task, version },
                Decision::Update { service, version, step },
            ];
            Op::ApplyPlan { term: TERM, base: Revision(30), changes }
        }),
        small().prop_map(|id| Op::AddNode(new_node(id, Role::Worker))),
        small().prop_map(|id| Op::RemoveNode { id: NodeId::from_raw(id), force: true }),
        (small(), task(), any_state()).prop_map(|(node, task, state)| report(node, task, state)),
        (task(), small(), version(), prop::option::of(small())).prop_map(
            |(task, service, version, node)| Op::ApplyPlan {
                term: TERM,
                base: Revision(0),
                changes: vec![new_task(task, service, version, node)],
            }
        ),
        (task(), version(), small()).prop_map(|(task, version, node)| Op::ApplyPlan {
            term: TERM,
            base: Revision(0),
            changes: vec![
                Decision::Assign {
                    replaces: None,
                    task: TaskId::from_raw(task),
                    version,
                    node: NodeId::from_raw(node),
                },
                Decision::RemoveTask { task: TaskId::from_raw(task + 1), version },
            ],
        }),
    ]
}

proptest! {
    #[test]
    fn every_history_is_deterministic_and_survives_a_snapshot(
        ops in prop::collection::vec(any_op(), 1..60),
        cut in 0usize..60,
    ) {
        let mut straight = Log::with_cluster();
        let mut restored = Log::with_cluster();
        for (index, op) in ops.into_iter().enumerate() {
            if index == cut {
                let bytes = restored.machine.snapshot().expect("small");
                restored.machine = Machine::restore(&bytes).expect("just written");
            }
            let before = straight.machine.view().clone();
            prop_assert_eq!(straight.apply(op.clone()), restored.apply(op));
            let after = straight.machine.view();
            for (id, old) in &before.tasks {
                if let Some(new) = after.tasks.get(id) {
                    prop_assert!(new.status.state >= old.status.state);
                    prop_assert!(new.desired >= old.desired);
                    prop_assert!(old.node.is_none() || new.node == old.node);
                }
            }
        }
        prop_assert_eq!(straight.machine.view(), restored.machine.view());
        prop_assert_eq!(
            straight.machine.snapshot().expect("small"),
            restored.machine.snapshot().expect("small")
        );
    }
}
