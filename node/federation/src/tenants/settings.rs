//! Decides which settings one of the hub's namespaces gets on a site.

use swarm_fleet::tenants::Offer;
use swarm_model::access::hub::{HubRights, HubTerms};
use swarm_model::namespace::Namespace;
use swarm_model::tenant::{Allowance, HubMark, Level, NamespaceEdit, NamespaceSpec, Tenant};
use swarm_model::view::View;

/// The ports that a hub with the rights `tenants` may allow. The others belong to the services of the machines.
const PORTS: [(u16, u16); 3] = [(80, 80), (443, 443), (1024, u16::MAX)];

/// Checks that a namespace can be given to sites.
///
/// # Errors
/// The reason.
pub fn check_name(name: &Namespace) -> Result<(), String> {
    let reason = match name.as_str() {
        "default" => "it reaches all sites, and each has its own settings for it",
        "hub" => "sites reserve this name",
        it if it.contains('.') => "it becomes a tenant there, whose name cannot have a dot",
        _ => return Ok(()),
    };
    Err(format!("the namespace {name} cannot select sites: {reason}"))
}

/// The tenant that stands for the hub's `default`. Once it exists, its settings are the site's.
pub(super) fn for_default(view: &View, name: Namespace) -> Offer {
    let known = view.namespaces.get(&name).map(|it| it.spec.clone());
    let allow = PORTS.map(|(first, last)| Allowance::Ports(first, last)).into();
    let new = NamespaceSpec { name, level: Level::Baseline, allow, ..NamespaceSpec::default() };
    Offer { number: Tenant(0), spec: known.unwrap_or(new) }
}

/// Removes from `spec` what only the site may set, and names what the namespace therefore lacks.
pub(super) fn limit(view: &View, terms: &HubTerms, spec: &mut NamespaceSpec) -> Option<String> {
    if terms.rights == HubRights::Admin {
        return None;
    }
    let mut lacking =
        Vec::from_iter((spec.level < Level::Baseline).then(|| "the level privileged".to_owned()));
    spec.level = spec.level.max(Level::Baseline);
    let own = view.namespaces.get(&spec.name);
    let are_free = |first, last| PORTS.iter().any(|it| it.0 <= first && last <= it.1);
    spec.allow.retain(|it| {
        let is_free = matches!(*it, Allowance::Ports(first, last) if are_free(first, last));
        if !is_free && own.is_none_or(|own| !own.spec.allow.contains(it)) {
            lacking.push(it.to_string());
        }
        is_free
    });
    (!lacking.is_empty()).then(|| {
        format!(
            "namespace {} lacks {}: this site has --rights tenants",
            spec.name,
            lacking.join(", ")
        )
    })
}

pub(super) fn exists(view: &View, name: &Namespace) -> bool {
    view.namespaces.get(name).is_some()
        || view.is_inhabited(name)
        || !view.access.removals_in(name).is_empty()
        || view.resources.of_kind("Namespace", None).any(|it| it.spec.key.name == name.as_str())
}

pub(super) fn conflict(view: &View, name: &Namespace) -> String {
    let other = match view.namespaces.tenant(name) {
        Some(_) => format!("hand it over there with `swarm namespace update {name} --hub on`"),
        None => "choose another name".to_owned(),
    };
    format!("the site has another namespace {name}: remove it, or {other}")
}

/// The change that applies `offer`, if one is needed. `before` is the offer that was applied last.
pub(super) fn edit(
    view: &View,
    terms: &HubTerms,
    offer: &Offer,
    before: Option<&Offer>,
) -> Result<Option<NamespaceEdit>, String> {
    let name = &offer.spec.name;
    let hub = Some(HubMark { hub: terms.hub.clone(), tenant: Some(offer.number) });
    let mut spec = NamespaceSpec { hub, sites: None, ..offer.spec.clone() };
    if !exists(view, name) {
        return Ok(Some(NamespaceEdit::Create(spec)));
    }
    let is_same =
        terms.mark(view, name).is_some_and(|it| it.tenant.is_none_or(|it| it == offer.number));
    let old = view.namespaces.get(name).filter(|_| is_same).ok_or_else(|| conflict(view, name))?;
    let own = old
        .spec
        .allow
        .iter()
        .filter(|it| before.is_none_or(|before| !before.spec.allow.contains(it)));
    spec.allow.extend(own.cloned());
    let own = old
        .spec
        .trust
        .iter()
        .filter(|it| before.is_none_or(|before| !before.spec.trust.contains(it)));
    spec.trust.extend(own.cloned());
    Ok((spec != old.spec).then_some(NamespaceEdit::Update(spec, Some(old.version))))
}
