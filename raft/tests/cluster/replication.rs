//! Records and snapshots reach every member in spite of network faults.

use std::time::Duration;

use futures::future::join_all;
use swarm_model::cluster::{ClusterSpec, WorkerChanges};
use swarm_model::command::{Command, Op};
use swarm_model::fuzz::sample;
use swarm_model::id::Incarnation;
use swarm_model::meta::Revision;
use swarm_model::node::NodeDescription;
use swarm_net::sim::Link;
use swarm_raft::Error;
use tokio::time::sleep;

use crate::harness::{Cluster, command, config, has, id, wait_until};

#[tokio::test(start_paused = true)]
async fn concurrent_proposals_all_arrive_in_one_order() {
    let cluster = Cluster::of(3, 20).await;
    let leader = cluster.node(1);
    let commands: Vec<_> = (1..=500).map(command).collect();
    let applied = join_all(commands.iter().map(|command| leader.propose(command))).await;
    let mut revisions: Vec<_> = applied
        .into_iter()
        .map(|applied| applied.expect("the network has no faults").revision)
        .collect();
    revisions.sort_unstable();
    revisions.dedup();
    assert_eq!(revisions.len(), 500);
    cluster.all_have(500).await;
    let views: Vec<_> = cluster.running().iter().map(|consensus| consensus.view()).collect();
    assert!(views.windows(2).all(|pair| pair[0].objects == pair[1].objects));
}

#[tokio::test(start_paused = true)]
async fn records_survive_a_lossy_flapping_link() {
    let cluster = Cluster::of(3, 21).await;
    cluster.network.set_default_link(Link {
        delay: Duration::from_millis(5),
        jitter: Duration::from_millis(20),
        loss: 0.1,
        ..Link::LAN
    });
    for number in 1..=60 {
        if number % 10 == 0 {
            cluster.network.isolate(id(3));
        }
        if number % 10 == 5 {
            cluster.network.heal_all();
        }
        cluster.write(&[1, 2], number).await;
    }
    cluster.network.heal_all();
    cluster.all_have(60).await;
    for consensus in cluster.running() {
        assert!((1..=60).all(|number| has(&consensus, number)));
    }
}

