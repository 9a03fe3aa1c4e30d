//! Chooses the voters among the managers. The choice is a pure function, and is repeated whenever a manager joins
//! or leaves.
//!
//! This module proposes nothing and calls no node. The leader compares the result with the current voters, and
//! starts a membership change if the two sets differ.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::node::Role;

/// Maximum number of voters in a cluster.
pub const MAX_VOTERS: usize = 7;
/// How long a voter must be unreachable before another manager replaces it. This is also how long a manager must
/// be reachable before it can replace a reachable voter in another zone.
pub const REPLACE_AFTER: Duration = Duration::from_secs(30);

/// What is known about a manager or worker as a potential voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The node.
    pub node: NodeId,
    /// Workers never vote.
    pub role: Role,
    /// Whether the node responds now.
    pub reachable: bool,
    /// The node's failure domain, if a label names one.
    pub zone: Option<String>,
    /// Whether the node is a voter now.
    pub is_voter: bool,
    /// Whether the node is the leader now.
    pub is_leader: bool,
    /// How long the node has been in its current state, reachable or unreachable.
    pub steady_for: Duration,
}

impl Candidate {
    /// Whether this voter has been unreachable for so long that another manager replaces it.
    fn is_gone(&self) -> bool {
        !self.reachable && self.steady_for >= REPLACE_AFTER
    }
}

/// The nodes that should vote: an odd number of managers, at most `max` (and [`MAX_VOTERS`]). If exactly two
/// managers can vote, a witness gets the third seat.
///
/// A seat is a place in the voter set. A manager that is the leader keeps its seat. Other voters keep their seats
/// until they have been unreachable for [`REPLACE_AFTER`] and a reachable manager can take over. An unreachable
/// manager never becomes a voter. Free seats go to the zone with the fewest voters. When all voters are reachable,
/// one seat at a time moves to balance the zones ([`exchange`]). Unreachable voters never make the set shrink,
/// because a smaller set would survive fewer failures. The result is empty only if no manager can vote. The caller
/// then keeps the current voters.
pub fn choose_voters(candidates: &[Candidate], max: usize) -> BTreeSet<NodeId> {
    let managers = candidates.iter().filter(|candidate| match candidate.role {
        Role::Manager => true,
        Role::Worker | Role::Witness => false,
    });
    let (voters, others): (Vec<_>, Vec<_>) = managers.partition(|manager| manager.is_voter);
    let (gone, steady): (Vec<_>, Vec<_>) = voters.into_iter().partition(|voter| voter.is_gone());
    // Reachable voters get their seats before voters that are briefly unreachable. The order matters when the set
    // must shrink.
    let (answering, silent): (Vec<_>, Vec<_>) =
        steady.into_iter().partition(|voter| voter.reachable);
    let fresh: Vec<_> = others.into_iter().filter(|manager| manager.reachable).collect();

    let available = answering.len() + silent.len() + fresh.len() + gone.len();
    if let Some(witness) = witness(candidates).filter(|_| available == 2 && max >= 3) {
        let managers = [answering, silent, fresh, gone].into_iter().flatten();
        return managers.map(|it| it.node).chain([witness]).collect();
    }
    let mut selection = VoterSelection::new(largest_odd(available.min(max.clamp(1, MAX_VOTERS))));
    for group in [answering, silent, fresh, gone] {
        selection.fill(group);
    }
    let mut voters = selection.taken;
    if let Some((from, to)) = exchange(candidates, &voters) {
        voters.remove(&from);
        voters.insert(to);
    }
    voters
}

/// The witness for the third seat. It keeps its seat by the same rules as a manager.
fn witness(candidates: &[Candidate]) -> Option<NodeId> {
    let able =
        candidates.iter().filter(|it| it.role == Role::Witness && (it.is_voter || it.reachable));
    able.min_by_key(|it| (it.is_gone(), !it.is_voter, it.node)).map(|it| it.node)
}

