//! Turns what a client presents into a caller.

use std::sync::{Arc, Weak};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::BoxFuture;
use ring::digest::SHA256;
use swarm_access::{Caller, Denial, FromHub, Rights};
use swarm_model::access::hub::HubUser;
use swarm_model::access::{AccessEdit, Credential, CredentialKind};
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::{CredentialId, RequestId};
use swarm_model::meta::Revision;
use swarm_model::units::Timestamp;

use crate::backend::{Backend, MeshAddresses, ProposeError};
use crate::identity::token;
use crate::window::Windows;

/// The beginning of the secret of an invitation.
pub const INVITATION: &str = "swmi_";
const TOKEN: &str = "swmt_";

/// The only way from the APIs to the node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Gate {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) windows: Arc<Windows>,
    /// The session of the dashboard through which the request has come.
    pub(crate) session: Option<Weak<Session>>,
}

/// A browser that acts for a caller. Dropping the value ends the session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) caller: Caller,
    pub(crate) until: Timestamp,
    /// The digest of the code or access token from which the session was made.
    pub(crate) source: String,
}

/// What a remote client presents.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "a token must not reach the log")]
pub enum Proof<'a> {
    /// A bearer token.
    Token(&'a str),
    /// The public key of a client certificate, as `SubjectPublicKeyInfo` in DER. TLS has proved its possession.
    Key(&'a [u8]),
}

/// SHA-256 in lower-case hex, the form in which credentials are stored.
pub fn digest(bytes: &[u8]) -> String {
    ring::digest::digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Draws a token or the secret of an invitation.
pub fn new_secret(kind: CredentialKind) -> String {
    let prefix = if kind == CredentialKind::Invitation { INVITATION } else { TOKEN };
    format!("{prefix}{}", URL_SAFE_NO_PAD.encode(rand::random::<[u8; 24]>()))
}

/// An id that only a client who knows `text` can compute.
pub(crate) fn derived_id(text: &str) -> u128 {
    let hash = ring::digest::digest(&SHA256, text.as_bytes());
    u128::from_le_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

impl Gate {
    /// Whether the node is a witness, which serves only the native API's socket.
    pub fn is_witness(&self) -> bool {
        self.backend.facts().role == swarm_model::node::Role::Witness
    }

    /// The addresses in the settings of the node.
    pub fn mesh_addresses(&self) -> BoxFuture<'_, Result<MeshAddresses, String>> {
        self.backend.mesh_addresses()
    }

    /// The user of a Unix socket.
    pub fn local(uid: u32) -> Caller {
        let is_owner = uid == 0 || uid == rustix::process::geteuid().as_raw();
        if is_owner { Caller::Owner { uid } } else { Caller::Group { uid } }
    }

    /// The holder of a credential, according to the local replica.
    ///
    /// # Errors
    /// When the credential is unknown or has expired.
    pub fn identify(&self, proof: Proof<'_>) -> Result<Caller, Denial> {
        let (rights, audiences) = self.review(proof)?;
        audiences
            .iter()
            .any(|it| it == token::ISSUER)
            .then(|| rights.caller().clone())
            .ok_or(Denial::Unknown)
    }

    /// The rights that a credential has, and the audiences for which it was made.
    ///
    /// # Errors
    /// When the credential is unknown or has ended.
    pub fn review(&self, proof: Proof<'_>) -> Result<(Rights, Vec<String>), Denial> {
        let (kind, bytes) = match proof {
            Proof::Token(token) => (CredentialKind::Token, token.as_bytes()),
            Proof::Key(key) => (CredentialKind::Key, key),
        };
        let (view, now) = (self.backend.view(), self.now());
        let (caller, audiences) =
            match (Caller::identify(&view.access, kind, &digest(bytes), now), proof) {
                (Err(Denial::Unknown), Proof::Token(text)) => token::read(&view, text, now)?,
                (Err(Denial::Unknown), Proof::Key(key)) => {
                    let digest = digest(key);
                    let name = HubUser::with_key(&view, &digest).ok_or(Denial::Unknown)?.name;
                    (
                        Caller::Hub(FromHub::Key { name, digest }.into()),
                        vec![token::ISSUER.to_owned()],
                    )
                }
                (stored, _) => (stored?, vec![token::ISSUER.to_owned()]),
            };
        Ok((Rights::of(&view, self.backend.node_id(), &caller, now)?, audiences))
    }

    /// The present rights of `caller` through this gate.
    pub(crate) fn rights(&self, caller: &Caller) -> Result<Rights, Denial> {
        let now = self.now();
        let rights = Rights::of(&self.backend.view(), self.backend.node_id(), caller, now)?;
        match self.session.as_ref().map(Weak::upgrade) {
            None => Ok(rights),
            Some(Some(session)) if now < session.until => Ok(rights.of_session()),
            Some(_) => Err(Denial::SignedOut),
        }
    }

    /// The time by which credentials expire. A clock that is behind the log does not revive them.
    pub fn now(&self) -> Timestamp {
        self.backend.now().max(self.backend.logged_at().unwrap_or_default())
    }

    /// Exchanges the invitation `secret` for a credential, and returns it with a revision that has it. A retry
    /// with the same `new_digest` gets the same credential. `None` if the invitation is not valid.
    ///
    /// # Errors
    /// When the change cannot be committed.
    pub async fn redeem(
        &self,
        secret: &str,
        kind: CredentialKind,
        new_digest: String,
        description: String,
    ) -> Result<Option<(Credential, Revision)>, ProposeError> {
        let (view, now) = (self.backend.view(), self.now());
        let id = CredentialId::from_raw(derived_id(&format!("redeemed {new_digest} {secret}")));
        if let Some(known) = view.access.credentials().get(&id) {
            return Ok(Some((known.clone(), view.revision)));
        }
        let is_open = |it: &&Credential| {
            it.kind == CredentialKind::Invitation && it.expires_at.is_none_or(|end| now < end)
        };
        let Some(invitation) =
            view.access.credential_with(&digest(secret.as_bytes())).filter(is_open)
        else {
            return Ok(None);
        };
        let new = Credential {
            id,
            kind,
            digest: new_digest,
            created_at: now,
            expires_at: invitation
                .parent
                .and_then(|it| view.access.credentials().get(&it)?.expires_at),
            description,
            ..invitation.clone()
        };
        // The removal fails if another client was faster, and then nothing changes.
        let edits =
            [AccessEdit::RemoveCredential(invitation.id), AccessEdit::AddCredential(new.clone())];
        let op = Op::EditAll { edits: edits.map(|it| Edit::Access(Box::new(it))).into() };
        crate::audit::note(&view, &op);
        let actor = Caller::Anonymous.actor(self.backend.node_id());
        let applied = self.backend.propose(actor, RequestId::from_raw(id.raw()), op).await?;
        Ok(Some((new, applied.revision)))
    }
}
