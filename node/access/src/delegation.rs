//! Judges changes of accounts, credentials, roles and grants: nobody passes on a right that they lack.

use swarm_model::access::{Access, AccessEdit, Credential, Grant, Grantee, RoleName, Rule};
use swarm_model::id::AccountId;
use swarm_model::namespace::Namespace;
use swarm_model::units::Timestamp;

use crate::action::Action;
use crate::caller::{Caller, valid};
use crate::denial::Denial;
use crate::granted::Granted;
use crate::resources::{
    CLUSTER_GRANTS, CLUSTER_ROLES, CREATE, CREDENTIALS, DELETE, DELETE_COLLECTION, GRANTS, PATCH,
    ROLES, Resource, SERVICE_ACCOUNTS, SERVICE_TOKENS, UPDATE, USERS,
};
use crate::rights::Rights;
use crate::roles::{self, COMBINATIONS_MAX};

impl Action {
    /// `verb` on the service accounts of `namespace`, or on users.
    pub fn on_accounts(verb: &'static str, namespace: Option<&Namespace>) -> Self {
        either(verb, namespace, SERVICE_ACCOUNTS, USERS)
    }

    /// `verb` on the credentials of the service accounts of `namespace`, or on those of users.
    pub fn on_credentials(verb: &'static str, namespace: Option<&Namespace>) -> Self {
        either(verb, namespace, SERVICE_TOKENS, CREDENTIALS)
    }

    /// `verb` on the roles of `namespace`, or on those of the cluster.
    pub fn on_roles(verb: &'static str, namespace: Option<&Namespace>) -> Self {
        either(verb, namespace, ROLES, CLUSTER_ROLES)
    }

    /// `verb` on the grants in `namespace`, or on those for the whole cluster.
    pub fn on_grants(verb: &'static str, namespace: Option<&Namespace>) -> Self {
        either(verb, namespace, GRANTS, CLUSTER_GRANTS)
    }
}

fn either(
    verb: &'static str,
    namespace: Option<&Namespace>,
    inside: Resource,
    outside: Resource,
) -> Action {
    Action::new(verb, if namespace.is_some() { inside } else { outside }, namespace)
}

/// Judges `edits` in their order.
pub(crate) fn judge(before: &Access, rights: &Rights, edits: &[&AccessEdit]) -> Result<(), Denial> {
    if edits.is_empty() || matches!(rights.caller(), Caller::Owner { .. }) {
        return Ok(());
    }
    rights.check_place(&Action::on_credentials(UPDATE, None))?;
    let mut access = before.clone();
    for edit in edits {
        Judge { access: &access, rights }.edit(edit)?;
        access.apply(edit);
    }
    if has_admin(before, rights.at) && !has_admin(&access, rights.at) {
        let reason = "this would remove the last administrator: first grant admin to another user, or run the \
                      command as root on a manager";
        return Err(Denial::Forbidden(reason.to_owned()));
    }
    Ok(())
}

/// Whether the socket's group or an account with a valid credential has all rights.
fn has_admin(access: &Access, now: Timestamp) -> bool {
    access.grants().values().any(|grant| {
        let can_log_in = match grant.to {
            Grantee::SocketGroup => true,
            // Only the provider knows whether a group has members.
            Grantee::Group(_) | Grantee::Authenticated | Grantee::ServiceAccounts(_) => false,
            Grantee::Account(id) => {
                access.credentials_of(id).any(|it| valid(Some(it), now).is_ok())
            }
        };
        let rules = roles::rules(access, &grant.role);
        can_log_in
            && grant.namespace.is_none()
            && grant.sites.is_none()
            && rules.is_some_and(|it| roles::allow_everything(it))
    })
}

struct Judge<'a> {
    access: &'a Access,
    rights: &'a Rights,
}

