//! All accounts, credentials, roles and grants of a cluster, with their indexes.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::subject::{AUTHENTICATED, SERVICE_ACCOUNTS};
use super::{
    ADMIN, AccessEdit, Account, AccountName, Credential, Grant, Grantee, Login, RoleName, Rule,
    SOCKET_GROUP, group_name,
};
use crate::id::{AccountId, CredentialId, GrantId};
use crate::namespace::Namespace;

/// The grant with which every cluster begins.
const SOCKET_GRANT: GrantId = GrantId::from_raw(0);

/// Who may log in, and with which rights. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access {
    accounts: OrdMap<AccountId, Account>,
    credentials: OrdMap<CredentialId, Credential>,
    roles: OrdMap<RoleName, Arc<[Rule]>>,
    grants: OrdMap<GrantId, Grant>,
    names: OrdMap<AccountName, AccountId>,
    digests: OrdMap<String, CredentialId>,
    held: OrdSet<(AccountId, CredentialId)>,
    granted: OrdSet<(Grantee, GrantId)>,
    homes: OrdMap<AccountId, Namespace>,
}

impl Default for Access {
    /// The socket's group is an administrator, and there are no accounts.
    fn default() -> Self {
        let (accounts, credentials, roles, grants, names, digests, held, granted, homes) =
            Default::default();
        let mut access =
            Self { accounts, credentials, roles, grants, names, digests, held, granted, homes };
        access.apply(&AccessEdit::AddGrant(Grant {
            id: SOCKET_GRANT,
            to: Grantee::SocketGroup,
            role: RoleName { namespace: None, name: ADMIN.to_owned() },
            namespace: None,
            binding: None,
            sites: None,
        }));
        access
    }
}

impl Access {
    /// The accounts.
    pub fn accounts(&self) -> &OrdMap<AccountId, Account> {
        &self.accounts
    }

    /// The credentials, including expired ones.
    pub fn credentials(&self) -> &OrdMap<CredentialId, Credential> {
        &self.credentials
    }

    /// The roles, without the built-in ones.
    pub fn roles(&self) -> &OrdMap<RoleName, Arc<[Rule]>> {
        &self.roles
    }

    /// The grants.
    pub fn grants(&self) -> &OrdMap<GrantId, Grant> {
        &self.grants
    }

    /// The account with this name.
    pub fn account_named(&self, name: &AccountName) -> Option<&Account> {
        self.accounts.get(self.names.get(name)?)
    }

    /// The credential with this digest.
    pub fn credential_with(&self, digest: &str) -> Option<&Credential> {
        self.credentials.get(self.digests.get(digest)?)
    }

    /// The credentials of one account.
    pub fn credentials_of(&self, account: AccountId) -> impl Iterator<Item = &Credential> {
        let [first, last] = [0, u128::MAX].map(|raw| (account, CredentialId::from_raw(raw)));
        self.held.range(first..=last).filter_map(|(_, id)| self.credentials.get(id))
    }

    /// The grants of one subject.
    pub fn grants_of(&self, to: Grantee) -> impl Iterator<Item = &Grant> {
        let [first, last] = [0, u128::MAX].map(|raw| (to.clone(), GrantId::from_raw(raw)));
        self.granted.range(first..=last).filter_map(|(_, id)| self.grants.get(id))
    }

    /// The grants that an account has through [`Grantee::Authenticated`] and [`Grantee::ServiceAccounts`]. A user
    /// belongs to the side of a tenant's border on which the user, or one of `groups`, has a grant.
    pub fn shared_grants(
        &self,
        namespaces: &crate::tenant::Namespaces,
        account: &AccountName,
        groups: &[String],
    ) -> Vec<&Grant> {
        let side = |it: &Grant| namespaces.tenant(it.namespace.as_ref()?);
        let all = self.grants_of(Grantee::Authenticated);
        if let Some(home) = &account.namespace {
            let all = all.chain(self.grants_of(Grantee::ServiceAccounts(None)));
            let named = self.grants_of(Grantee::ServiceAccounts(Some(home.clone())));
            return all.filter(|it| side(it) == namespaces.tenant(home)).chain(named).collect();
        }
        let own = || {
            let user = self.account_named(account).map(|it| Grantee::Account(it.id));
            let subjects = groups.iter().cloned().map(Grantee::Group).chain(user);
            subjects.flat_map(|it| self.grants_of(it)).filter(|it| it.sites.is_none())
        };
        all.filter(|it| own().any(|own| side(own) == side(it))).collect()
    }

    /// The namespace that has all grants of an account, or had them before the account got more.
    pub fn home_of(&self, account: AccountId) -> Option<&Namespace> {
        self.homes.get(&account).or_else(|| {
            let mut places =
                self.grants_of(Grantee::Account(account)).map(|it| it.namespace.as_ref());
            places.next()?.filter(|first| places.all(|it| it == Some(*first)))
        })
    }

    /// The edits that add `grant`, without moving the requests of an account that is in use to another namespace.
    pub fn granting(&self, grant: Grant) -> Vec<AccessEdit> {
        let mut edits = Vec::new();
        if let Grantee::Account(id) = grant.to
            && self.credentials_of(id).next().is_some()
            && !self.homes.contains_key(&id)
        {
            let home = self
                .home_of(id)
                .filter(|it| !it.is_default() && Some(*it) != grant.namespace.as_ref());
            edits.extend(home.map(|it| AccessEdit::KeepHome(id, it.clone())));
        }
        edits.push(AccessEdit::AddGrant(grant));
        edits
    }

