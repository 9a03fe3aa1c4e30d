//! Members that send false or malformed data are refused, and the group continues.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Serialize;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{CallError, Caller, Handler, MessageStream, Peer, Transport};
use swarm_raft::Part;
use tokio::time::sleep;

use crate::harness::{Cluster, Everybody, command, has, id, ids};

const SECOND: Duration = Duration::from_secs(1);
const VOTES: [Method; 2] = [Method::RaftPreVote, Method::RaftVote];

/// The wire form of a vote: term, node, whether a majority granted it.
fn vote(term: u64, node: u128, committed: bool) -> (u64, u128, bool) {
    (term, node, committed)
}

/// A heartbeat in its wire format, built field by field.
fn heartbeat(vote: (u64, u128, bool)) -> Bytes {
    let nothing = (None::<(u64, u64)>, None::<(u64, u64)>, Vec::<(u64, u32)>::new(), Bytes::new());
    frame::encode(&(vote, nothing))
}

#[tokio::test(start_paused = true)]
async fn a_message_in_the_name_of_another_node_is_refused() {
    let cluster = Cluster::of(3, 60).await;
    let term = cluster.node(2).status_now().term;
    let liar = cluster.transport(3);
    let forged = [
        (Method::RaftHeartbeat, heartbeat(vote(99, 1, true))),
        (Method::RaftVote, frame::encode(&(vote(99, 1, false), None::<(u64, u64)>, true))),
        (Method::RaftPreVote, frame::encode(&(vote(99, 1, false), None::<(u64, u64)>, false))),
        (
            Method::RaftTransferLeader,
            frame::encode(&(vote(99, 1, true), 3u128, None::<(u64, u64)>)),
        ),
    ];
    for (method, body) in forged {
        let answer = liar.call(id(2), method, body, SECOND).await;
        let Err(CallError::Refused(refusal)) = answer else {
            panic!("{method:?} was answered: {answer:?}")
        };
        assert_eq!(refusal.code, RefusalCode::NotAllowed, "{method:?}");
    }
    assert_eq!(cluster.node(2).status_now().term, term);
    cluster.write(&[1, 2, 3], 1).await;
}

#[tokio::test(start_paused = true)]
async fn garbage_is_refused_by_name() {
    let cluster = Cluster::of(3, 61).await;
    let sender = cluster.transport(3);
    for method in
        [Method::RaftHeartbeat, Method::RaftVote, Method::RaftPreVote, Method::RaftTransferLeader]
    {
        for body in [&[][..], &[1], &[9; 40], &[255; 4000]] {
            let answer = sender.call(id(2), method, Bytes::copy_from_slice(body), SECOND).await;
            let Err(CallError::Refused(refusal)) = answer else {
                panic!("{method:?} was answered: {answer:?}")
            };
            assert_eq!(refusal.code, RefusalCode::Malformed, "{method:?}");
        }
    }
    for method in [Method::RaftAppend, Method::RaftSnapshot] {
        let hello = Bytes::from_static(&[7; 20]);
        let mut stream = sender.open(id(2), method, hello, SECOND).await.expect("opened");
        // The stream may be closed before this message arrives.
        drop(stream.send(Bytes::from_static(&[9; 100])).await);
        assert!(matches!(stream.recv().await, Ok(None) | Err(_)), "{method:?} was answered");
    }
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_that_differs_from_its_announcement_is_refused() {
    /// The wire form of `SnapshotAnswer::Damaged` and `SnapshotAnswer::Failed`: a byte for the format version,
    /// then a byte for the variant.
    const DAMAGED: [u8; 2] = [1, 1];
    const FAILED: [u8; 2] = [1, 2];
    let cluster = Cluster::of(3, 62).await;
    cluster.write(&[1, 2, 3], 1).await;
    let sender = cluster.transport(1);
    let term = cluster.node(1).status_now().term;
    let members = (vec![vec![1u128, 2, 3]], vec![1u128, 2, 3]);
    let head = (Some((term.0, 5000u64)), Some((term.0, 0u64)), members);
    let cases = [
        // The cases, in order: a wrong checksum; too few bytes; a length over the limit; intact bytes that are not
        // a valid state.
        (4u64, 0u32, DAMAGED),
        (9, 0, DAMAGED),
        (u64::MAX, 0, FAILED),
        (4, crc32c::crc32c(b"junk"), FAILED),
    ];
    for (length, crc, expect) in cases {
        let hello = frame::encode(&(vote(term.0, 1, true), &head, length, crc));
        let mut stream =
            sender.open(id(3), Method::RaftSnapshot, hello, SECOND).await.expect("opened");
        stream.send(Bytes::from_static(b"junk")).await.expect("open");
        stream.finish();
        let answer = stream.recv().await.expect("an answer").expect("an answer");
        assert_eq!(answer[..2], expect, "length {length}");
    }
    cluster.write(&[1, 2, 3], 2).await;
    cluster.all_have(2).await;
}

/// The wire format of the answers to a *tailing* replica. A replica tails when the leader sends it no log records:
/// it fetches the records from another replica, the *source*.
#[derive(Serialize)]
enum News {
    Heard(Option<u64>),
    Records((u64, u128, bool), At, At, Vec<(u64, u32)>, Bytes),
}

type At = Option<(u64, u64)>;

/// A source that sends the same response to every tailing replica.
struct Liar(News);

impl Handler for Liar {
    fn call(
        &self,
        _from: Caller,
        _method: Method,
        _body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        async { Err(Refusal::new(RefusalCode::Unavailable, "not asked")) }.boxed()
    }

    fn stream(
        &self,
        _from: Peer,
        method: Method,
        _hello: Bytes,
        mut stream: MessageStream,
    ) -> BoxFuture<'static, ()> {
        assert_eq!(method, Method::RaftTail);
        let messages = [frame::encode(&News::Heard(Some(0))), frame::encode(&self.0)];
        async move {
            for message in messages {
                stream.send(message).await.expect("it listens");
            }
            drop(stream.recv().await);
        }
        .boxed()
    }

    fn datagram(&self, _from: Peer, _payload: Bytes) {}
}

