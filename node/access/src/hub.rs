//! Rights across a link: which grants of a hub's caller apply on a site, and how the site limits them.

use std::sync::Arc;

use swarm_model::access::hub::{HubGrant, HubRights, HubRole, HubTerms, HubUser};
use swarm_model::access::{ADMIN, RoleName, Rule};
use swarm_model::namespace::Namespace;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::action::Action;
use crate::caller::{Caller, FromHub};
use crate::denial::Denial;
use crate::granted::Granted;
use crate::resources::{GET, SITE_PROXY};
use crate::rights::Rights;
use crate::roles::{self, COMBINATIONS_MAX};

/// What a site permits its hub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Limit {
    terms: HubTerms,
    pub(crate) most: Granted,
    /// Whether nothing may change without a signature.
    needs_key: bool,
    /// Whether the caller is an administrator of the hub.
    is_admin: bool,
}

fn role(name: &str) -> Arc<[Rule]> {
    roles::built_in(name).cloned().unwrap_or_default()
}

/// Adds the rules by which the site extends its built-in roles in a namespace, usually to custom resources.
pub(crate) fn extended(view: &View, Granted(mut all): Granted) -> Granted {
    for (place, rules) in all.clone().into_iter().filter(|it| it.0.is_some()) {
        if let Some((name, _)) = roles::all().iter().find(|it| it.1 == rules) {
            let role = RoleName { namespace: None, name: (*name).to_owned() };
            let more = roles::extensions(&view.access, &role);
            all.extend(more.map(|it| (place.clone(), it.clone())));
        }
    }
    Granted(all)
}

impl Limit {
    pub(crate) fn of(view: &View, is_release: bool) -> Result<Self, Denial> {
        let terms = HubTerms::of(view).ok_or(Denial::Unknown)?;
        let needs_key = terms.required_key.is_some() && !is_release;
        let at_most = |name| role(if needs_key { "viewer" } else { name });
        let most = match terms.rights {
            HubRights::View => vec![(None, role("viewer"))],
            HubRights::Admin => vec![(None, at_most(ADMIN))],
            HubRights::Tenants => {
                // A privileged namespace may be left from a time when the hub had more rights.
                let tenants = view.namespaces.iter().filter(|it| it.is_sandboxed());
                let own = tenants.filter(|it| terms.mark(view, &it.spec.name).is_some());
                own.map(|it| (Some(it.spec.name.clone()), at_most("owner")))
                    .chain([(None, roles::OUTLINE.clone())])
                    .collect()
            }
        };
        Ok(Self { terms, most: Granted(most), needs_key, is_admin: true })
    }

    /// The limit for a caller, the rules that remain within it, and the caller's default namespace.
    pub(crate) fn apply(
        view: &View,
        from: &FromHub,
        now: Timestamp,
    ) -> Result<(Self, Granted, Namespace), Denial> {
        let limit =
            Self::of(view, matches!(from, FromHub::Release(_) | FromHub::EditorsRelease(_)))?;
        let (wanted, home) = match from {
            FromHub::Release(it) if it.is_default() => {
                (Granted(vec![(None, role(ADMIN))]), it.clone())
            }
            FromHub::Release(it) => (Granted(vec![(Some(it.clone()), role("owner"))]), it.clone()),
            FromHub::EditorsRelease(it) => {
                (Granted(vec![(Some(it.clone()), role("editor"))]), it.clone())
            }
            FromHub::Command(user) => limit.translate(view, user, now),
            FromHub::Key { digest, .. } => {
                let user = HubUser::with_key(view, digest).filter(|_| !limit.needs_key);
                let user = user.ok_or(Denial::Unknown)?;
                let at =
                    user.grants.iter().filter_map(|it| it.until).max().ok_or(Denial::Unknown)?;
                if at <= now {
                    return Err(Denial::Expired { at, now });
                }
                limit.translate(view, &user, now)
            }
        };
        let mut granted = Granted::default();
        for (place, rules) in &wanted.0 {
            for (bound, most) in &limit.most.0 {
                if place.is_none() || bound.is_none() || place == bound {
                    let place = place.as_ref().or(bound.as_ref()).cloned();
                    granted.0.push((place, Rights::within(rules, most)));
                }
            }
        }
        Ok((Self { is_admin: wanted.is_admin(), ..limit }, extended(view, granted), home))
    }

