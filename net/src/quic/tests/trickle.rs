//! Members that send one byte per second (slow loris). Each member has a *budget*: a limit on the total size of
//! its requests that are being read or processed. Slow requests must end at their deadline and release their part
//! of the budget. Other callers must not wait meanwhile. The clock is paused, and advances automatically while the
//! sockets are idle.

use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, RecvStream, SendStream, WriteError};
use tokio::time::{Instant, sleep, timeout};

use super::hostile::raw;
use super::{Node, two};
use crate::conformance::LONG;
use crate::frame;
use crate::quic::limits;
use crate::rpc::{Lane, Method, Refusal, RefusalCode};
use crate::transport::Transport;

/// Interval between bytes.
const BEAT: Duration = Duration::from_secs(1);
/// The length that each large request or message announces: four of them use up a member's budget.
const ANNOUNCED: usize = 2 << 20;
const LARGE: [u8; 4] = [0, 32, 0, 0];

/// A stream that sends slowly.
struct Loris {
    to: SendStream,
    from: RecvStream,
}

impl Loris {
    async fn begin(connection: &Connection, begin: &[u8]) -> Self {
        let (mut to, from) = connection.open_bi().await.expect("below the stream limit");
        to.write_all(begin).await.expect("open");
        Self { to, from }
    }

    /// Sends one more byte. Returns false if the other end has closed the stream.
    async fn drip(&mut self) -> bool {
        match self.to.write_all(&[0]).await {
            Ok(()) => true,
            Err(WriteError::Stopped(_)) => false,
            Err(error) => panic!("the whole connection failed, not only the stream: {error}"),
        }
    }
}

/// Trickles bytes on all streams until they are closed, and checks that small calls are still answered at once.
/// Returns how long it took until all streams were closed.
async fn drip_all(all: &mut [Loris], left: &Node, right: &Node) -> Duration {
    let (began, limit) = (Instant::now(), Duration::from_secs(600));
    let body = Bytes::from_static(b"small");
    loop {
        let mut open = 0;
        for loris in &mut *all {
            open += usize::from(loris.drip().await);
        }
        let asked = Instant::now();
        let answer = left.mesh.call(right.id, Method::Propose, body.clone(), LONG).await;
        assert_eq!(answer, Ok(body.clone()));
        assert!(asked.elapsed() < BEAT, "a small call waited for {:?}", asked.elapsed());
        if open == 0 {
            return began.elapsed();
        }
        assert!(began.elapsed() < limit, "{open} slow streams never end");
        sleep(BEAT).await;
    }
}

/// Checks that the budget was released: a new request succeeds, although it is as large as the requests that
/// exhausted the budget.
async fn budget_is_free(left: &Node, right: &Node) {
    let large = Bytes::from(vec![7; ANNOUNCED]);
    let answer = left.mesh.call(right.id, Method::Propose, large.clone(), LONG).await;
    assert!(answer == Ok(large), "the budget was not released");
}

#[tokio::test(start_paused = true)]
async fn requests_that_trickle_are_refused_at_their_deadline_and_nobody_waits() {
    let (left, right) = two();
    let connection = raw(&left, &right, Lane::Rpc).await;
    let propose = Method::Propose.number();
    let mut all = vec![
        Loris::begin(&connection, &[1]).await,
        Loris::begin(&connection, &[1, propose, 0, 0, 255, 255, 0, 0, 31, 255]).await,
    ];
    for _ in 0..2 * limits::MEMBER_BYTES / ANNOUNCED {
        let head = [&[1, propose, 0, 0, 255, 255][..], &LARGE].concat();
        all.push(Loris::begin(&connection, &head).await);
    }
    let took = drip_all(&mut all, &left, &right).await;
    let deadline = limits::REQUEST_DEADLINE;
    assert!((deadline..deadline + 5 * BEAT).contains(&took), "they ended after {took:?}");
    // Skip the first stream: its header was complete in time but invalid, so that stream did not time out.
    for loris in &mut all[1..] {
        let answer = timeout(LONG, loris.from.read_to_end(1 << 10)).await.expect("in time");
        let refusal: Refusal = frame::decode(&answer.expect("answered")[5..]).expect("a refusal");
        assert_eq!(refusal.code, RefusalCode::TimedOut);
    }
    budget_is_free(&left, &right).await;
}

#[tokio::test(start_paused = true)]
async fn messages_that_trickle_end_their_streams_at_their_deadline_and_nobody_waits() {
    let (left, right) = two();
    let connection = raw(&left, &right, Lane::Rpc).await;
    let session = [1, Method::Session.number(), 0, 0, 255, 255, 0, 0, 0, 0];
    let mut all = vec![Loris::begin(&connection, &[&session[..], &[0, 0, 31, 255]].concat()).await];
    for _ in 0..limits::MEMBER_BYTES / ANNOUNCED {
        all.push(Loris::begin(&connection, &[&session[..], &LARGE].concat()).await);
    }
    let took = drip_all(&mut all, &left, &right).await;
    let deadline = limits::message_deadline(ANNOUNCED);
    assert!((deadline..deadline + 5 * BEAT).contains(&took), "they ended after {took:?}");
    for loris in &mut all {
        // Only the request that opened the stream was echoed, because no message ever arrived in full.
        let said = timeout(LONG, loris.from.read_to_end(100)).await.expect("in time");
        assert_eq!(said.expect("ended"), [0; 9]);
    }
    budget_is_free(&left, &right).await;
}

#[tokio::test(start_paused = true)]
async fn silent_stream_stays_open_and_a_slow_message_arrives() {
    let (left, right) = two();
    let connection = raw(&left, &right, Lane::Rpc).await;
    let session = [1, Method::Session.number(), 0, 0, 255, 255, 0, 0, 0, 0];
    let mut slow = Loris::begin(&connection, &session).await;
    // Between messages, a stream may be silent for any time.
    sleep(Duration::from_secs(3600)).await;
    slow.to.write_all(&LARGE).await.expect("open");
    for _ in 0..ANNOUNCED / crate::allowance::SLOWEST as usize {
        slow.to.write_all(&vec![3; crate::allowance::SLOWEST as usize]).await.expect("keeps up");
        sleep(BEAT).await;
    }
    slow.to.finish().expect("open");
    let said = timeout(LONG, slow.from.read_to_end(2 * ANNOUNCED)).await.expect("in time");
    assert_eq!(said.expect("ended").len(), 9 + 4 + ANNOUNCED);
}