/// Finds a voter that should give its seat to a manager in another zone, so that the loss of one zone costs fewer
/// votes. The other zone must have at least two fewer voters than the voter's zone. An exchange happens only if
/// the current voters are exactly `voters` and all of them are reachable. Only nodes with a zone label are
/// considered.
///
/// The exchanges terminate, because each one lowers the sum of the squared voter counts per zone. Only a changed
/// label, a new or removed member, or a voter that is gone for [`REPLACE_AFTER`] raises that sum. A manager that
/// comes back must be reachable for [`REPLACE_AFTER`] before an exchange considers it.
fn exchange(candidates: &[Candidate], voters: &BTreeSet<NodeId>) -> Option<(NodeId, NodeId)> {
    let is_settled = |one: &Candidate| {
        one.is_voter == voters.contains(&one.node) && (one.reachable || !one.is_voter)
    };
    if !candidates.iter().all(is_settled) {
        return None;
    }
    let zoned = || candidates.iter().filter_map(|one| Some((one.zone.as_deref()?, one)));
    let mut seats = BTreeMap::new();
    for (zone, one) in zoned() {
        *seats.entry(zone).or_insert(0) += usize::from(one.is_voter);
    }
    let others = zoned().filter(|(_, one)| !one.is_voter && one.role == Role::Manager);
    let steady = others.filter(|(_, one)| one.reachable && one.steady_for >= REPLACE_AFTER);
    let (empty, to) = steady.min_by_key(|(zone, one)| (seats[zone], one.node))?;
    // The leader never has to give up its seat: a zone with two voters has at least one voter that is not the
    // leader.
    let seated = zoned().filter(|(_, one)| one.is_voter && !one.is_leader);
    let (full, from) = seated.max_by_key(|(zone, one)| (seats[zone], one.node))?;
    (seats[full] >= seats[empty] + 2).then_some((from.node, to.node))
}

/// The largest odd number up to `limit`; zero for zero.
fn largest_odd(limit: usize) -> usize {
    if limit == 0 { 0 } else { limit - (limit + 1) % 2 }
}

/// The voters chosen so far, and the number of voters in each zone.
struct VoterSelection<'a> {
    free: usize,
    taken: BTreeSet<NodeId>,
    zones: BTreeMap<Option<&'a str>, usize>,
}

impl<'a> VoterSelection<'a> {
    fn new(free: usize) -> Self {
        Self { free, taken: BTreeSet::new(), zones: BTreeMap::new() }
    }

