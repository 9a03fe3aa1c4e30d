//! The sites that namespaces, grants and commands select.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_federation::link::Links;
use swarm_federation::{commands, tenants};
use swarm_fleet::{Reports as _, Selector};
use swarm_model::namespace::Namespace;
use swarm_model::ordering::IntoMap as _;
use swarm_model::release::Release;
use swarm_model::tenant::{HubMark, NamespaceSpec};

use super::change::parse;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::NamespaceEntry;

pub(super) fn selector(api: &Api, text: &str) -> Result<Selector, ApiError> {
    let selector: Selector = parse(text)?;
    if selector.has_facts() {
        return Err(ApiError::invalid("only fleets select sites by facts: use labels or names"));
    }
    if !api.federation.is_hub() {
        return Err(ApiError::conflict("this cluster is no hub: see `swarm site token`"));
    }
    Ok(selector)
}

/// A warning if no site has both the selector's labels and the namespace.
pub(super) fn unmatched(api: &Api, text: &str, namespace: Option<&Namespace>) -> Option<String> {
    let (hub, selector) = (api.federation.hub(), text.parse::<Selector>().ok()?);
    if hub.selected(&selector).next().is_none() {
        return Some(format!("no site matches {selector} yet"));
    }
    let name = namespace.filter(|it| !it.is_default())?;
    let own = api.federation.sites_of(name);
    let is_there = own.is_some_and(|own| {
        hub.selected(&selector).any(|(site, it)| own.matches(site.as_str(), &it.labels))
    });
    (!is_there).then(|| {
        format!(
            "none of these sites has the namespace: see `swarm namespace update {name} --sites`"
        )
    })
}

/// A warning if some sites of a namespace are too old for its trust rules.
pub(super) fn unchecking(api: &Api, spec: &NamespaceSpec) -> Option<String> {
    let selector: Selector =
        spec.sites.as_ref().filter(|_| !spec.trust.is_empty())?.parse().ok()?;
    let (hub, reports) = (api.federation.hub(), swarm_federation::hub::reports(&api.federation));
    let summaries = hub.selected(&selector).filter_map(|it| reports.summary(it.0));
    let old = summaries.filter(|it| Release::of(&it.facts.version) < Release(0, 12)).count();
    let lack = "check no signatures until they run version 0.12.0";
    (old > 0).then(|| format!("{old} of its sites {lack}: see `swarm site ls`"))
}

/// Checks the selector of new settings, and gives them their mark. `to_hub` hands a tenant over, or takes it back.
pub(super) fn settle(
    api: &Api,
    old: &NamespaceEntry,
    new: &mut NamespaceSpec,
    to_hub: Option<bool>,
) -> Result<(), ApiError> {
    new.sites.take_if(|it| it == "none");
    if let Some(text) = new.sites.as_ref().filter(|_| new.sites != old.spec.sites) {
        tenants::check_name(&new.name).map_err(ApiError::invalid)?;
        new.sites = Some(selector(api, text)?.to_string());
    }
    if new.sites != old.spec.sites {
        check_fleets_stay(api, new)?;
    }
    new.hub = old.spec.hub.clone().filter(|_| to_hub.is_none());
    if to_hub == Some(true) {
        let terms =
            api.federation.hub_terms().filter(|_| old.tenant.is_some() && !api.federation.is_hub());
        let terms = terms
            .ok_or_else(|| ApiError::conflict("only a tenant of a site can be handed to a hub"))?;
        new.hub = Some(HubMark { hub: terms.hub, tenant: None });
    }
    Ok(())
}

/// Refuses a selector that would cut a site off from a fleet. The site would get no removal.
fn check_fleets_stay(api: &Api, new: &NamespaceSpec) -> Result<(), ApiError> {
    let (hub, name) = (api.federation.hub(), &new.name);
    let selector: Option<Selector> = new.sites.as_deref().map(parse).transpose()?;
    for (id, fleet) in hub.fleets().filter(|it| it.0.namespace == *name) {
        let lost = hub.selected(&fleet.spec.sites).find(|(site, it)| {
            hub.tenants().reaches(name, site.as_str(), &it.labels)
                && selector.as_ref().is_none_or(|new| !new.matches(site.as_str(), &it.labels))
        });
        if let Some((site, _)) = lost {
            return Err(ApiError::conflict(format!(
                "the fleet {} still selects the site {site}: first change its --sites, or remove it",
                id.name
            )));
        }
    }
    Ok(())
}

/// Refuses a namespace with fleets, which a later tenant of the name would inherit.
pub(super) fn check_no_fleets(api: &Api, name: &Namespace) -> Result<(), ApiError> {
    let Some(fleet) = api.federation.first_fleet(name) else { return Ok(()) };
    Err(ApiError::conflict(format!(
        "namespace {name} still has the fleet {fleet}: see `swarm -n {name} fleet rm`"
    )))
}

/// Lists the sites that the caller can send requests to, as `/sites/NAME/PATH`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/site-access", tag = "access",
    params(("sites" = Option<String>, Query, description = "a selector")),
    responses((status = 200, description = "whether each site is online",
        body = std::collections::BTreeMap<String, bool>))))]
pub(crate) async fn site_access(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    let selector = selector(&api, params.allow(&["sites"])?.text("sites").unwrap_or("all"))?;
    api.federation.manager()?;
    api.barrier().await.ok();
    let (hub, links) = (api.federation.hub(), Links::of(&api.federation));
    let names = hub.selected(&selector).map(|it| it.0);
    let own =
        names.filter(|it| commands::user_on(&api.federation, api.backend.rights(), it).is_some());
    let all = own.map(|it| (it.to_string(), links.presence(it).is_some())).into_map();
    Ok(answer::json(StatusCode::OK, &all))
}
