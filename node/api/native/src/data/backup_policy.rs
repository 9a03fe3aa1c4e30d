//! The settings of scheduled backups, of volumes, folders or the cluster. Only administrators see or change
//! them, because they name directories of the hosts and outside servers.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_control::backups::standing;
use swarm_data::{defaults, folders, holders, targets};
use swarm_gate::backend::Applied;
use swarm_model::backup::{
    BackupEdit, BackupKeys, BackupPlan, BackupPolicy, BackupSubject, CLUSTER,
};
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{ObjectId, RequestId};
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::node::Role;
use swarm_model::object::Declaration as _;
use swarm_model::outcome::Done;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use super::backup_settings::{check_failover, policy, renewed, risk, server};
use crate::errors::ApiError;
use crate::serving::request::{Json, Params, Write};
use crate::serving::{answer, resolve, write_response};
use crate::state::Api;
use crate::types::{BackupPassword, BackupSettings, BackupStatus, Written};

pub(crate) const SET_DEFAULT: &str = "set one with `swarm volume update --all --backup-to TARGET`";

pub(crate) fn status(view: &View, id: ObjectId, plan: &BackupPlan) -> BackupStatus {
    let found = standing(view, id, plan);
    BackupStatus {
        last_at: found.good_at,
        overdue_at: found.overdue_at,
        failed: found.error.is_some(),
    }
}

/// The volume or folder that a path names, or else the cluster. This needs no quorum.
pub(crate) async fn subject(
    api: &Api,
    reference: Option<Path<String>>,
) -> Result<ObjectId, ApiError> {
    api.barrier().await.ok();
    reference.map_or(Ok(CLUSTER), |it| data(api, &it))
}

/// A volume, or a folder if `reference` has a slash.
pub(crate) fn data(api: &Api, reference: &str) -> Result<ObjectId, ApiError> {
    let view = api.backend.view();
    let by_id = reference.parse().ok().filter(|id| folders::of_plan(&view, *id).is_some());
    if by_id.is_none() && !reference.contains('/') {
        return volume(&view, reference);
    }
    require_admin(api, "use the backups of a folder")?;
    by_id.map_or_else(
        || folders::find(&view, reference).map(|(id, _)| id).map_err(ApiError::no_route),
        Ok,
    )
}

/// The plan that a request for settings means: the default for `*` and `*NAMESPACE`, or that of [`subject`].
async fn plan_of(
    api: &Api,
    reference: Option<Path<String>>,
) -> Result<(ObjectId, BackupSubject), ApiError> {
    let Some(scope) = reference.as_ref().and_then(|it| it.strip_prefix('*')) else {
        let id = subject(api, reference).await?;
        let folder = folders::all(&api.backend.view()).remove(&id);
        return Ok((id, folder.map_or(BackupSubject::Object, BackupSubject::Folder)));
    };
    let namespace =
        Some(scope).filter(|it| !it.is_empty()).map(str::parse::<Namespace>).transpose();
    let namespace = namespace.map_err(|it| ApiError::invalid(it.to_string()))?;
    api.barrier().await.ok();
    Ok((
        defaults::id(namespace.as_ref()),
        BackupSubject::Default { namespace, excluded: Default::default() },
    ))
}

/// A volume whose files are in a directory of the cluster.
fn volume(view: &View, reference: &str) -> Result<ObjectId, ApiError> {
    let volume = resolve::object(view, Kind::Volume, reference)?;
    resolve::certain(Kind::Volume, reference, volume.spec.name().as_str())?;
    match VolumeSpec::of(&volume.spec).and_then(|it| it.file_system.as_ref()) {
        Some(other) => Err(ApiError::conflict(format!(
            "the files of volume {reference} are in {}, and not in a directory of the cluster: back them up there",
            other.device
        ))),
        None => Ok(volume.id),
    }
}

pub(crate) fn require_admin(api: &Api, what: &str) -> Result<(), ApiError> {
    let refusal = || ApiError::forbidden(format!("only administrators may {what}"));
    api.backend.rights().is_admin().then_some(()).ok_or_else(refusal)
}

/// Shows the settings of scheduled backups.
///
/// `ref` is a volume, the path of a folder, `*` for the default of the cluster, or `*NAMESPACE` for that of a
/// namespace.
#[cfg_attr(test, utoipa::path(get, path = "/v1/volumes/{ref}/backup/policy", tag = "volumes",
    params(("ref" = String, Path)),
    responses((status = 200, description = "the settings", body = BackupSettings))))]
