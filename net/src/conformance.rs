//! The test suite that every transport must pass: `conformance!(start_paused, make_pair)`.
//!
//! `make_pair` is an async function that returns a [`Pair`] of fresh nodes. Features of a single transport
//! (restarts, certificates, simulated faults) are tested in that transport's module.
//!
//! Some tests use epochs. Each recovery of a cluster begins a new epoch, and nodes of different epochs do not
//! communicate.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, pending, ready};
use swarm_model::epoch::Epoch;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::frame::{self, MAX_FRAME};
use crate::rpc::{Method, Refusal, RefusalCode};
use crate::transport::{
    CallError, Caller, Foreign, Handler, Members, Membership, MessageStream, Peer, Transport,
};

/// A time limit that is longer than any step of these tests takes, even on a busy machine.
pub(crate) const LONG: Duration = Duration::from_secs(20);
const SHORT: Duration = Duration::from_millis(200);

/// Two nodes: a caller, and a callee that responds with an [`Echo`].
pub(crate) struct Pair {
    pub(crate) caller: Arc<dyn Transport>,
    pub(crate) caller_id: NodeId,
    pub(crate) callee: Arc<dyn Transport>,
    pub(crate) callee_id: NodeId,
    /// The caller's member list.
    pub(crate) caller_members: List,
    /// The callee's member list.
    pub(crate) members: List,
    /// The datagrams that the callee received.
    pub(crate) datagrams: mpsc::Receiver<(Peer, Bytes)>,
    /// Everything that must live as long as the pair.
    pub(crate) _keep: Box<dyn std::any::Any + Send>,
}

/// A member list in which every node is a manager unless a test changes it.
#[derive(Clone, Default)]
pub(crate) struct List(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    members: HashMap<NodeId, Membership>,
    keys: HashMap<NodeId, PublicKey>,
    epoch: Option<Epoch>,
    met: Vec<Foreign>,
}

impl List {
    pub(crate) fn set(&self, node: NodeId, membership: Membership) {
        self.0.lock().expect("unpoisoned").members.insert(node, membership);
    }

    pub(crate) fn pin(&self, node: NodeId, key: PublicKey) {
        self.0.lock().expect("unpoisoned").keys.insert(node, key);
    }

    pub(crate) fn set_epoch(&self, epoch: Epoch) {
        self.0.lock().expect("unpoisoned").epoch = Some(epoch);
    }