impl Judge<'_> {
    fn edit(&self, edit: &AccessEdit) -> Result<(), Denial> {
        match edit {
            AccessEdit::AddAccount(it) => {
                self.rights.check(&Action::on_accounts(CREATE, it.name.namespace.as_ref()))
            }
            AccessEdit::RemoveAccount(id) => {
                let name = self.access.accounts().get(id).map(|it| it.name.name.clone());
                self.any(
                    &Action { name, ..Action::on_accounts(DELETE, self.home(*id)) },
                    &[DELETE_COLLECTION],
                )
            }
            AccessEdit::KeepHome(id, home) if self.access.home_of(*id) == Some(home) => Ok(()),
            AccessEdit::KeepHome(..) => self.rights.check(&Action::on_accounts(UPDATE, None)),
            AccessEdit::AddCredential(new) => self.add_credential(new),
            AccessEdit::RemoveCredential(id) => {
                let holder = self.access.credentials().get(id).map(|it| it.account);
                // A short-lived or derived credential must not lock its holder out.
                let mut ancestors = std::iter::successors(Some(*id), |it| {
                    self.access.credentials().get(it)?.parent
                });
                let is_above = |own: &Credential| {
                    own.parent.is_none() && own.expires_at.is_none()
                        || ancestors.any(|it| it == own.id)
                };
                if self
                    .rights
                    .credential()
                    .filter(|own| Some(own.account) == holder)
                    .is_some_and(is_above)
                {
                    return Ok(());
                }
                self.rights
                    .check(&Action::on_credentials(DELETE, holder.and_then(|it| self.home(it))))
            }
            AccessEdit::PutRole(role, rules) => {
                match self.access.roles().contains_key(role) {
                    true => self.any(&on_role(UPDATE, role), &[PATCH])?,
                    false => self.rights.check(&on_role(CREATE, role))?,
                }
                self.holds(role.namespace.as_ref(), rules)
            }
            AccessEdit::RemoveRole(role) => self.any(&on_role(DELETE, role), &[DELETE_COLLECTION]),
            AccessEdit::AddGrant(grant) => {
                self.change_grant(CREATE, grant)?;
                if grant.sites.is_some() {
                    self.holds(grant.namespace.as_ref(), &roles::PROXY)?;
                }
                for rules in roles::extensions(self.access, &grant.role) {
                    self.holds(grant.namespace.as_ref(), rules)?;
                }
                match roles::rules(self.access, &grant.role) {
                    Some(rules) => self.holds(grant.namespace.as_ref(), rules),
                    None if self.rights.is_admin() => Ok(()),
                    // A stronger user could create the role later.
                    None => Err(Denial::Forbidden(format!(
                        "the role {} does not exist: create it first",
                        grant.role.name
                    ))),
                }
            }
            AccessEdit::RemoveGrant(id) => match self.access.grants().get(id) {
                Some(grant) => self.change_grant(DELETE, grant),
                None => self.rights.check(&Action::on_grants(DELETE, None)),
            },
        }
    }

    fn home(&self, account: AccountId) -> Option<&Namespace> {
        self.access.accounts().get(&account)?.name.namespace.as_ref()
    }

    /// Accepts `action` with its own verb or with one of `others`.
    fn any(&self, action: &Action, others: &[&'static str]) -> Result<(), Denial> {
        let is_allowed = others.iter().any(|verb| self.rights.allows(&action.with_verb(verb)));
        if is_allowed { Ok(()) } else { self.rights.check(action) }
    }

    /// The update of a binding adds and removes grants.
    fn change_grant(&self, verb: &'static str, grant: &Grant) -> Result<(), Denial> {
        let others: &[_] =
            if grant.binding.is_some() { &[UPDATE, PATCH, DELETE_COLLECTION] } else { &[] };
        let action = Action::on_grants(verb, grant.namespace.as_ref());
        self.any(&Action { name: grant.binding.clone(), ..action }, others)
    }

    fn add_credential(&self, new: &Credential) -> Result<(), Denial> {
        let is_derived = self.rights.credential().is_some_and(|own| {
            new.account == own.account
                && new.parent == Some(own.id)
                && own.expires_at.is_none_or(|end| new.expires_at.is_some_and(|it| it <= end))
        });
        if is_derived {
            return Ok(());
        }
        self.rights.check(&Action::on_credentials(CREATE, self.home(new.account)))?;
        let Some(account) = self.access.accounts().get(&new.account) else { return Ok(()) };
        let Granted(granted) =
            Granted::anywhere(self.access, &self.rights.namespaces, &account.name);
        granted.iter().try_for_each(|(place, rules)| self.holds(place.as_ref(), rules))
    }

    /// Checks that the caller has all of `rules` in `namespace`.
    fn holds(&self, namespace: Option<&Namespace>, rules: &[Rule]) -> Result<(), Denial> {
        if !self.rights.is_admin() && roles::combinations(rules) > COMBINATIONS_MAX {
            return Err(Denial::Forbidden(format!(
                "the role allows over {COMBINATIONS_MAX} actions: split it"
            )));
        }
        let Some(action) = self.rights.lacking(namespace, rules) else { return Ok(()) };
        let caller = self.rights.caller();
        Err(Denial::Forbidden(format!(
            "{caller} may not {action}, and so cannot pass this right on"
        )))
    }
}

fn on_role(verb: &'static str, role: &RoleName) -> Action {
    Action { name: Some(role.name.clone()), ..Action::on_roles(verb, role.namespace.as_ref()) }
}
