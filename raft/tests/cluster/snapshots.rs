//! Snapshots that arrive at an unusual moment. The test acts as the leader, and sends its messages in the wire
//! format.

use std::time::Duration;

use bytes::Bytes;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_state::machine::Machine;

use crate::harness::{Cluster, id, wait_until};

const SECOND: Duration = Duration::from_secs(1);
/// Node 1 leads in term 1.
const VOTE: (u64, u128, bool) = (1, 1, true);

/// The term and index of a record.
type At = Option<(u64, u64)>;

/// Sends `count` blank records to node 2.
async fn append(cluster: &Cluster, prev: At, committed: At, count: usize) {
    let records = (vec![(1u64, 1u32); count], Bytes::from(vec![0; count]));
    let leader = cluster.transport(1);
    let stream = leader.open(id(2), Method::RaftAppend, Bytes::new(), SECOND).await;
    let mut stream = stream.expect("opened");
    stream.send(frame::encode(&(VOTE, prev, committed, records))).await.expect("open");
    stream.recv().await.expect("no error").expect("an answer");
}

/// Sends a snapshot that ends at record `last` to node 2, and asserts that it is acknowledged.
async fn snapshot(cluster: &Cluster, last: u64) {
    /// `SnapshotAnswer::Installed` on the wire: format, variant.
    const INSTALLED: [u8; 2] = [1, 0];
    let state = Bytes::from(Machine::new().snapshot().expect("an empty state"));
    let head = (Some((1u64, last)), Some((1u64, 0u64)), (vec![vec![1u128]], vec![1u128, 2]));
    let length = u64::try_from(state.len()).expect("a small state");
    let hello = frame::encode(&(VOTE, head, length, crc32c::crc32c(&state)));
    let leader = cluster.transport(1);
    let mut stream = leader.open(id(2), Method::RaftSnapshot, hello, SECOND).await.expect("opened");
    stream.send(state).await.expect("open");
    stream.finish();
    let answer = stream.recv().await.expect("no error").expect("an answer");
    assert_eq!(answer[..2], INSTALLED, "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn issue_14_snapshot_of_records_that_are_in_the_log_commits_them() {
    let mut cluster = Cluster::empty(80);
    cluster.start(1).await;
    let node = cluster.start(2).await;
    let applied = async |index| {
        wait_until("applied records", || (node.status_now().applied.0 == index).then_some(())).await
    };
    append(&cluster, None, None, 10).await;
    snapshot(&cluster, 5).await;
    applied(5).await;
    assert_eq!(node.status_now().last_log.0, 9);
    // The records after the snapshot are still in the log: once they are committed, they are applied without being
    // sent again.
    append(&cluster, Some((1, 9)), Some((1, 9)), 0).await;
    applied(9).await;
    // A snapshot beyond the log is installed.
    snapshot(&cluster, 20).await;
    wait_until("the snapshot", || node.status_now().snapshot.filter(|at| at.0 == 20)).await;
}