    /// Gives the free seats to nodes of `group`. Nodes in the zone with the fewest voters are preferred. Ties are
    /// broken in favour of the leader, and then by id.
    fn fill(&mut self, group: Vec<&'a Candidate>) {
        let mut group: BTreeMap<NodeId, &Candidate> =
            group.into_iter().map(|candidate| (candidate.node, candidate)).collect();
        while self.free > 0 {
            let voters_of = |zone: &Option<String>| {
                self.zones.get(&zone.as_deref()).copied().unwrap_or_default()
            };
            let next = group
                .values()
                .min_by_key(|next| (voters_of(&next.zone), !next.is_leader, next.node));
            let Some(next) = next.map(|next| next.node).and_then(|node| group.remove(&node)) else {
                return;
            };
            self.free -= 1;
            self.taken.insert(next.node);
            *self.zones.entry(next.zone.as_deref()).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn manager(id: u128) -> Candidate {
        Candidate {
            node: NodeId::from_raw(id),
            role: Role::Manager,
            reachable: true,
            zone: None,
            is_voter: false,
            is_leader: false,
            steady_for: Duration::ZERO,
        }
    }

    fn voter(id: u128) -> Candidate {
        Candidate { is_voter: true, ..manager(id) }
    }

    fn silent(candidate: Candidate, seconds: u64) -> Candidate {
        Candidate { reachable: false, ..steady(candidate, seconds) }
    }

    fn steady(candidate: Candidate, seconds: u64) -> Candidate {
        Candidate { steady_for: Duration::from_secs(seconds), ..candidate }
    }

    fn in_zone(candidate: Candidate, zone: &str) -> Candidate {
        Candidate { zone: Some(zone.into()), ..candidate }
    }

    fn check(candidates: &[Candidate], max: usize, expect: &[u128]) {
        let expect: BTreeSet<_> = expect.iter().map(|id| NodeId::from_raw(*id)).collect();
        assert_eq!(choose_voters(candidates, max), expect, "candidates: {candidates:#?}");
    }

    #[test]
    fn witness_votes_only_beside_two_managers() {
        let witness = |it| Candidate { role: Role::Witness, ..it };
        let chosen = |all: &[Candidate], max| {
            Vec::from_iter(choose_voters(all, max).iter().map(|id| id.raw()))
        };
        assert_eq!(chosen(&[voter(1), witness(voter(9))], 5), [1]);
        assert_eq!(chosen(&[voter(1), manager(2), witness(manager(9))], 5), [1, 2, 9]);
        assert_eq!(chosen(&[voter(1), manager(2), witness(manager(9))], 1), [1]);
        assert_eq!(chosen(&[voter(1), silent(voter(2), 99), witness(voter(9))], 5), [1, 2, 9]);
        assert_eq!(chosen(&[voter(1), voter(2), manager(3), witness(voter(9))], 5), [1, 2, 3]);
        for (seconds, seated) in [(5, 9), (99, 8)] {
            let all = [voter(1), voter(2), witness(manager(8)), witness(silent(voter(9), seconds))];
            assert_eq!(chosen(&all, 5), [1, 2, seated]);
        }
    }

    #[test]
    fn number_of_voters_is_odd() {
        check(&[], 5, &[]);
        check(&[voter(1)], 5, &[1]);
        check(&[voter(1), manager(2)], 5, &[1]);
        check(&[voter(1), manager(2), manager(3)], 5, &[1, 2, 3]);
        check(&[voter(1), voter(2), voter(3), manager(4)], 5, &[1, 2, 3]);
        check(&[voter(1), voter(2), voter(3), manager(4)], 2, &[1]);
        let many: Vec<_> = (1..=20).map(manager).collect();
        assert_eq!(choose_voters(&many, 5).len(), 5);
        assert_eq!(choose_voters(&many, 100).len(), MAX_VOTERS);
        assert_eq!(choose_voters(&many, 0).len(), 1);
    }

    #[test]
    fn leader_keeps_its_vote_when_the_voters_get_fewer() {
        let leader = Candidate { is_leader: true, ..voter(9) };
        check(&[voter(1), leader.clone()], 5, &[9]);
        check(&[voter(1), voter(2), voter(3), leader], 5, &[1, 2, 9]);
    }

    #[test]
    fn silent_voter_keeps_its_vote_for_thirty_seconds() {
        let others = [voter(2), voter(3), manager(4)];
        let with = |first| [&[first], &others[..]].concat();
        check(&with(silent(voter(1), 29)), 3, &[1, 2, 3]);
        check(&with(silent(voter(1), 30)), 3, &[2, 3, 4]);
    }

    #[test]
    fn gone_voter_without_a_replacement_keeps_its_vote() {
        check(&[silent(voter(1), 999), voter(2), voter(3)], 5, &[1, 2, 3]);
        let silent_spare = silent(manager(4), 1);
        check(&[silent(voter(1), 999), voter(2), voter(3), silent_spare], 3, &[1, 2, 3]);
    }

    #[test]
    fn free_seats_are_spread_over_zones() {
        let zoned = [
            in_zone(voter(1), "a"),
            in_zone(manager(2), "a"),
            in_zone(manager(3), "a"),
            in_zone(manager(4), "b"),
            in_zone(manager(5), "c"),
        ];
        check(&zoned, 3, &[1, 4, 5]);
    }

    #[test]
    fn seat_moves_to_a_zone_with_fewer_voters_when_all_voters_answer() {
        let leader = Candidate { is_leader: true, ..in_zone(voter(3), "a") };
        let voters = [in_zone(voter(1), "a"), in_zone(voter(2), "a"), leader];
        let with = |more: &[Candidate]| [&voters, more].concat();
        let standby = steady(in_zone(manager(4), "b"), 30);
        check(&with(std::slice::from_ref(&standby)), 3, &[1, 3, 4]);
        check(&with(&[standby.clone(), steady(in_zone(manager(5), "c"), 30)]), 3, &[1, 3, 4]);
        // A flapping manager causes no exchange, and a manager without a zone is not considered.
        check(&with(&[steady(standby.clone(), 29)]), 3, &[1, 2, 3]);
        check(&with(&[steady(manager(4), 30)]), 3, &[1, 2, 3]);
        // While one voter is unreachable, no reachable voter is exchanged.
        let mut one_silent = with(&[standby]);
        one_silent[0] = silent(one_silent[0].clone(), 1);
        check(&one_silent, 3, &[1, 2, 3]);
        let even = [in_zone(voter(1), "a"), in_zone(voter(2), "b"), in_zone(voter(3), "a")];
        let even = [&even[..], &[steady(in_zone(manager(4), "b"), 99)]].concat();
        check(&even, 3, &[1, 2, 3]);
    }

    /// The same nodes with `voters` as the voters.
    fn seated(all: &[Candidate], voters: &BTreeSet<NodeId>) -> Vec<Candidate> {
        let seat =
            |one: &Candidate| Candidate { is_voter: voters.contains(&one.node), ..one.clone() };
        all.iter().map(seat).collect()
    }

    /// The sum of the squared voter counts per zone.
    fn unevenness(all: &[Candidate]) -> usize {
        let mut zones = BTreeMap::<_, usize>::new();
        for one in all.iter().filter(|one| one.is_voter && one.zone.is_some()) {
            *zones.entry(&one.zone).or_default() += 1;
        }
        zones.values().map(|voters| voters * voters).sum()
    }

    fn candidate() -> impl Strategy<Value = Candidate> {
        let zones = prop_oneof![Just(None), "[abc]".prop_map(Some)];
        (0..30u128, any::<bool>(), any::<bool>(), any::<bool>(), zones, 0..60u64).prop_map(
            |(id, worker, reachable, is_voter, zone, seconds)| Candidate {
                node: NodeId::from_raw(id),
                role: if worker { Role::Worker } else { Role::Manager },
                reachable,
                zone,
                is_voter,
                is_leader: id == 7,
                steady_for: Duration::from_secs(seconds),
            },
        )
    }

    fn candidates() -> impl Strategy<Value = Vec<Candidate>> {
        prop::collection::vec(candidate(), 0..20).prop_map(|all| {
            let by_id: BTreeMap<_, _> = all.into_iter().map(|one| (one.node, one)).collect();
            by_id.into_values().collect()
        })
    }

    proptest! {
        #[test]
        fn voters_are_an_odd_number_of_managers(all in candidates(), max in 0..10usize) {
            let chosen = choose_voters(&all, max);
            prop_assert!(chosen.is_empty() || chosen.len() % 2 == 1);
            prop_assert!(chosen.len() <= max.clamp(1, MAX_VOTERS));
            for node in &chosen {
                let one = all.iter().find(|one| one.node == *node).expect("a voter is a candidate");
                prop_assert_eq!(one.role, Role::Manager);
                prop_assert!(one.reachable || one.is_voter, "an unreachable node does not become a voter");
            }
        }

        #[test]
        fn steady_voter_is_dropped_only_for_lack_of_seats_or_for_its_zone(all in candidates(), max in 1..8usize) {
            let chosen = choose_voters(&all, max);
            let dropped = all.iter().any(|one| {
                one.is_voter
                    && one.role == Role::Manager
                    && !one.is_gone()
                    && !chosen.contains(&one.node)
            });
            let stayed = all.iter().filter(|one| chosen.contains(&one.node));
            let no_seats = stayed.clone().all(|one| one.is_voter && !one.is_gone());
            let evener = unevenness(&seated(&all, &chosen)) < unevenness(&all);
            prop_assert!(!dropped || no_seats || evener);
        }

        #[test]
        fn choice_is_stable_once_each_zone_has_its_share(all in candidates(), max in 1..8usize) {
            let mut chosen = choose_voters(&all, max);
            prop_assume!(!chosen.is_empty());
            let mut now = seated(&all, &chosen);
            loop {
                let next = choose_voters(&now, max);
                if next == chosen {
                    break;
                }
                // The unevenness decreases with each step, so the steps terminate.
                let after = seated(&now, &next);
                prop_assert!(unevenness(&after) < unevenness(&now));
                prop_assert_eq!((next.len(), next.difference(&chosen).count()), (chosen.len(), 1));
                let leader = chosen.iter().find(|id| id.raw() == 7);
                prop_assert!(leader.is_none_or(|leader| next.contains(leader)), "the leader keeps its vote");
                (now, chosen) = (after, next);
            }
        }

        #[test]
        fn order_of_candidates_does_not_matter(all in candidates(), max in 1..8usize) {
            let mut reversed = all.clone();
            reversed.reverse();
            prop_assert_eq!(choose_voters(&all, max), choose_voters(&reversed, max));
        }
    }
}
