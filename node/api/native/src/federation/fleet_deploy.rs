//! `POST /v1/fleets/NAME`: checks a declaration, pins its images, and stores it as a sealed release.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::{FromRequest as _, Path, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::json;
use swarm_federation::{Error, hub};
use swarm_fleet::render::{Content, Format, Need, WHOLE_BYTES_MAX};
use swarm_fleet::{Fleet, FleetId, FleetPhase, Hub, Release, ReleaseKind, Removal, ops, store};
use swarm_model::config::Data;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::record::{RecordChange, RecordEdit};

use super::fleet_access::{catch_up, check_author, check_reader, denied_kinds, fleet_id, selected};
use super::fleet_plan::{Survey, differences, doubts, dropped};
use super::release_images;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params};
use crate::state::Api;
use crate::types::{DraftRequest, FleetChange, FleetDraft, FleetRequest, SiteGroup};

/// How often a change is decided again after another one came first.
pub(super) const ATTEMPTS: usize = 8;
pub(super) const TEXT_BYTES_MAX: usize = 1024;
const SPEC_BYTES_MAX: usize = 16 << 10;

/// Returns what a client needs to collect and sign the files of a release. Changes nothing.
#[cfg_attr(test, utoipa::path(post, path = "/v1/fleets/{ref}/draft", tag = "fleets", request_body = DraftRequest,
    params(("ref" = String, Path)),
    responses((status = 200, description = "the current state", body = FleetDraft))))]
pub(crate) async fn draft(
    State(api): State<Api>,
    Path(name): Path<String>,
    read: Read,
    Json(request): Json<DraftRequest>,
) -> Result<Response, ApiError> {
    let id = fleet_id(&api, &name)?;
    let (images, warnings) = pin(&api, &id, request.images).await?;
    let hub = api.federation.hub();
    let spec = hub.fleet(&id).map(|it| it.spec.clone());
    let selector = request.sites.as_ref().or(spec.as_ref().map(|it| &it.sites));
    let sites = selector.into_iter().flat_map(|it| selected(&hub, &id, it));
    let sites = sites.filter_map(|it| Some((it.site.parse().ok()?, it.labels))).collect();
    let release = ops::next_number(&hub, &hub::reports(&api.federation), &id);
    Ok(read.answer(&FleetDraft { namespace: id.namespace, release, spec, sites, images, warnings }))
}

/// Creates a fleet, or gives it a new release. A request that equals the newest release changes nothing.
#[cfg_attr(test, utoipa::path(post, path = "/v1/fleets/{ref}", tag = "fleets", request_body = FleetRequest,
    params(("ref" = String, Path),
        ("version" = Option<u64>, Query, description = "the version that the fleet must have; 0 for a new one"),
        ("dry-run" = Option<bool>, Query, description = "change nothing, and return a plan")),
    responses((status = 200, description = "done", body = FleetChange))))]
pub(crate) async fn deploy(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    body: axum::extract::Request,
) -> Result<Response, ApiError> {
    let is_dry = params.allow(&["dry-run", "version"])?.switch("dry-run")? == Some(true);
    let id = fleet_id(&api, &name)?;
    // The limit of other users' releases allows no large ones.
    let request = match api.backend.rights().is_admin() {
        true => {
            Json::<FleetRequest, { WHOLE_BYTES_MAX / 2 * 3 }>::from_request(body, &api).await?.0
        }
        false => Json::<FleetRequest>::from_request(body, &api).await?.0,
    };
    let change = Box::pin(perform(&api, id, request, params.version()?, is_dry)).await?;
    Ok(answer::json(StatusCode::OK, &change))
}

/// Deploys as the caller of `api`.
pub(crate) async fn perform(
    api: &Api,
    id: FleetId,
    request: FleetRequest,
    version: Option<Version>,
    is_dry: bool,
) -> Result<FleetChange, ApiError> {
    catch_up(api).await?;
    check_author(api, &id)?;
    let (content, request) = api
        .reading
        .alone(move || (checked(&request), FleetRequest { content: Data::default(), ..request }))
        .await?;
    let mut content = content?;
    if needs_admin(&content) && !(api.backend.rights().is_admin() && id.namespace.is_default()) {
        return Err(ApiError::forbidden(
            "settings and cluster-wide kinds need the role admin, and a fleet in the namespace default",
        ));
    }
    content.denied = denied_kinds(api, &id);
    let mut deploy = Deploy { api, id, request, content, version, is_dry };
    // A wrong selector is reported before any registry is asked.
    deploy.decide(&api.federation.hub(), String::new(), Data::default())?;
    let mut warnings = deploy.pin_images().await?;
    warnings.extend(swarm_fleet::status::losses(
        &api.federation.hub(),
        &hub::reports(&api.federation),
        &deploy.id,
    ));
    let mut groups = deploy.survey(&mut warnings).await?;
    if !is_dry {
        warnings.extend(groups.drain(..).filter_map(warning).take(10));
    }
    let mut attempts = 1..ATTEMPTS;
    loop {
        match deploy.store().await {
            Err(error) if error.is_outdated() && attempts.next().is_some() => {}
            stored => {
                if !is_dry {
                    hub::pieces::sweep(&api.federation, &deploy.id).await;
                }
                return Ok(FleetChange { groups, warnings, ..stored? });
            }
        }
    }
}

