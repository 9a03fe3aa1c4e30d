//! The kind Fleet. Clients compare what they read with what they sent, so the sealed part of the fleet's record
//! keeps the declaration. Its spec is shown until another release follows.

use serde_json::{Value, json};
use swarm_access::Action;
use swarm_access::resources::{FLEETS, LIST};
use swarm_federation::{Error, hub};
use swarm_fleet::render::Content;
use swarm_fleet::{Fleet, FleetId, FleetPhase, Hub, ReleaseKind, ops, store};
use swarm_model::record::RecordEdit;

use super::fleet_spec::{Declared, derived};
use super::object::{identify, metadata, named, part, ready, time, version};
use crate::declarations::pasted_trial;
use crate::errors::ApiError;
use crate::federation::fleet_access::{check_author, check_reader, check_upgrade, selected};
use crate::federation::fleet_deploy::{ATTEMPTS, perform};
use crate::state::Api;
use crate::types::FleetRequest;

const DECLARED_BYTES_MAX: usize = 512 << 10;

fn id_of(object: &Value) -> Result<FleetId, ApiError> {
    Ok(FleetId { namespace: named(object, "namespace")?, name: named(object, "name")? })
}

pub(super) async fn read(api: &Api, namespace: &str, name: &str) -> Result<Vec<Value>, ApiError> {
    let is_meant = |id: &FleetId| {
        let is_placed = match namespace {
            "" => api.backend.rights().allows(&Action::new(LIST, FLEETS, Some(&id.namespace))),
            _ => id.namespace.to_string() == namespace,
        };
        is_placed && (name.is_empty() || id.name.as_str() == name) && *id != FleetId::upgrade()
    };
    let (hub, mut all) = (api.federation.hub(), Vec::new());
    let ids: Vec<_> = hub.fleets().map(|it| it.0.clone()).filter(is_meant).collect();
    for id in ids {
        api.federation.manager()?;
        match show(api, &hub, &id).await {
            Err(Error::NotFound(_)) => {}
            object => all.push(object?),
        }
    }
    Ok(all)
}

/// The stored declaration, with the number of its release as the generation. Null if there is none.
async fn declaration(api: &Api, hub: &Hub, id: &FleetId) -> Result<Value, Error> {
    let key = Fleet::key(id);
    let Some(sealed) = hub.records().get(key.as_str()).and_then(|it| it.sealed.as_ref()) else {
        return Ok(Value::Null);
    };
    let plain = api.federation.open(&key, sealed).await?;
    Ok(serde_json::from_slice(plain.as_slice()).unwrap_or_default())
}

async fn show(api: &Api, hub: &Hub, id: &FleetId) -> Result<Value, Error> {
    let missing = || hub::no_fleet(id);
    let (fleet, record) =
        hub.fleet(id).zip(hub.records().get(Fleet::key(id).as_str())).ok_or_else(missing)?;
    let release = hub.release(id, fleet.release).ok_or_else(missing)?;
    let hub::FleetEntry { status, unwell, .. } = hub::fleet(&api.federation, id)?;
    let is_removed = release.kind == ReleaseKind::Removal;
    let mut object = declaration(api, hub, id).await?;
    if is_removed || check_reader(api, id).is_err() {
        // kubectl keeps a copy of the files in an annotation.
        object = json!({"metadata": metadata(&object, &["labels"])});
        object["spec"] = derived(&fleet.spec, &Content::default());
    } else if object["metadata"]["generation"] != fleet.release {
        object["spec"] =
            derived(&fleet.spec, &hub::open(&api.federation, id, &release.digest).await?);
    }
    identify(&mut object, "Fleet", &id.name, fleet.created, record.version);
    object["metadata"]["namespace"] = id.namespace.to_string().into();
    object["metadata"]["generation"] = fleet.release.into();
    if is_removed {
        object["metadata"]["deletionTimestamp"] = time(release.created).into();
    }
    let is_ready =
        status.phase == FleetPhase::Complete && !is_removed && !unwell.contains_key("unhealthy");
    object["status"] = json!({
        "phase": status.phase, "release": status.release, "sites": status.counts, "unwell": unwell,
        "conditions": ready(is_ready, &json!(status.phase), &status.reason),
    });
    Ok(object)
}

