//! The links and sessions of the dashboard. They exist only in the memory of one node, so they need no quorum,
//! and are worth nothing to a program that takes over the port of a stopped daemon.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use swarm_access::{Caller, Denial, FromHub};
use swarm_model::units::Timestamp;

use crate::entrance::{Gate, Proof, Session, digest};

const CODE: &str = "SWMLNK-";
const TOKEN: &str = "SWMSES-";
/// How long the code of a link can be used.
const CODE_LIFETIME: Duration = Duration::from_secs(600);
/// Maximum number of links and sessions of a user, or of a namespace's service accounts.
const OWN_MAX: usize = 64;

/// The lifetime of a session, unless its link states another.
const LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// The way by which a session's requests arrive. Its token works on no other, so a token that leaks from the end
/// of a closed SSH tunnel is useless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionPort {
    /// The dashboard's port.
    Loopback,
    /// The dashboard's port, through one SSH connection.
    Tunnel {
        /// When the SSH server's process for that connection has started, in clock ticks since the boot.
        started: u64,
        /// The id of that process.
        process: u32,
    },
    /// The API's port.
    Tls,
}

/// For the digest of each code, and of each token with its port: the end of its validity, and its session.
type Table = BTreeMap<(String, Option<SessionPort>), (Timestamp, Arc<Session>)>;

fn draw(prefix: &str) -> String {
    format!("{prefix}{:032x}", rand::random::<u128>())
}

impl Gate {
    fn with_table<T>(&self, act: impl FnOnce(&mut Table) -> T) -> T {
        let table = self.windows.shared.of_type::<Mutex<Table>>();
        act(&mut table.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn store(
        &self,
        secret: &str,
        port: Option<SessionPort>,
        until: Timestamp,
        session: Arc<Session>,
    ) {
        let party = |it: &Caller| it.to_string().split('/').next().map(str::to_owned);
        let (now, own) = (self.now(), party(&session.caller));
        self.with_table(|table| {
            table.retain(|_, (until, _)| now < *until);
            let others = table.iter().filter(|(_, it)| party(&it.1.caller) == own);
            let ends: Vec<_> = others.map(|(key, it)| (it.1.until, key.clone())).collect();
            if let Some((_, first)) = ends.iter().min().filter(|_| ends.len() >= OWN_MAX) {
                table.remove(first);
            }
            table.insert((digest(secret.as_bytes()), port), (until, session));
        });
    }

    /// Creates the code of a link, for a session of `caller` that ends after `ttl`.
    ///
    /// # Errors
    /// When the request comes from a session.
    pub fn link(&self, caller: Caller, ttl: Option<Duration>) -> Result<String, Denial> {
        if self.is_session() {
            return Err(Denial::Forbidden(
                "a session creates no links: run `swarm dashboard`".to_owned(),
            ));
        }
        // The session would outlast a revocation on the hub.
        if matches!(&caller, Caller::Hub(it) if !matches!(**it, FromHub::Key { .. })) {
            return Err(Denial::Forbidden(
                "open the hub's dashboard, and choose the site there".to_owned(),
            ));
        }
        let (code, now) = (draw(CODE), self.now());
        let session = Session {
            caller,
            until: now.after(ttl.unwrap_or(LIFETIME)),
            source: digest(code.as_bytes()),
        };
        self.store(&code, None, now.after(CODE_LIFETIME), session.into());
        Ok(code)
    }

    /// Ends the link of `caller` whose code has this digest, and its session.
    pub fn unlink(&self, caller: &Caller, digest: &str) {
        self.with_table(|table| {
            table.retain(|_, (_, it)| it.source != digest || it.caller != *caller)
        });
    }

    /// Exchanges the code of a link for the token of its session. A valid token is returned as it is, except that
    /// a page without TLS gets a session for an access token: any later program on its port reads its storage.
    ///
    /// # Errors
    /// When `secret` is neither.
    pub fn sign_in(
        &self,
        secret: &str,
        port: SessionPort,
        lacks_tls: bool,
    ) -> Result<String, Denial> {
        let (now, source) = (self.now(), digest(secret.as_bytes()));
        let session = if secret.starts_with(CODE) {
            self.with_table(|it| it.remove(&(source, None)))
                .filter(|it| now < it.0)
                .ok_or(Denial::SignedOut)?
                .1
        } else {
            let (gate, caller) = self.enter(secret, port)?;
            if gate.is_session() || !lacks_tls {
                return Ok(secret.to_owned());
            }
            Arc::new(Session { caller, until: now.after(LIFETIME), source })
        };
        let token = draw(TOKEN);
        self.store(&token, Some(port), session.until, session);
        self.enter(&token, port).map(|_valid| token)
    }

    /// The holder of an access token or of a session's token, and the gate for the holder's requests.
    ///
    /// # Errors
    /// When the token is not valid. A worker also refuses an access token that it could use to make changes.
    pub fn enter(&self, token: &str, port: SessionPort) -> Result<(Self, Caller), Denial> {
        let (session, caller) = if token.starts_with(TOKEN) {
            let found =
                self.with_table(|it| it.get(&(digest(token.as_bytes()), Some(port))).cloned());
            let (_, session) = found.ok_or(Denial::SignedOut)?;
            (Some(Arc::downgrade(&session)), session.caller.clone())
        } else {
            (None, self.identify(Proof::Token(token))?)
        };
        let gate = Self { session, ..self.clone() };
        let rights = gate.rights(&caller)?;
        if rights.is_on_worker() && rights.writes() {
            return Err(Denial::Forbidden(
                "a worker accepts only tokens that cannot change anything: use a manager"
                    .to_owned(),
            ));
        }
        Ok((gate, caller))
    }

    /// Whether the request comes from a session.
    pub fn is_session(&self) -> bool {
        self.session.is_some()
    }

    /// When the request's session expires.
    pub fn session_end(&self) -> Option<Timestamp> {
        Some(self.session.as_ref()?.upgrade()?.until)
    }

    /// Ends the request's session, if it has one.
    pub fn sign_out(&self) {
        if let Some(own) = self.session.as_ref().and_then(Weak::upgrade) {
            self.with_table(|table| table.retain(|_, it| !Arc::ptr_eq(&it.1, &own)));
        }
    }

    /// Ends all links and sessions of this node.
    pub fn end_sessions(&self) {
        self.with_table(Table::clear);
    }
}