pub(crate) async fn show(
    State(api): State<Api>,
    reference: Option<Path<String>>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    require_admin(&api, "see or change the settings of backups")?;
    let ((id, _), view) = (plan_of(&api, reference).await?, api.backend.view());
    let Some(plan) = api.backend.backup_plan(id) else {
        return Ok(answer::json(StatusCode::OK, &BackupSettings::default()));
    };
    let policy = plan.policy.clone();
    let (endpoint, region) = server(&policy).map(|it| (it.0.to_owned(), it.1.to_owned())).unzip();
    let settings = BackupSettings {
        target: Some(targets::text(&view, &policy.target)),
        second_target: policy.second_target.as_ref().map(|it| targets::text(&view, it)),
        is_inherited: policy.inherited.is_some(),
        endpoint,
        region,
        schedule: Some(policy.schedule.to_string()),
        time_zone: Some(policy.time_zone),
        keep: Some(policy.keep.to_string()),
        mode: Some(policy.mode),
        pre: Some(policy.pre),
        quota_bytes: Some(policy.quota_bytes),
        rate_bytes: Some(policy.rate_bytes),
        restore_after_ms: policy.restore_after_ms,
        status: Some(status(&view, id, &plan)),
        error: standing(&view, id, &plan).error.map(str::to_owned),
        ..BackupSettings::default()
    };
    Ok(answer::json(StatusCode::OK, &settings))
}

/// Changes the settings of scheduled backups. The first backup to a new target starts at once.
#[cfg_attr(test, utoipa::path(post, path = "/v1/volumes/{ref}/backup/policy", tag = "volumes",
    request_body = BackupSettings,
    params(("ref" = String, Path)),
    responses((status = 200, description = "changed", body = Written))))]
pub(crate) async fn update(
    State(api): State<Api>,
    reference: Option<Path<String>>,
    params: Params,
    write: Write,
    Json(new): Json<BackupSettings>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::OK, &Box::pin(set(&api, reference, write, new)).await?))
}

/// Changes the settings that `new` has.
pub(crate) async fn set(
    api: &Api,
    reference: Option<Path<String>>,
    mut write: Write,
    new: BackupSettings,
) -> Result<Written, ApiError> {
    let (id, subject) = plan_of(api, reference).await?;
    require_admin(api, "change the settings of backups")?;
    if api.backend.facts().role != Role::Manager {
        return Err(ApiError::forbidden(
            "backups are set up on managers: run the command on one of them",
        ));
    }
    let (old, mut warnings) = (api.backend.backup_plan(id), Vec::new());
    let (inherits, mut version) = (
        new == BackupSettings { is_inherited: true, ..Default::default() },
        old.as_ref().map(|it| it.version),
    );
    let settings = if inherits {
        exclude(api, &mut write, (id, &subject), false).await?;
        // The leader replaces the policy, and keeps the password.
        let marked = |it: &BackupPlan| BackupPolicy {
            inherited: it.policy.inherited.clone().or(Some(Default::default())),
            ..it.policy.clone()
        };
        old.as_deref().map(|it| (marked(it), it.sealed.clone()))
    } else if new.target.as_deref() == Some("") {
        exclude(api, &mut write, (id, &subject), true).await?;
        version.take_if(|_| old.as_ref().is_some_and(|it| it.policy.inherited.is_some()));
        warnings.extend(old.map(|_| {
            "the backups stay at their target, and `swarm backup passwords` has their password"
                .to_owned()
        }));
        None
    } else {
        let policy = policy(api, (id, subject), old.as_ref().map(|it| &it.policy), &new)?;
        if new.restore_after_ms > Some(0) {
            check_failover(&api.backend.view(), id)?;
        }
        let mut keys = BackupKeys::default();
        if let Some(old) = &old {
            keys = unsealed(api, id, old.sealed.clone()).await?;
        }
        let keys = renewed(keys, old.as_deref(), &policy, new).map_err(ApiError::invalid)?;
        warnings.extend(gap(&api.backend.widest_view(), &policy));
        check_default_password(api, id, &policy, &keys).await?;
        let text = serde_json::to_vec(&keys).unwrap_or_default();
        warnings.extend(risk(&api.backend.view(), id, &policy).map(str::to_owned));
        Some((policy, api.backend.seal(id, text.into()).await.map_err(|it| api.refused(it))?))
    };
    // The leader makes and removes the derived plans.
    let applied = if version.is_none() && settings.is_none() {
        // An old view could lack a plan that exists.
        let no_quorum = |_stale| ApiError::no_quorum(format!("no quorum: {}", api.standing()));
        Applied { revision: api.barrier().await.map_err(no_quorum)?, done: Done::Nothing }
    } else {
        let op = Op::Backups(id, Box::new(BackupEdit::Set { version, settings }));
        Box::pin(api.propose(&write, op)).await?
    };
    Ok(Written { warnings, ..write_response::of(&applied, id) })
}

