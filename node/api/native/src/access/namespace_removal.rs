//! Empties a namespace before its removal. Each step can be repeated, so a removal that was interrupted continues
//! with the next request. The grants go first, so that no user adds anything meanwhile.

use swarm_model::command::Op;
use swarm_model::edit::{EDITS_MAX, Edit};
use swarm_model::id::RequestId;
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::node::Reachability;
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::request::Write;
use crate::state::Api;

/// Without `is_forced`, removes only what holds no data and no declaration of a user. Returns what the removal
/// waits for, unless the namespace is empty now.
pub(super) async fn clear(
    api: &Api,
    write: &Write,
    name: &Namespace,
    is_forced: bool,
) -> Result<Option<String>, ApiError> {
    let contents = contents(&api.backend.view(), name);
    if !is_forced && !contents.is_empty() {
        let more = if contents.len() > 5 { ", and more" } else { "" };
        return Err(ApiError::conflict(format!(
            "namespace {name} still has {}{more}: remove them, or use --force, which also deletes its volumes",
            contents[..contents.len().min(5)].join(", ")
        )));
    }
    let access = api.backend.access().removals_in(name);
    commit(api, write, access.into_iter().map(|it| Edit::Access(Box::new(it))).collect()).await?;
    let view = api.backend.view();
    let keys = view
        .resources
        .all()
        .keys()
        .filter(|it| it.home() == *name || it.kind == "Namespace" && it.name == name.as_str());
    let mut edits: Vec<_> = keys.map(|it| Edit::RemoveResource { key: (**it).clone() }).collect();
    let services = view.services.values().filter(|it| it.spec.namespace == *name && !it.removing);
    edits.extend(services.map(|it| Edit::RemoveService { id: it.id, version: it.meta.version }));
    commit(api, write, edits).await?;
    let view = api.backend.view();
    if let Some(waiting) = stopping(&view, name)? {
        return Ok(Some(waiting));
    }
    let mut objects: Vec<_> =
        view.objects.values().filter(|it| it.spec.namespace() == name).collect();
    // Balancers use networks.
    objects.order_by_key(|it| it.spec.kind() == Kind::Network);
    let edits = objects.iter().map(|it| Edit::RemoveObject {
        kind: it.spec.kind(),
        id: it.id,
        version: it.meta.version,
    });
    commit(api, write, edits.collect()).await.map(|()| None)
}

fn contents(view: &View, name: &Namespace) -> Vec<String> {
    let services = view.services.values().filter(|it| it.spec.namespace == *name && !it.removing);
    let objects = view
        .objects
        .values()
        .map(|it| &it.spec)
        .filter(|it| it.namespace() == name && it.kind() != Kind::Network);
    let own = view.resources.all().values().filter(|it| !swarm_kube::links::is_provided(&it.spec));
    let resources =
        own.map(|it| &it.spec.key).filter(|it| it.home() == *name && it.kind != "Event");
    let mut all: Vec<_> = services.map(|it| format!("service {}", it.spec.name)).collect();
    all.extend(objects.map(|it| format!("{} {}", it.kind(), it.name())));
    all.extend(resources.map(|it| format!("{} {}", it.kind, it.name)));
    all
}

fn stopping(view: &View, name: &Namespace) -> Result<Option<String>, ApiError> {
    let left: Vec<_> = view.services.values().filter(|it| it.spec.namespace == *name).collect();
    let tasks = left.iter().flat_map(|it| view.tasks_of(it.id)).filter(|it| it.holds_node());
    let mut nodes = tasks.filter_map(|it| view.nodes.get(&it.node?));
    if let Some(down) = nodes.find(|it| it.status.reachability == Reachability::Down) {
        return Err(ApiError::conflict(format!(
            "namespace {name} still has tasks on {}, which is down: start or remove that node, and repeat this",
            down.description.hostname
        )));
    }
    Ok(left
        .first()
        .map(|it| format!("service {} is still stopping: repeat the removal", it.spec.name)))
}

async fn commit(api: &Api, write: &Write, edits: Vec<Edit>) -> Result<(), ApiError> {
    for batch in edits.chunks(EDITS_MAX) {
        let (request, op) =
            (RequestId::from_raw(api.backend.draw_id()), Op::EditAll { edits: batch.to_vec() });
        let applied = api.try_propose(write, request, op).await.map_err(|it| api.refused(it))?;
        api.view_at(applied.revision).await;
    }
    Ok(())
}
