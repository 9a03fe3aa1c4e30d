//! Accounts, credentials, roles and grants as they are stored. The crate `swarm-access` decides what they allow.

pub mod hub;
pub mod identity;
mod oidc;
mod subject;
mod table;

use serde::{Deserialize, Serialize};

pub use oidc::{Login, OidcSpec};
pub use subject::{AccountName, Grantee, ParseSubjectError, SOCKET_GROUP, group_name};
pub use table::Access;

use crate::id::{AccountId, CredentialId, GrantId};
use crate::namespace::Namespace;
use crate::units::Timestamp;

/// The name of the built-in role that allows everything.
pub const ADMIN: &str = "admin";

/// A user or a service account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// Grants and credentials refer to the id, so a reused name inherits nothing.
    pub id: AccountId,
    /// Unique among accounts.
    pub name: AccountName,
    /// When the account was created.
    pub created_at: Timestamp,
}

/// What a client presents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum CredentialKind {
    /// A bearer token.
    Token,
    /// The public key of a client certificate.
    Key,
    /// A secret that can be exchanged once for a token or a key. It is no login.
    Invitation,
}

/// A proof of an account's identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// Its id.
    pub id: CredentialId,
    /// The account that it identifies.
    pub account: AccountId,
    /// What the client presents.
    pub kind: CredentialKind,
    /// SHA-256 of the secret or the public key, in lower-case hex. Unique among credentials.
    pub digest: String,
    /// When the credential was registered.
    pub created_at: Timestamp,
    /// When it stops being valid.
    pub expires_at: Option<Timestamp>,
    /// The namespace of requests that name none.
    pub namespace: Option<Namespace>,
    /// A note for lists.
    pub description: String,
    /// The credential with which the account registered this one. Removing the parent removes this one too.
    pub parent: Option<CredentialId>,
    /// Set if an identity provider has confirmed the holder.
    #[serde(default)]
    pub login: Option<Login>,
}

/// Allows each of the verbs on each of the resources. `*` matches any verb, group or resource.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Rule {
    /// Verbs such as `get` or `create`.
    pub verbs: Vec<String>,
    /// API groups; the empty text is the core group.
    pub groups: Vec<String>,
    /// Plurals such as `pods`, or subresources such as `pods/exec`.
    pub resources: Vec<String>,
    /// Limits the rule to the objects with these names, unless the list is empty.
    #[serde(default)]
    pub names: Vec<String>,
}

/// The name of a role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RoleName {
    /// The only namespace in which the role can be granted; `None` for a role of the cluster.
    pub namespace: Option<Namespace>,
    /// Unique within the namespace.
    pub name: String,
}

/// Gives a role to a subject.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// Its id.
    pub id: GrantId,
    /// The subject.
    pub to: Grantee,
    /// The role. A role that does not exist allows nothing.
    pub role: RoleName,
    /// Where the role applies; `None` for the whole cluster.
    pub namespace: Option<Namespace>,
    /// The name of the binding in `namespace` from which the grant was made.
    pub binding: Option<String>,
    /// Set if the role applies on sites instead of this cluster.
    #[serde(default)]
    pub sites: Option<GrantSites>,
}

/// The sites on which a grant applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantSites {
    /// The text of their selector.
    pub selector: String,
    /// Until this time, the sites also accept the user's public keys directly.
    pub offline_until: Option<Timestamp>,
}

/// One change of [`Access`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessEdit {
    /// Creates an account.
    AddAccount(Account),
    /// Removes an account with its credentials and grants.
    RemoveAccount(AccountId),
    /// Registers a credential.
    AddCredential(Credential),
    /// Removes a credential and those that were registered with it.
    RemoveCredential(CredentialId),
    /// Creates or replaces a role.
    PutRole(RoleName, Vec<Rule>),
    /// Removes a role.
    RemoveRole(RoleName),
    /// Adds a grant.
    AddGrant(Grant),
    /// Removes a grant.
    RemoveGrant(GrantId),
    /// Keeps the namespace of an account's requests when the account gets a grant elsewhere.
    KeepHome(AccountId, Namespace),
}
