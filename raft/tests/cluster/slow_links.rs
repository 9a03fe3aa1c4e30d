//! Groups whose members are far apart.

use std::time::Duration;

use swarm_model::timing::Timing;
use swarm_net::sim::Link;
use swarm_raft::Part;
use tokio::time::{Instant, sleep};

use crate::harness::{Cluster, command, id};

const SATELLITE: Link = Link {
    delay: Duration::from_millis(295),
    jitter: Duration::from_millis(10),
    loss: 0.02,
    replay: 0.0,
};

/// Sets the links between `far` and all other nodes of `1..=size`.
fn set_links(cluster: &Cluster, far: &[u128], size: u128, link: Link) {
    for from in far {
        for to in (1..=size).filter(|to| to != from) {
            cluster.network.set_link(id(*from), id(to), link);
            cluster.network.set_link(id(to), id(*from), link);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn distant_voters_keep_one_leader_and_fail_no_write_or_read() {
    let cluster = Cluster::of(3, 1).await;
    set_links(&cluster, &[1, 2, 3], 3, SATELLITE);
    let (leader, term) = (cluster.node(1), cluster.node(1).status_now().term);
    for number in 1..=30 {
        leader.propose(&command(number)).await.expect("a write");
        leader.read_index(Duration::from_secs(5)).await.expect("a read");
        sleep(Duration::from_secs(9)).await;
    }
    assert_eq!((leader.status_now().part, leader.status_now().term), (Part::Leader, term));
    assert_eq!(cluster.node(2).timing(), Timing::Satellite);
}

#[tokio::test(start_paused = true)]
async fn distant_voters_replace_their_leader_without_splitting_the_vote() {
    let mut took = Vec::new();
    for seed in 0..12 {
        let mut cluster = Cluster::of(3, seed).await;
        set_links(&cluster, &[1, 2, 3], 3, SATELLITE);
        sleep(Duration::from_millis(12_000 + 170 * seed)).await;
        cluster.kill(1, false).await;
        let killed = Instant::now();
        cluster.write(&[2, 3], 1).await;
        took.push(killed.elapsed());
    }
    took.sort_unstable();
    println!("killed leader → next accepted write: {took:?}");
    assert!(took[6] < Timing::Satellite.failover() + Duration::from_secs(1), "median of {took:?}");
    // A lost packet costs a few round trips. A deposed winner would cost a second lease.
    assert!(took[11] < Timing::Satellite.lease() * 2, "worst of {took:?}");
}

#[tokio::test(start_paused = true)]
async fn failover_is_fast_again_ten_minutes_after_the_links_recover() {
    let mut cluster = Cluster::of(3, 2).await;
    set_links(&cluster, &[1, 2, 3], 3, SATELLITE);
    sleep(Duration::from_secs(30)).await;
    set_links(&cluster, &[1, 2, 3], 3, Link::LAN);
    sleep(Duration::from_secs(560)).await;
    assert_eq!(cluster.node(1).timing(), Timing::Satellite);
    sleep(Duration::from_secs(60)).await;
    cluster.kill(1, false).await;
    let killed = Instant::now();
    cluster.write(&[2, 3], 1).await;
    assert!(killed.elapsed() <= Timing::Lan.failover(), "{:?}", killed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_distant_learner_catches_up_and_does_not_slow_the_failover() {
    let mut cluster = Cluster::of(3, 3).await;
    let learner = cluster.start(4).await;
    let far = Link { delay: Duration::from_secs(1), ..SATELLITE };
    set_links(&cluster, &[4], 4, far);
    cluster.node(1).add_learner(id(4), None).await.expect("added");
    cluster.write(&[1], 1).await;
    cluster.all_have(1).await;
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.node(1).answering().contains(&id(4)));
    assert_eq!(learner.status_now().leader, Some(id(1)));
    cluster.kill(1, false).await;
    let killed = Instant::now();
    cluster.write(&[2, 3], 2).await;
    assert!(killed.elapsed() <= Timing::Lan.failover(), "{:?}", killed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_long_lease_answers_no_read_without_a_majority() {
    let cluster = Cluster::of(3, 4).await;
    set_links(&cluster, &[1, 2, 3], 3, SATELLITE);
    sleep(Duration::from_secs(30)).await;
    cluster.network.isolate(id(1));
    let read = cluster.node(1).read_index(Duration::from_secs(5)).await;
    assert!(read.is_err(), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn late_votes_elect_a_leader() {
    let mut cluster = Cluster::of(3, 5).await;
    for number in [2, 3] {
        cluster.delay_votes(number, Duration::from_millis(600));
    }
    cluster.kill(1, false).await;
    cluster.write(&[2, 3], 1).await;
}
