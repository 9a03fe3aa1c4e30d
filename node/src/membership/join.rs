//! How a node joins: the request, the response, and the decision.
//!
//! This module checks the token and signs the certificate. The membership is committed through Raft before the new
//! node gets its response.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use swarm_model::actor::Actor;
use swarm_model::cluster::{Cluster, LimitedToken};
use swarm_model::command::Op;
use swarm_model::encoding::Format;
use swarm_model::id::{ClusterId, NodeId, RequestId, TokenId};
use swarm_model::new_node::NewNode;
use swarm_model::node::{Availability, NodeDescription, NodeLink, NodeSpec, Role};
use swarm_model::outcome::{Done, Rejection};
use swarm_model::units::Timestamp;
use swarm_net::ca::{JoinToken, requested_key};
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::CallError;
use swarm_raft::Error;

use crate::config::Peers;
use crate::core::Core;
use crate::keys::ManagerKeys;
use crate::membership::node_key;
use crate::membership::tokens::{self, TokenSecrets};

/// The advice for an invalid token.
const GET_NEW: &str = "get one with `swarm join-token` on a manager";
/// Time limit for the leader to answer a request that another manager has passed on.
const FORWARDING: Duration = Duration::from_secs(2);
/// Maximum clock skew of a joining node.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(300);

/// The request of a new node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The secret of the join token.
    pub secret: [u8; 16],
    /// A certificate request for the node's key (DER).
    pub certificate_request: Vec<u8>,
    /// The node's description of itself.
    pub description: NodeDescription,
    /// Whether the node accepts tasks.
    pub availability: Availability,
    /// The address at which peers reach the node. If its IP address is unspecified (`0.0.0.0` or `::`), the source
    /// IP address of the node's packets is used.
    pub advertise: SocketAddr,
    /// The time on the node's wall clock.
    pub now: Timestamp,
    /// Labels for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Normal or metered.
    #[serde(default)]
    pub link: NodeLink,
}

/// The response for the new node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinGrant {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The id of the new node.
    pub node_id: NodeId,
    /// The node's role, according to the token.
    pub role: Role,
    /// The node's certificate (DER).
    pub certificate: Vec<u8>,
    /// The CA's certificate, DER.
    pub ca_certificate: Vec<u8>,
    /// The address at which peers reach the node.
    pub addr: SocketAddr,
    /// The other members.
    pub peers: Peers,
    /// Log entries between snapshots.
    pub snapshot_interval: u64,
    /// The managers' keys, encoded by [`ManagerKeys::encode`]. `None` for a worker.
    pub manager_keys: Option<Bytes>,
    /// What the node needs to encrypt its files, if autolock is on.
    #[serde(default)]
    pub autolock:
        Option<(swarm_model::autolock::UnlockMethods, crate::autolock::messages::LockGrant)>,
}

fn refuse(code: RefusalCode, message: impl Into<String>) -> Refusal {
    Refusal::new(code, message)
}

/// Answers a node that wants to join; `from` is the source address of its packets. A follower passes the request
/// on, because the new node may not reach the leader.
///
/// # Errors
/// When the request is invalid, or the leader has not answered. The refusal's detail then has the leader's
/// address, if it is known.
pub async fn serve(core: Arc<Core>, from: SocketAddr, body: Bytes) -> Result<Bytes, Refusal> {
    if let Some(leader) = core.leader().filter(|it| *it != core.id)
        && let Ok(mut request) = frame::decode::<JoinRequest>(&body)
        // A request without a key only asks who leads.
        && !request.certificate_request.is_empty()
    {
        if request.advertise.ip().is_unspecified() {
            request.advertise.set_ip(from.ip());
        }
        let body = frame::encode(&request);
        match core.transport.call(leader, Method::JoinFor, body, core.stretch(FORWARDING)).await {
            Ok(grant) => return Ok(grant),
            Err(CallError::Refused(refusal))
                if matches!(refusal.code, RefusalCode::Invalid | RefusalCode::NotAllowed) =>
            {
                return Err(refusal);
            }
            Err(error) => tracing::debug!(%error, "the leader has not answered a join"),
        }
    }
    serve_forwarded(core, from, body).await
}

