//! Changes of the Raft group: learners, voters, removals, and transfers of leadership.
//!
//! A change of voters takes two log records. The first starts a joint membership of the old and the new voters.
//! The second leaves only the new voters. One record is enough if all old and new majorities overlap.

use std::time::Duration;

use swarm_net::sim::Link;
use swarm_raft::{Error, Part};
use swarm_state::store::disk::{Fault, FaultKind};
use tokio::time::{sleep, timeout};

use crate::harness::{Cluster, PATIENCE, command, has, id, ids, wait_until};

#[tokio::test(start_paused = true)]
async fn learner_follows_without_a_vote_until_it_gets_one() {
    let mut cluster = Cluster::of(3, 40).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.start(4).await;
    cluster.node(1).add_learner(id(4), None).await.expect("room for a learner");
    cluster.all_have(1).await;
    let status = cluster.node(4).status_now();
    assert_eq!(status.part, Part::Learner);
    assert_eq!((status.voters, status.learners), (ids(&[1, 2, 3]), ids(&[4])));

    cluster.node(1).set_voters(ids(&[1, 2, 4])).await.expect("node 4 is a learner");
    let status = cluster.node(1).status_now();
    assert_eq!((status.voters, status.learners), (ids(&[1, 2, 4]), ids(&[3])));
    assert!(!status.joint);
    // The demoted node still follows.
    cluster.write(&[1, 2, 4], 2).await;
    cluster.all_have(2).await;
}

#[tokio::test(start_paused = true)]
async fn group_grows_and_shrinks_under_load() {
    let mut cluster = Cluster::of(1, 41).await;
    let mut written = 0;
    for size in 2..=7u128 {
        cluster.start(size).await;
        cluster.node(1).add_learner(id(size), None).await.expect("room for a learner");
        written += 1;
        cluster.write(&[1], written).await;
    }
    for voters in [&[1, 2, 3][..], &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5, 6, 7], &[1, 4, 7], &[1]] {
        let leader = cluster.node(1);
        let writing = async {
            for number in 1..=5 {
                leader.propose(&command(written + number)).await.expect("node 1 leads throughout");
            }
        };
        let (changed, ()) = tokio::join!(leader.set_voters(ids(voters)), writing);
        changed.expect("all nodes can be reached");
        written += 5;
        assert_eq!(leader.status_now().voters, ids(voters));
    }
    cluster.all_have(written).await;
}

#[tokio::test(start_paused = true)]
async fn leader_that_loses_its_vote_hands_over_first() {
    let cluster = Cluster::of(3, 42).await;
    let answer = cluster.node(1).set_voters(ids(&[2, 3])).await;
    assert!(matches!(answer, Err(Error::NotLeader { .. })), "{answer:?}");
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    assert_ne!(leader, 1);
    cluster.node(leader).set_voters(ids(&[leader])).await.expect("the new leader remains a voter");
    assert_eq!(cluster.node(leader).status_now().voters, ids(&[leader]));
}

#[tokio::test(start_paused = true)]
async fn group_continues_without_a_removed_voter() {
    let cluster = Cluster::of(3, 43).await;
    cluster.node(1).remove(id(3)).await.expect("two of three agree");
    let status = cluster.node(1).status_now();
    assert_eq!((status.voters, status.learners), (ids(&[1, 2]), ids(&[])));
    cluster.write(&[1, 2], 1).await;
    cluster.node(1).remove(id(3)).await.expect("a repeated removal is not an error");
    // The elections that the removed node starts have no effect.
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.node(1).status_now().is_leader());
}

#[tokio::test(start_paused = true)]
async fn voter_must_be_a_learner_first() {
    let cluster = Cluster::of(1, 44).await;
    let answer = cluster.node(1).set_voters(ids(&[1, 9])).await;
    assert!(matches!(answer, Err(Error::NotMember { node }) if node == id(9)), "{answer:?}");
    assert_eq!(cluster.node(1).status_now().voters, ids(&[1]));
}

