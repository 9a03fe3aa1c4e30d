//! The answers to authentication challenges, kept in memory for later requests.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_web::address::Address;
use tokio::time::Instant;

use super::caller::Caller;
use super::challenge::Realm;

/// Maximum number of grants.
const GRANTS_MAX: usize = 256;
/// The lifetime of a token whose server states none, according to the protocol.
const LIFE_USUAL_S: u64 = 60;
/// Limits of a token's lifetime. The upper one bounds how long a revoked login keeps working.
const LIFE_MIN_S: u64 = 10;
const LIFE_MAX_S: u64 = 900;

/// What a grant is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Purpose {
    pub(super) caller: Caller,
    /// The path of the repository on the session's server.
    pub(super) path: String,
    pub(super) actions: &'static str,
}

/// How requests are authorized. It has no `Debug`, because a token is a secret.
#[derive(Clone)]
pub(super) enum Grant {
    /// With the password of the login.
    Password,
    /// With a token.
    Token(Token),
}

/// A token of a token server.
#[derive(Clone)]
pub(super) struct Token {
    pub(super) secret: String,
    /// Where the next token comes from.
    pub(super) realm: Realm,
    pub(super) renew_at: Instant,
    /// The server that issued the token, if a redirect led there and the login was therefore not sent.
    pub(super) withheld_from: Option<Address>,
}

/// When a token that is issued now should be replaced. Some registries answer an expired token with 400.
pub(super) fn renew_at(expires_in_s: Option<u64>) -> Instant {
    let life = expires_in_s.unwrap_or(LIFE_USUAL_S).clamp(LIFE_MIN_S, LIFE_MAX_S);
    Instant::now() + Duration::from_secs(life) * 4 / 5
}

/// The grants of a node, each with the time at which it was stored.
#[derive(Default)]
pub(super) struct Tokens(Mutex<BTreeMap<Purpose, (Instant, Grant)>>);

impl Tokens {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Purpose, (Instant, Grant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn find(&self, purpose: &Purpose) -> Option<Grant> {
        self.all().get(purpose).map(|(_since, grant)| grant.clone())
    }

    pub(super) fn forget(&self, purpose: &Purpose) {
        self.all().remove(purpose);
    }

    /// Stores a grant. If there are too many, the oldest one is dropped.
    pub(super) fn keep(&self, purpose: Purpose, grant: Grant) {
        let mut all = self.all();
        all.insert(purpose, (Instant::now(), grant));
        if all.len() > GRANTS_MAX {
            let oldest = all.iter().min_by_key(|(_purpose, (since, _grant))| *since);
            if let Some(oldest) = oldest.map(|(purpose, _grant)| purpose.clone()) {
                all.remove(&oldest);
            }
        }
    }
}
