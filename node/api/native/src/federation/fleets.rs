//! `/v1/fleets`: shows fleets and their releases, and steers rollouts.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_access::Action;
use swarm_access::Need::{AnyOf, Right};
use swarm_access::resources::{DELETE, FLEET_ROLLOUT, FLEETS, GET, LIST, UPDATE};
use swarm_federation::hub::{self, Snapshot};
use swarm_fleet::render::Content;
use swarm_fleet::{Fleet, FleetId, Hub, Release, ops};
use swarm_model::name::Name;

use super::fleet_access::{
    catch_up, check_author, check_reader, check_upgrade, denied_kinds, fleet_id,
};
use super::fleet_deploy::{self, ATTEMPTS, TEXT_BYTES_MAX};
use crate::declarations::pasted_trial;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::serving::route::{Route, delete, get, post};
use crate::state::Api;
use crate::types::{FleetChange, FleetRendering, FleetRequest};

#[cfg(test)]
use crate::types::FleetEntry;

type Answer = Result<Response, ApiError>;
type Decide<'a> =
    &'a (dyn Fn(&Hub, &Snapshot, &FleetId) -> Result<ops::Change, swarm_fleet::Error> + Sync);

pub(super) fn routes() -> Vec<Route> {
    let steer = AnyOf(UPDATE, &[FLEET_ROLLOUT, FLEETS]);
    vec![
        get("/v1/fleets", Right(LIST, FLEETS), list),
        get("/v1/fleets/{ref}", Right(GET, FLEETS), inspect),
        post("/v1/fleets/{ref}", Right(UPDATE, FLEETS), fleet_deploy::deploy),
        delete("/v1/fleets/{ref}", Right(DELETE, FLEETS), remove),
        post("/v1/fleets/{ref}/draft", Right(UPDATE, FLEETS), fleet_deploy::draft),
        get("/v1/fleets/{ref}/content", Right(GET, FLEETS), content),
        get("/v1/fleets/{ref}/render", Right(GET, FLEETS), render),
        post("/v1/fleets/{ref}/pause", steer, pause),
        post("/v1/fleets/{ref}/resume", steer, resume),
        post("/v1/fleets/{ref}/rollback", steer, rollback),
    ]
}

/// Lists the fleets, without their sites.
#[cfg_attr(test, utoipa::path(get, path = "/v1/fleets", tag = "fleets",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the current state", body = Vec<FleetEntry>))))]
pub(crate) async fn list(State(api): State<Api>, params: Params, read: Read) -> Answer {
    params.allow(&["stale"])?;
    let (mut all, only) = (hub::fleets(&api.federation), api.backend.selection().namespace());
    all.retain(|it| {
        only.as_ref().is_none_or(|only| *only == it.namespace)
            && api.backend.rights().allows(&Action::new(LIST, FLEETS, Some(&it.namespace)))
    });
    if !all.is_empty() {
        api.federation.manager()?;
    }
    Ok(read.answer(&all))
}

/// Shows a fleet and its rollout.
#[cfg_attr(test, utoipa::path(get, path = "/v1/fleets/{ref}", tag = "fleets",
    params(("ref" = String, Path),
        ("stale" = Option<bool>, Query),
        ("sites" = Option<bool>, Query, description = "false leaves out the sites")),
    responses((status = 200, description = "the current state", body = FleetEntry))))]
pub(crate) async fn inspect(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    read: Read,
) -> Answer {
    let mut fleet = hub::fleet(&api.federation, &fleet_id(&api, &name)?)?;
    if params.allow(&["sites", "stale"])?.switch("sites")? == Some(false) {
        fleet.status.sites.clear();
    }
    Ok(read.answer(&fleet))
}

/// The release that the parameter `release` names, for a caller who may read secrets.
async fn open(
    api: &Api,
    id: &FleetId,
    params: &Params,
) -> Result<(u64, Release, Content), ApiError> {
    check_reader(api, id)?;
    let hub = api.federation.hub();
    let newest = hub.fleet(id).ok_or_else(|| hub::no_fleet(id))?.release;
    let number = params.version_of("release")?.map_or(newest, |it| it.0);
    let missing = || ApiError::no_route(format!("fleet {} has no release {number}", id.name));
    let release = hub.release(id, number).ok_or_else(missing)?.clone();
    let content = Box::pin(hub::open(&api.federation, id, &release.digest)).await?;
    Ok((number, release, content))
}