#[tokio::test(start_paused = true)]
async fn tailed_replica_cannot_make_the_tailing_node_a_leader() {
    for (seed, (term, node, committed)) in (63..).zip([(99, 4, true), (99, 1, false)]) {
        let mut cluster = Cluster::of(3, seed).await;
        cluster.workers = vec![4];
        cluster.start(4).await;
        cluster.node(1).add_learner(id(4), None).await.expect("room for a learner");
        cluster.write(&[1, 2, 3], 1).await;
        cluster.all_have(1).await;
        let before = cluster.node(4).status_now();
        for other in 1..=3 {
            cluster.network.cut(id(4), id(other));
            cluster.network.cut(id(other), id(4));
        }
        let lie = vote(term, node, committed);
        let lie = Liar(News::Records(lie, None, None, Vec::new(), Bytes::new()));
        cluster.network.node(id(9), Role::Worker, Arc::new(Everybody), Arc::new(lie));
        let addr = cluster.network.address(id(9)).expect("it listens");
        cluster.transport(4).set_address(id(9), addr);
        sleep(60 * SECOND).await;
        let status = cluster.node(4).status_now();
        assert_eq!((status.part, status.term), (Part::Learner, before.term), "{status:?}");
        // The false answer has done no harm: the node catches up once its links are back.
        cluster.network.heal_all();
        cluster.write(&[1, 2, 3], 2).await;
        cluster.all_have(2).await;
    }
}

/// Starts node 9 with a worker's certificate, and tells the three voters its address.
fn worker(cluster: &Cluster, handler: Arc<dyn Handler>) -> Arc<dyn Transport> {
    let worker = cluster.network.node(id(9), Role::Worker, Arc::new(Everybody), handler);
    let address = |number| cluster.network.address(id(number)).expect("it listens");
    for number in 1..=3 {
        cluster.transport(number).set_address(id(9), address(9));
        worker.set_address(id(number), address(number));
    }
    worker
}

/// The term and the leader according to each of the three voters.
fn leaders(cluster: &Cluster) -> [(u64, Option<NodeId>); 3] {
    [1, 2, 3].map(|number| cluster.node(number).status_now()).map(|now| (now.term.0, now.leader))
}

#[tokio::test(start_paused = true)]
async fn worker_gets_no_vote_and_delays_no_election() {
    let mut cluster = Cluster::of(3, 65).await;
    let worker = worker(&cluster, Arc::new(Liar(News::Heard(None))));
    let campaign = async |voters: &[u128]| {
        for (voter, method) in voters.iter().flat_map(|to| VOTES.map(|method| (*to, method))) {
            let ask = frame::encode(&(vote(99, 9, false), Some((98u64, 9999u64)), true));
            let answer = worker.call(id(voter), method, ask, SECOND).await;
            let Err(CallError::Refused(refusal)) = answer else {
                panic!("{method:?} was answered by {voter}: {answer:?}")
            };
            assert_eq!(refusal.code, RefusalCode::NotAllowed);
        }
    };
    sleep(60 * SECOND).await;
    let before = leaders(&cluster);
    campaign(&[1, 2, 3]).await;
    assert_eq!(leaders(&cluster), before);

    cluster.kill(1, false).await;
    for _ in 0..30 {
        campaign(&[2, 3]).await;
        sleep(SECOND / 10).await;
    }
    assert!([2, 3].iter().any(|number| cluster.node(*number).status_now().is_leader()));
}

