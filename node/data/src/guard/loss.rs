//! Judges `accept-loss`, which lets tasks start without their data, or with a copy of their folders.
//!
//! This module only reads the view. The user copies the files.

use std::collections::BTreeSet;

use swarm_model::anchor::{Folder, Store, StoreName, folders, stores};
use swarm_model::command::Op;
use swarm_model::feature::Feature;
use swarm_model::id::NodeId;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::view::View;

use crate::lost_data::{self, Loss};

/// The data that `service` may give up, each with the command that does so. With `slot`, only those of that slot.
/// `heir` is the node to which the user has copied the folders. `view` must be from a linearizable read.
///
/// # Errors
/// Why the tasks must not start on `heir`, for users.
pub fn judge_loss<'a>(
    view: &'a View,
    service: &'a Service,
    slot: Option<u32>,
    heir: Option<NodeId>,
) -> Result<Vec<(Loss<'a>, Op)>, String> {
    let mut losses = lost_data::of_service(view, service, slot);
    if let Some(heir) = heir {
        if let Some(loss) = losses.iter().find(|it| matches!(it.name, StoreName::Volume(_))) {
            return Err(format!(
                "--node is for folders: first restore {} with `swarm volume import`",
                loss.name
            ));
        }
        let moved = plan(view, service, slot, heir)?;
        losses.retain(|loss| !moved.contains(loss));
        losses.extend(moved);
    }
    let settled = losses.into_iter().map(|loss| {
        // All slots of a node share the directory that has vanished.
        let slot = slot.filter(|_| !view.nodes.contains_key(&loss.node));
        let op = Op::SettleLoss { data: loss.data, node: loss.node, slot, heir };
        (loss, op)
    });
    Ok(settled.collect())
}

/// The folders that move to `heir`: all folders of the stopped or lost slots of `service`, and all folders of the
/// slots that share one of them. With `slot`, only for that slot.
///
/// # Errors
/// When the move would fork a folder, or split a slot between nodes. The reason is for users.
fn plan<'a>(
    view: &'a View,
    service: &'a Service,
    slot: Option<u32>,
    heir: NodeId,
) -> Result<Vec<Loss<'a>>, String> {
    let mut moved = Vec::new();
    for number in lost_data::movable_slots(view, service, slot) {
        moved.extend(of_slot(view, service, number, heir)?);
    }
    // The folders of `service` move last, so that a repeated command finds the services that an interrupted one
    // has left behind.
    moved.reverse();
    Ok(moved)
}

/// The folders that move with slot `number` of `service`, beginning with its own.
fn of_slot<'a>(
    view: &'a View,
    service: &'a Service,
    number: u32,
    heir: NodeId,
) -> Result<Vec<Loss<'a>>, String> {
    let is_in_the_way = |task: &Task| {
        let is_lost = task.service == service.id && lost_data::awaits_folder(task);
        task.slot.ordinal() == Some(number) && !is_lost
    };
    let (mut moved, mut due, mut seen) = (Vec::new(), vec![service], BTreeSet::from([service.id]));
    while let Some(owner) = due.pop() {
        for folder in folders(&owner.spec, &owner.template) {
            let store = folder.store(&owner.spec, number);
            let Some(node) = store.node(view).filter(|node| *node != heir) else { continue };
            check_volumes(view, owner, number, heir)?;
            moved.push(Loss { data: store.id, name: store.name, node });
            for user in view
                .services_with(Feature::Binds(folder.path))
                .filter(|it| it.id == owner.id || shares(it, folder))
            {
                let mut tasks = view.tasks_on(node).filter(|task| task.service == user.id);
                if view.nodes.contains_key(&node) && tasks.any(|task| is_in_the_way(task)) {
                    return Err(in_use(user, store.name));
                }
                let is_there = folder.store(&user.spec, number).node(view) == Some(node);
                if is_there && seen.insert(user.id) {
                    due.push(user);
                }
            }
        }
    }
    Ok(moved)
}

/// Whether `service` shares `folder`, by the scheduler's rule. A path with a template may differ between services.
fn shares(service: &Service, folder: Folder<'_>) -> bool {
    let is_same = |it: Folder<'_>| it.is_declared && it.path == folder.path;
    folder.is_declared
        && !folder.path.contains("{{")
        && folders(&service.spec, &service.template).any(is_same)
}

fn in_use(service: &Service, folder: StoreName<'_>) -> String {
    let name = &service.spec.name;
    format!(
        "service {name} still uses {folder} on the old node: first run `swarm service scale {name}=0`, then copy \
         the folder again"
    )
}

