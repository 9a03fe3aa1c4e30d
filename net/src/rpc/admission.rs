//! Checks whether a caller may make a call. Calls are denied by default, and every transport makes this check
//! before a handler runs.
//!
//! This module checks who the caller is and which role it has. The content of the request is checked by the
//! handler.

use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;

use super::{Callers, Kind, Lane, Method, Refusal, RefusalCode};
use crate::transport::{Members, Membership};

/// The rights of a caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallerStatus {
    /// The caller has no certificate.
    Anonymous,
    /// The caller has a certificate from a CA that may have been replaced.
    Unconfirmed,
    /// The caller has a certificate, but is not in the member list.
    Unlisted,
    /// The caller has a certificate with this role, and the member list is still empty.
    Certified(Role),
    /// The caller is a member with this role.
    Member(Role),
}

impl CallerStatus {
    /// The role that is passed to the handler. A caller that is neither `Member` nor `Certified` gets the role
    /// with the fewest rights: worker.
    pub(crate) fn role(self) -> Role {
        match self {
            Self::Member(role) | Self::Certified(role) => role,
            Self::Unlisted | Self::Unconfirmed | Self::Anonymous => Role::Worker,
        }
    }

    /// Whether the caller's datagrams on `lane` reach the handler.
    pub(crate) fn may_send_datagrams(self, lane: Lane) -> bool {
        match self {
            Self::Anonymous | Self::Unconfirmed => false,
            Self::Unlisted => lane == Lane::Gossip,
            Self::Certified(role) | Self::Member(role) => {
                role != Role::Witness || lane != Lane::Overlay
            }
        }
    }
}

/// The current status of `node`, given the role (`certified`) and the public key in its certificate.
///
/// # Errors
/// When the node was removed from the cluster, or another key is recorded for it.
pub(crate) fn admit(
    members: &dyn Members,
    node: NodeId,
    certified: Role,
    key: Option<PublicKey>,
) -> Result<CallerStatus, Refusal> {
    let status = match members.membership(node) {
        Membership::Member(role) => CallerStatus::Member(role),
        Membership::Unknown => CallerStatus::Certified(certified),
        Membership::Unlisted => CallerStatus::Unlisted,
        Membership::Unconfirmed => CallerStatus::Unconfirmed,
        Membership::Removed => {
            let message = format!("node {node} was removed from the cluster");
            return Err(Refusal::removed(message, members.epoch()));
        }
    };
    if is_impostor(members, node, key) {
        return Err(Refusal::new(RefusalCode::NotAllowed, other_key(node)));
    }
    Ok(status)
}

/// Whether `key` differs from the recorded key of `node`. A mismatch is reported to the member list.
pub(crate) fn is_impostor(members: &dyn Members, node: NodeId, key: Option<PublicKey>) -> bool {
    let differs = key.is_some_and(|key| members.key(node).is_some_and(|known| known != key));
    if differs {
        members.impostor(node);
    }
    differs
}

/// The reason for refusing a certificate that impersonates `node`.
pub(crate) fn other_key(node: NodeId) -> String {
    format!(
        "the key in the certificate of node {node} differs from the one the cluster has recorded"
    )
}

