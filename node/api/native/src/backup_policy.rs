//! The settings of scheduled backups, of a volume or of the cluster. Only administrators see or change them,
//! because they name directories of the hosts and outside servers.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_control::backups::{next, standing};
use swarm_data::data_set::{DataSet, fails_over, written_with};
use swarm_model::backup::{
    BackupEdit, BackupKeys, BackupMode, BackupPlan, BackupPolicy, BackupTarget, CLUSTER,
};
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::kind::Kind;
use swarm_model::node::Role;
use swarm_model::object::Declaration as _;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;
use swarm_node::data::volume_backup::target;

use crate::errors::ApiError;
use crate::request::{Json, Params, Write};
use crate::state::Api;
use crate::types::{BackupSettings, BackupStatus, ErrorBody, Written};
use crate::{answer, resolve, write_response};

const DAILY: &str = "0 2 * * *";
const TEXT_MAX: usize = 4096;
const YEAR_MS: u64 = 366 * 24 * 3_600_000;

pub(super) fn status(view: &View, id: ObjectId, plan: &BackupPlan) -> BackupStatus {
    let found = standing(view, id, plan);
    BackupStatus {
        last_at: found.good_at,
        overdue_at: found.overdue_at,
        failed: found.error.is_some(),
    }
}

/// The volume that a path names, or else the cluster. This needs no quorum.
pub(super) async fn subject(
    api: &Api,
    reference: Option<Path<String>>,
) -> Result<ObjectId, ApiError> {
    api.barrier().await.ok();
    reference.map_or(Ok(CLUSTER), |it| volume(&api.backend.view(), &it))
}