    /// The grants and the default namespace of `user` in the site's terms. A grant in a namespace of the hub never
    /// applies to a local one of the same name.
    fn translate(&self, view: &View, user: &HubUser, now: Timestamp) -> (Granted, Namespace) {
        let mut budget = COMBINATIONS_MAX;
        let valid = user.grants.iter().filter(|it| it.until.is_none_or(|end| now < end));
        let granted = valid.filter_map(|grant| {
            let place = match &grant.place {
                None => None,
                Some((name, number)) => {
                    let own = self.terms.namespace(name);
                    let is_same =
                        own.is_default() || self.terms.mark(view, &own)?.tenant == Some(*number);
                    Some(is_same.then_some(own)?)
                }
            };
            let rules = match &grant.role {
                HubRole::BuiltIn(name) => roles::built_in(name)?.clone(),
                HubRole::Rules(rules) => rules[..].into(),
            };
            let is_stored = matches!(grant.role, HubRole::Rules(_));
            budget = budget.checked_sub(if is_stored {
                roles::combinations(&rules)
            } else {
                rules.len()
            })?;
            Some((place, rules))
        });
        (Granted(granted.collect()), self.terms.namespace(&user.home))
    }

    /// Says whether the site or the hub withholds `action`.
    pub(crate) fn refusal(&self, caller: &Caller, action: &Action) -> Denial {
        let reason = if self.most.allows(action) && !self.is_admin {
            "no grant on the hub allows it on this site"
        } else if self.needs_key && !action.is_read() {
            "this site accepts only signed releases from its hub (--require-key)"
        } else if self.terms.rights == HubRights::Tenants && !self.needs_key {
            "this site lets its hub act only within the hub's tenants (--rights tenants)"
        } else {
            "this site lets its hub only read status and logs"
        };
        Denial::Forbidden(format!("{caller} may not {action}: {reason}"))
    }
}

impl Rights {
    /// The caller as a site gets to know it; `None` without any right there. `selects` says whether the text of a
    /// selector matches the site.
    pub fn on_site(&self, view: &View, selects: &dyn Fn(&str) -> bool) -> Option<HubUser> {
        let access = &*view.access;
        let general = self.granted.0.iter().map(|(place, rules)| (place, rules));
        let general =
            general.filter(|it| self.allows(&Action::new(GET, SITE_PROXY, it.0.as_ref())));
        let own = self.grantees().flat_map(|it| access.grants_of(it));
        let chosen = own
            .filter(|it| it.sites.as_ref().is_some_and(|it| selects(&it.selector)))
            .filter_map(|it| Some((&it.namespace, roles::rules(access, &it.role)?)));
        let is_there = |name: &Namespace| {
            let sites = view.namespaces.get(name).and_then(|it| it.spec.sites.as_deref());
            name.is_default() || sites.is_some_and(selects)
        };
        let mut grants = Vec::new();
        for (place, rules) in general.chain(chosen).filter(|it| it.0.as_ref().is_none_or(is_there))
        {
            let role = match roles::all().iter().find(|it| Arc::ptr_eq(&it.1, rules)) {
                Some((name, _)) => HubRole::BuiltIn((*name).to_owned()),
                None => HubRole::Rules(rules.to_vec()),
            };
            let place = place.as_ref().map(|it| HubGrant::place_of(view, it));
            grants.push(HubGrant { place, role, until: None });
        }
        let (name, home) = (self.caller().to_string(), self.home().cloned().unwrap_or_default());
        (!grants.is_empty()).then_some(HubUser { name, home, grants })
    }

    /// The namespace that the caller means by `name`. It differs only for the `default` of a hub.
    pub fn meant(&self, name: &Namespace) -> Namespace {
        self.hub.as_ref().map_or_else(|| name.clone(), |it| it.terms.namespace(name))
    }

    /// The tenants that an administrator of the hub may remove, without being one of the site.
    pub(crate) fn removable(&self) -> impl Iterator<Item = &Namespace> {
        let limit = self.hub.iter().filter(|it| it.is_admin && !it.needs_key);
        limit.flat_map(|it| &it.most.0).filter_map(|it| it.0.as_ref())
    }
}