/// Checks the rule of `method`: the rule must allow `caller`, and must match the call's `kind` and its `lane`
/// (class of traffic).
///
/// # Errors
/// When the rule does not allow the call.
pub(crate) fn authorise(
    method: Method,
    kind: Kind,
    lane: Lane,
    caller: CallerStatus,
) -> Result<(), Refusal> {
    let rule = method.rule();
    if rule.lane != lane || rule.kind != kind {
        return Err(Refusal::new(
            RefusalCode::UnknownMethod,
            format!("{method:?} is not a {kind:?} call of the {lane:?} lane"),
        ));
    }
    let is_member = matches!(caller, CallerStatus::Member(_) | CallerStatus::Certified(_));
    let allowed = match rule.callers {
        Callers::Anonymous => true,
        Callers::Certified => {
            !matches!(caller, CallerStatus::Anonymous | CallerStatus::Unconfirmed)
        }
        Callers::AnyRole => is_member,
        Callers::NoWitness => is_member && caller.role() != Role::Witness,
        // The certificate alone is not enough, because a removed or demoted manager still has a certificate with
        // the manager role.
        Callers::Manager => caller == CallerStatus::Member(Role::Manager),
    };
    if allowed {
        return Ok(());
    }
    let who = match caller {
        CallerStatus::Anonymous => "a caller without a certificate",
        CallerStatus::Unlisted | CallerStatus::Unconfirmed | CallerStatus::Certified(_) => {
            // If the node has just joined, the next attempt succeeds.
            let message = format!("this node does not list the caller of {method:?} as a member");
            return Err(Refusal::new(RefusalCode::Unavailable, message));
        }
        CallerStatus::Member(Role::Worker) => "a worker",
        CallerStatus::Member(Role::Manager) => "a manager",
        CallerStatus::Member(Role::Witness) => "a witness",
    };
    Err(Refusal::new(RefusalCode::NotAllowed, format!("{who} may not call {method:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::from_raw(7);
    const KEY: PublicKey = PublicKey::from_bytes([7; 32]);
    const ALL: [CallerStatus; 5] = [
        CallerStatus::Anonymous,
        CallerStatus::Unlisted,
        CallerStatus::Certified(Role::Manager),
        CallerStatus::Member(Role::Worker),
        CallerStatus::Member(Role::Manager),
    ];

    #[test]
    fn witness_may_lock_itself_but_gets_no_cluster_keys_and_no_data_of_tasks() {
        let may = |method: Method, caller: CallerStatus| {
            let rule = method.rule();
            authorise(method, rule.kind, rule.lane, caller).is_ok()
        };
        let needed = [
            Method::LockGrant,
            Method::RaftTail,
            Method::Propose,
            Method::ReadIndex,
            Method::Session,
            Method::RenewCertificate,
            Method::Leave,
            Method::NodeStatus,
            Method::Readmit,
            Method::Clock,
        ];
        for witness in [CallerStatus::Member(Role::Witness), CallerStatus::Certified(Role::Witness)]
        {
            for &method in Method::ALL {
                let expected = needed.contains(&method) || may(method, CallerStatus::Unlisted);
                assert_eq!(may(method, witness), expected, "{method:?} by {witness:?}");
            }
        }
    }

    #[test]
    fn each_method_is_open_to_exactly_the_callers_of_its_rule() {
        for &method in Method::ALL {
            let rule = method.rule();
            let first = match rule.callers {
                Callers::Anonymous => 0,
                Callers::Certified => 1,
                Callers::AnyRole | Callers::NoWitness => 2,
                Callers::Manager => 4,
            };
            for (rank, caller) in ALL.into_iter().enumerate() {
                let answer = authorise(method, rule.kind, rule.lane, caller);
                assert_eq!(answer.is_ok(), rank >= first, "{method:?} by {caller:?}");
            }
        }
    }

    #[test]
    fn a_caller_whose_ca_may_have_been_replaced_has_the_rights_of_one_without_a_certificate() {
        for &method in Method::ALL {
            let rule = method.rule();
            let by = |caller| authorise(method, rule.kind, rule.lane, caller).is_ok();
            assert_eq!(by(CallerStatus::Unconfirmed), by(CallerStatus::Anonymous), "{method:?}");
        }
    }

    #[test]
    fn a_method_is_refused_on_every_other_lane() {
        for &method in Method::ALL {
            let rule = method.rule();
            for lane in Lane::ALL.into_iter().filter(|lane| *lane != rule.lane) {
                let refusal =
                    authorise(method, rule.kind, lane, CallerStatus::Member(Role::Manager))
                        .expect_err("the lane is wrong");
                assert_eq!(refusal.code, RefusalCode::UnknownMethod);
            }
        }
    }

    #[test]
    fn only_members_may_send_the_packets_of_containers() {
        let allowed = |lane| ALL.map(|caller| caller.may_send_datagrams(lane));
        assert_eq!(allowed(Lane::Gossip), [false, true, true, true, true]);
        assert_eq!(allowed(Lane::Overlay), [false, false, true, true, true]);
        assert!(!CallerStatus::Unconfirmed.may_send_datagrams(Lane::Gossip));
    }

    struct List(Membership);

    impl Members for List {
        fn membership(&self, _node: NodeId) -> Membership {
            self.0
        }

        fn key(&self, _node: NodeId) -> Option<PublicKey> {
            Some(KEY)
        }
    }

    #[test]
    fn the_member_list_outranks_the_certificate() {
        let status = |list, certified| admit(&List(list), NODE, certified, Some(KEY));
        let member = |role| Ok(CallerStatus::Member(role));
        assert_eq!(status(Membership::Member(Role::Worker), Role::Manager), member(Role::Worker));
        let certified = Ok(CallerStatus::Certified(Role::Manager));
        assert_eq!(status(Membership::Unknown, Role::Manager), certified);
        assert_eq!(status(Membership::Unlisted, Role::Manager), Ok(CallerStatus::Unlisted));
        assert_eq!(status(Membership::Unconfirmed, Role::Manager), Ok(CallerStatus::Unconfirmed));
        let refusal = status(Membership::Removed, Role::Manager).expect_err("it was removed");
        assert_eq!(refusal.code, RefusalCode::Removed);
    }

    #[test]
    fn a_certificate_with_another_key_than_the_recorded_one_gives_no_rights() {
        let list = List(Membership::Member(Role::Manager));
        let other = Some(PublicKey::from_bytes([8; 32]));
        let refusal = admit(&list, NODE, Role::Manager, other).expect_err("another key");
        assert_eq!(refusal.code, RefusalCode::NotAllowed);
        assert!(refusal.message.contains("differs from the one"), "{}", refusal.message);
        admit(&list, NODE, Role::Manager, None).expect("a simulation has no keys");
    }
}
