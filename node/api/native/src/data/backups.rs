//! Makes, lists and restores snapshots and backups. Only a restore and a user's backup need a quorum.

use std::collections::BTreeSet;

use axum::extract::{Path, State};
use axum::response::Response;
use futures::future::join_all;
use http::StatusCode;
use swarm_control::node_names::NodeNames;
use swarm_control::transfers::{plan_copy, plan_restore};
use swarm_data::choice::{self, Wish};
use swarm_data::copies::Copies;
use swarm_data::holders::{is_entrusted, is_up};
use swarm_gate::remote::backups::{BackupAsk, BackupOrder};
use swarm_gate::remote::request::Reach;
use swarm_model::backup::{BackupTarget, CLUSTER};
use swarm_model::id::{NodeId, ObjectId, RequestId};
use swarm_model::name::Name;
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;
use swarm_volumes::replaced_suffix;

use super::backup_policy::{data, subject};
use super::backup_starts;
use crate::errors::ApiError;
use crate::serving::request::{Json, Params, Write};
use crate::serving::{answer, resolve};
use crate::state::Api;
use crate::tasks::session;
use crate::types::{BackupRun, RestorePoints, RestoreRequest, Restoring, SnapshotRequest};

/// How often a restore lists the copies if they keep changing.
const LISTINGS_MAX: usize = 3;

type Orders = Vec<(NodeId, ObjectId, BackupOrder)>;

/// Sends all orders at once. Returns the sum of the answers, and the failures.
async fn ask(api: &Api, orders: Orders) -> (RestorePoints, Vec<ApiError>) {
    let view = &api.backend.view();
    let calls = orders.into_iter().map(|(node, id, order)| async move {
        let place = NodeNames::of(view).get(node);
        let ask = Reach::Backup(BackupAsk { id, revision: view.revision, order });
        match session::call(api, &place, ask).await? {
            end if end.code == 0 => {
                let mut found: RestorePoints = serde_json::from_str(&end.message)
                    .map_err(|it| ApiError::internal(it.to_string()))?;
                found.points.iter_mut().for_each(|it| it.found_on = node);
                Ok(found)
            }
            end => Err(ApiError::conflict(format!("node {place}: {}", end.message))),
        }
    });
    let (mut all, mut failures) = (RestorePoints::default(), Vec::new());
    for result in join_all(calls).await {
        match result {
            Ok(RestorePoints { points, warnings, notices }) => {
                all.notices.extend(notices);
                all.points.extend(points);
                all.warnings.extend(warnings);
            }
            Err(failure) => failures.push(failure),
        }
    }
    all.points.order_by_key(|it| (it.time, it.name.clone()));
    all.points.dedup_by(|a, b| a.name == b.name && !a.repository.is_empty());
    (all, failures)
}

/// The response to orders that must all succeed.
async fn carry_out(api: &Api, orders: Orders) -> Result<Response, ApiError> {
    if orders.is_empty() {
        return Err(ApiError::conflict("no node has data of the volume"));
    }
    let (all, mut failures) = ask(api, orders).await;
    failures.pop().map_or_else(|| Ok(answer::json(StatusCode::OK, &all)), Err)
}

/// The members that have data of a volume.
fn holders(view: &View, id: ObjectId) -> Vec<NodeId> {
    let nodes = view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys().copied());
    nodes.filter(|it| view.nodes.contains_key(it)).collect()
}

/// The snapshots of a volume. They stay on a node that the volume has left.
async fn snapshots(api: &Api, id: ObjectId) -> RestorePoints {
    let view = api.backend.view();
    let holders = holders(&view, id);
    let nodes = view.nodes.values().filter(|it| !it.is_witness());
    let nodes =
        nodes.map(|it| it.id).filter(|it| view.objects.contains_key(&id) && is_up(&view, *it));
    let (own, others): (Orders, Orders) =
        nodes.map(|it| (it, id, BackupOrder::Snapshots)).partition(|it| holders.contains(&it.0));
    let (mut all, failures) = ask(api, own).await;
    all.warnings.extend(failures.into_iter().map(|it| it.body().message));
    all.points.extend(ask(api, others).await.0.points);
    all.points.retain(|it| it.is_snapshot());
    all
}

