//! Starts the first slot of a new service on the node where its declared folder already has files.
//!
//! The folder's record is committed before the service, so the scheduler never sees the service without it. The
//! data of an earlier service take precedence over other files, then nodes that take tasks, then this node.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::iter::once;

use futures::FutureExt;
use futures::future::{OptionFuture, join, join_all};
use swarm_control::node_names::NodeNames;
use swarm_control::taints;
use swarm_model::anchor::{Folder, folders, stores};
use swarm_model::cluster::WorkerChanges;
use swarm_model::command::{Command, Op};
use swarm_model::edit::Edit;
use swarm_model::encoding::Format;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, RequestId, ServiceId};
use swarm_model::meta::{Revision, Term};
use swarm_model::node::{Node, Role};
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::slot::Slot;
use swarm_model::tenant::Level;
use swarm_model::view::View;
use swarm_state::machine::Machine;
use swarm_volumes::content::{Content, look};

use crate::errors::ApiError;
use crate::serving::request::Write;
use crate::state::Api;

/// What a change needs because of existing folders.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The commands that record the nodes of the folders.
    pub(crate) ops: Vec<Op>,
    /// A warning for each folder that has files on several nodes, or on one that is silent or takes no tasks.
    pub(crate) warnings: Vec<String>,
}

/// The nodes that have content in a folder.
#[derive(Debug)]
pub(crate) struct Holders {
    /// The strongest claim.
    content: Content,
    /// The stronger claims come first. Among equal claims, nodes that take tasks do, and then this node.
    pub(crate) nodes: Vec<NodeId>,
}

/// What the nodes have in some folders.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The folders that have content on a node, by path.
    pub(crate) held: BTreeMap<String, Holders>,
    /// The nodes that were to be asked, and gave no answer.
    pub(crate) silent: Vec<NodeId>,
}

/// Commits the [`records`] for `op` and those of its [new volumes](super::project_volumes). Returns the warnings.
///
/// # Errors
/// When a record cannot be committed. The caller must not propose `op` then.
pub(crate) async fn record(
    api: &Api,
    write: &Write,
    view: &View,
    op: &Op,
) -> Result<Vec<String>, ApiError> {
    let Records { ops, warnings } = records(api, view, op).await;
    let (node, mut ops) = (api.backend.node_id(), ops);
    for (volume, name) in super::project_volumes::find(api, view, &ops, op).await {
        // A recorded volume without a directory counts as lost.
        if api.backend.begin_volume(volume, name).await {
            ops.push(Op::ReportVolume { node, volume, has_data: true });
        }
    }
    if let Op::EditAll { edits } = op {
        for edit in edits {
            if let Edit::UpdateService { id, spec, .. } = edit
                && let Some(before) = view.services.get(id)
            {
                ops.extend(of_running(api, before, spec).await);
            }
        }
    }
    commit(api, write, ops).await.map(|()| warnings)
}

/// The records for the folders that begin to hold the slots of `before`. The same change may replace
/// their tasks.
pub(crate) async fn of_running(api: &Api, before: &Service, spec: &ServiceSpec) -> Vec<Op> {
    let paths = super::declared_data::newly_held(&before.spec, spec);
    let held = survey(api, paths.into_iter().map(str::to_owned).collect()).await.held;
    let (view, mut ops) = (api.backend.view(), BTreeMap::new());
    for (path, holders) in &held {
        let running = view.tasks_of(before.id).filter(|it| it.is_active() && it.status.runs());
        let mut slots = Vec::from_iter(running.filter_map(|it| it.node.zip(it.slot.ordinal())));
        if let ([], [only]) = (&slots[..], &holders.nodes[..]) {
            slots.push((*only, 1));
        }
        for (node, slot) in slots {
            let store = Folder { path, is_declared: true }.store(spec, slot);
            if holders.nodes.contains(&node) && store.node(&view).is_none() {
                ops.insert(store.id, Op::ReportVolume { node, volume: store.id, has_data: true });
            }
        }
    }
    ops.into_values().collect()
}

/// Commits records of folders.
///
/// # Errors
/// When the cluster refuses one, or does not answer.
pub(crate) async fn commit(api: &Api, write: &Write, ops: Vec<Op>) -> Result<(), ApiError> {
    for record in ops {
        let request = RequestId::from_raw(api.backend.draw_id());
        api.try_propose(write, request, record).await.map_err(|error| api.refused(error))?;
    }
    Ok(())
}

