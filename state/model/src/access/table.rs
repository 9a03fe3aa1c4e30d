//! All accounts, credentials, roles and grants of a cluster, with their indexes.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::{
    ADMIN, AccessEdit, Account, AccountName, Credential, Grant, Grantee, RoleName, Rule,
    SOCKET_GROUP,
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
}

impl Default for Access {
    /// The socket's group is an administrator, and there are no accounts.
    fn default() -> Self {
        let (accounts, credentials, roles, grants, names, digests, held, granted) =
            Default::default();
        let mut access =
            Self { accounts, credentials, roles, grants, names, digests, held, granted };
        access.apply(&AccessEdit::AddGrant(Grant {
            id: SOCKET_GRANT,
            to: Grantee::SocketGroup,
            role: RoleName { namespace: None, name: ADMIN.to_owned() },
            namespace: None,
            binding: None,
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
        let [first, last] = [0, u128::MAX].map(|raw| (to, GrantId::from_raw(raw)));
        self.granted.range(first..=last).filter_map(|(_, id)| self.grants.get(id))
    }

    /// The text form of a subject; the id of an account that does not exist.
    pub fn subject(&self, grantee: Grantee) -> String {
        match grantee {
            Grantee::SocketGroup => SOCKET_GROUP.to_owned(),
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
                self.granted.insert((grant.to, grant.id));
                self.grants.insert(grant.id, grant.clone());
            }
            AccessEdit::RemoveGrant(id) => {
                let Some(grant) = self.grants.remove(id) else { return };
                self.granted.remove(&(grant.to, *id));
            }
        }
    }

    /// The edits that remove the grants, roles and accounts of a namespace.
    pub fn removals_in(&self, namespace: &Namespace) -> Vec<AccessEdit> {
        let is_in = |it: &Option<Namespace>| it.as_ref() == Some(namespace);
        let grants = self
            .grants
            .values()
            .filter(|it| is_in(&it.namespace))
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
