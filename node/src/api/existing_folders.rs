//! Starts a new service with one replica on this node, if its declared folder already has files here.
//!
//! The folder's record is committed before the service, so the scheduler never sees the service without it. Other
//! nodes are not asked for their files.

use std::path::Path;
use std::time::Duration;

use swarm_control::taints;
use swarm_model::actor::Actor;
use swarm_model::anchor::{folders, stores};
use swarm_model::cluster::WorkerChanges;
use swarm_model::command::{Command, Op};
use swarm_model::edit::Edit;
use swarm_model::encoding::Format;
use swarm_model::id::{RequestId, ServiceId};
use swarm_model::meta::{Revision, Term};
use swarm_model::node::{Node, Role};
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::view::View;
use swarm_runtime::blocking::Blocking;
use swarm_state::machine::Machine;
use tokio::time::timeout;

use super::errors::ApiError;
use super::recovery::privileged;
use super::request::Write;
use super::state::Api;
use crate::folders::marks::has_local_content;

/// How long a request waits for the file system. A network file system may never answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// Commits the [`records`] for `op`.
///
/// # Errors
/// When a record cannot be committed. The caller must not propose `op` then.
pub(super) async fn record(api: &Api, write: &Write, view: &View, op: &Op) -> Result<(), ApiError> {
    for record in records(api, &write.caller, view, op).await {
        let request = RequestId::from_raw(api.backend.draw_id());
        api.try_propose(write, request, record).await.map_err(|error| api.refused(error))?;
    }
    Ok(())
}

/// The commands that record this node for the folders of the services that `op` creates. Returns none if the
/// cluster would refuse `op`, because a record cannot be taken back.
pub(super) async fn records(api: &Api, caller: &Actor, view: &View, op: &Op) -> Vec<Op> {
    let Some(node) = view.nodes.get(&api.backend.node_id()) else { return Vec::new() };
    let workers = view.cluster.as_ref().map(|cluster| cluster.spec.worker_changes);
    let may_change = node.spec.role == Role::Manager || workers == Some(WorkerChanges::Allow);
    // An older leader ignores the record, which would then name the wrong node.
    let is_older = |node: &Node| node.description.predates(Format::Eighth);
    if view.nodes.len() < 2 || !may_change || view.nodes.values().any(|it| is_older(it)) {
        return Vec::new();
    }
    let created = created(op);
    let paths = created.iter().flat_map(|(_, spec)| declared(spec)).map(str::to_owned).collect();
    let filled = with_content(caller, paths).await;
    if filled.is_empty() {
        return Vec::new();
    }
    let (at, actor) = (api.backend.now(), caller.clone());
    let command = Command { request: None, at, actor, op: op.clone(), if_revision: None };
    let mut machine = Machine::trial(view.clone());
    if machine.apply(Revision(view.revision.0 + 1), Term::default(), &command).0.is_err() {
        return Vec::new();
    }
    let (after, mut records) = (machine.view(), Vec::new());
    for service in created.iter().filter_map(|(id, _)| after.services.get(id)) {
        if !may_start_on(after, service, node) {
            continue;
        }
        for folder in folders(&service.spec, &service.template) {
            let store = folder.store(&service.spec, 1);
            if filled.iter().any(|path| path == folder.path) && store.node(after).is_none() {
                records.push(Op::ReportVolume { node: node.id, volume: store.id, has_data: true });
            }
        }
    }
    records
}

/// The `paths` that have content on a local file system of this node. The daemon reads with its own rights, so an
/// unprivileged caller gets none.
pub(super) async fn with_content(caller: &Actor, mut paths: Vec<String>) -> Vec<String> {
    if paths.is_empty() || privileged(caller, "read the node's files").is_err() {
        return Vec::new();
    }
    let look = move || {
        paths.retain(|path| has_local_content(Path::new(path)));
        paths
    };
    timeout(PATIENCE, Blocking::Threads.run(look)).await.unwrap_or_default()
}

/// Whether the service has exactly one replica.
pub(super) fn is_single(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, ServiceMode::Replicated { replicas: 1 })
}

/// The services with one replica that `op` creates.
fn created(op: &Op) -> Vec<(ServiceId, &ServiceSpec)> {
    let Op::EditAll { edits } = op else { return Vec::new() };
    let created = edits.iter().filter_map(|edit| match edit {
        Edit::CreateService { id, spec } if is_single(spec) => Some((*id, &**spec)),
        _ => None,
    });
    created.collect()
}

fn declared(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    folders(spec, &spec.task_template).filter(|it| it.is_declared).map(|it| it.path)
}

/// Whether `node` suits `service` and the services that share its folders, and none of them has data elsewhere.
fn may_start_on(view: &View, service: &Service, node: &Node) -> bool {
    let own: Vec<&str> = declared(&service.spec).collect();
    let mut users =
        view.services.values().filter(|it| declared(&it.spec).any(|path| own.contains(&path)));
    node.takes_tasks()
        && users.all(|user| {
            let mut stores = stores(&user.spec, &user.template, Slot::Replica(1));
            user.template.placement.constraints.iter().all(|rule| rule.allows(node))
                && taints::admits(user, node)
                && view
                    .tasks_in(user.id, Slot::Replica(1))
                    .all(|it| !it.holds_node() || it.node == Some(node.id))
                && stores.all(|store| store.node(view).is_none_or(|home| home == node.id))
        })
}