/// The records for the folders of the services that `op` creates. Returns none if the cluster would refuse `op`,
/// because a record cannot be taken back.
pub(crate) async fn records(api: &Api, view: &View, op: &Op) -> Records {
    let mut records = Records::default();
    let Some(own) = view.nodes.get(&api.backend.node_id()) else { return records };
    let workers = view.cluster.as_ref().map(|cluster| cluster.spec.worker_changes);
    let may_change = own.spec.role == Role::Manager || workers == Some(WorkerChanges::Allow);
    // An older leader ignores the record, which would then name the wrong node.
    let has_older = view.nodes.values().any(|it| it.description.predates(Format::Eighth));
    if view.nodes.len() < 2 || !may_change || has_older {
        return records;
    }
    let created = created(op);
    let paths = created.iter().flat_map(|(_, spec)| declared(spec)).map(str::to_owned).collect();
    let Survey { held, silent } = survey(api, paths).await;
    let doubts = created.iter().filter_map(|(_, spec)| unasked(view, spec, &held, &silent));
    records.warnings.extend(doubts);
    if held.is_empty() {
        return records;
    }
    let Some(machine) = trial(api, view, [op]) else { return records };
    let (after, mut chosen) = (machine.view(), BTreeMap::new());
    let mut services: Vec<_> =
        created.iter().filter_map(|(id, _)| after.services.get(id)).collect();
    // A service with data chooses first, so that the services that share one of its folders follow it.
    services.order_by_key(|it| Reverse(strongest(&held, it).map(|(_, holders)| holders.content)));
    for service in services {
        let Some((path, holders)) = strongest(&held, service) else { continue };
        let shared = declared(&service.spec).find_map(|it| chosen.get(it).copied());
        let mut nodes = shared.iter().chain(&holders.nodes).filter_map(|id| after.nodes.get(id));
        let Some(node) = nodes.find(|node| may_start_on(after, service, node)) else { continue };
        chosen.extend(declared(&service.spec).map(|it| (it, node.id)));
        let filled = folders(&service.spec, &service.template)
            .filter(|it| held.get(it.path).is_some_and(|it| it.nodes.contains(&node.id)));
        let new = filled.map(|it| it.store(&service.spec, 1)).filter(|it| it.node(after).is_none());
        let count = records.ops.len();
        records.ops.extend(new.map(|it| Op::ReportVolume {
            node: node.id,
            volume: it.id,
            has_data: true,
        }));
        if records.ops.len() > count {
            let has_rivals = holders.nodes.len() > 1;
            let rivals = has_rivals.then(|| several(after, service, path, &holders.nodes, node.id));
            let idle = (!node.takes_tasks()).then(|| waits(after, service, path, node.id));
            records.warnings.extend(rivals.into_iter().chain(idle));
        }
    }
    records
}

/// The state after `ops`; `None` if the cluster would refuse one of them.
pub(crate) fn trial<'o>(
    api: &Api,
    view: &View,
    ops: impl IntoIterator<Item = &'o Op>,
) -> Option<Machine> {
    let mut machine = Machine::trial(view.clone());
    for op in ops.into_iter().cloned() {
        let (at, actor) = (api.backend.now(), api.backend.actor());
        let command = Command { request: None, at, actor, op, if_revision: None, admission: None };
        machine.apply(Revision(machine.view().revision.0 + 1), Term::default(), &command).0.ok()?;
    }
    Some(machine)
}

/// The folder that decides the node of `service`: the first with the strongest claim.
fn strongest<'h>(
    held: &'h BTreeMap<String, Holders>,
    service: &Service,
) -> Option<(&'h String, &'h Holders)> {
    let own = declared(&service.spec).filter_map(|path| held.get_key_value(path));
    own.min_by_key(|(_, holders)| Reverse(holders.content))
}

fn several(view: &View, service: &Service, path: &str, nodes: &[NodeId], chosen: NodeId) -> String {
    let names = NodeNames::of(view);
    let all: Vec<String> = nodes.iter().map(|id| names.get(*id).to_string()).collect();
    format!(
        "service {name}: folder {path} has files on {}, and the service starts on {}: to use another copy, scale \
         it to 0, and run `swarm service accept-loss --node NODE {name}`",
        all.join(", "),
        names.get(chosen),
        name = service.spec.name
    )
}

fn waits(view: &View, service: &Service, path: &str, node: NodeId) -> String {
    format!(
        "service {name}: folder {path} has files on {}, which takes no tasks, so the service waits: to start it \
         elsewhere, copy the folder, and run `swarm service accept-loss --node NODE {name}`",
        NodeNames::of(view).get(node),
        name = service.spec.name
    )
}

