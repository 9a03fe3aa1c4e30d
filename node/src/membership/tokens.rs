//! Permanent join tokens: each role has a token that lets nodes join with that role. A rotation replaces the
//! token.
//!
//! A *drawn* token is a permanent token that was generated with a random id. It is stored as an entry in the
//! cluster's table of limited tokens, but has no expiry and no limit on uses. The token's secret is derived from
//! the entry's random id and from a secret of the managers ([`TokenSecrets`]). Every manager can therefore show
//! the token. A manager that was removed before the rotation cannot derive the token, because that manager does
//! not know the id. If a role has no drawn token, the role's token is derived as in version 0.1.0: from the
//! managers' secret and the number of rotations.

use std::time::Duration;

use ring::digest::{SHA256, digest};
use swarm_gate::backend::ProposeError;
use swarm_model::actor::Actor;
use swarm_model::cluster::{Cluster, LimitedToken};
use swarm_model::command::Op;
use swarm_model::id::{RequestId, TokenId};
use swarm_model::node::Role;
use swarm_net::ca::{ClusterSecret, Root};

use crate::core::Core;
use crate::keys::ManagerKeys;
use crate::propose;

/// How long to wait until this node's replica has a newly drawn token.
const APPLIED_WITHIN: Duration = Duration::from_secs(5);
/// For this many rotations, a replaced token is still recognized as replaced instead of unknown.
const ROTATIONS_KNOWN: u64 = 100;

/// The secrets that a cluster's tokens may be derived from. The first secret is used for new tokens.
///
/// Every node stores the ids of tokens, and each removed manager still has the managers' secret on its disk. The
/// ids and that secret together would reveal the tokens. After the CA has been replaced, new tokens are therefore
/// derived from the new CA's key.
#[derive(Debug)]
pub(crate) struct TokenSecrets(Vec<ClusterSecret>);

impl TokenSecrets {
    /// The secrets of `cluster`.
    ///
    /// # Errors
    /// When this manager does not have the key of the current CA yet.
    pub(crate) fn of(keys: &ManagerKeys, cluster: &Cluster) -> Result<Self, &'static str> {
        match cluster.authority.number {
            0 => Ok(Self(vec![keys.secret.clone()])),
            _ => Ok(Self::after_replacement(keys, keys.present_ca(cluster)?)),
        }
    }

    /// The secrets of a cluster whose CA was replaced by `ca`.
    pub(crate) fn after_replacement(keys: &ManagerKeys, ca: &Root) -> Self {
        Self(vec![ca.token_secret(), keys.secret.clone()])
    }

    /// The secret for new tokens.
    pub(crate) fn newest(&self) -> &ClusterSecret {
        self.0.first().expect("the list has at least one secret")
    }

    /// The managers' secret.
    fn managers(&self) -> &ClusterSecret {
        self.0.last().expect("the list has at least one secret")
    }

    /// The secret of the token in an entry, if it was drawn for rotation number `rotation` of its role.
    fn opened(&self, rotation: u64, id: TokenId, token: &LimitedToken) -> Option<[u8; 16]> {
        let mut all = self.0.iter().map(|secret| secret.drawn_secret(token.role, rotation, id));
        all.find(|secret| hashed(secret) == token.secret_sha256)
    }

    /// Whether the entry is a token that was drawn for a rotation, including the upcoming rotation. All other
    /// entries were created by users.
    fn has_drawn(&self, cluster: &Cluster, id: TokenId, token: &LimitedToken) -> bool {
        let next = cluster.tokens.of(token.role) + 1;
        let mut rotations = next.saturating_sub(ROTATIONS_KNOWN)..=next;
        rotations.any(|rotation| self.opened(rotation, id, token).is_some())
    }
}

/// The valid token secrets for `role`. Users are shown the first secret. Concurrent rotations can leave several
/// secrets. A rotation that coincides with a replacement of the CA can leave no secret, and [`draw`] then creates
/// a token. Once the CA has been replaced, a secret that is derived only from the managers' secret and the
/// rotation number is invalid, because removed managers can compute that secret.
pub(crate) fn standing(cluster: &Cluster, secrets: &TokenSecrets, role: Role) -> Vec<[u8; 16]> {
    let current = cluster.tokens.of(role);
    let drawn = unlimited(cluster, role);
    let drawn: Vec<_> = drawn.filter_map(|(id, it)| secrets.opened(current, id, it)).collect();
    // A witness token exists only once a user has asked for it.
    if drawn.is_empty() && cluster.authority.number == 0 && role != Role::Witness {
        return vec![secrets.managers().token_secret(role, current)];
    }
    drawn
}