/// What `policy` does not reach, if it is a default.
fn gap(view: &View, policy: &BackupPolicy) -> Option<String> {
    let BackupSubject::Default { namespace, .. } = &policy.subject else { return None };
    if let Some(name) = namespace.as_ref().filter(|it| !view.is_inhabited(it)) {
        return Some(format!("namespace {name} has nothing in it yet"));
    }
    let apart = view.backups.iter().filter(|(id, plan)| {
        holders::namespace(view, **id).is_some_and(|own| namespace.iter().all(|it| it == own))
            && plan.policy.inherited.is_none()
            && plan.policy.targets().ne(policy.targets())
    });
    let names = Vec::from_iter(apart.map(|(id, _)| holders::name(view, *id))).join(", ");
    (!names.is_empty()).then(|| {
        format!("these keep their own targets until you give them --backup-default: {names}")
    })
}

/// Defaults that cover the same data at the same target use the same repositories, so they need one password.
async fn check_default_password(
    api: &Api,
    id: ObjectId,
    policy: &BackupPolicy,
    keys: &BackupKeys,
) -> Result<(), ApiError> {
    let BackupSubject::Default { namespace, .. } = &policy.subject else { return Ok(()) };
    for kept in api.backend.backup_keys() {
        let overlaps = kept.is_default()
            && (namespace.is_none() || [id, defaults::id(None)].contains(&kept.id));
        if overlaps
            && kept.shares_target(&api.backend.view(), policy)
            && unsealed(api, kept.id, kept.sealed).await?.password != keys.password
        {
            return Err(ApiError::conflict(
                "another default has used this target: give its password from `swarm backup passwords` with \
                 --backup-password-file, or choose another target",
            ));
        }
    }
    Ok(())
}

async fn unsealed(api: &Api, id: ObjectId, sealed: Data) -> Result<BackupKeys, ApiError> {
    let text = api.backend.unseal(id, sealed).await.map_err(|it| api.refused(it))?;
    Ok(serde_json::from_slice(text.as_slice()).unwrap_or_default())
}

/// Takes data out of the defaults that cover them, or puts them back.
async fn exclude(
    api: &Api,
    write: &mut Write,
    (id, subject): (ObjectId, &BackupSubject),
    is_excluded: bool,
) -> Result<(), ApiError> {
    let view = api.backend.view();
    let namespace = if let BackupSubject::Folder(it) = subject {
        Some(&it.namespace)
    } else {
        holders::namespace(&view, id)
    };
    let defaults = namespace.map(|it| api.backend.backup_defaults(it)).unwrap_or_default();
    if defaults.is_empty() && !is_excluded {
        return Err(ApiError::conflict(format!(
            "no default policy covers these data: {SET_DEFAULT}"
        )));
    }
    for (default, BackupPlan { version, mut policy, sealed, .. }) in defaults {
        if let BackupSubject::Default { excluded, .. } = &mut policy.subject {
            excluded.remove(&id);
            excluded.extend(is_excluded.then_some(id));
        }
        let edit = BackupEdit::Set { version: Some(version), settings: Some((policy, sealed)) };
        Box::pin(api.propose(write, Op::Backups(default, Box::new(edit)))).await?;
        write.request = RequestId::from_raw(write.request.raw().wrapping_add(1));
    }
    Ok(())
}

/// Shows the passwords of all policies. Of the former ones, those that followed a default are left out.
#[cfg_attr(test, utoipa::path(post, path = "/v1/backup/passwords", tag = "cluster",
    responses((status = 200, description = "by directory", body = Vec<BackupPassword>))))]
pub(crate) async fn passwords(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    require_admin(&api, "see the passwords of backups")?;
    api.barrier().await.ok();
    let mut all = Vec::new();
    for kept in api.backend.backup_keys() {
        let password = unsealed(&api, kept.id, kept.sealed).await?.password;
        all.push(BackupPassword {
            directory: kept.directory,
            targets: kept.targets,
            since: kept.since,
            password,
        });
    }
    Ok(answer::json(StatusCode::OK, &all))
}