/// Like [`serve`], but never passes the request on.
pub(crate) async fn serve_forwarded(
    core: Arc<Core>,
    from: SocketAddr,
    body: Bytes,
) -> Result<Bytes, Refusal> {
    let request: JoinRequest =
        frame::decode(&body).map_err(|error| refuse(RefusalCode::Malformed, error.to_string()))?;
    let leader = core.leader();
    if leader != Some(core.id) {
        return Err(elsewhere(&core, leader));
    }
    let keys = core.keys.keys().ok_or_else(|| {
        refuse(RefusalCode::Unavailable, "the leader has no CA key yet: try again shortly")
    })?;
    check_clock(core.clock.now(), request.now)?;
    check_program(&request.description.version)?;
    let view = core.consensus.view();
    let cluster = view.cluster.as_deref().ok_or_else(|| {
        refuse(RefusalCode::Unavailable, "the cluster is still being set up: try again")
    })?;
    let ca = keys.present_ca(cluster).map_err(|why| refuse(RefusalCode::Unavailable, why))?;
    let (role, token) = open_token(cluster, &keys, &request.secret, core.clock.now())?;
    check_labels(role, &request.labels)?;
    let mut addr = request.advertise;
    if addr.ip().is_unspecified() {
        addr.set_ip(from.ip());
    }
    let validity = Duration::from_millis(cluster.spec.cert_expiry_ms);
    let spec = NodeSpec {
        role,
        availability: if role == Role::Witness {
            Availability::Drain
        } else {
            request.availability
        },
        labels: request.labels,
        taints: Default::default(),
        link: request.link,
    };
    let (description, addr_text) = (request.description, addr.to_string());
    let id = NodeId::from_raw(core.draw());
    let key = requested_key(&request.certificate_request)
        .map_err(|error| refuse(RefusalCode::Invalid, error.to_string()))?;
    let public_key = node_key::readable(&view, core.id, id, key);
    let node = NewNode { id, spec, description, addr: addr_text, token, public_key };
    let node_id = add(&core, request_of(&request.certificate_request), node).await?;
    let certificate = ca
        .issue(&request.certificate_request, node_id, role, core.clock.now(), validity)
        .map_err(|error| refuse(RefusalCode::Invalid, error.to_string()))?;
    let mut peers: Peers = view
        .nodes
        .values()
        .filter_map(|node| node.status.addr.parse().ok().map(|addr| (node.id, addr)))
        .collect();
    peers.insert(core.id, core.addr());
    let grant = JoinGrant {
        cluster_id: core.cluster_id,
        node_id,
        role,
        certificate,
        ca_certificate: ca.cert_der().to_vec(),
        addr,
        peers,
        snapshot_interval: cluster.spec.snapshot_interval,
        manager_keys: (role == Role::Manager).then(|| keys.encode(Some(cluster))),
        autolock: crate::autolock::grants::for_new(&core, node_id).await?,
    };
    Ok(frame::encode(&grant))
}

fn elsewhere(core: &Core, leader: Option<NodeId>) -> Refusal {
    let addr = leader.and_then(|leader| core.transport.address(leader));
    match addr {
        Some(addr) => refuse(RefusalCode::NotLeader, format!("the leader is at {addr}"))
            .with_detail(frame::encode(&addr)),
        None => refuse(
            RefusalCode::Unavailable,
            "the cluster has no leader right now: check `swarm status` on a member, then try again",
        ),
    }
}

fn check_clock(ours: Timestamp, theirs: Timestamp) -> Result<(), Refusal> {
    let apart = ours.since(theirs).max(theirs.since(ours));
    if apart <= CLOCK_TOLERANCE {
        return Ok(());
    }
    let message = format!(
        "the clock of the joining node is {} s off from the cluster's ({theirs} versus {ours}): \
         set it, then join again",
        apart.as_secs()
    );
    Err(refuse(RefusalCode::Invalid, message))
}

/// Refuses a node whose `version` of swarm cannot read the cluster's state. Such a node would stop at the first
/// command that it cannot read.
fn check_program(version: &str) -> Result<(), Refusal> {
    if Format::of_program(version) == Format::NEWEST {
        return Ok(());
    }
    let message = format!(
        "the joining node runs swarm {version}, which cannot read what this cluster stores: \
         install version {} there, then join again",
        env!("CARGO_PKG_VERSION")
    );
    Err(refuse(RefusalCode::Invalid, message))
}