/// A warning if a folder of the new service `spec` has no known data, and may have some on the `silent` nodes.
fn unasked(
    view: &View,
    spec: &ServiceSpec,
    held: &BTreeMap<String, Holders>,
    silent: &[NodeId],
) -> Option<String> {
    let rules = &spec.task_template.placement.constraints;
    let is_allowed = |node: &Node| rules.iter().all(|rule| rule.allows(node));
    let names = NodeNames::of(view);
    let silent = silent.iter().filter(|id| view.nodes.get(*id).is_some_and(|it| is_allowed(it)));
    let silent: Vec<String> = silent.map(|id| names.get(*id).to_string()).collect();
    let folder = folders(spec, &spec.task_template).find(|it| {
        it.is_declared
            && it.store(spec, 1).node(view).is_none()
            && held.get(it.path).is_none_or(|it| it.content < Content::Data)
    })?;
    (!silent.is_empty()).then(|| {
        format!(
            "service {name}: {} did not answer, and may have data in folder {}: to use such data when the node \
             is back, scale the service to 0, and run `swarm service accept-loss --node NODE {name}`",
            silent.join(", "),
            folder.path,
            name = spec.name
        )
    })
}

/// Finds the nodes on whose local file systems `paths` have content. Daemons read with their own rights, so an
/// unprivileged caller finds none, and a worker asks no other node.
pub(crate) async fn survey(api: &Api, paths: Vec<String>) -> Survey {
    let mut survey = Survey::default();
    let namespace = api.backend.selection().namespace().unwrap_or_default();
    // The answers would tell which files the nodes have, also outside of the allowed paths.
    let is_confined = api
        .backend
        .view()
        .namespaces
        .get(&namespace)
        .is_some_and(|it| it.spec.level > Level::Privileged);
    if paths.is_empty() || is_confined || !api.backend.rights().may_survey(&namespace) {
        return survey;
    }
    let (own, view, heard) = (api.backend.node_id(), api.backend.view(), api.backend.heard());
    let is_manager = view.nodes.get(&own).is_some_and(|it| it.spec.role == Role::Manager);
    let others: Vec<NodeId> =
        view.nodes.keys().copied().filter(|it| is_manager && *it != own).collect();
    let asked = others.iter().map(|node| {
        let answer = heard.contains(node).then(|| api.backend.folder_content(*node, paths.clone()));
        OptionFuture::from(answer).map(Option::flatten)
    });
    let (here, elsewhere) = join(look(paths.clone()), join_all(asked)).await;
    let mut claims = Vec::new();
    for (node, contents) in once((own, here)).chain(others.into_iter().zip(elsewhere)) {
        survey.silent.extend(contents.is_none().then_some(node));
        let found = contents.into_iter().flatten().filter(|(path, _)| paths.contains(path));
        claims.extend(found.map(|(path, content)| (content, path, node)));
    }
    let takes_tasks = |node: &NodeId| view.nodes.get(node).is_some_and(|it| it.takes_tasks());
    claims.order_by_key(|(content, _, node)| Reverse((*content, takes_tasks(node))));
    for (content, path, node) in claims {
        survey.held.entry(path).or_insert(Holders { content, nodes: Vec::new() }).nodes.push(node);
    }
    survey
}

/// Whether the service has exactly one replica.
pub(crate) fn is_single(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, ServiceMode::Replicated { replicas: 1 })
}

/// The replicated services that `op` creates.
pub(crate) fn created(op: &Op) -> Vec<(ServiceId, &ServiceSpec)> {
    let has_slots = |spec: &ServiceSpec| matches!(spec.mode, ServiceMode::Replicated { .. });
    match op {
        Op::CreateService { id, spec } if has_slots(spec) => vec![(*id, &**spec)],
        Op::EditAll { edits } => {
            let created = edits.iter().filter_map(|edit| match edit {
                Edit::CreateService { id, spec } if has_slots(spec) => Some((*id, &**spec)),
                _ => None,
            });
            created.collect()
        }
        _ => Vec::new(),
    }
}

fn declared(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    folders(spec, &spec.task_template).filter(|it| it.is_declared).map(|it| it.path)
}

/// Whether `node` suits `service` and the services that share its folders, and none of them has data elsewhere.
fn may_start_on(view: &View, service: &Service, node: &Node) -> bool {
    let own: Vec<&str> = declared(&service.spec).collect();
    let users = view.services_with_any(own.iter().copied().map(Feature::Binds));
    let mut users =
        users.into_iter().filter(|it| declared(&it.spec).any(|path| own.contains(&path)));
    users.all(|user| suits(view, user, node))
}

/// Whether the first slot of `user` can run on `node`, and has neither a task nor data elsewhere.
pub(crate) fn suits(view: &View, user: &Service, node: &Node) -> bool {
    let mut stores = stores(&user.spec, &user.template, Slot::Replica(1));
    user.template.placement.constraints.iter().all(|rule| rule.allows(node))
        && taints::admits(view, user, node)
        && view
            .tasks_in(user.id, Slot::Replica(1))
            .all(|it| !it.holds_node() || it.node == Some(node.id))
        && stores.all(|store| store.node(view).is_none_or(|home| home == node.id))
}