fn site_of(params: &Params) -> Result<Option<Name>, ApiError> {
    params
        .text("site")
        .map(str::parse)
        .transpose()
        .map_err(|why| ApiError::invalid(format!("site: {why}")))
}

/// Returns the request that would deploy a release again. It needs the right to read secrets.
#[cfg_attr(test, utoipa::path(get, path = "/v1/fleets/{ref}/content", tag = "fleets",
    params(("ref" = String, Path),
        ("stale" = Option<bool>, Query),
        ("release" = Option<u64>, Query, description = "by default the newest")),
    responses((status = 200, description = "the current state", body = FleetRequest))))]
pub(crate) async fn content(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    read: Read,
) -> Answer {
    let (_, Release { spec, note, .. }, content) =
        open(&api, &fleet_id(&api, &name)?, params.allow(&["release", "stale"])?).await?;
    Ok(read.answer(&FleetRequest {
        spec,
        note,
        content: content.encode().into(),
        ..FleetRequest::default()
    }))
}

/// Shows the objects that a site makes of a release. It needs the right to read secrets.
#[cfg_attr(test, utoipa::path(get, path = "/v1/fleets/{ref}/render", tag = "fleets",
    params(("ref" = String, Path),
        ("stale" = Option<bool>, Query),
        ("release" = Option<u64>, Query, description = "by default the newest"),
        ("site" = String, Query)),
    responses((status = 200, description = "the current state", body = FleetRendering))))]
pub(crate) async fn render(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    read: Read,
) -> Answer {
    let id = fleet_id(&api, &name)?;
    let (release, _, content) =
        open(&api, &id, params.allow(&["site", "release", "stale"])?).await?;
    let site = site_of(&params)?.ok_or_else(|| ApiError::invalid("parameter site is missing"))?;
    let hub = api.federation.hub();
    let missing = || ApiError::no_route(format!("fleet {name} selects no site {site}"));
    let record = hub.site(&site).filter(|_| hub.selects(&id, &site)).ok_or_else(missing)?;
    let mut values = hub::values(&id, &site, record);
    values.shares = hub.shares(&id).map(|it| it.of(&site)).unwrap_or_default();
    let render = move || {
        pasted_trial::check_release(&content, std::slice::from_ref(&values))?;
        content.render(&values).map(|it| it.text())
    };
    let text =
        api.reading.expanding(render, |_| Default::default()).await?.map_err(ApiError::invalid)?;
    Ok(read.answer(&FleetRendering { release, text }))
}

async fn change(api: &Api, name: &str, decide: Decide<'_>) -> Answer {
    let (id, fed, mut attempts) = (fleet_id(api, name)?, &api.federation, 1..ATTEMPTS);
    check_upgrade(api, &id)?;
    catch_up(api).await?;
    loop {
        let change = decide(&fed.hub(), &hub::reports(fed), &id)?;
        let warnings = swarm_fleet::status::losses(&fed.hub(), &hub::reports(fed), &id);
        let answer =
            answer::json(StatusCode::OK, &FleetChange { warnings, ..FleetChange::from(&change) });
        match fed.edit(change.edits).await {
            Err(error) if error.is_outdated() && attempts.next().is_some() => {}
            stored => return Ok(stored.map(|()| answer)?),
        }
    }
}

fn confirmed(change: ops::Change, sites: Option<usize>) -> Result<ops::Change, swarm_fleet::Error> {
    Ok(ops::Change { edits: change.clone().confirmed(sites)?, ..change })
}

/// Lets no more sites start the newest release.
#[cfg_attr(test, utoipa::path(post, path = "/v1/fleets/{ref}/pause", tag = "fleets",
    params(("ref" = String, Path)),
    responses((status = 200, description = "done", body = FleetChange))))]