    /// Waits until a node of another epoch is encountered; returns the latest encounter.
    pub(crate) async fn foreign(&self) -> Foreign {
        let look = async {
            loop {
                if let Some(met) = self.0.lock().expect("unpoisoned").met.last() {
                    return met.clone();
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(LONG, look).await.expect("a node of another epoch is encountered")
    }
}

impl Members for List {
    fn membership(&self, node: NodeId) -> Membership {
        let list = self.0.lock().expect("unpoisoned");
        list.members.get(&node).copied().unwrap_or(Membership::Member(Role::Manager))
    }

    fn key(&self, node: NodeId) -> Option<PublicKey> {
        self.0.lock().expect("unpoisoned").keys.get(&node).copied()
    }

    fn epoch(&self) -> Option<Epoch> {
        self.0.lock().expect("unpoisoned").epoch
    }

    fn met(&self, other: Foreign) {
        self.0.lock().expect("unpoisoned").met.push(other);
    }
}

/// A handler that echoes requests, except for three request bodies: `role` gets the caller's role, `refuse` gets a
/// refusal, and `hang` gets no response.
pub(crate) struct Echo(pub(crate) mpsc::Sender<(Peer, Bytes)>);

impl Handler for Echo {
    fn call(
        &self,
        from: Caller,
        method: Method,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>> {
        match &body[..] {
            b"hang" => pending().boxed(),
            b"refuse" => {
                let refusal = Refusal::new(RefusalCode::NotLeader, format!("not {method:?}"));
                ready(Err(refusal.with_detail(Bytes::from_static(b"hint")))).boxed()
            }
            b"role" => {
                let role = match from {
                    Caller::Anonymous { .. } => None,
                    Caller::Node(peer) => Some(peer.role),
                };
                ready(Ok(frame::encode(&role))).boxed()
            }
            _ => ready(Ok(body)).boxed(),
        }
    }

    fn stream(
        &self,
        _from: Peer,
        _method: Method,
        hello: Bytes,
        mut stream: MessageStream,
    ) -> BoxFuture<'static, ()> {
        async move {
            if stream.send(hello).await.is_err() {
                return;
            }
            while let Ok(Some(message)) = stream.recv().await {
                if stream.send(message).await.is_err() {
                    return;
                }
            }
        }
        .boxed()
    }

    fn datagram(&self, from: Peer, payload: Bytes) {
        self.0.try_send((from, payload)).expect("the test's channel is open and has room");
    }

    fn overlay_datagram(&self, from: Peer, payload: Bytes) {
        self.datagram(from, [b"overlay ", &payload[..]].concat().into());
    }
}

impl Pair {
    async fn call(&self, method: Method, body: &'static [u8]) -> Result<Bytes, CallError> {
        self.caller.call(self.callee_id, method, Bytes::from_static(body), LONG).await
    }

    async fn open(&self) -> MessageStream {
        let hello = Bytes::from_static(b"hello");
        let mut stream = self
            .caller
            .open(self.callee_id, Method::Session, hello.clone(), LONG)
            .await
            .expect("admitted");
        assert_eq!(stream.recv().await, Ok(Some(hello)));
        stream
    }
}

pub(crate) async fn answers(pair: Pair) {
    assert_eq!(pair.call(Method::Propose, b"one").await.as_deref(), Ok(&b"one"[..]));
    assert_eq!(pair.call(Method::RaftVote, b"").await.as_deref(), Ok(&b""[..]));
    let large = Bytes::from(vec![7; Method::Propose.longest_request()]);
    let answer = pair.caller.call(pair.callee_id, Method::Propose, large.clone(), LONG).await;
    assert!(answer == Ok(large), "a message of the maximum size is echoed");
    assert!(pair.caller.round_trip(pair.callee_id).is_some());
}

pub(crate) async fn refusals(pair: Pair) {
    let refusal = Refusal::new(RefusalCode::NotLeader, "not Propose");
    let refusal = refusal.with_detail(Bytes::from_static(b"hint"));
    assert_eq!(pair.call(Method::Propose, b"refuse").await, Err(CallError::Refused(refusal)));
}

pub(crate) async fn hanging(pair: Pair) {
    let hang = |deadline| {
        pair.caller.call(pair.callee_id, Method::Propose, Bytes::from_static(b"hang"), deadline)
    };
    pair.call(Method::Propose, b"warm").await.expect("connected");
    let (long, short) = (hang(LONG), hang(SHORT));
    let others = async {
        for _ in 0..40 {
            pair.call(Method::Propose, b"x").await.expect("not blocked");
        }
    };
    let began = Instant::now();
    let ((), late) = tokio::select! {
        _ = long => unreachable!("the call with the long deadline ended first"),
        done = async { tokio::join!(others, short) } => done,
    };
    // Either side may notice first that the deadline has passed.
    let refused = |refusal: &Refusal| refusal.code == RefusalCode::TimedOut;
    match late {
        Err(CallError::DeadlineExceeded) => {}
        Err(CallError::Refused(refusal)) if refused(&refusal) => {}
        other => panic!("{other:?}"),
    }
    assert!(began.elapsed() < LONG / 2);
}

pub(crate) async fn large_messages(pair: Pair) {
    let large = Bytes::from(vec![0; MAX_FRAME + 1]);
    let (size, limit) = (large.len(), Method::Propose.longest_request());
    let expected = Err(CallError::TooLarge { size, limit });
    let answer = pair.caller.call(pair.callee_id, Method::Propose, large.clone(), LONG).await;
    assert_eq!(answer, expected);
    let mut stream = pair.open().await;
    assert!(matches!(stream.send(large).await, Err(CallError::TooLarge { .. })));
    stream.send(Bytes::from_static(b"on")).await.expect("the stream stays open");
    assert_eq!(stream.recv().await, Ok(Some(Bytes::from_static(b"on"))));
}

pub(crate) async fn streams(pair: Pair) {
    let (mut sender, mut receiver) = pair.open().await.split();
    let message = |index: usize| {
        let byte = u8::try_from(index % 251).expect("below 256");
        Bytes::from(vec![byte; (index * 37) % 5000])
    };
    let send = async {
        for index in 0..300 {
            sender.send(message(index)).await.expect("open");
        }
        sender.send(Bytes::from(vec![9; MAX_FRAME])).await.expect("open");
        sender.finish();
    };
    let receive = async {
        for index in 0..300 {
            assert_eq!(receiver.recv().await, Ok(Some(message(index))), "message {index}");
        }
        let last = receiver.recv().await.expect("open").expect("one more");
        assert_eq!(last.len(), MAX_FRAME);
        assert_eq!(receiver.recv().await, Ok(None));
    };
    timeout(LONG, async { tokio::join!(send, receive) }).await.expect("in time");
}

pub(crate) async fn given_up_receives(pair: Pair) {
    let mut stream = pair.open().await;
    assert!(timeout(Duration::from_millis(5), stream.recv()).await.is_err());
    for text in [&b"one"[..], b"two"] {
        stream.send(Bytes::from_static(text)).await.expect("open");
        let received = timeout(LONG, stream.recv()).await.expect("in time");
        assert_eq!(received, Ok(Some(Bytes::from_static(text))));
    }
}

pub(crate) async fn roles(pair: Pair) {
    let role = |answer: Result<Bytes, CallError>| {
        frame::decode::<Option<Role>>(&answer.expect("answered")).expect("a role")
    };
    assert_eq!(role(pair.call(Method::ManagerKeys, b"role").await), Some(Role::Manager));
    pair.members.set(pair.caller_id, Membership::Member(Role::Worker));
    assert_eq!(role(pair.call(Method::Propose, b"role").await), Some(Role::Worker));
    match pair.call(Method::ManagerKeys, b"role").await {
        Err(CallError::Refused(refusal)) => assert_eq!(refusal.code, RefusalCode::NotAllowed),
        other => panic!("{other:?}"),
    }
    let joining = pair.call(Method::Session, b"").await;
    assert!(
        matches!(joining, Err(CallError::Refused(_))),
        "a stream is not a unary call: {joining:?}"
    );
}

pub(crate) async fn removal(pair: Pair) {
    pair.caller_members.set_epoch(Epoch::FIRST);
    pair.members.set_epoch(Epoch::FIRST);
    let mut stream = pair.open().await;
    pair.members.set(pair.caller_id, Membership::Removed);
    pair.callee.disconnect(pair.caller_id);
    let cut = timeout(LONG, stream.recv()).await.expect("at once");
    assert!(cut.is_err(), "{cut:?}");
    match pair.call(Method::Propose, b"x").await {
        Err(CallError::Refused(refusal)) => {
            assert_eq!(refusal.removed_in(), Some(Epoch::FIRST));
        }
        other => panic!("{other:?}"),
    }
    let callee = pair.callee.call(pair.caller_id, Method::Propose, Bytes::new(), LONG).await;
    // When `pair.callee` calls the removed node, the error must not suggest that `pair.callee` itself was removed.
    assert!(matches!(
        callee,
        Err(CallError::PeerRemoved { .. } | CallError::UnknownAddress { .. })
    ));
}

pub(crate) async fn epochs(pair: Pair) {
    let newer = Epoch::FIRST.next(7);
    pair.caller_members.set_epoch(Epoch::FIRST);
    pair.members.set_epoch(newer);
    let silent = |answer| assert!(matches!(answer, Err(CallError::Unreachable { .. })));
    silent(pair.call(Method::Propose, b"x").await);
    let met = pair.caller_members.foreign().await;
    assert_eq!((met.node, met.epoch, met.left_out), (pair.callee_id, newer, false));
    // The node with the older epoch also learns the newer epoch if that node is the callee.
    let last = newer.next(8);
    pair.caller_members.set_epoch(last);
    pair.members.set(pair.caller_id, Membership::Unknown);
    silent(pair.call(Method::Propose, b"x").await);
    let met = pair.members.foreign().await;
    assert_eq!((met.node, met.epoch, met.role), (pair.caller_id, last, Role::Manager));
    pair.members.set_epoch(last);
    pair.call(Method::Propose, b"x").await.expect("both nodes have the same epoch");
}

pub(crate) async fn left_out(pair: Pair) {
    let newer = Epoch::FIRST.next(7);
    pair.caller_members.set_epoch(newer);
    pair.caller_members.set(pair.callee_id, Membership::Removed);
    pair.members.set_epoch(Epoch::FIRST);
    let addr = pair.caller.address(pair.callee_id).expect("the address is known");
    pair.caller.tell_epoch(pair.callee_id, addr);
    let met = pair.members.foreign().await;
    assert_eq!((met.node, met.epoch, met.left_out), (pair.caller_id, newer, true));
}

pub(crate) async fn rivals(pair: Pair) {
    let (ours, theirs) = (Epoch::FIRST.next(7), Epoch::FIRST.next(8));
    pair.caller_members.set_epoch(ours);
    pair.caller_members.set(pair.callee_id, Membership::Removed);
    pair.members.set_epoch(theirs);
    pair.members.set(pair.caller_id, Membership::Removed);
    let addr = pair.caller.address(pair.callee_id).expect("the address is known");
    pair.caller.tell_epoch(pair.callee_id, addr);
    let met = pair.caller_members.foreign().await;
    assert_eq!((met.node, met.epoch, met.left_out), (pair.callee_id, theirs, true));
}

pub(crate) async fn left_out_caller(pair: Pair) {
    let newer = Epoch::FIRST.next(7);
    pair.caller_members.set_epoch(Epoch::FIRST);
    pair.members.set_epoch(newer);
    pair.members.set(pair.caller_id, Membership::Removed);
    // The refusal must name the newer epoch. Otherwise, a node that was excluded from that epoch would conclude
    // that it was removed from its own epoch.
    match pair.call(Method::RaftVote, b"x").await {
        Err(CallError::Refused(refusal)) => assert_eq!(refusal.removed_in(), Some(newer)),
        other => assert!(matches!(other, Err(CallError::Unreachable { .. })), "{other:?}"),
    }
    let met = pair.caller_members.foreign().await;
    assert_eq!((met.node, met.epoch, met.left_out), (pair.callee_id, newer, true));
}

pub(crate) async fn removed_founder(pair: Pair) {
    pair.caller_members.set_epoch(Epoch::FIRST.next(7));
    pair.members.set_epoch(Epoch::FIRST);
    pair.members.set(pair.caller_id, Membership::Removed);
    let addr = pair.caller.address(pair.callee_id).expect("the address is known");
    pair.caller.tell_epoch(pair.callee_id, addr);
    let met = pair.caller_members.foreign().await;
    assert_eq!((met.node, met.epoch, met.left_out), (pair.callee_id, Epoch::FIRST, true));
}

pub(crate) async fn datagrams(mut pair: Pair) {
    let payload = Bytes::from_static(b"ping");
    pair.caller.datagram(pair.callee_id, payload.clone()).expect("the datagram is sent");
    let (from, got) = timeout(LONG, pair.datagrams.recv()).await.expect("in time").expect("open");
    assert_eq!((from.node_id, got), (pair.caller_id, payload));
    let large = Bytes::from(vec![0; 70_000]);
    let refused = pair.caller.datagram(pair.callee_id, large);
    assert!(matches!(refused, Err(CallError::TooLarge { .. })), "{refused:?}");
}

pub(crate) async fn overlay_datagrams(mut pair: Pair) {
    // The data plane relies on this size, even before the path is measured.
    let payload = Bytes::from(vec![7; 1162]);
    for _connection in ["new", "open"] {
        pair.caller
            .overlay_datagram(pair.callee_id, payload.clone())
            .expect("the datagram is sent");
        let (from, got) =
            timeout(LONG, pair.datagrams.recv()).await.expect("in time").expect("open");
        assert_eq!(from.node_id, pair.caller_id);
        assert_eq!(got.strip_prefix(b"overlay "), Some(&payload[..]));
    }
    let refused = pair.caller.overlay_datagram(pair.callee_id, Bytes::from(vec![0; 9000]));
    assert!(matches!(refused, Err(CallError::TooLarge { .. })), "{refused:?}");
}

pub(crate) async fn unknown_nodes(pair: Pair) {
    let node = NodeId::from_raw(0xdead);
    let expected = CallError::UnknownAddress { node };
    let answer = pair.caller.call(node, Method::Propose, Bytes::new(), LONG).await;
    assert_eq!(answer, Err(expected.clone()));
    assert_eq!(pair.caller.datagram(node, Bytes::new()), Err(expected));
}

/// Generates one test per requirement. `$make` returns a [`Pair`] that uses the transport under test.
macro_rules! conformance {
    ($paused:tt, $make:expr) => {
        $crate::conformance::conformance! { $paused, $make,
            calls_are_answered: answers,
            refusals_arrive_with_code_and_detail: refusals,
            a_hanging_call_ends_by_its_deadline_and_blocks_no_other: hanging,
            messages_over_the_limit_are_refused_before_they_are_sent: large_messages,
            streams_keep_order_and_bounds_both_ways: streams,
            a_receive_that_was_given_up_loses_nothing: given_up_receives,
            the_member_list_decides_who_may_call_what: roles,
            a_removed_node_is_cut_off_at_once: removal,
            nodes_of_different_epochs_do_not_talk_and_the_older_one_is_told: epochs,
            a_removed_node_is_told_the_newer_epoch: left_out,
            a_removed_node_is_told_the_newer_epoch_when_it_calls: left_out_caller,
            a_removed_node_with_an_epoch_of_its_own_is_told: removed_founder,
            rivals_that_removed_each_other_are_told: rivals,
            datagrams_arrive_with_their_sender: datagrams,
            overlay_datagrams_are_kept_apart_from_gossip: overlay_datagrams,
            calls_to_unknown_nodes_say_so: unknown_nodes,
        }
    };
    ($paused:tt, $make:expr, $($name:ident: $check:ident,)*) => {$(
        #[tokio::test(start_paused = $paused)]
        async fn $name() {
            $crate::conformance::$check($make().await).await;
        }
    )*};
}
pub(crate) use conformance;
