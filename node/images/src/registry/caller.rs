//! The identity that a server sees. Tokens and rate limits belong to such an identity.

use swarm_web::address::Address;

use super::credentials::Credentials;
use crate::Digest;

/// A server, and the login that is sent to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Caller {
    pub(super) server: Address,
    /// A hash, so that no password outlives its request.
    login: Option<Digest>,
}

impl Caller {
    pub(super) fn new(server: &Address, login: Option<&Credentials>) -> Self {
        let hash = |login: &Credentials| match login {
            Credentials::Password { user, password } => {
                Digest::of(format!("password {user:?} {password:?}").as_bytes())
            }
            Credentials::Identity(token) => Digest::of(format!("identity {token}").as_bytes()),
        };
        Self { server: server.clone(), login: login.map(hash) }
    }

    pub(super) fn has_login(&self) -> bool {
        self.login.is_some()
    }
}
