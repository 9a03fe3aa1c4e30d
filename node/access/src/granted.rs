//! The rules that a subject's grants add up to.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_model::access::{Access, AccountName, Grant, Grantee, Rule};
use swarm_model::namespace::Namespace;
use swarm_model::tenant::Namespaces;

use crate::action::Action;
use crate::resources::READS;
use crate::roles;

/// Lists of rules, each with the namespace in which it applies; `None` is the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Granted(pub(crate) Vec<(Option<Namespace>, Arc<[Rule]>)>);

impl Granted {
    pub(crate) fn of(access: &Access, to: Grantee) -> Self {
        let is_program = matches!(&to, Grantee::Account(id)
            if access.accounts().get(id).is_some_and(|it| it.name.namespace.is_some()));
        Self::by(access, access.grants_of(to).collect(), is_program)
    }

    /// See [`Access::shared_grants`].
    pub(crate) fn shared(
        access: &Access,
        namespaces: &Namespaces,
        account: &AccountName,
        groups: &[String],
    ) -> Self {
        Self::by(
            access,
            access.shared_grants(namespaces, account, groups),
            account.namespace.is_some(),
        )
    }

    fn by(access: &Access, grants: Vec<&Grant>, is_program: bool) -> Self {
        let mut all = Vec::new();
        for grant in grants.into_iter().filter(|it| it.sites.is_none()) {
            let Some(rules) = roles::rules(access, &grant.role) else { continue };
            all.push((grant.namespace.clone(), rules.clone()));
            all.extend(
                roles::extensions(access, &grant.role)
                    .map(|it| (grant.namespace.clone(), it.clone())),
            );
            // A chart that binds `view` to its service account expects the content of ConfigMaps.
            if is_program && grant.binding.is_some() && roles::hide_values(rules) {
                all.push((grant.namespace.clone(), roles::VALUES.clone()));
            }
        }
        Self(all)
    }

    /// The rules of an account, with those that apply only on sites.
    pub(crate) fn anywhere(
        access: &Access,
        namespaces: &Namespaces,
        account: &AccountName,
    ) -> Self {
        let mut all = Self::shared(access, namespaces, account, &[]);
        let Some(to) = access.account_named(account).map(|it| Grantee::Account(it.id)) else {
            return all;
        };
        all.0.extend(Self::of(access, to.clone()).0);
        for grant in access.grants_of(to).filter(|it| it.sites.is_some()) {
            let both = roles::rules(access, &grant.role).into_iter().chain([&*roles::PROXY]);
            all.0.extend(both.map(|it| (grant.namespace.clone(), it.clone())));
        }
        all
    }

    /// The namespace that has all grants.
    pub(crate) fn only_place(&self) -> Option<&Namespace> {
        let ((first, _), others) = self.0.split_first()?;
        first.as_ref().filter(|_| others.iter().all(|(place, _)| place == first))
    }

    pub(crate) fn allows(&self, action: &Action) -> bool {
        self.0.iter().any(|(place, rules)| {
            (place.is_none() || *place == action.namespace || action.is_shared())
                && rules.iter().any(|rule| action.matches(rule))
        })
    }

    /// The namespaces in which `action` is allowed; `None` for all.
    pub(crate) fn namespaces(&self, action: &Action) -> Option<BTreeSet<Namespace>> {
        let matching = self.0.iter().filter(|(_, rules)| rules.iter().any(|it| action.matches(it)));
        matching.map(|(place, _)| place.clone()).collect()
    }

    /// Whether the values of the object that `get` names are hidden: a viewer's or operator's grant shows the
    /// object, and no other grant does.
    pub(crate) fn hides(&self, get: &Action) -> bool {
        let here = || self.0.iter().filter(|(place, _)| place.is_none() || *place == get.namespace);
        let mut others = here().filter(|it| !roles::hide_values(&it.1)).flat_map(|it| it.1.iter());
        here().any(|it| roles::hide_values(&it.1))
            && !others.any(|rule| READS.into_iter().any(|verb| get.with_verb(verb).matches(rule)))
    }

    pub(crate) fn may_hide(&self) -> bool {
        self.0.iter().any(|it| roles::hide_values(&it.1))
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.0.iter().any(|(place, rules)| place.is_none() && roles::allow_everything(rules))
    }
}
