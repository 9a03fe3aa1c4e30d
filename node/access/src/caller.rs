//! The sender of a request, and the credential that identifies it.

use std::fmt;
use std::sync::Arc;

use swarm_model::access::hub::HubUser;
use swarm_model::access::{Access, AccountName, Credential, CredentialKind, Grantee};
use swarm_model::actor::{Actor, Signed, User};
use swarm_model::id::{CredentialId, NodeId};
use swarm_model::namespace::Namespace;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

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
    /// The hub of this site, within the rights that the site has given it.
    Hub(Arc<FromHub>),
}

/// The ways in which a hub acts on a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromHub {
    /// A request that the hub has passed on.
    Command(HubUser),
    /// A client with a public key that the hub has copied to the site.
    Key {
        /// The holder's name on the hub.
        name: String,
        /// The key's digest.
        digest: String,
    },
    /// A release for this namespace of the site. Its signature has been checked, if the site requires one.
    Release(Namespace),
    /// Such a release, whose author is only an editor of the namespace.
    EditorsRelease(Namespace),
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

    /// The holder of a signed token. The id of the task or the account serves as that of the credential.
    pub fn signed(account: &AccountName, signed: Signed) -> Self {
        let credential = CredentialId::from_raw(match signed {
            Signed::Task(id) => id.raw(),
            Signed::Account { id, .. } => id.raw(),
            Signed::Hub | Signed::Release => 0,
        });
        Self::Account(User { name: account.to_string(), credential, signed: Some(signed) })
    }

    /// Whether the caller has a name, rather than a user id of this machine.
    pub fn is_named(&self) -> bool {
        matches!(self, Self::Account(_) | Self::Hub(_))
    }

    /// The origin of the changes that this caller sends to `node`.
    pub fn actor(&self, node: NodeId) -> Actor {
        match self {
            Self::Anonymous => Actor { node, uid: None, user: None },
            Self::Owner { uid } | Self::Group { uid } => {
                Actor { node, uid: Some(*uid), user: None }
            }
            Self::Account(user) => Actor { node, uid: None, user: Some(Box::new(user.clone())) },
            Self::Hub(from) => {
                let signed = Some(match **from {
                    FromHub::Command(_) | FromHub::Key { .. } => Signed::Hub,
                    FromHub::Release(_) | FromHub::EditorsRelease(_) => Signed::Release,
                });
                let user =
                    User { name: self.to_string(), credential: CredentialId::default(), signed };
                Actor { node, uid: None, user: Some(Box::new(user)) }
            }
        }
    }
}

/// The service account of a task.
pub fn account_of(view: &View, task: &Task) -> Option<AccountName> {
    Some(task.template.identity()?.account_in(&view.services.get(&task.service)?.spec.namespace))
}

/// The valid credential of `user`. That of a signed token is made up here.
pub(crate) fn credential_of(
    view: &View,
    user: &User,
    now: Timestamp,
) -> Result<Credential, Denial> {
    let access = &*view.access;
    let (name, expires_at) = match user.signed {
        None => {
            let found = valid(access.credentials().get(&user.credential), now)?;
            let issuer = view.cluster.as_ref().and_then(|it| Some(&it.spec.oidc.as_ref()?.issuer));
            let is_current = access.login_of(found).is_none_or(|it| Some(&it.issuer) == issuer);
            return is_current.then(|| found.clone()).ok_or(Denial::LoggedOut);
        }
        Some(Signed::Hub | Signed::Release) => return Err(Denial::Unknown),
        Some(Signed::Task(id)) => (
            view.tasks.get(&id).filter(|it| it.holds_node()).and_then(|it| account_of(view, it)),
            None,
        ),
        Some(Signed::Account { id, until }) => {
            (access.accounts().get(&id).map(|it| it.name.clone()), Some(until))
        }
    };
    let name = name.filter(|it| it.namespace.is_some()).ok_or(Denial::Unknown)?;
    let account = access.account_named(&name);
    let credential = Credential {
        id: user.credential,
        account: account.map(|it| it.id).unwrap_or_default(),
        kind: CredentialKind::Token,
        digest: String::new(),
        created_at: account.map(|it| it.created_at).unwrap_or_default(),
        expires_at,
        namespace: name.namespace.filter(|it| !it.is_default()),
        description: "signed token".to_owned(),
        // Like a derived credential, it has no power over the other credentials of its account.
        parent: Some(user.credential),
        login: None,
    };
    valid(Some(&credential), now).cloned()
}

/// `found`, if it is a login at the time `now`.
pub(crate) fn valid(found: Option<&Credential>, now: Timestamp) -> Result<&Credential, Denial> {
    let found = found.filter(|it| it.kind != CredentialKind::Invitation).ok_or(Denial::Unknown)?;
    match found.expires_at {
        Some(at) if at <= now && found.login.is_some() => Err(Denial::LoggedOut),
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
            Self::Hub(from) => match &**from {
                FromHub::Command(HubUser { name, .. }) | FromHub::Key { name, .. } => {
                    write!(f, "hub:{name}")
                }
                FromHub::Release(_) | FromHub::EditorsRelease(_) => f.write_str("hub"),
            },
        }
    }
}