pub(super) async fn write(api: &Api, object: Value, is_dry: bool) -> Result<Vec<String>, ApiError> {
    let id = id_of(&object)?;
    api.federation.manager()?;
    check_author(api, &id)?;
    check_reader(api, &id)?;
    let kept = metadata(&object, &["labels", "annotations", "managedFields"]);
    let mut kept = json!({"metadata": kept, "spec": object["spec"]});
    if kept.to_string().len() > DECLARED_BYTES_MAX {
        return Err(ApiError::too_large(format!(
            "a Fleet may have {DECLARED_BYTES_MAX} bytes: use `swarm fleet deploy`"
        )));
    }
    let old = show(api, &api.federation.hub(), &id).await.unwrap_or_default();
    let (release, warnings) = match old["metadata"]["generation"].as_u64() {
        // A change of the metadata makes no release, even if the tag of an image has moved.
        Some(release) if old["spec"] == object["spec"] && version(&old) == version(&object) => {
            (release, Vec::new())
        }
        _ => Box::pin(deploy(api, &id, &object, is_dry)).await?,
    };
    kept["metadata"]["generation"] = release.into();
    let mut attempts = 1..ATTEMPTS;
    while !is_dry && let Err(error) = keep(api, &id, &kept).await {
        if !error.is_outdated() || attempts.next().is_none() {
            return Err(error.into());
        }
    }
    Ok(warnings)
}

async fn deploy(
    api: &Api,
    id: &FleetId,
    object: &Value,
    is_dry: bool,
) -> Result<(u64, Vec<String>), ApiError> {
    let declared: Declared = part(object, "/spec")?;
    let hub = api.federation.hub();
    let newest = hub.fleet(id).and_then(|it| hub.release(id, it.release));
    if let Some(newest) = newest.filter(|it| it.kind == ReleaseKind::Files) {
        let content = hub::open(&api.federation, id, &newest.digest).await?;
        declared.check_follows(&content).map_err(ApiError::invalid)?;
    }
    let spec = declared.options().map_err(ApiError::invalid)?;
    let files = declared.files(id, selected(&hub, id, &spec.sites)).map_err(ApiError::invalid)?;
    let collect = || pasted_trial::check_inline(&files).and_then(|()| files.collect());
    let (content, warnings) =
        api.reading.expanding(collect, |_| Default::default()).await?.map_err(ApiError::invalid)?;
    let run = |confirm, is_dry| {
        let (spec, content) = (spec.clone(), content.encode().into());
        let request = FleetRequest { spec, content, confirm, ..FleetRequest::default() };
        Box::pin(perform(api, id.clone(), request, Some(version(object)), is_dry))
    };
    let plan = run(None, true).await?;
    let unnamed: Vec<_> = plan
        .emptied
        .iter()
        .filter(|it| !declared.remove_from.contains(it))
        .map(|it| it.as_str())
        .collect();
    if !unnamed.is_empty() {
        return Err(ApiError::invalid(format!(
            "spec.sites would remove the fleet from {}: to confirm, list each site in spec.removeFrom",
            unnamed.join(", ")
        )));
    }
    let change = if is_dry { plan } else { run(Some(plan.emptied.len()), false).await? };
    Ok((change.release, [warnings, change.warnings].concat()))
}

async fn keep(api: &Api, id: &FleetId, declared: &Value) -> Result<(), Error> {
    let (fed, key, hub) = (&api.federation, Fleet::key(id), api.federation.hub());
    if declaration(api, &hub, id).await? == *declared {
        return Ok(());
    }
    let fleet = hub.fleet(id).ok_or_else(|| hub::no_fleet(id))?;
    let sealed = fed.seal(&key, declared.to_string().into_bytes()).await?;
    fed.edit(vec![store::put_sealed(hub.records(), &key, fleet, Some(sealed))]).await
}

pub(super) fn removal(api: &Api, object: &Value) -> Result<Vec<RecordEdit>, ApiError> {
    let (id, fed, author) = (id_of(object)?, &api.federation, api.backend.caller().to_string());
    check_upgrade(api, &id)?;
    Ok(ops::remove(&fed.hub(), &hub::reports(fed), &id, None, &author, api.backend.now())?.edits)
}
