//! Linearizable reads and waiting for a revision.

use std::time::Duration;

use swarm_raft::Error;

use crate::harness::{Cluster, PATIENCE, command, has, id};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn read_sees_every_write_acknowledged_before_it() {
    let cluster = Cluster::of(3, 30).await;
    for number in 1..=20 {
        let written = cluster.write(&[1, 2, 3], number).await;
        let leader = cluster.node(1);
        let revision = leader.read_index(SECOND).await.expect("a quiet network");
        assert!(revision >= written.revision);
        assert!(has(&leader, number));
        // Any node that has waited for that revision sees the write, too.
        let follower = cluster.node(3);
        follower.wait_applied(revision, SECOND).await.expect("a quiet network");
        assert!(has(&follower, number));
    }
}

#[tokio::test(start_paused = true)]
async fn follower_sends_readers_to_the_leader() {
    let cluster = Cluster::of(3, 31).await;
    let answer = cluster.node(2).read_index(SECOND).await;
    assert!(matches!(answer, Err(Error::NotLeader { leader: Some(leader) }) if leader == id(1)));
}

#[tokio::test(start_paused = true)]
async fn leader_that_was_cut_off_answers_no_read() {
    let cluster = Cluster::of(3, 32).await;
    cluster.network.isolate(id(1));
    let leader = cluster.leader_among(&[2, 3]).await;
    cluster.node(leader).propose(&command(1)).await.expect("it has a majority");
    let answer = cluster.node(1).read_index(SECOND).await;
    assert!(matches!(answer, Err(Error::NoQuorum { .. } | Error::NotLeader { .. })), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn concurrent_reads_are_all_answered() {
    let cluster = Cluster::of(3, 33).await;
    let leader = cluster.node(1);
    let reads = (0..200).map(|_| leader.read_index(SECOND));
    for read in futures::future::join_all(reads).await {
        read.expect("a quiet network");
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_future_revision_ends_at_the_deadline() {
    let cluster = Cluster::of(1, 34).await;
    let node = cluster.node(1);
    let next = swarm_model::meta::Revision(node.view().revision.0 + 1);
    let answer = node.wait_applied(next, SECOND).await;
    assert!(matches!(answer, Err(Error::Deadline { .. })), "{answer:?}");
    let (waited, written) = tokio::join!(node.wait_applied(next, PATIENCE), cluster.write(&[1], 1));
    waited.expect("written meanwhile");
    assert!(written.revision >= next);
}

#[tokio::test(start_paused = true)]
async fn deposed_leader_refuses_and_names_its_successor() {
    let cluster = Cluster::of(3, 35).await;
    cluster.node(1).transfer_leadership(|node| node == id(3)).await.expect("node 3 is up to date");
    assert_eq!(cluster.leader_among(&[1, 2, 3]).await, 3);
    let refused = cluster.node(1).propose(&command(1)).await;
    assert!(matches!(refused, Err(Error::NotLeader { leader: Some(leader) }) if leader == id(3)));
    cluster.node(3).propose(&command(2)).await.expect("it leads");
    assert!(!has(&cluster.node(3), 1));
}

#[tokio::test(start_paused = true)]
async fn new_leader_is_settled_once_it_has_applied_the_inherited_records() {
    for seed in 36..46 {
        let mut cluster = Cluster::of(3, seed).await;
        let leader = cluster.node(1);
        for number in 1..=20 {
            leader.propose(&command(number)).await.expect("a quiet network");
        }
        cluster.kill(1, false).await;
        let successor = cluster.leader_among(&[2, 3]).await;
        let successor = cluster.node(successor);
        successor.settled().await.expect("consensus runs");
        assert!((1..=20).all(|number| has(&successor, number)), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn leader_is_settled_only_when_it_knows_the_outcome_of_its_proposals() {
    let cluster = Cluster::of(3, 46).await;
    let leader = cluster.node(1);
    leader.settled().await.expect("consensus runs");
    let moment = Duration::from_millis(20);
    cluster.network.partition(&[&[id(1)], &[id(2)], &[id(3)]]);
    let answer = leader.propose_within(&command(1), moment).await;
    assert!(matches!(answer, Err(Error::Unknown { .. })), "{answer:?}");
    let early = tokio::time::timeout(moment, leader.settled()).await;
    assert!(early.is_err() && !has(&leader, 1));
    cluster.network.heal_all();
    tokio::time::timeout(PATIENCE, leader.settled())
        .await
        .expect("it still leads")
        .expect("consensus runs");
    assert!(has(&leader, 1));
}

#[tokio::test(start_paused = true)]
async fn reads_go_on_whichever_follower_is_cut_off_and_end_with_the_majority() {
    let cluster = Cluster::of(3, 47).await;
    let leader = cluster.node(1);
    for follower in [2, 3] {
        leader.read_index(SECOND).await.expect("a quiet network");
        cluster.network.isolate(id(follower));
        leader.read_index(SECOND / 10).await.expect("the other follower answers");
        cluster.network.heal_all();
    }
    cluster.network.isolate(id(1));
    let answer = leader.read_index(SECOND / 10).await;
    assert!(matches!(answer, Err(Error::NoQuorum { .. })), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_burst_reaches_all_replicas_without_a_heartbeat_and_wakes_no_loop_for_unused_configs() {
    let cluster = Cluster::of(3, 48).await;
    let leader = cluster.node(1);
    leader.propose(&command(1)).await.expect("a quiet network");
    let mut views = leader.task_views();
    views.newest();
    for first in [100, 200, 300] {
        for number in first..first + 40 {
            leader.propose(&command(number)).await.expect("a quiet network");
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
        assert!(cluster.running().iter().all(|node| has(node, first + 39)));
    }
    assert!(futures::FutureExt::now_or_never(views.changed()).is_none());
    assert_eq!(views.peek().revision, leader.view().revision);
}

#[tokio::test(start_paused = true)]
async fn reads_do_not_delay_the_election_after_a_hand_over_to_a_lost_node() {
    let cluster = Cluster::of(5, 49).await;
    let leader = cluster.node(1);
    cluster.write(&[1], 1).await;
    cluster.all_have(1).await;
    cluster.network.isolate(id(5));
    let reads = async {
        loop {
            leader.read_index(SECOND).await.ok();
            tokio::time::sleep(SECOND / 100).await;
        }
    };
    let since = tokio::time::Instant::now();
    tokio::select! {
        () = reads => {}
        moved = leader.transfer_leadership(|node| node == id(5)) => moved.expect("another voter wins"),
    }
    assert!(since.elapsed() < leader.timing().lease() * 3 / 2, "{:?}", since.elapsed());
}