    /// The login from which a credential stems.
    pub fn login_of<'a>(&'a self, credential: &'a Credential) -> Option<&'a Login> {
        std::iter::successors(Some(credential), |it| self.credentials.get(&it.parent?))
            .last()?
            .login
            .as_ref()
    }

    /// The text form of a subject; the id of an account that does not exist.
    pub fn subject(&self, grantee: Grantee) -> String {
        match grantee {
            Grantee::SocketGroup => SOCKET_GROUP.to_owned(),
            Grantee::Authenticated => format!("group:{AUTHENTICATED}"),
            Grantee::ServiceAccounts(None) => format!("group:{SERVICE_ACCOUNTS}"),
            Grantee::ServiceAccounts(Some(it)) => format!("group:{SERVICE_ACCOUNTS}:{it}"),
            Grantee::Group(name) => format!("group:{}", group_name(&name)),
            Grantee::Account(id) => {
                self.accounts.get(&id).map_or_else(|| id.to_string(), |it| it.name.to_string())
            }
        }
    }

    /// Makes a change. The state machine first checks that names, digests and ids are unique.
    pub fn apply(&mut self, edit: &AccessEdit) {
        match edit {
            AccessEdit::AddAccount(account) => {
                self.names.insert(account.name.clone(), account.id);
                self.accounts.insert(account.id, account.clone());
            }
            AccessEdit::RemoveAccount(id) => {
                let Some(account) = self.accounts.remove(id) else { return };
                self.names.remove(&account.name);
                self.homes.remove(id);
                let held = self.credentials_of(*id).map(|it| AccessEdit::RemoveCredential(it.id));
                let grants = self.grants_of(Grantee::Account(*id));
                let more: Vec<_> =
                    grants.map(|it| AccessEdit::RemoveGrant(it.id)).chain(held).collect();
                more.iter().for_each(|edit| self.apply(edit));
            }
            AccessEdit::AddCredential(credential) => {
                self.digests.insert(credential.digest.clone(), credential.id);
                self.held.insert((credential.account, credential.id));
                self.credentials.insert(credential.id, credential.clone());
            }
            AccessEdit::RemoveCredential(id) => {
                let mut pending = vec![*id];
                while let Some(removed) = pending.pop().and_then(|id| self.credentials.remove(&id))
                {
                    self.digests.remove(&removed.digest);
                    self.held.remove(&(removed.account, removed.id));
                    let others = self.credentials_of(removed.account);
                    pending
                        .extend(others.filter(|it| it.parent == Some(removed.id)).map(|it| it.id));
                }
            }
            AccessEdit::PutRole(name, rules) => {
                drop(self.roles.insert(name.clone(), rules[..].into()))
            }
            AccessEdit::RemoveRole(name) => drop(self.roles.remove(name)),
            AccessEdit::AddGrant(grant) => {
                self.granted.insert((grant.to.clone(), grant.id));
                self.grants.insert(grant.id, grant.clone());
            }
            AccessEdit::RemoveGrant(id) => {
                let Some(grant) = self.grants.remove(id) else { return };
                self.granted.remove(&(grant.to.clone(), *id));
                if let Grantee::Account(account) = grant.to
                    && let Some(home) = self.homes.get(&account)
                    && self.grants_of(grant.to).all(|it| it.namespace.as_ref() != Some(home))
                {
                    self.homes.remove(&account);
                }
            }
            AccessEdit::KeepHome(account, home) => drop(self.homes.insert(*account, home.clone())),
        }
    }

    /// The edits that remove the grants, roles and accounts of a namespace.
    pub fn removals_in(&self, namespace: &Namespace) -> Vec<AccessEdit> {
        let is_in = |it: &Option<Namespace>| it.as_ref() == Some(namespace);
        let grants = self
            .grants
            .values()
            .filter(|it| {
                is_in(&it.namespace) || matches!(&it.to, Grantee::ServiceAccounts(of) if is_in(of))
            })
            .map(|it| AccessEdit::RemoveGrant(it.id));
        let roles = self
            .roles
            .keys()
            .filter(|it| is_in(&it.namespace))
            .cloned()
            .map(AccessEdit::RemoveRole);
        let accounts = self.accounts.values().filter(|it| is_in(&it.name.namespace));
        grants.chain(roles).chain(accounts.map(|it| AccessEdit::RemoveAccount(it.id))).collect()
    }

    /// The edits that turn the default into this table. Snapshots store them, so a cluster that has never changed
    /// its access keeps an older format.
    pub fn edits(&self) -> Vec<AccessEdit> {
        let mut edits: Vec<_> =
            self.accounts.values().cloned().map(AccessEdit::AddAccount).collect();
        edits.extend(self.credentials.values().cloned().map(AccessEdit::AddCredential));
        let roles = self.roles.iter();
        edits.extend(roles.map(|(name, rules)| AccessEdit::PutRole(name.clone(), rules.to_vec())));
        let added = self.grants.values().filter(|it| it.id != SOCKET_GRANT);
        edits.extend(added.cloned().map(AccessEdit::AddGrant));
        edits.extend(self.homes.iter().map(|(id, home)| AccessEdit::KeepHome(*id, home.clone())));
        if !self.grants.contains_key(&SOCKET_GRANT) {
            edits.push(AccessEdit::RemoveGrant(SOCKET_GRANT));
        }
        edits
    }
}

impl FromIterator<AccessEdit> for Access {
    fn from_iter<I: IntoIterator<Item = AccessEdit>>(edits: I) -> Self {
        let mut access = Self::default();
        edits.into_iter().for_each(|edit| access.apply(&edit));
        access
    }
}