#[tokio::test(start_paused = true)]
async fn second_bootstrap_is_refused() {
    let cluster = Cluster::of(1, 45).await;
    let answer = cluster.node(1).bootstrap().await;
    assert!(matches!(answer, Err(Error::AlreadyBootstrapped)), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn half_done_change_of_voters_is_finished_by_the_next_leader() {
    let mut cluster = Cluster::of(3, 46).await;
    for number in [4, 5] {
        cluster.start(number).await;
        cluster.node(1).add_learner(id(number), None).await.expect("room for a learner");
    }
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    // The leader dies somewhere in the middle of the change.
    let leader = cluster.node(1);
    let follower = cluster.node(2);
    tokio::select! {
        biased;
        joint = follower.wait_status("a joint membership", PATIENCE, |status| status.joint) => {
            joint.expect("the change begins");
        }
        changed = leader.set_voters(ids(&[1, 2, 3, 4, 5])) => panic!("the change ended too early: {changed:?}"),
    }
    drop(leader);
    cluster.kill(1, false).await;
    wait_until("one set of voters", || {
        let settled = |n| {
            let status = cluster.node(n).status_now();
            !status.joint && status.leader.is_some()
        };
        [2, 3, 4, 5].into_iter().all(settled).then_some(())
    })
    .await;
    cluster.write(&[2, 3, 4, 5], 2).await;
    assert!(has(&cluster.node(4), 1));
}

/// Three voters on links so slow that a test can act between the two records of a membership change.
async fn slow_group(seed: u64) -> Cluster {
    let cluster = Cluster::of(3, seed).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    cluster.network.set_default_link(Link { delay: Duration::from_millis(20), ..Link::LAN });
    sleep(Duration::from_secs(1)).await;
    cluster
}

/// Node 1 begins to make itself the only voter, and node 2 takes over before the second record of the change.
async fn led_by_a_leaving_voter(seed: u64) -> Cluster {
    let cluster = slow_group(seed).await;
    let first = cluster.node(1);
    let begun = timeout(Duration::from_millis(10), first.set_voters(ids(&[1]))).await;
    assert!(begun.is_err() && first.status_now().joint, "{begun:?}");
    first.transfer_leadership(|node| node == id(2)).await.expect("node 2 still votes");
    assert_eq!(cluster.leader_among(&[1, 2, 3]).await, 2);
    cluster
}

/// Waits until node `number` has the record that makes node 1 the only voter.
async fn lost_its_vote(cluster: &Cluster, number: u128) {
    let done = || (cluster.node(number).status_now().voters == ids(&[1])).then_some(());
    wait_until("the second record of the change", done).await;
}

/// Asserts that node 1 ends up as the leader and the only voter, and that no write is lost.
async fn first_node_leads_alone(cluster: &Cluster) {
    let leads = || Some(cluster.node(1).status_now()).filter(|it| it.is_leader() && !it.joint);
    assert_eq!(wait_until("node 1 to lead", leads).await.voters, ids(&[1]));
    cluster.write(&[1, 2, 3], 2).await;
    cluster.all_have(1).await;
    cluster.all_have(2).await;
}

#[tokio::test(start_paused = true)]
async fn issue_14_change_that_only_the_leaving_voters_stored_is_finished() {
    let mut cluster = slow_group(47).await;
    let leader = cluster.node(1);
    // The leader sends the second record, but fails to store it.
    let failing = async {
        sleep(Duration::from_millis(35)).await;
        cluster.disk(1).inject(Fault { kind: FaultKind::Sync, after: 0 });
    };
    let (changed, ()) = tokio::join!(leader.set_voters(ids(&[1])), failing);
    assert!(changed.is_err(), "the change must fail with the disk");
    drop(leader);
    lost_its_vote(&cluster, 2).await;
    lost_its_vote(&cluster, 3).await;
    cluster.kill(1, true).await;
    assert!(cluster.start(1).await.status_now().joint, "node 1 must have lost the second record");
    first_node_leads_alone(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn issue_14_change_that_a_leaving_leader_could_not_send_is_finished() {
    let mut cluster = led_by_a_leaving_voter(48).await;
    // The new leader writes the second record after one second.
    sleep(Duration::from_millis(800)).await;
    cluster.network.isolate(id(1));
    lost_its_vote(&cluster, 2).await;
    lost_its_vote(&cluster, 3).await;
    cluster.kill(2, false).await;
    assert!(cluster.node(1).status_now().joint, "node 1 must not have the second record");
    cluster.network.heal_all();
    cluster.start(2).await;
    first_node_leads_alone(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn issue_14_leader_that_commits_the_loss_of_its_vote_hands_over() {
    let cluster = led_by_a_leaving_voter(49).await;
    first_node_leads_alone(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_writes_do_not_wake_the_readers_of_the_status() {
    let cluster = Cluster::of(3, 71).await;
    sleep(Duration::from_secs(2)).await;
    let mut status = cluster.node(2).status();
    status.mark_unchanged();
    cluster.write(&[1, 2, 3], 1).await;
    assert!(timeout(Duration::from_secs(5), status.changed()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn leader_halts_without_waiting_for_a_silent_follower() {
    let cluster = Cluster::of(3, 72).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.network.isolate(id(3));
    cluster.write(&[1, 2], 2).await;
    timeout(Duration::from_millis(100), cluster.node(1).halt())
        .await
        .expect("no answer is awaited");
}