/// Whether the invalid secret `given` belonged to a permanent token that a rotation has replaced.
pub(crate) fn was_replaced(cluster: &Cluster, secrets: &TokenSecrets, given: &[u8; 16]) -> bool {
    let given = hashed(given);
    let derived = |role| {
        let current = cluster.tokens.of(role);
        (current.saturating_sub(ROTATIONS_KNOWN)..=current)
            .any(|rotation| hashed(&secrets.managers().token_secret(role, rotation)) == given)
    };
    let mut entries = cluster.limited_tokens.iter();
    entries
        .any(|(id, token)| token.secret_sha256 == given && secrets.has_drawn(cluster, *id, token))
        || Role::ALL.into_iter().any(derived)
}

/// SHA-256 of a token's secret, as stored in the replicated state.
pub(crate) fn hashed(secret: &[u8; 16]) -> [u8; 32] {
    digest(&SHA256, secret).as_ref().try_into().expect("SHA-256 gives 32 bytes")
}

/// The tokens of `role` that have neither an expiry nor a limit on uses.
fn unlimited(cluster: &Cluster, role: Role) -> impl Iterator<Item = (TokenId, &LimitedToken)> {
    let entries = cluster.limited_tokens.iter().map(|(id, token)| (*id, token));
    entries
        .filter(move |(_, it)| it.role == role && it.expires_at.is_none() && it.uses_left.is_none())
}

/// Draws a token of `role` for rotation number `rotation`. Returns the entry to store under `id`.
pub(crate) fn fresh(
    secrets: &TokenSecrets,
    role: Role,
    rotation: u64,
    id: TokenId,
) -> LimitedToken {
    let secret_sha256 = hashed(&secrets.newest().drawn_secret(role, rotation, id));
    LimitedToken { secret_sha256, role, expires_at: None, uses_left: None }
}

/// The commands that give `role` a drawn token for rotation number `rotation`; `fresh` is the id for a new token.
/// Existing drawn tokens are marked as used up, except those of the current rotation. Pure.
///
/// The token for the next rotation is always drawn anew, because a token drawn earlier may be known to a manager
/// that has since been removed.
fn steps(
    cluster: &Cluster,
    secrets: &TokenSecrets,
    role: Role,
    rotation: u64,
    fresh: TokenId,
) -> Vec<Op> {
    let current = cluster.tokens.of(role);
    let drawn = unlimited(cluster, role).filter(|(id, it)| secrets.has_drawn(cluster, *id, it));
    let (present, others): (Vec<_>, Vec<_>) =
        drawn.partition(|(id, token)| secrets.opened(current, *id, token).is_some());
    let used_up = others.into_iter().map(|(id, token)| {
        let token = LimitedToken { uses_left: Some(0), ..token.clone() };
        Op::CreateToken { id, token }
    });
    let new = (rotation != current || present.is_empty())
        .then(|| Op::CreateToken { id: fresh, token: self::fresh(secrets, role, rotation, fresh) });
    used_up.chain(new).collect()
}