#[tokio::test(start_paused = true)]
async fn follower_that_was_away_is_caught_up_soon_after_its_return() {
    let cluster = Cluster::of(3, 22).await;
    cluster.network.isolate(id(3));
    for number in 1..=50 {
        cluster.write(&[1, 2], number).await;
    }
    sleep(Duration::from_secs(30)).await;
    cluster.network.heal_all();
    let healed = tokio::time::Instant::now();
    cluster.all_have(50).await;
    assert!(healed.elapsed() < Duration::from_secs(3), "took {:?}", healed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn far_behind_learner_gets_a_snapshot_in_chunks() {
    let mut cluster = Cluster::with_interval(3, 23, 50).await;
    for number in 1..=120 {
        let leader = cluster.node(1);
        leader.propose(&config(number, 20_000)).await.expect("the network has no faults");
    }
    let node = cluster.node(1);
    wait_until("a snapshot", || node.status_now().snapshot).await;
    let late = cluster.start(4).await;
    node.add_learner(id(4), None).await.expect("room for a learner");
    cluster.all_have(120).await;
    assert_eq!(late.view().objects, node.view().objects);
    assert!(
        late.status_now().snapshot.is_some(),
        "the learner got single records instead of a snapshot"
    );

    // The snapshot that the late node received is on its disk, too.
    cluster.kill(4, true).await;
    let again = cluster.start(4).await;
    assert!(has(&again, 1), "the snapshot was acknowledged but is lost");
    cluster.write(&[1, 2, 3], 121).await;
    cluster.all_have(121).await;
}

#[tokio::test(start_paused = true)]
async fn node_restarts_from_its_snapshot_and_the_log_after_it() {
    let mut cluster = Cluster::with_interval(1, 24, 20).await;
    for number in 1..=70 {
        cluster.write(&[1], number).await;
    }
    let node = cluster.node(1);
    wait_until("a snapshot", || node.status_now().snapshot).await;
    drop(node);
    cluster.kill(1, true).await;
    cluster.start(1).await;
    cluster.write(&[1], 71).await;
    let node = cluster.node(1);
    assert!((1..=71).all(|number| has(&node, number)));
}

#[tokio::test(start_paused = true)]
async fn events_since_the_snapshot_are_there_again_after_a_restart() {
    for (interval, writes) in [(10_000, 200), (40, 70)] {
        let mut cluster = Cluster::with_interval(1, 27, interval).await;
        for number in 1..=writes {
            cluster.write(&[1], number).await;
        }
        // Once the log is idle, the committed records are on disk.
        sleep(Duration::from_secs(5)).await;
        let whole = cluster.node(1).status_now().snapshot.is_none();
        assert_eq!(whole, interval == 10_000);
        let before = cluster.node(1).events(None).expect("the retained events");
        cluster.kill(1, false).await;
        let node = cluster.start(1).await;
        let again = node.events(None).expect("the retained events");
        assert!(!again.is_empty() && before.ends_with(&again), "{} events are left", again.len());
        assert_eq!(again.len() == before.len(), whole, "{} events are left", again.len());
        assert_eq!(
            node.events(Some(Revision(0))).is_ok(),
            whole,
            "missing events must not be skipped silently"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn too_large_command_is_refused_before_anything_happens() {
    let cluster = Cluster::of(1, 25).await;
    let before = cluster.node(1).status_now().last_log;
    let refused = cluster.node(1).propose(&config(1, 3 << 20)).await;
    assert!(matches!(refused, Err(Error::TooLarge { .. })), "{refused:?}");
    assert_eq!(cluster.node(1).status_now().last_log, before);
}

#[tokio::test(start_paused = true)]
async fn command_that_does_not_decode_stays_out_of_the_log() {
    let cluster = Cluster::of(1, 26).await;
    let before = cluster.node(1).status_now().last_log;
    let is_creation = |op: &Op| matches!(op, Op::CreateService { .. });
    let Some(Op::CreateService { id, mut spec }) = sample::ops().into_iter().find(is_creation)
    else {
        panic!("the samples create a service")
    };
    // The first fails in the log, and the second only in a snapshot.
    for rule in ["node.labels. in\t in b", "node.labels. in\t in\t in b"] {
        spec.task_template.placement.constraints = vec![rule.parse().expect("is accepted")];
        let command = sample::command(Op::CreateService { id, spec: spec.clone() });
        let refused = cluster.node(1).propose(&command).await;
        assert!(
            matches!(&refused, Err(Error::Unreadable { reason }) if reason.contains("stored")),
            "{refused:?}"
        );
    }
    assert_eq!(cluster.node(1).status_now().last_log, before);
}

#[tokio::test(start_paused = true)]
async fn command_that_a_member_cannot_read_is_refused_until_its_upgrade() {
    let cluster = Cluster::of(1, 28).await;
    let node = cluster.node(1);
    let spec = ClusterSpec { worker_changes: WorkerChanges::Refuse, ..ClusterSpec::default() };
    let change = || Op::UpdateCluster { version: None, spec: spec.clone() };
    let propose = async |op| {
        let command = Command { request: None, ..sample::command(op) };
        node.propose(&command).await.map(|applied| applied.outcome)
    };
    // The second node in the sample data runs 0.1.0 and is down.
    let mut all = sample::ops().into_iter();
    let found = all.by_ref().filter(|op| matches!(op, Op::InitCluster { .. } | Op::AddNode(_)));
    for mut op in found.take(2).collect::<Vec<_>>() {
        if let Op::AddNode(new) = &mut op {
            new.token = None;
        }
        propose(op).await.expect("all members can read it").expect("a valid command");
    }
    let last = node.status_now().last_log;
    let refused = propose(change()).await.expect_err("a member runs an old version");
    let message = "runs version 0.1.0, which cannot read ClusterSpec.WorkerChanges";
    assert!(refused.to_string().contains(message), "{refused}");
    assert_eq!(node.status_now().last_log, last);

    for id in node.view().nodes.keys() {
        let (incarnation, addr) = (Incarnation::from_raw(7), "10.0.0.1:2377".to_owned());
        let description = NodeDescription { version: "0.2.0".to_owned(), ..sample::description() };
        let described = Op::DescribeNode { id: *id, incarnation, description, addr };
        propose(described).await.expect("all members can read it").expect("a valid command");
    }
    propose(change()).await.expect("all were upgraded").expect("a valid command");
    assert_eq!(node.view().cluster.as_ref().map(|cluster| cluster.spec.clone()), Some(spec));
}

#[tokio::test(start_paused = true)]
async fn changed_snapshot_interval_applies_to_running_nodes() {
    let cluster = Cluster::of(2, 29).await;
    let found = sample::ops().into_iter().find(|op| matches!(op, Op::InitCluster { .. }));
    let spec = ClusterSpec { snapshot_interval: 100, ..ClusterSpec::default() };
    for op in [found.expect("a sample"), Op::UpdateCluster { version: None, spec }] {
        let command = Command { request: None, ..sample::command(op) };
        cluster
            .node(1)
            .propose(&command)
            .await
            .expect("a quorum")
            .outcome
            .expect("a valid command");
    }
    for number in 1..=100 {
        cluster.write(&[1], number).await;
    }
    for node in [cluster.node(1), cluster.node(2)] {
        wait_until("a snapshot", || node.status_now().snapshot).await;
    }
}

#[tokio::test(start_paused = true)]
async fn retried_command_is_applied_once() {
    let cluster = Cluster::of(3, 26).await;
    let first = cluster.write(&[1, 2, 3], 1).await;
    let again = cluster.write(&[1, 2, 3], 1).await;
    assert_eq!(first.outcome, again.outcome);
    assert_eq!(cluster.node(1).view().objects.len(), 1);
}
