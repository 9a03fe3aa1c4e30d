//! Accounts, credentials, roles and grants as JSON.

use serde::{Deserialize, Serialize};

use swarm_model::access::{CredentialKind, Rule};
use swarm_model::id::{AccountId, CredentialId, GrantId};
use swarm_model::namespace::Namespace;
use swarm_model::units::Timestamp;

/// A user or a service account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AccountEntry {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: AccountId,
    /// `user:NAME` or `account:NAMESPACE/NAME`.
    pub subject: String,
    /// When it was created.
    pub created_at: Timestamp,
}

/// Creates an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AccountRequest {
    /// `user:NAME` or `account:NAMESPACE/NAME`.
    pub subject: String,
}

/// A credential, without its digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CredentialEntry {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: CredentialId,
    /// `user:NAME` or `account:NAMESPACE/NAME`.
    pub subject: String,
    /// What the client presents.
    pub kind: CredentialKind,
    /// When it was registered.
    pub created_at: Timestamp,
    /// When it stops being valid.
    #[serde(default)]
    pub expires_at: Option<Timestamp>,
    /// Its newest entry in the audit log. Only `swarm access-token ls --last-use` fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_at: Option<Timestamp>,
    /// The namespace of requests that name none.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// A note for lists.
    #[serde(default)]
    pub description: String,
}

/// Registers a credential. The client draws the secret, and keeps it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CredentialRequest {
    /// The account, which is created if it is missing; default: the caller's.
    #[serde(default)]
    pub subject: Option<String>,
    /// What the client presents.
    pub kind: CredentialKind,
    /// SHA-256 of the secret, or of the public key in DER (SubjectPublicKeyInfo), in lower-case hex.
    pub digest: String,
    /// The lifetime; default: 24 hours for an invitation, otherwise unlimited.
    #[serde(default)]
    pub ttl_ms: Option<u64>,
    /// The namespace of requests that name none.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// A note for lists.
    #[serde(default)]
    pub description: String,
}

/// Exchanges an invitation for a token or a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RedeemRequest {
    /// The secret of the invitation.
    pub secret: String,
    /// What the client presents.
    pub kind: CredentialKind,
    /// SHA-256 of the secret, or of the public key in DER (SubjectPublicKeyInfo), in lower-case hex.
    pub digest: String,
    /// A note for lists.
    #[serde(default)]
    pub description: String,
}

/// A role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RoleEntry {
    /// Its name.
    pub name: String,
    /// The only namespace in which the role can be granted.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// What the role allows.
    pub rules: Vec<Rule>,
    /// Whether the role is part of the program.
    pub built_in: bool,
}

/// Creates or replaces a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RoleRequest {
    /// Its name.
    pub name: String,
    /// The only namespace in which the role can be granted.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// What the role allows.
    pub rules: Vec<Rule>,
}

/// A grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct GrantEntry {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: GrantId,
    /// `user:NAME`, `account:NAMESPACE/NAME` or `group:socket`.
    pub subject: String,
    /// The name of the role.
    pub role: String,
    /// Where the role applies; missing for the whole cluster.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// The Kubernetes binding from which the grant was made.
    #[serde(default)]
    pub source: Option<String>,
    /// The selector of the sites on which the role applies, instead of this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<String>,
    /// Until when these sites accept the user's public keys without the hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline_until: Option<Timestamp>,
}

/// Adds a grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct GrantRequest {
    /// `user:NAME`, `account:NAMESPACE/NAME` or `group:socket`.
    pub subject: String,
    /// The name of the role.
    pub role: String,
    /// Where the role applies; missing for the whole cluster.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// The selector of the sites on which the role applies, instead of this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<String>,
    /// How long these sites accept the user's public keys without the hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline_ms: Option<u64>,
}

/// Whether an action is allowed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Verdict {
    /// The decision.
    pub allowed: bool,
    /// Why the action is refused; otherwise empty.
    pub reason: String,
}

/// The caller of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Identity {
    /// The account, or the local user.
    pub subject: String,
    /// The credential in use.
    #[serde(default)]
    pub credential: Option<CredentialEntry>,
    /// The namespace of requests that name none.
    #[serde(default)]
    pub namespace: Option<Namespace>,
    /// The caller's grants. Root on a socket needs none.
    pub grants: Vec<GrantEntry>,
    /// The groups that the identity provider has stated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
}