pub(crate) async fn pause(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Answer {
    params.allow(&[])?;
    change(&api, &name, &|hub, _, id| ops::pause(hub, id)).await
}

/// Continues a rollout after a pause, a halt, or a restore of the hub.
#[cfg_attr(test, utoipa::path(post, path = "/v1/fleets/{ref}/resume", tag = "fleets",
    params(("ref" = String, Path),
        ("confirm" = Option<usize>, Query, description = "the number of sites that lose the fleet")),
    responses((status = 200, description = "done", body = FleetChange))))]
pub(crate) async fn resume(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Answer {
    let confirm = params.allow(&["confirm"])?.count("confirm", 0..=usize::MAX)?;
    let (author, now) = (api.backend.caller().to_string(), api.backend.now());
    change(&api, &name, &|hub, reports, id| {
        confirmed(ops::resume(hub, reports, id, &author, now)?, confirm)
    })
    .await
}

/// Rolls out an earlier release under a new number.
#[cfg_attr(test, utoipa::path(post, path = "/v1/fleets/{ref}/rollback", tag = "fleets",
    params(("ref" = String, Path),
        ("confirm" = Option<usize>, Query, description = "the number of sites that lose the fleet"),
        ("now" = Option<bool>, Query, description = "ignore the window and the soak"),
        ("to" = Option<u64>, Query, description = "by default the previous release")),
    responses((status = 200, description = "done", body = FleetChange))))]
pub(crate) async fn rollback(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Answer {
    let confirm = params.allow(&["to", "confirm", "now"])?.count("confirm", 0..=usize::MAX)?;
    let is_urgent = params.switch("now")? == Some(true);
    let to = params.version_of("to")?.map(|it| it.0);
    let (author, now) = (api.backend.caller().to_string(), api.backend.now());
    let id = fleet_id(&api, &name)?;
    catch_up(&api).await?;
    let fleet = api.federation.hub().fleet(&id).cloned().ok_or_else(|| hub::no_fleet(&id))?;
    Box::pin(check_rollback(&api, &id, &fleet, to)).await?;
    change(&api, &name, &|hub, reports, id| {
        if hub.fleet(id).is_some_and(|it| it.release != fleet.release) {
            return Err(swarm_fleet::Error::Conflict(format!(
                "fleet {name} has just got a new release"
            )));
        }
        let mut change = ops::rollback(hub, reports, id, to, &author, now)?;
        if is_urgent {
            change.hurry(hub, id);
        }
        confirmed(change, confirm)
    })
    .await
}

/// A rollback with another selector brings a release to sites that its author has not chosen.
async fn check_rollback(
    api: &Api,
    id: &FleetId,
    fleet: &Fleet,
    to: Option<u64>,
) -> Result<(), ApiError> {
    let hub = api.federation.hub();
    let earlier = to.or(fleet.previous).and_then(|it| hub.release(id, it));
    let Some(earlier) = earlier.filter(|it| it.spec.sites != fleet.spec.sites) else {
        return Ok(());
    };
    let content = hub::open(&api.federation, id, &earlier.digest).await?;
    if check_author(api, id).is_err() || !denied_kinds(api, id).is_subset(&content.denied) {
        return Err(ApiError::forbidden(format!(
            "that release was for other sites ({}), so a rollback needs the rights of its author",
            earlier.spec.sites
        )));
    }
    Ok(())
}

/// Removes a fleet from its sites, in its waves. Volumes stay.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/fleets/{ref}", tag = "fleets",
    params(("ref" = String, Path),
        ("signature" = Option<String>, Query, description = "for sites that require a key"),
        ("site" = Option<String>, Query, description = "only sign this site's pending removal")),
    responses((status = 200, description = "done", body = FleetChange))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Answer {
    let signature = params.allow(&["signature", "site"])?.text("signature");
    let site = site_of(&params)?;
    if signature.map_or(site.is_some(), |it| it.len() > TEXT_BYTES_MAX) {
        return Err(ApiError::invalid("the signature is missing or too long: use --key"));
    }
    let (author, now) = (api.backend.caller().to_string(), api.backend.now());
    change(&api, &name, &|hub, reports, id| match (&site, signature.map(str::to_owned)) {
        (Some(site), Some(signature)) => ops::sign_removal(hub, id, site, signature),
        (_, signature) => ops::remove(hub, reports, id, signature, &author, now),
    })
    .await
}