/// Services trust node labels, so a joining node may set its own labels only if it is a manager. Managers may
/// label every node anyway.
fn check_labels(role: Role, labels: &BTreeMap<String, String>) -> Result<(), Refusal> {
    if role == Role::Manager || labels.is_empty() {
        return Ok(());
    }
    let message = "a worker cannot set its own node labels: join without --label, then run `swarm node update \
                   --label-add` on a manager, or use --engine-label";
    Err(refuse(RefusalCode::NotAllowed, message))
}

/// The role that a token's secret grants, and the token's id if it is a limited token. A *limited* token has an
/// expiry time or a maximum number of uses. A *permanent* token is valid until a rotation replaces it.
fn open_token(
    cluster: &Cluster,
    keys: &ManagerKeys,
    secret: &[u8; 16],
    now: Timestamp,
) -> Result<(Role, Option<TokenId>), Refusal> {
    let given = JoinToken::new(keys.root.digest(), *secret);
    let secrets = TokenSecrets::of(keys, cluster);
    let secrets = secrets.map_err(|why| refuse(RefusalCode::Unavailable, why))?;
    for role in Role::ALL {
        if tokens::standing(cluster, &secrets, role).iter().any(|it| given.opens(it)) {
            return Ok((role, None));
        }
    }
    // Check for a replaced permanent token first. Generated permanent tokens are stored in the list of limited
    // tokens, so the search below would mistake a replaced token for a limited token.
    if tokens::was_replaced(cluster, &secrets, secret) {
        let message = format!("the join token was replaced with --rotate: {GET_NEW}");
        return Err(refuse(RefusalCode::Invalid, message));
    }
    let hashed = tokens::hashed(secret);
    let mut limited = cluster.limited_tokens.iter();
    match limited.find(|(_, token)| token.secret_sha256 == hashed) {
        Some((_, LimitedToken { expires_at: Some(end), .. })) if *end <= now => {
            Err(refuse(RefusalCode::Invalid, format!("the join token expired at {end}: {GET_NEW}")))
        }
        // A used-up token is not refused here: the request may be a retry by the node that used the token but
        // never got the response. The state machine decides that case.
        Some((id, token)) => Ok((token.role, Some(*id))),
        None => {
            let message = format!(
                "the cluster does not know this join token: check whether it was copied completely, or \
                 {GET_NEW}"
            );
            Err(refuse(RefusalCode::Invalid, message))
        }
    }
}

/// The request id of a join. A repeated join with the same key has the same id, so it neither adds a second member
/// nor uses the token again.
fn request_of(certificate_request: &[u8]) -> RequestId {
    let hashed = digest(&SHA256, certificate_request);
    let bits = hashed.as_ref().iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    RequestId::from_raw(bits)
}

