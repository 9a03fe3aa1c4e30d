//! Replicas that committed different records. One voter is restored from an old copy of its disk, and a second
//! voter has fallen behind. The two voters form a majority, although they lack some of the third voter's committed
//! records.

use std::time::Duration;

use swarm_raft::Relation;
use tokio::time::{sleep, timeout};

use crate::harness::{Cluster, PATIENCE, has, id};

#[tokio::test(start_paused = true)]
async fn leader_that_lacks_committed_records_truncates_no_log() {
    let mut cluster = Cluster::of(3, 4).await;
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
    let back = cluster.leader_among(&[1, 2, 3]).await;
    let [late, old] = [1, 2, 3].into_iter().filter(|it| *it != back).collect::<Vec<_>>()[..] else {
        panic!("expected exactly two followers");
    };
    cluster.kill(late, false).await;
    let copy = cluster.disk(old).copy(7);
    for number in 2..6 {
        cluster.write(&[back, old], number).await;
    }
    // Allow time for the commit position to be written.
    sleep(Duration::from_millis(100)).await;
    cluster.kill(back, false).await;
    cluster.kill(old, false).await;
    cluster.replace_disk(old, copy);
    cluster.start(old).await;
    cluster.start(late).await;
    cluster.write(&[old, late], 10).await;

    let node = cluster.start(back).await;
    assert!(has(&node, 5), "the node knows the records that were committed before it was killed");
    timeout(PATIENCE, node.contradicted()).await.expect("the node notices that the logs diverge");
    sleep(PATIENCE).await;
    assert!(has(&node, 2) && has(&node, 5) && !has(&node, 10), "the replica is unchanged");
    assert_eq!(node.status_now().fault, None);
    let mine = node.outline(&[]).await.expect("consensus runs");
    let theirs = node.outline_of(id(old), &mine.ends()).await.expect("the peer answers");
    let relation = mine.relate(&theirs.expect("the peer supports outlines").outline);
    assert!(matches!(relation, Relation::Diverged(_)), "{relation:?}");
}