/// Adds the backups to `all`. A directory is read on `node`, or else on the nodes that write to it.
async fn add_backups(api: &Api, id: ObjectId, node: Option<NodeId>, all: &mut RestorePoints) {
    let Some(plan) = api.backend.backup_plan(id) else { return };
    let view = api.backend.view();
    let mut nodes = node.map_or_else(|| holders(&view, id), |it| vec![it]);
    nodes.retain(|it| {
        is_up(&view, *it) && (node.is_some() || id != CLUSTER && is_entrusted(&view, id, *it))
    });
    if nodes.is_empty() {
        nodes.push(api.backend.node_id());
    } else if !plan.policy.targets().any(|it| matches!(it, BackupTarget::Directory(_))) {
        nodes.truncate(1);
    }
    let (mut found, failures) =
        ask(api, nodes.into_iter().map(|it| (it, id, BackupOrder::Backups(None))).collect()).await;
    found.warnings.extend(failures.into_iter().map(|it| it.body().message));
    hide_targets(api, &mut found, "some backups cannot be read: ask an administrator");
    all.points.extend(found.points);
    all.warnings.extend(found.warnings);
    all.notices.extend(found.notices);
}

/// Only administrators learn where backups are. Other callers get `instead` for each message of a target.
fn hide_targets(api: &Api, found: &mut RestorePoints, instead: &str) {
    if !api.backend.rights().is_admin() {
        // An earlier volume with this name may have been another tenant's.
        found.points.retain(|it| !it.by_name_only);
        found.points.iter_mut().for_each(|it| it.target.clear());
        for texts in [&mut found.warnings, &mut found.notices] {
            texts.fill(instead.to_owned());
        }
    }
}

/// The volume of the path, and the further ones of the body.
async fn volumes(
    api: &Api,
    reference: Path<String>,
    with: &[String],
) -> Result<BTreeSet<ObjectId>, ApiError> {
    let first = subject(api, Some(reference)).await?;
    let checked = |id| api.backend.check_rewrite(id).map(|()| id).map_err(ApiError::forbidden);
    with.iter().map(|it| data(api, it)).chain([Ok(first)]).map(|id| checked(id?)).collect()
}

/// Lists snapshots and backups.
#[cfg_attr(test, utoipa::path(get, path = "/v1/volumes/{ref}/backup/points", tag = "volumes",
    params(("ref" = String, Path)),
    responses((status = 200, description = "oldest first", body = RestorePoints))))]
pub(crate) async fn list(
    State(api): State<Api>,
    reference: Option<Path<String>>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let id = subject(&api, reference).await?;
    let mut all = snapshots(&api, id).await;
    add_backups(&api, id, None, &mut all).await;
    all.points.order_by_key(|it| it.time);
    all.warnings.append(&mut all.notices);
    Ok(answer::json(StatusCode::OK, &all))
}

/// Makes a backup now, and waits for it. The backup goes on if the client disconnects.
#[cfg_attr(test, utoipa::path(post, path = "/v1/volumes/{ref}/backup/points", tag = "volumes",
    request_body = BackupRun,
    params(("ref" = String, Path)),
    responses((status = 200, description = "one backup for each node", body = RestorePoints))))]
pub(crate) async fn run(
    State(api): State<Api>,
    reference: Option<Path<String>>,
    params: Params,
    Json(options): Json<BackupRun>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let id = subject(&api, reference).await?;
    run_now(&api, id, options).await
}