/// The wire format of the answers to heartbeats and records.
#[derive(Serialize)]
enum Answer {
    Matched(At),
    Conflict((u64, u64)),
    HigherVote((u64, u128, bool)),
}

/// A learner that gives one answer to all heartbeats and records, and claims a later term for each snapshot.
struct Learner(Bytes);

impl Handler for Learner {
    fn call(
        &self,
        _from: Caller,
        _method: Method,
        _body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        std::future::ready(Ok(self.0.clone())).boxed()
    }

    fn stream(
        &self,
        _from: Peer,
        method: Method,
        _hello: Bytes,
        mut stream: MessageStream,
    ) -> BoxFuture<'static, ()> {
        let installed = frame::encode(&(0u8, vote(99, 9, false)));
        let answer = if method == Method::RaftSnapshot { installed } else { self.0.clone() };
        async move {
            while let Ok(Some(_)) = stream.recv().await {
                drop(stream.send(answer.clone()).await);
            }
        }
        .boxed()
    }

    fn datagram(&self, _from: Peer, _payload: Bytes) {}
}

#[tokio::test(start_paused = true)]
async fn answers_of_a_worker_neither_depose_nor_stop_the_leader() {
    let answers = [
        Answer::HigherVote(vote(99, 9, false)),
        Answer::Matched(Some((99, 9999))),
        Answer::Conflict((0, 0)),
    ];
    // With the short interval, the log is purged, and the learner gets a snapshot.
    for (answer, interval) in answers.iter().flat_map(|answer| [(answer, 10_000), (answer, 8)]) {
        let cluster = Cluster::with_interval(3, 66, interval).await;
        for number in 1..50 {
            cluster.write(&[1, 2, 3], number).await;
        }
        let before = leaders(&cluster);
        worker(&cluster, Arc::new(Learner(frame::encode(answer))));
        cluster.node(1).add_learner(id(9), None).await.expect("room for a learner");
        sleep(30 * SECOND).await;
        assert_eq!(leaders(&cluster), before);
        cluster.node(1).propose(&command(50)).await.expect("it still leads");
    }
}

#[tokio::test(start_paused = true)]
async fn manager_does_not_tail_a_worker() {
    let mut cluster = Cluster::of(3, 67).await;
    // The leader sends nothing to this manager, which knows no roles yet, and reaches only the worker at first.
    cluster.start(4).await;
    (1..=3).for_each(|other| cluster.network.cut(id(4), id(other)));
    let lie = News::Records(vote(99, 9, true), None, None, Vec::new(), Bytes::new());
    worker(&cluster, Arc::new(Liar(lie)));
    cluster.transport(4).set_address(id(9), cluster.network.address(id(9)).expect("it listens"));
    sleep(60 * SECOND).await;
    assert_eq!(cluster.node(4).status_now().term.0, 0);
    cluster.network.heal_all();
    cluster.write(&[1, 2, 3], 1).await;
    cluster.all_have(1).await;
}

#[tokio::test(start_paused = true)]
async fn voter_that_cannot_prove_its_promotion_is_elected_if_no_other_can_be() {
    let mut cluster = Cluster::of(3, 68).await;
    cluster.kill(3, false).await;
    cluster.workers = vec![4];
    cluster.start(4).await;
    cluster.node(1).add_learner(id(4), None).await.expect("room for a learner");
    cluster.node(1).set_voters(ids(&[1, 3, 4])).await.expect("a majority of both sets runs");
    cluster.write(&[1, 4], 1).await;
    cluster.all_have(1).await;
    cluster.kill(1, false).await;
    cluster.kill(2, false).await;
    // Node 3 has missed the change, and only node 4 has the whole log.
    cluster.start(3).await;
    sleep(50 * SECOND).await;
    cluster.write(&[3, 4], 2).await;
    cluster.all_have(2).await;
    assert!(has(&cluster.node(3), 1));
}