fn needs_admin(content: &Content) -> bool {
    content.needs.contains(&Need::ClusterWide) || content.format == Format::Settings
}

fn checked(request: &FleetRequest) -> Result<Content, ApiError> {
    let mut content =
        Content::decode_whole(request.content.as_slice()).map_err(ApiError::invalid)?;
    if content.signature.is_none() {
        content.exports = request.spec.exports.iter().map(|it| it.service.clone()).collect();
    }
    let fault =
        if request.removals.values().chain([&request.note]).any(|it| it.len() > TEXT_BYTES_MAX) {
            format!("a note or signature may have {TEXT_BYTES_MAX} bytes")
        } else if json!(request.spec).to_string().len() > SPEC_BYTES_MAX {
            format!("the options of a fleet may have {SPEC_BYTES_MAX} bytes")
        } else if content.format == Format::Removal
            || (content.format == Format::Programs) == content.programs.is_empty()
        {
            "a release has either files or programs".to_owned()
        } else {
            return Ok(content);
        };
    Err(ApiError::invalid(fault))
}

fn warning(group: SiteGroup) -> Option<String> {
    let more = (group.sites.len() > 1).then(|| format!(" and {} more", group.sites.len() - 1));
    Some(format!(
        "site {}{} will refuse the release: {}",
        group.sites.first()?,
        more.unwrap_or_default(),
        group.error?
    ))
}

async fn pin(
    api: &Api,
    id: &FleetId,
    names: BTreeSet<String>,
) -> Result<(BTreeMap<String, String>, Vec<String>), ApiError> {
    if names.is_empty() {
        return Ok(Default::default());
    }
    Box::pin(release_images::pin(api, &id.namespace, names)).await
}

struct Deploy<'a> {
    api: &'a Api,
    id: FleetId,
    request: FleetRequest,
    content: Content,
    version: Option<Version>,
    is_dry: bool,
}