/// Makes a backup, and waits for it.
pub(crate) async fn run_now(
    api: &Api,
    id: ObjectId,
    options: BackupRun,
) -> Result<Response, ApiError> {
    let is_admin = api.backend.rights().is_admin();
    if !is_admin {
        Box::pin(backup_starts::admit(api, id, options)).await?;
    }
    let nodes = match id {
        CLUSTER => vec![api.backend.consensus().leader.unwrap_or(api.backend.node_id())],
        _ => holders(&api.backend.view(), id),
    };
    let orders: Orders = nodes.into_iter().map(|it| (it, id, BackupOrder::Run(options))).collect();
    if is_admin || orders.is_empty() {
        return carry_out(api, orders).await;
    }
    let (mut made, failures) = ask(api, orders).await;
    if !failures.is_empty() {
        return Err(ApiError::conflict(
            "the backup has failed: ask an administrator, who sees why",
        ));
    }
    hide_targets(api, &mut made, "the backup has a warning: ask an administrator");
    Ok(answer::json(StatusCode::OK, &made))
}

/// Copies the volume on each of its nodes, as of one instant.
#[cfg_attr(test, utoipa::path(post, path = "/v1/volumes/{ref}/snapshots", tag = "volumes",
    request_body = SnapshotRequest,
    params(("ref" = String, Path)),
    responses((status = 200, description = "one snapshot for each node", body = RestorePoints))))]
pub(crate) async fn snapshot(
    State(api): State<Api>,
    reference: Path<String>,
    params: Params,
    Json(asked): Json<SnapshotRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let (ids, view) = (volumes(&api, reference, &asked.with).await?, api.backend.view());
    if !ids.iter().all(|id| view.objects.contains_key(id)) {
        return Err(ApiError::conflict("a folder has no snapshots: use `swarm volume backup now`"));
    }
    let name = asked.name.unwrap_or_else(|| {
        api.backend.now().to_string().replace(['-', ':', 'Z'], "").replace(['T', '.'], "-")
    });
    name.parse::<Name>().map_err(|it| ApiError::invalid(it.to_string()))?;
    let nodes = BTreeSet::from_iter(ids.iter().flat_map(|id| holders(&view, *id)));
    let order = |node| {
        let mut here = ids.iter().copied().filter(|id| holders(&view, *id).contains(&node));
        Some((node, here.next()?, BackupOrder::Snapshot(name.clone(), here.collect())))
    };
    let orders = nodes.into_iter().filter_map(order).collect();
    carry_out(&api, orders).await
}

/// Removes a snapshot on all nodes.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/volumes/{ref}/snapshots/{name}", tag = "volumes",
    params(("ref" = String, Path), ("name" = String, Path)),
    responses((status = 200, description = "what was removed", body = RestorePoints))))]
pub(crate) async fn remove_snapshot(
    State(api): State<Api>,
    Path((reference, name)): Path<(String, String)>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let id = subject(&api, Some(Path(reference))).await?;
    let mut found = snapshots(&api, id).await.points;
    found.retain(|it| it.name == name);
    if found.is_empty() {
        return Err(ApiError::no_route(format!(
            "no reachable node has the snapshot {name}: see `swarm volume backups`"
        )));
    }
    let orders = found
        .into_iter()
        .map(|it| (it.found_on, id, BackupOrder::RemoveSnapshot(it.name)))
        .collect();
    carry_out(&api, orders).await
}

/// Begins to replace the volume's data by a snapshot or a backup.
#[cfg_attr(test, utoipa::path(post, path = "/v1/volumes/{ref}/restore", tag = "volumes",
    request_body = RestoreRequest,
    params(("ref" = String, Path)),
    responses((status = 200, description = "begun", body = Restoring))))]