/// Refuses if slot `number` of `service` has a volume on another node than `heir`.
fn check_volumes(view: &View, service: &Service, number: u32, heir: NodeId) -> Result<(), String> {
    let stays = |store: &Store<'_>| {
        matches!(store.name, StoreName::Volume(_)) && store.node(view).is_some_and(|it| it != heir)
    };
    let Some(store) = stores(&service.spec, &service.template, Slot::Replica(number)).find(stays)
    else {
        return Ok(());
    };
    Err(format!(
        "--node is for folders, but service {} also has {} on another node: stop the service, back both \
         up, and restore them together with `swarm volume restore --node`",
        service.spec.name, store.name
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use swarm_model::fuzz::sample;
    use swarm_model::id::{ObjectId, ServiceId, TaskId};
    use swarm_model::meta::{Meta, Version};
    use swarm_model::mount::MountSource;
    use swarm_model::node::Role;
    use swarm_model::service::ServiceSpec;
    use swarm_model::task::TaskStatus;
    use swarm_model::task_state::{DesiredState, ObservedState};
    use swarm_model::volume_data::VolumeData;

    use super::*;

    const OLD: NodeId = NodeId::from_raw(1);
    const NEW: NodeId = NodeId::from_raw(2);

    /// Adds a service with its data on `node`. A source that is not a path is a volume.
    fn add(view: &mut View, id: u128, name: &str, sources: &[&str], node: NodeId) -> Service {
        let mount = |it: &&str| match it.starts_with('/') {
            true => json!({"Target": it, "Source": {"Bind": {"Path": it, "ReadOnly": false}}}),
            false => json!({"Target": "/volume", "Source": {"Volume": {"Name": it}}}),
        };
        let mounts: Vec<_> = sources.iter().map(mount).collect();
        let container = json!({"Image": "db:1", "Program": {"Mounts": mounts}});
        let mut spec: ServiceSpec = serde_json::from_value(json!({
            "Name": name, "Mode": {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {"Runtime": {"Container": container}},
        }))
        .expect("a spec");
        spec.failover.folders = Some(sources.iter().map(|it| (*it).to_owned()).collect());
        for mount in &mut spec.task_template.runtime.program_mut().mounts {
            if let MountSource::Volume(it) = &mut mount.source {
                it.volume = Some(ObjectId::from_raw(id));
            }
        }
        for store in stores(&spec, &spec.task_template, Slot::Replica(1)) {
            let data = VolumeData { nodes: [(node, BTreeSet::new())].into(), removed: None };
            view.volume_data.insert(store.id, Arc::new(data));
        }
        let service = Service {
            id: ServiceId::from_raw(id),
            meta: Meta::default(),
            template: Arc::new(spec.task_template.clone()),
            spec: Arc::new(spec),
            previous_spec: None,
            template_version: Version(1),
            removing: false,
            update: None,
            schedule: None,
            scaling: None,
            created_by: None,
        };
        view.nodes.insert(node, Arc::new(sample::node(node, Role::Manager)));
        view.put_service(service.clone());
        service
    }

    /// Sets the status of the only task, which is on the old node.
    fn put_task(view: &mut View, service: &Service, state: ObservedState, error: String) {
        view.put_task(Task {
            id: TaskId::from_raw(1),
            meta: Meta::default(),
            service: service.id,
            slot: Slot::Replica(1),
            node: Some(OLD),
            template_version: Version(1),
            template: Arc::clone(&service.template),
            desired: DesiredState::Running,
            status: TaskStatus { state, error, ..TaskStatus::default() },
            not_before: None,
            restart: Default::default(),
            eviction: None,
            update: None,
            ran_at: None,
            amendment: None,
        });
    }

    /// Checks that the move of `service` takes exactly the folders of `expect`.
    fn check(view: &View, service: &Service, expect: &[&Service]) {
        let moved = plan(view, service, None, NEW).expect("is allowed");
        let moved: BTreeSet<_> = moved.iter().map(|it| it.data).collect();
        let expect = expect.iter().flat_map(|it| stores(&it.spec, &it.template, Slot::Replica(1)));
        assert_eq!(moved, expect.map(|it| it.id).collect::<BTreeSet<_>>());
    }

    #[test]
    fn slot_that_has_lost_one_folder_moves_all_its_folders() {
        let mut view = View::default();
        let mq = add(&mut view, 1, "mq", &["/srv/config", "/srv/data"], OLD);
        put_task(&mut view, &mq, ObservedState::Running, String::new());
        check(&view, &mq, &[]);
        let why = lost_data::vanished_folder(&Default::default(), "/srv/data", "mq");
        put_task(&mut view, &mq, ObservedState::Preparing, why);
        check(&view, &mq, &[&mq]);
    }

    #[test]
    fn shared_folder_moves_for_all_its_services_once_they_have_stopped() {
        let mut view = View::default();
        let db = add(&mut view, 1, "db", &["/srv/data"], OLD);
        let backup = add(&mut view, 2, "backup", &["/srv/data", "/srv/dumps"], OLD);
        let upload = add(&mut view, 3, "upload", &["/srv/dumps"], OLD);
        add(&mut view, 4, "unrelated", &["/srv/other"], OLD);
        add(&mut view, 5, "apart", &["/srv/data"], NodeId::from_raw(3));
        put_task(&mut view, &backup, ObservedState::Running, String::new());
        let why = plan(&view, &db, None, NEW).expect_err("is refused");
        assert!(why.contains("`swarm service scale backup=0`"), "{why}");
        put_task(&mut view, &backup, ObservedState::Failed, String::new());
        check(&view, &db, &[&db, &backup, &upload]);
    }

    #[test]
    fn folder_does_not_move_away_from_the_volume_of_its_slot() {
        let mut view = View::default();
        let db = add(&mut view, 1, "db", &["/srv/config", "rows"], OLD);
        let why = plan(&view, &db, None, NEW).expect_err("is refused");
        assert!(why.contains("volume rows"), "{why}");
    }
}
