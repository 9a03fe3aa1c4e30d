//! A member whose replica is lost leaves the Raft group, and returns without endangering committed records. Until
//! it has caught up, its [`Gate`] is shut, so that it takes no part in the group.

use std::time::Duration;

use swarm_raft::{Error, Gate, Part};

use crate::harness::{Cluster, id, wait_until};

#[tokio::test(start_paused = true)]
async fn emptied_voter_comes_back_as_a_learner_and_nothing_is_lost() {
    let mut cluster = Cluster::of(3, 1).await;
    cluster.write(&[1, 2, 3], 1).await;
    let old = cluster.leader_among(&[1, 2, 3]).await;
    cluster.kill(old, true).await;
    cluster.wipe(old);
    let rest: Vec<u128> = [1, 2, 3].into_iter().filter(|number| *number != old).collect();
    let gate = Gate::shut_at_first();
    let lost = cluster.start_behind(old, gate.clone()).await;
    cluster.write(&rest, 2).await;
    assert_eq!(lost.status_now().last_log.0, 0, "a node behind a shut gate gets no records");
    assert_eq!(lost.status_now().part, Part::Learner);

    let leader = cluster.leader_among(&rest).await;
    let grounds = cluster.node(leader).expel(id(old)).await.expect("the others are a majority");
    let status = cluster.node(leader).status_now();
    assert!(!status.voters.contains(&id(old)) && !status.learners.contains(&id(old)));
    assert_eq!(status.term, grounds.term);
    // Repeating the expulsion is not an error, and commits another record.
    let again = cluster.node(leader).expel(id(old)).await.expect("a repeated expulsion succeeds");
    assert!(again.record > grounds.record, "{again:?} after {grounds:?}");

    lost.adopt_vote(id(leader), again.term).await.expect("the node has not voted yet");
    assert_eq!(lost.status_now().term, again.term);
    cluster.node(leader).add_learner(id(old), None).await.expect("room for a learner");
    lost.catch_up(again).await.expect("the leader sends it records");
    assert!(lost.status_now().last_log >= again.record && !gate.is_open());
    gate.open();
    cluster.all_have(2).await;
    let voters = [1, 2, 3].into_iter().map(id).collect();
    cluster.node(leader).set_voters(voters).await.expect("all can be reached");
    cluster.write(&[1, 2, 3], 3).await;
    cluster.all_have(3).await;
}

#[tokio::test(start_paused = true)]
async fn adopted_vote_survives_a_restart() {
    let mut cluster = Cluster::of(3, 2).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    let lost = (1..=3).find(|number| *number != leader).expect("three nodes");
    cluster.kill(lost, true).await;
    cluster.wipe(lost);
    let node = cluster.start_behind(lost, Gate::shut_at_first()).await;
    let term = cluster.node(leader).expel(id(lost)).await.expect("the others are a majority").term;
    node.adopt_vote(id(leader), term).await.expect("the node has not voted yet");
    cluster.kill(lost, true).await;
    let node = cluster.start_behind(lost, Gate::shut_at_first()).await;
    assert_eq!(node.status_now().term, term);
    // The node refuses to adopt a vote in an older term.
    let older = swarm_model::meta::Term(term.0 - 1);
    assert!(matches!(node.adopt_vote(id(leader), older).await, Err(Error::Unknown { .. })));
}

#[tokio::test(start_paused = true)]
async fn no_member_is_expelled_without_a_majority_of_the_others() {
    let mut cluster = Cluster::of(3, 3).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    let others: Vec<u128> = (1..=3).filter(|number| *number != leader).collect();
    cluster.kill(others[0], true).await;
    cluster.kill(others[1], true).await;
    let refused = cluster.node(leader).expel(id(others[0])).await;
    assert!(
        matches!(refused, Err(Error::NoQuorum { .. } | Error::NotLeader { .. })),
        "{refused:?}"
    );
    cluster.start(others[0]).await;
    cluster.start(others[1]).await;
    let all = cluster.leader_among(&[1, 2, 3]).await;
    wait_until("three voters", || (cluster.node(all).status_now().voters.len() == 3).then_some(()))
        .await;
}

/// Node 2 was cut off before the group changed, so it still knows the old group: nodes 1, 2 and 3. Node 1 or node
/// 3 then loses its replica. Together, that node and node 2 would be a majority of a group that no longer exists.
#[tokio::test(start_paused = true)]
async fn readmitted_member_elects_no_leader_before_it_has_its_records_again() {
    let mut cluster = Cluster::of(3, 4).await;
    cluster.write(&[1, 2, 3], 1).await;
    cut(&cluster, 2, &[1, 3, 4], true);
    let leader = cluster.leader_among(&[1, 3]).await;
    cluster.start(4).await;
    cluster.node(leader).add_learner(id(4), None).await.expect("room for a learner");
    let voters = [1, 3, 4].into_iter().map(id).collect();
    cluster.node(leader).set_voters(voters).await.expect("both voter sets have a majority");
    cluster.write(&[1, 3], 2).await;

    let (lost, keeper) = if leader == 1 { (3, 1) } else { (1, 3) };
    cluster.kill(lost, true).await;
    cluster.wipe(lost);
    let gate = Gate::shut_at_first();
    let node = cluster.start_behind(lost, gate.clone()).await;
    let grounds =
        cluster.node(keeper).expel(id(lost)).await.expect("the leader and node 4 are a majority");
    node.adopt_vote(id(keeper), grounds.term).await.expect("the node has not voted yet");
    // The node can no longer reach the new group. It reaches only nodes that are also cut off from that group.
    cut(&cluster, lost, &[keeper, 4], true);
    cut(&cluster, 2, &[lost], false);
    let feeding = {
        let node = node.clone();
        async move { node.catch_up(grounds).await }
    };
    let waited = tokio::time::timeout(Duration::from_secs(60), feeding).await;
    assert!(waited.is_err(), "the node must not catch up without the new group");
    assert_ne!(cluster.node(2).status_now().part, Part::Leader);
    assert_ne!(node.status_now().part, Part::Leader);
}

fn cut(cluster: &Cluster, one: u128, others: &[u128], cut: bool) {
    for other in others {
        if cut {
            cluster.network.cut(id(one), id(*other));
            cluster.network.cut(id(*other), id(one));
        } else {
            cluster.network.heal(id(one), id(*other));
            cluster.network.heal(id(*other), id(one));
        }
    }
}