/// Adds the member; returns its id.
async fn add(core: &Core, request: RequestId, node: NewNode) -> Result<NodeId, Refusal> {
    let actor = Actor { node: core.id, uid: None, user: None };
    let command = core.command_of(actor, request, Op::AddNode(node));
    match core.consensus.propose(&command).await {
        Ok(applied) => match applied.outcome {
            Ok(Done::Node(id, _)) => Ok(id),
            Ok(other) => {
                Err(refuse(RefusalCode::Internal, format!("unexpected outcome: {other:?}")))
            }
            Err(Rejection::TokenExpired) => {
                Err(refuse(RefusalCode::Invalid, format!("the join token is used up: {GET_NEW}")))
            }
            Err(rejection) => Err(refuse(RefusalCode::Invalid, rejection.to_string())),
        },
        Err(Error::Unreadable { reason }) => Err(refuse(RefusalCode::Invalid, reason)),
        Err(Error::NotLeader { leader }) => Err(elsewhere(core, leader)),
        Err(error) => Err(refuse(RefusalCode::Unavailable, error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::sample::cluster;
    use swarm_net::ca::{ClusterSecret, Root};

    const NOW: Timestamp = Timestamp::from_millis(1_000_000_000);

    fn keys() -> ManagerKeys {
        let root = Root::create(ClusterId::from_raw(1), NOW).expect("a CA");
        ManagerKeys {
            root,
            next: Vec::new(),
            secret: ClusterSecret::generate().expect("a secret"),
            sealing: Vec::new(),
        }
    }

    #[test]
    fn a_program_that_cannot_read_the_state_is_told_to_upgrade() {
        let refused = check_program("0.1.0").expect_err("the program is too old");
        assert!(refused.message.contains("runs swarm 0.1.0"), "{refused:?}");
        assert_eq!(check_program(env!("CARGO_PKG_VERSION")), Ok(()));
        assert!(check_program("0.5.2").is_err());
    }

    #[test]
    fn a_request_without_labels_has_the_previous_format() {
        let mut request = JoinRequest {
            link: NodeLink::Normal,
            secret: [7; 16],
            certificate_request: vec![1, 2],
            description: NodeDescription::default(),
            availability: Availability::Active,
            advertise: SocketAddr::from(([10, 0, 0, 1], 2377)),
            now: NOW,
            labels: BTreeMap::new(),
        };
        let bytes = frame::encode(&request);
        assert_eq!((bytes[0], frame::decode(&bytes).as_ref()), (1, Ok(&request)));
        request.labels.insert("zone".to_owned(), "a".to_owned());
        let bytes = frame::encode(&request);
        assert_eq!((bytes[0], frame::decode(&bytes).as_ref()), (2, Ok(&request)));
    }

    #[test]
    fn only_managers_label_themselves() {
        let labels = BTreeMap::from([("zone".to_owned(), "a".to_owned())]);
        assert!(check_labels(Role::Manager, &labels).is_ok());
        assert!(check_labels(Role::Worker, &BTreeMap::new()).is_ok());
        let refusal =
            check_labels(Role::Worker, &labels).expect_err("a worker's labels are not trusted");
        assert!(refusal.message.contains("node update --label-add"), "{}", refusal.message);
    }

    #[test]
    fn clocks_may_differ_by_the_tolerance_and_no_more() {
        let check = |theirs, expect| {
            let checked = check_clock(NOW, theirs);
            assert_eq!(checked.is_ok(), expect, "{theirs}");
            if let Err(refusal) = checked {
                assert!(refusal.message.contains("301 s off"), "{}", refusal.message);
            }
        };
        let before = |seconds: u64| Timestamp::from_millis(1_000_000_000 - seconds * 1000);
        check(NOW, true);
        check(NOW.after(CLOCK_TOLERANCE), true);
        check(before(300), true);
        check(NOW.after(Duration::from_secs(301)), false);
        check(before(301), false);
    }

    #[test]
    fn a_token_opens_the_role_it_was_made_for_until_it_is_rotated() {
        let (keys, mut cluster) = (keys(), cluster());
        let secret =
            |cluster: &Cluster, role| keys.secret.token_secret(role, cluster.tokens.of(role));
        for role in [Role::Worker, Role::Manager] {
            let opened = open_token(&cluster, &keys, &secret(&cluster, role), NOW);
            assert_eq!(opened, Ok((role, None)));
        }
        let old = secret(&cluster, Role::Worker);
        cluster.tokens.worker += 1;
        let check = |secret: [u8; 16], expect: &str| {
            let refusal =
                open_token(&cluster, &keys, &secret, NOW).expect_err("the token is invalid");
            assert!(refusal.message.contains(expect), "{}", refusal.message);
        };
        check(old, "was replaced");
        check(self::keys().secret.token_secret(Role::Worker, 1), "does not know");
        check([0; 16], "does not know");
    }

    #[test]
    fn a_limited_token_opens_until_its_end() {
        let (keys, mut cluster) = (keys(), cluster());
        let (id, secret) = (TokenId::from_raw(5), [7; 16]);
        let token = LimitedToken {
            secret_sha256: digest(&SHA256, &secret).as_ref().try_into().expect("32 bytes"),
            role: Role::Manager,
            expires_at: Some(NOW),
            uses_left: Some(1),
        };
        cluster.limited_tokens.insert(id, token);
        let open = |at| open_token(&cluster, &keys, &secret, at);
        let before = Timestamp::from_millis(1_000_000_000 - 1);
        assert_eq!(open(before), Ok((Role::Manager, Some(id))));
        let late = open(NOW).expect_err("the token expires now");
        assert!(late.message.contains("expired at"), "{}", late.message);
    }
}
