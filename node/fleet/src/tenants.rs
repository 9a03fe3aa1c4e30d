//! The namespaces and the public keys that a hub gives to each site.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use swarm_model::access::hub::{HubGrant, HubRole, HubUser};
use swarm_model::access::{Access, CredentialKind, Grant, Grantee};
use swarm_model::labels::Labels;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::OrderBy as _;
use swarm_model::tenant::{NamespaceRecord, NamespaceSpec, Tenant};
use swarm_model::view::View;

use crate::selector::{LOCAL, Selector};

/// Only this many of a user's newest keys are copied, so that no user displaces the others.
const KEYS_MAX: usize = 4;
/// The most that the namespaces, and the keys, add to a target.
const BYTES_MAX: usize = 64 << 10;

/// What one site gets. Each entry is JSON, so that an older site refuses only the entries that it cannot read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Tenancy {
    /// An [`Offer`] for each namespace.
    pub namespaces: BTreeMap<Namespace, String>,
    /// A [`HubUser`] for the digest of each public key. All other keys are revoked.
    pub keys: BTreeMap<String, String>,
    /// The number of entries that did not fit.
    pub omitted: u32,
}

/// A namespace of the hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Offer {
    /// Its number on the hub; 0 if it is no tenant there.
    pub number: Tenant,
    /// Its settings.
    pub spec: NamespaceSpec,
}

/// An index of the namespaces and grants that select sites. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Tenants {
    access: Arc<Access>,
    records: OrdMap<Namespace, Arc<NamespaceRecord>>,
    namespaces: Arc<BTreeMap<Namespace, (Selector, String)>>,
    /// For each offline grant and each key of its user: the sites, the digest, and the user with that grant.
    keys: Arc<[(Selector, String, HubUser)]>,
}

impl Tenants {
    /// Follows the state, and returns whether any site's [`Tenancy`] may have changed.
    pub fn advance(&mut self, view: &View) -> bool {
        if Arc::ptr_eq(&self.access, &view.access) && self.records.ptr_eq(view.namespaces.all()) {
            return false;
        }
        let namespaces = view.namespaces.iter().filter_map(|it| {
            let selector = it.spec.sites.as_ref()?.parse().ok()?;
            let (name, number) = HubGrant::place_of(view, &it.spec.name);
            let spec = NamespaceSpec { sites: None, hub: None, ..it.spec.clone() };
            Some((name, (selector, serde_json::to_string(&Offer { number, spec }).ok()?)))
        });
        let new = Self {
            access: view.access.clone(),
            records: view.namespaces.all().clone(),
            namespaces: Arc::new(namespaces.collect()),
            keys: view.access.grants().values().filter_map(|it| keys(view, it)).flatten().collect(),
        };
        let old = std::mem::replace(self, new);
        old.namespaces != self.namespaces || old.keys != self.keys
    }

    /// Whether the fleets and grants of `namespace` may reach a site.
    pub fn reaches(&self, namespace: &Namespace, site: &str, labels: &Labels) -> bool {
        namespace.is_default()
            || self.namespaces.get(namespace).is_some_and(|it| it.0.matches(site, labels))
    }

    /// What a site gets.
    pub fn for_site(&self, site: &str, labels: &Labels) -> Tenancy {
        let mut users = BTreeMap::<&String, HubUser>::new();
        for (selector, digest, user) in self.keys.iter().filter(|_| site != LOCAL) {
            let mut places = user.grants.iter().flat_map(|it| &it.place);
            if selector.matches(site, labels) && places.all(|it| self.reaches(&it.0, site, labels))
            {
                let known =
                    users.entry(digest).and_modify(|it| it.grants.extend(user.grants.clone()));
                known.or_insert_with(|| user.clone());
            }
        }
        let offered = self.namespaces.iter().filter(|(_, it)| it.0.matches(site, labels));
        let mut all = Tenancy {
            omitted: 0,
            namespaces: offered.map(|(name, it)| (name.clone(), it.1.clone())).collect(),
            keys: users
                .into_iter()
                .filter_map(|(key, it)| Some((key.clone(), serde_json::to_string(&it).ok()?)))
                .collect(),
        };
        let mut sizes = [0; 2];
        let mut fits = |part: usize, text: &str| {
            sizes[part] += text.len() + 64;
            all.omitted += u32::from(sizes[part] > BYTES_MAX);
            sizes[part] <= BYTES_MAX
        };
        all.namespaces.retain(|_, it| fits(0, it));
        all.keys.retain(|_, it| fits(1, it));
        all
    }
}

/// Tokens are never copied, since a site that is shown one could use it on the hub.
fn keys(view: &View, grant: &Grant) -> Option<Vec<(Selector, String, HubUser)>> {
    let (access, sites) = (&view.access, grant.sites.as_ref()?);
    let (Grantee::Account(account), Some(until)) = (&grant.to, sites.offline_until) else {
        return None;
    };
    let selector: Selector = sites.selector.parse().ok()?;
    let role = grant.role.namespace.is_none().then(|| HubRole::BuiltIn(grant.role.name.clone()))?;
    let own = access.credentials_of(*account);
    let keys = own.filter(|it| it.kind == CredentialKind::Key && access.login_of(it).is_none());
    let mut keys: Vec<_> = keys.collect();
    keys.order_by_key(|it| it.created_at);
    let entries = keys.into_iter().rev().take(KEYS_MAX).map(|key| {
        let grants = vec![HubGrant {
            place: grant.namespace.as_ref().map(|it| HubGrant::place_of(view, it)),
            role: role.clone(),
            until: Some(key.expires_at.map_or(until, |it| it.min(until))),
        }];
        let home = key.namespace.as_ref().or(access.home_of(*account)).cloned().unwrap_or_default();
        let user = HubUser { name: access.subject(grant.to.clone()), home, grants };
        (selector.clone(), key.digest.clone(), user)
    });
    Some(entries.collect())
}
