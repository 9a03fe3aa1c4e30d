//! The sender of a request, and the credential that identifies it.

use std::fmt;

use swarm_model::access::{Access, Credential, CredentialKind, Grantee};
use swarm_model::actor::{Actor, User};
use swarm_model::id::NodeId;
use swarm_model::units::Timestamp;

use crate::denial::Denial;

/// The sender of a request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Caller {
    /// A client without a credential.
    #[default]
    Anonymous,
    /// Root or the daemon's user, on a socket.
    Owner {
        /// The user's id.
        uid: u32,
    },
    /// Another user on a socket.
    Group {
        /// The user's id.
        uid: u32,
    },
    /// A client with a credential.
    Account(User),
}

impl Caller {
    /// The holder of the token or key with this digest.
    ///
    /// # Errors
    /// When there is no such credential of this kind, or it has expired.
    pub fn identify(
        access: &Access,
        kind: CredentialKind,
        digest: &str,
        now: Timestamp,
    ) -> Result<Self, Denial> {
        let found = valid(access.credential_with(digest).filter(|it| it.kind == kind), now)?;
        let name = access.subject(Grantee::Account(found.account));
        Ok(Self::Account(User { name, credential: found.id, signed: None }))
    }

    /// The origin of the changes that this caller sends to `node`.
    pub fn actor(&self, node: NodeId) -> Actor {
        match self {
            Self::Anonymous => Actor { node, uid: None, user: None },
            Self::Owner { uid } | Self::Group { uid } => {
                Actor { node, uid: Some(*uid), user: None }
            }
            Self::Account(user) => Actor { node, uid: None, user: Some(Box::new(user.clone())) },
        }
    }
}

/// `found`, if it is a login at the time `now`.
pub(crate) fn valid(found: Option<&Credential>, now: Timestamp) -> Result<&Credential, Denial> {
    let found = found.filter(|it| it.kind != CredentialKind::Invitation).ok_or(Denial::Unknown)?;
    match found.expires_at {
        Some(at) if at <= now => Err(Denial::Expired { at, now }),
        Some(_) | None => Ok(found),
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("anonymous"),
            Self::Owner { uid } | Self::Group { uid } => write!(f, "uid {uid}"),
            Self::Account(user) => f.write_str(&user.name),
        }
    }
}