pub(crate) async fn restore(
    State(api): State<Api>,
    reference: Path<String>,
    params: Params,
    mut write: Write,
    Json(asked): Json<RestoreRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let (ids, view) = (volumes(&api, reference, &asked.with).await?, api.backend.view());
    let to = asked
        .node
        .map(|it| resolve::node(&view, &it, api.backend.node_id()).map(|it| it.id))
        .transpose()?;
    if asked.lost_on.is_some_and(|it| view.nodes.contains_key(&it)) {
        return Err(ApiError::conflict("LostOn names a node that is still a member"));
    }
    let wish = Wish {
        at: asked.at,
        name: asked.from,
        slot: asked.slot,
        from: asked.lost_on,
        to,
        epoch: asked.epoch,
        discards_old: asked.discard_old,
    };
    if let Some(source) = asked.source {
        let new = ids.first().filter(|_| ids.len() == 1 && !wish.discards_old);
        let new = new.ok_or_else(|| ApiError::invalid("Source excludes With and DiscardOld"))?;
        return Box::pin(restore_copy(&api, write, (&source, *new), &wish)).await;
    }
    // A backup that ends during the listing is in the record, and not in the list.
    let (mut view, mut found) = (view, Vec::new());
    for _attempt in 0..LISTINGS_MAX {
        found.clear();
        for &id in &ids {
            found.push((id, candidates(&api, id, &wish).await));
        }
        let before = std::mem::replace(&mut view, api.backend.view());
        if ids.iter().all(|id| Copies::all(&before, *id) == Copies::all(&view, *id)) {
            break;
        }
    }
    let mut begun = Restoring::default();
    begun.warnings.extend(found.iter().flat_map(|(_, it)| it.notices.clone()));
    for (from, parts) in
        choice::choose(&view, &found, &wish, api.backend.now()).map_err(ApiError::conflict)?
    {
        let warnings = choice::review(&view, &found, (from, &parts), &wish);
        begun.warnings.extend(warnings.map_err(ApiError::conflict)?);
        // A repeated request finds its transfer.
        let id = ObjectId::from_raw(write.request.raw());
        if !view.transfers.contains_key(&id) {
            let op = plan_restore(&view, id, (from, &parts), &wish, api.backend.now())
                .map_err(ApiError::conflict)?;
            write.deadline = api.write_deadline();
            view = api.view_at(Box::pin(api.propose(&write, op)).await?.revision).await;
        }
        write.request = RequestId::from_raw(id.raw().wrapping_add(1));
        begun.transfers.push(id);
        begun.warnings.extend(parts.iter().filter_map(|(part, ..)| old_folder(&view, *part, id)));
        begun.points.extend(parts.into_iter().map(|it| it.2));
    }
    begun.points.dedup();
    Ok(answer::json(StatusCode::OK, &begun))
}

/// Where the files stay that `transfer` replaces, if `id` is a folder.
fn old_folder(view: &View, id: ObjectId, transfer: ObjectId) -> Option<String> {
    let path =
        swarm_data::folders::of_plan(view, id)?.path.trim_end_matches("/.").trim_end_matches('/');
    Some(format!(
        "any files that this replaces stay in {path}{} until you delete them",
        replaced_suffix(transfer)
    ))
}

/// The copies among which a restore chooses. A named snapshot needs no target.
async fn candidates(api: &Api, id: ObjectId, wish: &Wish) -> RestorePoints {
    let mut all = snapshots(api, id).await;
    if all.points.iter().all(|it| wish.name.as_ref() != Some(&it.name)) {
        add_backups(api, id, wish.to, &mut all).await;
    }
    all
}

/// Begins to fill the volume `new` with a copy of `source`. The caller needs the same rights for both.
async fn restore_copy(
    api: &Api,
    mut write: Write,
    (source, new): (&str, ObjectId),
    wish: &Wish,
) -> Result<Response, ApiError> {
    let source = data(api, source)?;
    api.backend.check_rewrite(source).map_err(ApiError::forbidden)?;
    let found = candidates(api, source, wish).await;
    let (view, id, now) =
        (api.backend.view(), ObjectId::from_raw(write.request.raw()), api.backend.now());
    let point = choice::choose_one(&view, source, found, wish, now).map_err(ApiError::conflict)?;
    if !view.transfers.contains_key(&id) {
        let op = plan_copy(&view, id, (source, &point), (new, wish.to), now)
            .map_err(ApiError::conflict)?;
        write.deadline = api.write_deadline();
        api.view_at(Box::pin(api.propose(&write, op)).await?.revision).await;
    }
    let begun = Restoring { transfers: vec![id], points: vec![point], warnings: Vec::new() };
    Ok(answer::json(StatusCode::OK, &begun))
}
