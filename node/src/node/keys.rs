//! Tokens, authorities and encryption.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::autolock::request::{AutolockRequest, ChangeError};
use swarm_gate::backend::{Applied, Keys, ProposeError, Replica as _, TokenRequest};
use swarm_gate::identity::token::TokenOrder;
use swarm_model::actor::Actor;
use swarm_model::cluster::{Cluster, LimitedToken};
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{ObjectId, RequestId, SealingKeyId, TokenId};
use swarm_model::node::Role;
use swarm_net::ca::{JoinToken, Root};

use super::Node;
use crate::autolock::{control, grants, unread};
use crate::keys::ManagerKeys;
use crate::membership::tokens::{self, TokenSecrets};
use crate::membership::{authority, sealing};
use crate::propose;

impl Keys for Node {
    fn plan_autolock<'a>(
        &'a self,
        request: &'a AutolockRequest,
    ) -> BoxFuture<'a, Result<Op, ChangeError>> {
        async { Ok(Op::Autolock(Box::new(control::plan(&self.core, request).await?))) }.boxed()
    }

    fn read_unlock_key(&self, id: SealingKeyId) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async move {
            let key = grants::open(&self.core, id).await?;
            unread::release(&self.core, id);
            Ok(key.text())
        })
    }

    fn sign_token(&self, order: TokenOrder) -> BoxFuture<'_, Result<String, String>> {
        async move { Ok(crate::identity::signing::order(&self.core, &order).await?.0) }.boxed()
    }

    fn join_token(&self, role: Role) -> BoxFuture<'_, Result<String, ProposeError>> {
        async move {
            let (keys, mut cluster) = (self.manager_keys()?, self.cluster()?);
            let secrets = TokenSecrets::of(&keys, &cluster).map_err(unavailable)?;
            if tokens::standing(&cluster, &secrets, role).is_empty() {
                let own = Actor { node: self.core.id, uid: None, user: None };
                tokens::draw(&self.core, &own, role, cluster.tokens.of(role)).await?;
                cluster = self.cluster()?;
            }
            let reason = "the join token is being replaced: try again";
            let missing = || ProposeError::Unavailable { reason: reason.to_owned() };
            let standing = tokens::standing(&cluster, &secrets, role);
            let secret = standing.first().ok_or_else(missing)?;
            Ok(JoinToken::new(ca_digest(&keys, &cluster)?, *secret).to_string())
        }
        .boxed()
    }

    fn draw_token<'a>(
        &'a self,
        caller: &'a Actor,
        role: Role,
        rotation: u64,
    ) -> BoxFuture<'a, Result<(), ProposeError>> {
        tokens::draw(&self.core, caller, role, rotation).boxed()
    }

    fn limited_token(
        &self,
        caller: Actor,
        request: RequestId,
        limits: TokenRequest,
    ) -> BoxFuture<'_, Result<String, ProposeError>> {
        async move {
            let (keys, cluster) = (self.manager_keys()?, self.cluster()?);
            let secrets = TokenSecrets::of(&keys, &cluster).map_err(unavailable)?;
            // The token is derived from the request id, so that a retry returns the same token.
            let secret = secrets.newest().token_secret(limits.role, secret_number(request));
            let token = LimitedToken {
                secret_sha256: tokens::hashed(&secret),
                role: limits.role,
                expires_at: limits.ttl_ms.map(|ms| self.now().after(Duration::from_millis(ms))),
                uses_left: limits.uses,
            };
            let op = Op::CreateToken { id: TokenId::from_raw(self.core.draw()), token };
            propose::propose(&self.core, caller, request, op).await?;
            let cluster = self.cluster()?;
            Ok(JoinToken::new(ca_digest(&keys, &cluster)?, secret).to_string())
        }
        .boxed()
    }

    fn replace_ca(
        &self,
        caller: Actor,
        request: RequestId,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        authority::replace(&self.core, caller, request).boxed()
    }

    fn seal(&self, secret: ObjectId, data: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        sealing::seal(&self.core, secret, data).boxed()
    }

    fn unseal(&self, secret: ObjectId, sealed: Data) -> BoxFuture<'_, Result<Data, ProposeError>> {
        async move {
            if self.core.keys.keys().is_none() {
                let reason = "this node is a worker, and only managers can decrypt secrets";
                return Err(ProposeError::Forbidden { reason: reason.to_owned() });
            }
            let opened = sealing::open(&self.core, secret, &sealed).await;
            opened.map_err(|reason| ProposeError::Unavailable { reason })
        }
        .boxed()
    }
}

/// The part of a join token that identifies the cluster.
fn ca_digest(keys: &ManagerKeys, cluster: &Cluster) -> Result<[u8; 32], ProposeError> {
    keys.present_ca(cluster).map(Root::digest).map_err(unavailable)
}

fn unavailable(why: &str) -> ProposeError {
    ProposeError::Unavailable { reason: why.to_owned() }
}

/// The number from which the secret of a limited token is derived. A permanent token uses the count of its
/// rotations instead. The top bit is set here, so that the two kinds of token never have the same number.
fn secret_number(request: RequestId) -> u64 {
    let folded = request.raw() ^ (request.raw() >> 64);
    u64::try_from(folded & u128::from(u64::MAX)).unwrap_or_default() | (1 << 63)
}
