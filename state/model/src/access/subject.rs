//! The subjects of grants, and their text form.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::AccountId;
use crate::namespace::Namespace;

/// The text form of [`Grantee::SocketGroup`].
pub const SOCKET_GROUP: &str = "group:socket";
pub(super) const AUTHENTICATED: &str = "system:authenticated";
pub(super) const SERVICE_ACCOUNTS: &str = "system:serviceaccounts";
/// Sets a group of the identity provider apart from a group of the cluster with the same name.
const PROVIDED: &str = "oidc:";
/// The longest name of an account, in bytes.
const NAME_MAX: usize = 253;

/// The subject of a grant.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    /// The users who can open a node's socket, other than root and the daemon's user.
    SocketGroup,
    /// One account.
    Account(AccountId),
    /// The users whom the identity provider has put into the group of this name.
    Group(String),
    /// All accounts. A grant to them does not cross a tenant's border.
    Authenticated,
    /// The service accounts of a namespace. A grant to those of all namespaces does not cross a tenant's border.
    ServiceAccounts(Option<Namespace>),
}

impl Grantee {
    /// The group that `name` stands for; `None` if the name is invalid or reserved.
    pub fn group(name: &str) -> Option<Self> {
        match name.strip_prefix(SERVICE_ACCOUNTS) {
            Some("") => return Some(Self::ServiceAccounts(None)),
            Some(rest) => {
                let namespace = rest.strip_prefix(':').filter(|it| !it.is_empty())?;
                return Some(Self::ServiceAccounts(Some(namespace.parse().ok()?)));
            }
            None if name == AUTHENTICATED => return Some(Self::Authenticated),
            None => {}
        }
        let name = name.strip_prefix(PROVIDED).or((!is_reserved(name)).then_some(name))?;
        let is_valid = (1..=NAME_MAX).contains(&name.len()) && !name.contains(char::is_control);
        is_valid.then(|| Self::Group(name.to_owned()))
    }
}

fn is_reserved(group: &str) -> bool {
    group == "socket" || group.starts_with("system:") || group.starts_with(PROVIDED)
}

/// The name under which the cluster knows a group of the provider.
pub fn group_name(group: &str) -> String {
    format!("{}{group}", if is_reserved(group) { PROVIDED } else { "" })
}

/// The name of an account: `user:alice`, or `account:shop/ci` for a service account.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccountName {
    /// The namespace of a service account; `None` for a user.
    pub namespace: Option<Namespace>,
    /// The name without prefix and namespace.
    pub name: String,
}

/// Why a text does not name an account.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not an account: use user:NAME or account:NAMESPACE/NAME, with letters, digits and - _ . @ + in NAME"
)]
pub struct ParseSubjectError(String);

impl FromStr for AccountName {
    type Err = ParseSubjectError;

    fn from_str(text: &str) -> Result<Self, ParseSubjectError> {
        let parse = || {
            let (namespace, name) = match text.split_once(':')? {
                ("user", name) => (None, name),
                ("account", rest) => {
                    let (namespace, name) = rest.split_once('/').filter(|it| !it.0.is_empty())?;
                    (Some(namespace.parse().ok()?), name)
                }
                _ => return None,
            };
            let is_valid = (1..=NAME_MAX).contains(&name.len())
                && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.@+".contains(&it));
            is_valid.then(|| Self { namespace, name: name.to_owned() })
        };
        parse().ok_or_else(|| ParseSubjectError(text.chars().take(NAME_MAX).collect()))
    }
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            None => write!(f, "user:{}", self.name),
            Some(namespace) => write!(f, "account:{namespace}/{}", self.name),
        }
    }
}
