//! Stopping the daemon: clients are not left waiting for a response that cannot come, and the daemon does not wait
//! for its clients.

use std::time::Duration;

use http::Request;
use http_body_util::Full;
use tokio::time::Instant;

use crate::Fixture;
use crate::client::collect;

/// The time limit in these tests. It is much shorter than the time that a request waits for a quorum, and shorter
/// than the one second that a stop may take.
const AT_ONCE: Duration = Duration::from_millis(900);

#[tokio::test]
async fn a_waiting_request_is_answered_with_retry() {
    let it = Fixture::new(3);
    it.backend.set_quorum(false);
    let began = Instant::now();
    let stop = async {
        it.backend.a_read_waits().await;
        it.closing.close().await;
    };
    let (told, ()) = tokio::join!(it.client.get("/v1/nodes"), stop);
    assert!(began.elapsed() < AT_ONCE, "{:?}", began.elapsed());
    assert_eq!((told.status, told.code()), (503, "unavailable"));
    assert_eq!(told.header("retry-after"), Some("1"));
    assert!(told.message().contains("stopping"), "{}", told.message());
    assert!(!it.socket.exists(), "the socket is removed");
}

#[tokio::test]
async fn idle_clients_do_not_delay_the_stop() {
    let it = Fixture::new(1);
    let (_silent, mut kept) = (it.client.connect().await, it.client.connect().await);
    let ask = || Request::get("/v1/ping").header("host", "swarm").body(Full::default()).unwrap();
    assert_eq!(collect(kept.send_request(ask()).await.unwrap()).await.status, 200);
    let _unread = it.client.stream("/v1/events").await;
    let began = Instant::now();
    it.closing.close().await;
    assert!(it.tasks.shutdown(AT_ONCE).await.is_empty(), "all tasks of the server have ended");
    assert!(began.elapsed() < AT_ONCE, "{:?}", began.elapsed());
}
