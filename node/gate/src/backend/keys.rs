//! Tokens, authorities and encryption.

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{ObjectId, RequestId, SealingKeyId};
use swarm_model::node::Role;

use super::errors::{NO_DISK, ProposeError};
use super::replica::Applied;
use super::tokens::TokenRequest;
use crate::autolock::request::{AutolockRequest, ChangeError};
use crate::identity::token::TokenOrder;

/// Tokens, authorities and encryption.
pub trait Keys: Send + Sync {
    /// The operation that changes autolock as `request` says.
    fn plan_autolock<'a>(
        &'a self,
        _request: &'a AutolockRequest,
    ) -> BoxFuture<'a, Result<Op, ChangeError>> {
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }.into()) }.boxed()
    }

    /// Decrypts an unlock key for a user, and lets the nodes convert to it.
    fn read_unlock_key(&self, _id: SealingKeyId) -> BoxFuture<'_, Result<String, String>> {
        async { Err(NO_DISK.to_owned()) }.boxed()
    }

    /// Signs a token of a service account.
    fn sign_token(&self, _order: TokenOrder) -> BoxFuture<'_, Result<String, String>> {
        async { Err(NO_DISK.to_owned()) }.boxed()
    }

    /// The permanent join token of a role, according to the local view.
    fn join_token(&self, role: Role) -> BoxFuture<'_, Result<String, ProposeError>>;

    /// Creates the permanent token of `role` with the number `rotation`. The number counts how often the role's
    /// token has been replaced. If `rotation` is the current number and the token exists, the token is kept.
    fn draw_token<'a>(
        &'a self,
        caller: &'a Actor,
        role: Role,
        rotation: u64,
    ) -> BoxFuture<'a, Result<(), ProposeError>> {
        let _derived = (caller, role, rotation);
        async { Ok(()) }.boxed()
    }

    /// Begins to replace the cluster's certificate authority.
    fn replace_ca(
        &self,
        caller: Actor,
        request: RequestId,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>>;

    /// Creates a join token whose use is restricted by `limits`.
    fn limited_token(
        &self,
        caller: Actor,
        request: RequestId,
        limits: TokenRequest,
    ) -> BoxFuture<'_, Result<String, ProposeError>>;

    /// Encrypts the content of a secret for storage.
    ///
    /// # Errors
    /// When no leader can encrypt the content, or the caller may not store secrets.
    fn seal(&self, secret: ObjectId, data: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        let _ = (secret, data);
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }

    /// Decrypts the stored content of a secret.
    ///
    /// # Errors
    /// When this node is a worker, or no reachable manager has the key.
    fn unseal(&self, secret: ObjectId, sealed: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        let _ = (secret, sealed);
        async { Err(ProposeError::Unavailable { reason: NO_DISK.to_owned() }) }.boxed()
    }
}