/// A volume whose files are in a directory of the cluster.
pub(super) fn volume(view: &View, reference: &str) -> Result<ObjectId, ApiError> {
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

pub(super) fn require_admin(api: &Api, what: &str) -> Result<(), ApiError> {
    let refusal = || ApiError::forbidden(format!("only administrators may {what}"));
    api.backend.rights().is_admin().then_some(()).ok_or_else(refusal)
}

/// Shows the settings of scheduled backups.
#[utoipa::path(get, path = "/v1/volumes/{ref}/backup/policy", tag = "volumes", params(("ref" = String, Path)),
    responses((status = 200, description = "the settings", body = BackupSettings),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn show(
    State(api): State<Api>,
    reference: Option<Path<String>>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    require_admin(&api, "see the settings of backups")?;
    let (id, view) = (subject(&api, reference).await?, api.backend.view());
    let Some(plan) = api.backend.backup_plan(id) else {
        return Ok(answer::json(StatusCode::OK, &BackupSettings::default()));
    };
    let policy = plan.policy.clone();
    let (endpoint, region) =
        server(&policy.target).map(|it| (it.0.to_owned(), it.1.to_owned())).unzip();
    let settings = BackupSettings {
        target: Some(target::text(&view, &policy.target)),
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
#[utoipa::path(post, path = "/v1/volumes/{ref}/backup/policy", tag = "volumes", request_body = BackupSettings,
    params(("ref" = String, Path)),
    responses((status = 200, description = "changed", body = Written),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(super) async fn update(
    State(api): State<Api>,
    reference: Option<Path<String>>,
    params: Params,
    write: Write,
    Json(new): Json<BackupSettings>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let id = subject(&api, reference).await?;
    require_admin(&api, "change the settings of backups")?;
    if api.backend.facts().role != Role::Manager {
        return Err(ApiError::forbidden(
            "backups are set up on managers: run the command on one of them",
        ));
    }
    let (old, mut settings, mut warnings) = (api.backend.backup_plan(id), None, Vec::new());
    if new.target.as_deref() != Some("") {
        let policy = policy(&api, id, old.as_ref().map(|it| &it.policy), &new)?;
        if new.restore_after_ms > Some(0) {
            check_failover(&api.backend.view(), id)?;
        }
        let mut keys = BackupKeys::default();
        if let Some(old) = &old {
            let text =
                api.backend.unseal(id, old.sealed.clone()).await.map_err(|it| api.refused(it))?;
            keys = serde_json::from_slice(text.as_slice()).unwrap_or_default();
        }
        let keys = renewed(keys, old.as_deref(), &policy.target, new).map_err(ApiError::invalid)?;
        let text = serde_json::to_vec(&keys).unwrap_or_default();
        warnings.extend(risk(&api.backend.view(), id, &policy).map(str::to_owned));
        settings =
            Some((policy, api.backend.seal(id, text.into()).await.map_err(|it| api.refused(it))?));
    } else if old.is_some() {
        warnings.push(
            "the backups stay at their target, but the cluster no longer has their password"
                .to_owned(),
        );
    }
    let edit = BackupEdit::Set { version: old.map(|it| it.version), settings };
    let applied = Box::pin(api.propose(&write, Op::Backups(id, Box::new(edit)))).await?;
    Ok(answer::json(StatusCode::OK, &Written { warnings, ..write_response::of(&applied, id) }))
}

/// The endpoint and the region of a bucket.
fn server(target: &BackupTarget) -> Option<(&str, &str)> {
    if let BackupTarget::S3 { endpoint, region, .. } = target {
        Some((endpoint, region))
    } else {
        None
    }
}

fn chosen_target(
    api: &Api,
    old: Option<&BackupTarget>,
    new: &BackupSettings,
) -> Result<BackupTarget, ApiError> {
    let view = api.backend.view();
    let text = match (&new.target, old) {
        (Some(text), _) => text.clone(),
        (None, Some(old @ BackupTarget::Node(_))) => return Ok(old.clone()),
        (None, Some(old)) => target::text(&view, old),
        (None, None) => {
            return Err(ApiError::invalid("backups are off: set a target with --backup-to"));
        }
    };
    if text.contains('/') {
        let (endpoint, region) = old.and_then(server).unzip();
        let parsed = target::parse(
            &text,
            new.endpoint.as_deref().or(endpoint),
            new.region.as_deref().or(region),
        );
        return parsed.map_err(ApiError::invalid);
    }
    match resolve::node(&view, &text, api.backend.node_id())? {
        node if node.is_witness() => {
            Err(ApiError::invalid(format!("{text} is a witness, which stores no backups")))
        }
        node => Ok(BackupTarget::Node(node.id)),
    }
}

fn policy(
    api: &Api,
    id: ObjectId,
    old: Option<&BackupPolicy>,
    new: &BackupSettings,
) -> Result<BackupPolicy, ApiError> {
    let schedule = new.schedule.clone().or(old.map(|it| it.schedule.to_string()));
    let keep = new
        .keep
        .as_deref()
        .map(str::parse)
        .transpose()
        .map_err(|why: String| ApiError::invalid(why))?;
    let policy = BackupPolicy {
        target: chosen_target(api, old.map(|it| &it.target), new)?,
        schedule: schedule
            .as_deref()
            .unwrap_or(DAILY)
            .parse()
            .map_err(|it| ApiError::invalid(format!("{it}")))?,
        time_zone: new
            .time_zone
            .as_ref()
            .or(old.map(|it| &it.time_zone))
            .map_or("UTC", |it| it)
            .to_owned(),
        keep: keep.or(old.map(|it| it.keep)).unwrap_or_default(),
        mode: new.mode.or(old.map(|it| it.mode)).unwrap_or_default(),
        pre: new.pre.as_ref().or(old.map(|it| &it.pre)).cloned().unwrap_or_default(),
        quota_bytes: new.quota_bytes.or(old.map(|it| it.quota_bytes)).unwrap_or(0),
        rate_bytes: new.rate_bytes.or(old.map(|it| it.rate_bytes)).unwrap_or(0),
        restore_after_ms: new
            .restore_after_ms
            .or(old.and_then(|it| it.restore_after_ms))
            .filter(|it| *it > 0),
    };
    let texts =
        [&new.pre, &new.endpoint, &new.region, &new.password, &new.access_key, &new.secret_key];
    let fault = if !policy.schedule.is_ever_due() {
        "the schedule is never due"
    } else if next(&policy, api.backend.now()).is_none() {
        "the time zone does not exist: write a name like Europe/Berlin"
    } else if texts.into_iter().flatten().any(|it| it.len() > TEXT_MAX || it.contains('\0')) {
        "a command, URL or key may have 4096 bytes, and no zero byte"
    } else if policy.restore_after_ms > Some(YEAR_MS) {
        "the time until a restore must be at most 366d"
    } else if server(&policy.target).is_none() && (new.endpoint.is_some() || new.region.is_some()) {
        "only a target like s3://BUCKET has an endpoint and a region"
    } else if new.quota_bytes > Some(0) && !matches!(policy.target, BackupTarget::Node(_)) {
        "only a target that is a node has a quota"
    } else if id == CLUSTER
        && (policy.mode != BackupMode::Freeze
            || !policy.pre.is_empty()
            || policy.restore_after_ms.is_some())
    {
        "Mode, Pre and RestoreAfterMs are only for volumes"
    } else {
        return Ok(policy);
    };
    Err(ApiError::invalid(fault))
}

/// The stored `keys`, with those of the request.
fn renewed(
    mut keys: BackupKeys,
    old: Option<&BackupPlan>,
    to: &BackupTarget,
    new: BackupSettings,
) -> Result<BackupKeys, String> {
    let is_proven = old.is_some_and(|it| {
        it.policy.target == *to && it.reports.values().any(|it| it.good_at.is_some())
    });
    if is_proven && new.password.as_ref().is_some_and(|it| !it.is_empty() && *it != keys.password) {
        return Err(
            "the backups at this target have another password: a new password needs a new target"
                .to_owned(),
        );
    }
    if old.and_then(|it| server(&it.policy.target)).map(|it| it.0) != server(to).map(|it| it.0) {
        (keys.access_key, keys.secret_key) = Default::default();
    }
    keys.password = new.password.unwrap_or(keys.password);
    if keys.password.is_empty() {
        return Err("the password of the backups must not be empty".to_owned());
    }
    if server(to).is_some() {
        keys.access_key = new.access_key.unwrap_or(keys.access_key);
        keys.secret_key = new.secret_key.unwrap_or(keys.secret_key);
        if keys.access_key.is_empty() || keys.secret_key.is_empty() {
            return Err("S3 needs a key: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
                        or use --s3-credentials-file"
                .to_owned());
        }
        target::outside(to, &keys, &Default::default())?;
    }
    Ok(keys)
}

fn risk(view: &View, id: ObjectId, policy: &BackupPolicy) -> Option<&'static str> {
    let waits = |other: &ObjectId| *other != id && !fails_over(view, *other);
    let has_other_schedule = |other: &ObjectId| {
        let plan = view.backups.get(other).filter(|_| *other != id);
        plan.is_some_and(|it| {
            (&it.policy.schedule, &it.policy.time_zone) != (&policy.schedule, &policy.time_zone)
        })
    };
    match &policy.target {
        BackupTarget::Node(node)
            if view.volume_data.get(&id).is_some_and(|it| it.nodes.contains_key(node)) =>
        {
            Some(
                "the target node has data of this volume, which would be lost together with their backups",
            )
        }
        _ if policy.restore_after_ms.is_some()
            && swarm_data::data_set::volumes(view, id).iter().any(waits) =>
        {
            Some(
                "nothing is restored automatically until all volumes of the same services have \
                 --on-node-loss restore",
            )
        }
        _ if policy.mode == BackupMode::Live && policy.pre.is_empty() => {
            Some("a live backup reads files while they change, so a database in it may be unusable")
        }
        _ if policy.restore_after_ms.is_none()
            && written_with(view, id).iter().any(has_other_schedule) =>
        {
            Some(
                "another volume of the same services has another schedule, so their backups show \
                 different instants",
            )
        }
        _ => None,
    }
}

/// Refuses a failover that would part a volume from a folder.
fn check_failover(view: &View, id: ObjectId) -> Result<(), ApiError> {
    let mut nodes = view.volume_data.get(&id).into_iter().flat_map(|it| it.nodes.keys());
    nodes.find_map(|node| DataSet::of(view, id, *node).folder()).map_or(Ok(()), |folder| {
        Err(ApiError::conflict(format!(
            "the volume cannot fail over, as its tasks also need {folder}, which has no backups: use a volume \
             instead of that folder, or leave out --on-node-loss"
        )))
    })
}