impl Deploy<'_> {
    /// Also looks up the images that the client has pinned, because sites may fetch whatever a release names.
    async fn pin_images(&mut self) -> Result<Vec<String>, ApiError> {
        let mut images = self.content.images.clone();
        images.iter_mut().filter(|it| it.1.is_empty()).for_each(|(name, it)| it.clone_from(name));
        let (pinned, warnings) =
            pin(self.api, &self.id, images.values().cloned().collect()).await?;
        images.values_mut().for_each(|it| *it = pinned.get(it).unwrap_or(it).clone());
        if self.content.signature.is_some() && images != self.content.images {
            return Err(ApiError::invalid("a signed release must have the digests of its images"));
        }
        self.content.images = images;

        Ok(warnings)
    }

    /// The digest and the content of the newest release, unless that is a removal.
    async fn newest(&self, hub: &Hub) -> Result<Option<(String, Content)>, Error> {
        let release = hub.fleet(&self.id).and_then(|it| hub.release(&self.id, it.release));
        let Some(release) = release.filter(|it| it.kind != ReleaseKind::Removal) else {
            return Ok(None);
        };
        let content = hub::open(&self.api.federation, &self.id, &release.digest).await?;
        Ok(Some((release.digest.clone(), content)))
    }

    async fn survey(&self, warnings: &mut Vec<String>) -> Result<Vec<SiteGroup>, ApiError> {
        let (hub, spec) = (self.api.federation.hub(), self.request.spec.clone());
        let sites = selected(&hub, &self.id, &spec.sites);
        let had = sites
            .iter()
            .map(|it| it.site.parse().is_ok_and(|it| hub.selects(&self.id, &it)))
            .collect();
        let old = self.newest(&hub).await?.map(|it| it.1);
        let before = hub.fleet(&self.id).map(|it| &it.spec).zip(old.as_ref());
        warnings.extend(before.and_then(|it| dropped(it, (&spec, &self.content))));
        let old = old.filter(|_| self.is_dry);
        if self.is_dry {
            check_reader(self.api, &self.id)?;
        }
        let survey =
            Survey { spec, new: self.content.clone(), old, sites, had, is_plan: self.is_dry };
        let work = move || (doubts(&survey.spec, &survey.new, &survey.sites), survey.run());
        let (doubts, groups) = self.api.reading.expanding(work, |_| Default::default()).await?;
        warnings.extend(doubts);
        groups.map_err(ApiError::invalid)
    }

    /// Whether `old` can stand for the new content. Two signatures always differ.
    fn equals(&self, hub: &Hub, mut old: Content) -> bool {
        let stays = |it: &Fleet| {
            it.spec == self.request.spec
                && hub.phase(it) != FleetPhase::Restored
                && old.signature.as_ref().is_none_or(|signed| signed.number == it.release)
        };
        if !self.request.force && hub.fleet(&self.id).is_some_and(stays) {
            old.denied.clone_from(&self.content.denied);
            if old.signature.is_some() {
                old.signature.clone_from(&self.content.signature);
            }
        }
        old == self.content
    }

    /// Until their wave opens, newly selected sites get the completed release, with the rights of its author.
    async fn check_new_sites(&self, hub: &Hub) -> Result<(), Error> {
        let Self { api, id, request, content, .. } = self;
        let moved = hub.fleet(id).filter(|it| it.spec.sites != request.spec.sites);
        let Some(completed) = moved.and_then(|it| hub.release(id, it.completed?)) else {
            return Ok(());
        };
        if completed.kind == ReleaseKind::Files
            && !content
                .denied
                .is_subset(&hub::open(&api.federation, id, &completed.digest).await?.denied)
        {
            return Err(Error::Forbidden(format!(
                "new sites would get the release of {}, who has more rights: first deploy your files to the \
                 present sites, with --force",
                completed.author
            )));
        }
        Ok(())
    }

    fn decide(&self, hub: &Hub, digest: String, sealed: Data) -> Result<ops::Change, Error> {
        let Self { api, id, request, content, .. } = self;
        let stored = hub.records().get(Fleet::key(id).as_str()).map_or(Version(0), |it| it.version);
        if self.version.is_some_and(|it| it != stored) {
            return Err(Error::Conflict(format!(
                "fleet {} has changed: its version is {stored}",
                id.name
            )));
        }
        let release = Release {
            kind: if content.programs.is_empty() {
                ReleaseKind::Files
            } else {
                ReleaseKind::Programs
            },
            digest,
            images: content.images.values().cloned().collect(),
            programs: content.programs.clone(),
            spec: request.spec.clone(),
            created: api.backend.now(),
            author: api.backend.caller().to_string(),
            note: request.note.clone(),
            returns_to: request
                .returns_to
                .and_then(|it| hub.release(id, it)?.returns_to)
                .or(request.returns_to),
            needs_admin: needs_admin(content),
            ..Release::default()
        };
        Ok(ops::deploy(hub, &hub::reports(&api.federation), id, release, sealed, request.force)?)
    }

    async fn store(&self) -> Result<FleetChange, Error> {
        let Self { api, id, request, .. } = self;
        let (fed, hub) = (&api.federation, api.federation.hub());
        self.check_new_sites(&hub).await?;
        let same = self
            .newest(&hub)
            .await?
            .and_then(|(digest, it)| self.equals(&hub, it).then_some(digest));
        // The digest is random, because a hash would let a site guess the secrets of other sites.
        let digest = same.clone().unwrap_or_else(|| format!("{:032x}", api.backend.draw_id()));
        let key = Release::content_key(id, &digest);
        let stored = if same.is_none() && !self.is_dry {
            hub::pieces::write(fed, id, &key, self.content.clone()).await?
        } else {
            Vec::new()
        };
        let mut change = self.decide(&hub, digest, Data::default())?;
        change.edits.retain(|it| it.key != key);
        change.edits.extend(stored);
        if !change.edits.is_empty()
            && self.content.signature.as_ref().is_some_and(|it| it.number != change.number)
        {
            return Err(Error::Conflict(format!(
                "the signature is not for the next release, {}: deploy again",
                change.number
            )));
        }
        let options = hub.fleet(id).map(|it| differences(json!(it.spec), json!(request.spec)));
        let mut answer =
            FleetChange { options: options.unwrap_or_default(), ..FleetChange::from(&change) };
        if self.is_dry {
            let mut sites = Vec::from_iter(hub.selected(&request.spec.sites));
            sites.retain(|it| hub.tenants().reaches(&id.namespace, it.0.as_str(), &it.1.labels));
            for service in request.spec.split.replicas.keys() {
                let shares = request.spec.split.preview(service, &sites).into_iter();
                answer
                    .shares
                    .insert(service.clone(), shares.map(|it| (it.0.to_string(), it.1)).collect());
            }
        } else {
            if request.now {
                change.hurry(&hub, id);
            }
            change.edits.iter_mut().for_each(|it| _ = self.sign_removal(&hub, it));
            fed.edit(change.confirmed(request.confirm)?).await?;
        }
        Ok(answer)
    }

    /// Adds the client's signature, if `edit` takes the fleet off a site.
    fn sign_removal(&self, hub: &Hub, edit: &mut RecordEdit) -> Option<()> {
        let site: Name = edit.key.rsplit('/').next()?.parse().ok()?;
        let signature = self.request.removals.get(site.as_str())?.clone();
        let RecordChange::Put { value, .. } = &edit.change else { return None };
        let removal = Removal {
            signature: Some(signature),
            ..serde_json::from_slice(value.as_slice()).ok()?
        };
        *edit = store::put(hub.records(), &edit.key, &removal);
        Some(())
    }
}
