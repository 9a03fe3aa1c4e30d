//! Nodes that get no records from the leader, and tail other replicas instead.

use std::time::Duration;

use swarm_raft::{Error, Part};

use crate::harness::{Cluster, has, id, ids, wait_until};

/// Three voters, one learner, and two nodes that must tail because the leader has room for only one learner.
async fn crowded(seed: u64, interval: u64) -> Cluster {
    let mut cluster = Cluster::with_interval(3, seed, interval).await;
    cluster.max_learners = 1;
    cluster.workers = vec![4, 5, 6];
    for number in [1, 2, 3] {
        // Restart each voter with the new limit, because any of them may become the leader.
        cluster.kill(number, false).await;
        cluster.start(number).await;
    }
    cluster.start(4).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    cluster.node(leader).add_learner(id(4), None).await.expect("room for a learner");
    for number in [5, 6] {
        cluster.start(number).await;
        let refused = cluster.node(leader).add_learner(id(number), None).await;
        assert!(matches!(refused, Err(Error::TooManyLearners { limit: 1 })), "{refused:?}");
    }
    cluster
}

fn cut_off(cluster: &Cluster, number: u128, from: u128) {
    cluster.network.cut(id(number), id(from));
    cluster.network.cut(id(from), id(number));
}

#[tokio::test(start_paused = true)]
async fn node_that_gets_no_records_from_the_leader_tails_another() {
    let cluster = crowded(70, 10_000).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    cut_off(&cluster, 5, leader);
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    let status = cluster.node(5).status_now();
    assert_eq!((status.part, status.leader), (Part::Learner, Some(id(leader))));
    assert_eq!((status.voters, status.learners), (ids(&[1, 2, 3]), ids(&[4])));
    // Later records arrive at once.
    for number in 2..20 {
        cluster.write(&[1, 2, 3], number).await;
        let applied = cluster.node(leader).view().revision;
        let caught_up = cluster.node(5).wait_applied(applied, Duration::from_millis(100)).await;
        caught_up.expect("a tailing node is a few round trips behind");
    }
    let silent = cluster.node(5).leader_silent().expect("it has heard of the leader");
    assert!(silent < Duration::from_secs(2), "{silent:?}");
}

#[tokio::test(start_paused = true)]
async fn tailed_replica_may_die() {
    let mut cluster = crowded(71, 10_000).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    for dead in 1..=4 {
        cluster.kill(dead, dead % 2 == 0).await;
        let rest: Vec<u128> = [1, 2, 3].into_iter().filter(|number| *number != dead).collect();
        cluster.write(&rest, 1 + dead).await;
        cluster.all_have(1 + dead).await;
        let leader = cluster.leader_among(&rest).await;
        for number in [5, 6] {
            assert_eq!(cluster.node(number).status_now().leader, Some(id(leader)));
        }
        cluster.start(dead).await;
        cluster.leader_among(&[1, 2, 3]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_was_away_for_long_gets_a_snapshot_from_a_tailing_node() {
    let mut cluster = crowded(72, 100).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    cluster.kill(5, true).await;
    for number in 2..600 {
        cluster.write(&[1, 2, 3], number).await;
    }
    cluster.all_have(599).await;
    // Only node 6 is left to ask, and node 6 is itself tailing another node.
    for other in 1..=4 {
        cut_off(&cluster, 5, other);
    }
    let node = cluster.start(5).await;
    let before = node.status_now();
    wait_until("a snapshot", || node.status_now().snapshot.filter(|at| at.0 > 400)).await;
    assert!(before.last_log.0 < 100, "{before:?}");
    cluster.write(&[1, 2, 3], 600).await;
    cluster.all_have(600).await;
}

#[tokio::test(start_paused = true)]
async fn learner_that_gives_up_its_place_still_follows_and_may_vote_later() {
    let cluster = crowded(73, 10_000).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    cluster.node(leader).remove(id(4)).await.expect("a majority agrees");
    cluster.node(leader).add_learner(id(5), None).await.expect("a place is free");
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    let status = cluster.node(4).status_now();
    assert_eq!((status.part, status.learners), (Part::Learner, ids(&[5])));
    let voters = ids(&[1, 2, 3, 5]);
    cluster
        .node(leader)
        .set_voters(voters.clone())
        .await
        .expect("the leader sends records to node 5 now");
    cluster.write(&[1, 2, 3, 5], 2).await;
    cluster.all_have(2).await;
    assert_eq!(cluster.node(6).status_now().voters, voters);
}

#[tokio::test(start_paused = true)]
async fn power_cut_of_all_nodes_loses_no_record() {
    let mut cluster = crowded(74, 10_000).await;
    for round in 1..=5 {
        cluster.write(&[1, 2, 3], round).await;
        for number in 1..=6 {
            cluster.kill(number, true).await;
        }
        for number in (1..=6).rev() {
            cluster.start(number).await;
        }
        cluster.write(&[1, 2, 3], 100 + round).await;
        cluster.all_have(100 + round).await;
        assert!((1..=round).all(|number| has(&cluster.node(6), number)));
    }
}

#[tokio::test(start_paused = true)]
async fn idle_tailing_node_writes_nothing() {
    let cluster = crowded(75, 10_000).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let before = cluster.disk(5).changes();
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!(cluster.disk(5).changes(), before);
}