/// Draws the token of `role` for rotation number `rotation`. For the current rotation, an existing drawn token is
/// kept instead.
///
/// # Errors
/// See [`ProposeError`].
pub(crate) async fn draw(
    core: &Core,
    caller: &Actor,
    role: Role,
    rotation: u64,
) -> Result<(), ProposeError> {
    let (view, keys) = (core.consensus.view(), core.keys.keys());
    let (Some(cluster), Some(keys)) = (&view.cluster, keys) else { return Ok(()) };
    let secrets = TokenSecrets::of(&keys, cluster);
    let secrets = secrets.map_err(|why| ProposeError::Unavailable { reason: why.to_owned() })?;
    let mut newest = view.revision;
    for op in steps(cluster, &secrets, role, rotation, TokenId::from_raw(core.draw())) {
        let request = RequestId::from_raw(core.draw());
        newest = propose::propose(core, caller.clone(), request, op).await?.revision;
    }
    let applied = core.consensus.wait_applied(newest, core.stretch(APPLIED_WITHIN)).await;
    applied.map_err(|error| ProposeError::Unavailable { reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::cluster::TokenRotation;
    use swarm_model::fuzz::sample::cluster;
    use swarm_model::id::ClusterId;

    const ROLE: Role = Role::Manager;

    fn secret() -> ClusterSecret {
        ClusterSecret::from_bytes([7; 32])
    }

    /// The secrets of a cluster whose CA was never replaced.
    fn secrets() -> TokenSecrets {
        TokenSecrets(vec![secret()])
    }

    /// Simulates the API: draws for `rotation` with the id `fresh`.
    fn draw(cluster: &mut Cluster, rotation: u64, fresh: u128) {
        for op in steps(cluster, &secrets(), ROLE, rotation, TokenId::from_raw(fresh)) {
            let Op::CreateToken { id, token } = op else { unreachable!("a step creates a token") };
            cluster.limited_tokens.insert(id, token);
        }
    }

    fn rotate(cluster: &mut Cluster, fresh: u128) {
        draw(cluster, cluster.tokens.manager + 1, fresh);
        cluster.tokens.manager += 1;
        draw(cluster, cluster.tokens.manager, fresh + 1);
    }

    #[test]
    fn a_removed_manager_cannot_derive_later_tokens() {
        let mut cluster = cluster();
        let before = standing(&cluster, &secrets(), ROLE);
        assert_eq!(before, [secret().token_secret(ROLE, 0)], "tokens of 0.1.0 stay valid");
        let known = cluster.clone();
        rotate(&mut cluster, 10);
        let now = standing(&cluster, &secrets(), ROLE);
        assert_eq!(now, [secret().drawn_secret(ROLE, 1, TokenId::from_raw(10))]);
        for rotation in 0..1000 {
            let tokens = TokenRotation { manager: rotation, worker: 0, witness: None };
            let guess = standing(&Cluster { tokens, ..known.clone() }, &secrets(), ROLE);
            assert!(!guess.contains(&now[0]), "rotation {rotation} must not reveal the token");
        }
        assert!(was_replaced(&cluster, &secrets(), &before[0]));
        assert!(!was_replaced(&cluster, &secrets(), &[0; 16]));
        assert!(standing(&cluster, &secrets(), Role::Witness).is_empty());
        let worker = standing(&cluster, &secrets(), Role::Worker);
        assert_eq!(
            worker,
            [secret().token_secret(Role::Worker, 0)],
            "the other role's token stays"
        );
    }

    #[test]
    fn after_a_new_ca_a_removed_manager_that_reads_the_state_can_derive_no_token() {
        let now = Default::default();
        let root = Root::create(ClusterId::from_raw(5), now).expect("a CA");
        let new = root.successor(now).expect("a CA");
        let (mut cluster, stolen) = (cluster(), secrets());
        cluster.authority.number = 1;
        cluster.tokens.manager = 7;
        cluster.ca_certificate = new.cert_der().to_vec();
        let mut keys = ManagerKeys { root, next: vec![], secret: secret(), sealing: vec![] };
        TokenSecrets::of(&keys, &cluster).expect_err("this manager lacks the new CA's key");
        keys.next.push(new);
        let secrets = TokenSecrets::of(&keys, &cluster).expect("this manager has the secret");
        assert!(standing(&cluster, &secrets, ROLE).is_empty());

        // Simulates a token that an earlier version drew.
        draw(&mut cluster, 7, 10);
        assert_eq!(standing(&cluster, &secrets, ROLE).len(), 1, "the permanent token stays valid");
        for op in steps(&cluster, &secrets, ROLE, 8, TokenId::from_raw(20)) {
            let Op::CreateToken { id, token } = op else { unreachable!("a step creates a token") };
            cluster.limited_tokens.insert(id, token);
        }
        cluster.tokens.manager = 8;
        assert_eq!(standing(&cluster, &secrets, ROLE).len(), 1);
        assert!(standing(&cluster, &stolen, ROLE).is_empty());
    }

    #[test]
    fn a_rotation_invalidates_the_previous_token() {
        let mut cluster = cluster();
        rotate(&mut cluster, 10);
        let first = standing(&cluster, &secrets(), ROLE);
        rotate(&mut cluster, 20);
        assert!(was_replaced(&cluster, &secrets(), &first[0]));
        assert!(!standing(&cluster, &secrets(), ROLE).contains(&first[0]));
        let left = |id| cluster.limited_tokens[&TokenId::from_raw(id)].uses_left;
        assert_eq!((left(10), left(20)), (Some(0), None));
    }

    #[test]
    fn a_token_of_a_failed_rotation_is_never_used() {
        let mut cluster = cluster();
        draw(&mut cluster, 1, 10);
        assert_eq!(standing(&cluster, &secrets(), ROLE), [secret().token_secret(ROLE, 0)]);
        rotate(&mut cluster, 20);
        let now = standing(&cluster, &secrets(), ROLE);
        assert_eq!(now, [secret().drawn_secret(ROLE, 1, TokenId::from_raw(20))]);
    }

    #[test]
    fn rotations_at_the_same_time_leave_a_drawn_token() {
        let mut cluster = cluster();
        draw(&mut cluster, 1, 10);
        draw(&mut cluster, 1, 20);
        cluster.tokens.manager = 2;
        draw(&mut cluster, 2, 30);
        let now = standing(&cluster, &secrets(), ROLE);
        assert_eq!(now, [secret().drawn_secret(ROLE, 2, TokenId::from_raw(30))]);
    }
}
