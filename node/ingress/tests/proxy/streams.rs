//! Bodies and tunnels: they flow as they come, and only silence ends them.

use crate::rig::{FAR, Manual, OK, Rig, get, jump, post};
use crate::wire::Wire;

const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n";

#[tokio::test(flavor = "local")]
async fn an_upload_and_a_download_may_take_ten_minutes_each() {
    let (task, rig) = Manual::with_rig().await;
    let mut client = rig.begin(post("Expect: 100-continue\r\nContent-Length: 20\r\n", "")).await;
    assert_eq!(client.head().await.unwrap().status(), 100);
    let (mut wire, seen) = task.next().await;
    assert_eq!(seen.header("expect"), None);
    for _ in 0..20 {
        jump(30).await;
        client.send("u").await;
        wire.until("u").await.unwrap();
    }
    wire.send("HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\n").await;
    assert_eq!(client.head().await.unwrap().status(), 200);
    for _ in 0..20 {
        jump(30).await;
        wire.send("d").await;
        client.until("d").await.unwrap();
    }
}

#[tokio::test(flavor = "local")]
async fn silence_ends_a_request_and_names_the_silent_side() {
    let (task, rig) = Manual::with_rig().await;
    for (request, status) in [(get("/", ""), 504), (post("Content-Length: 1\r\n", ""), 408)] {
        let mut client = rig.begin(request).await;
        let (mut wire, _) = task.next().await;
        jump(60).await;
        assert_eq!(
            (client.message().await.unwrap().status(), wire.rest().await),
            (status, String::new())
        );
    }
}

#[tokio::test(flavor = "local")]
async fn an_event_stream_may_be_silent_for_an_hour_and_another_body_for_a_minute() {
    let (task, rig) = Manual::with_rig().await;
    for (kind, allowed, too_long) in [("text/event-stream", 3_500, 3_600), ("text/plain", 30, 60)] {
        let mut client = rig.begin(get("/", "")).await;
        let (mut wire, _) = task.next().await;
        wire.send(format!("{CHUNKED}Content-Type: {kind}\r\n\r\n")).await;
        client.head().await.unwrap();
        jump(allowed).await;
        wire.send("5\r\nevent\r\n").await;
        client.until("event\r\n").await.unwrap();
        jump(too_long).await;
        assert_eq!((client.rest().await, wire.rest().await), Default::default());
    }
}

#[tokio::test(flavor = "local")]
async fn responses_without_a_body_or_a_length_keep_both_connections_in_step() {
    let (task, rig) = Manual::with_rig().await;
    let mut client = rig.begin("HEAD / HTTP/1.1\r\nHost: shop\r\n\r\n").await;
    let (mut wire, _) = task.next().await;
    wire.send("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n").await;
    assert_eq!(client.head().await.unwrap().header("content-length"), Some("7"));

    client.send(get("/", "TE: trailers\r\n")).await;
    assert_eq!(wire.head().await.unwrap().header("te"), Some("trailers"));
    wire.send(format!("{CHUNKED}Trailer: X-Sum\r\n\r\n1\r\na\r\n0\r\nX-Sum: 1\r\n\r\n")).await;
    client.until("0\r\nX-Sum: 1\r\n\r\n").await.unwrap();

    client.send(get("/", "")).await;
    wire.head().await.unwrap();
    wire.send("HTTP/1.0 200 OK\r\n\r\nuntil the end").await;
    drop(wire);
    let response = client.message().await.unwrap();
    assert_eq!((response.line(), response.text()), ("HTTP/1.1 200 OK", "until the end"));

    client.send("GET / HTTP/1.0\r\nHost: shop\r\n\r\n").await;
    task.next().await.0.send(OK).await;
    assert!(client.rest().await.ends_with("\r\n\r\nok"));
}

async fn websocket(task: &Manual, rig: &Rig) -> (Wire, Wire) {
    let request = get(
        "/",
        "Connection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\nSec-WebSocket-Key: k\r\n",
    );
    let mut client = rig.begin(request + "early").await;
    let (mut wire, seen) = task.next().await;
    assert_eq!(
        (seen.header("upgrade"), seen.header("sec-websocket-key")),
        (Some("websocket"), Some("k"))
    );
    wire.send("HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: a\r\n\r\nhello").await;
    let response = client.head().await.unwrap();
    assert_eq!((response.status(), response.header("sec-websocket-accept")), (101, Some("a")));
    assert_eq!(
        (client.until("hello").await.unwrap(), wire.until("early").await.unwrap()),
        ("hello".into(), "early".into())
    );
    (client, wire)
}

#[tokio::test(flavor = "local")]
async fn a_websocket_outlives_its_route_until_it_is_silent_for_an_hour() {
    let (task, rig) = Manual::with_rig().await;
    let (mut client, mut wire) = websocket(&task, &rig).await;
    rig.change(|table| table.routes.clear());
    for _ in 0..2 {
        jump(3_500).await;
        client.send("ping").await;
        wire.until("ping").await.unwrap();
    }
    jump(3_602).await;
    assert_eq!((client.rest().await, wire.rest().await), Default::default());
}

#[tokio::test(flavor = "local")]
async fn a_websocket_ends_with_either_side_or_with_the_loss_of_its_task() {
    let (mut task, rig) = Manual::with_rig().await;
    task.task.node = Some(FAR);
    rig.set_tasks(&[task.task]);
    let (mut client, mut wire) = websocket(&task, &rig).await;
    wire.send("bye").await;
    drop(wire);
    assert_eq!(client.rest().await, "bye");

    let (mut client, mut wire) = websocket(&task, &rig).await;
    rig.proxy.set_silent([FAR].into());
    wire.send("it may return").await;
    client.until("it may return").await.unwrap();
    rig.set_tasks(&[]);
    assert_eq!(client.rest().await, "");
}
