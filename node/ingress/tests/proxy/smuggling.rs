//! The proxy and a task must agree on where each request ends.

use crate::rig::{Echo, Manual, OK, get, post};

const HIDDEN: &str = "GET /hidden HTTP/1.1\r\nHost: shop\r\n\r\n";

#[tokio::test(flavor = "local")]
async fn a_request_with_an_ambiguous_end_is_refused_and_ends_its_connection() {
    let (echo, rig) = Echo::with_rig().await;
    let chunks = format!("0\r\n\r\n{HIDDEN}");
    for request in [
        post("Content-Length: 0\r\nContent-Length: 40\r\n", HIDDEN),
        post("Content-Length: 0, 40\r\n", HIDDEN),
        post("Content-Length: +0\r\n", HIDDEN),
        post("Content-Length: 99999999999999999999\r\n", HIDDEN),
        post("Transfer-Encoding: chunked, identity\r\n", &chunks),
        post("Transfer-Encoding: gzip, chunked\r\n", &chunks),
        post("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n", &chunks),
        post("Transfer-Encoding : chunked\r\n", &chunks),
        post("Transfer-Encoding:\r\n chunked\r\n", &chunks),
        post("Transfer-Encoding: \x0bchunked\r\n", &chunks),
        post("X: a\rTransfer-Encoding: chunked\r\n", &chunks),
        post("Transfer-Encoding: chunked\r\n", &format!("1;a\nb\r\nx\r\n{chunks}")),
        post("Transfer-Encoding: chunked\r\n", &format!("0x1\r\nx\r\n{chunks}")),
        post("Transfer-Encoding: chunked\r\n", &format!("1\r\nxx\r\n{chunks}")),
        format!("POST / HTTP/1.0\r\nHost: shop\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}"),
        get("/", "Host: other\r\n") + HIDDEN,
        get("/", "").replace("GET", "get") + HIDDEN,
        get("http://other/", "") + HIDDEN,
        format!("GET / HTTP/1.1\r\n\r\n{HIDDEN}"),
        format!("CONNECT shop:80 HTTP/1.1\r\nHost: shop:80\r\n\r\n{HIDDEN}"),
    ] {
        let mut client = rig.connect().await;
        assert_eq!(client.ask(&request).await.status(), 400, "{request:?}");
        assert_eq!(client.rest().await, "", "{request:?}");
    }
    assert_eq!(echo.count(), 0);
}

#[tokio::test(flavor = "local")]
async fn a_length_beside_chunks_reaches_no_task_and_nothing_follows_it() {
    let (echo, rig) = Echo::with_rig().await;
    for headers in [
        "Content-Length: 45\r\nTransfer-Encoding: chunked\r\n",
        "Transfer-Encoding: chunked\r\nContent-Length: 45\r\n",
    ] {
        let mut client = rig.connect().await;
        client.ask(post(headers, &format!("0\r\n\r\n{HIDDEN}"))).await;
        assert_eq!(client.rest().await, "", "{headers:?}");
    }
    for request in echo.requests.borrow().iter() {
        assert_eq!((request.line(), request.header("content-length")), ("POST / HTTP/1.1", None));
    }
}

#[tokio::test(flavor = "local")]
async fn the_framing_is_the_proxys_own() {
    let (echo, rig) = Echo::with_rig().await;
    let length = HIDDEN.len();
    let chunks = format!("{length:x};ext=1\r\n{HIDDEN}\r\n0\r\nX-Real-Ip: 1.1.1.1\r\n\r\n");
    for request in [
        post(&format!("Connection: Content-Length\r\nContent-Length: 00{length}\r\n"), HIDDEN),
        post(
            "Connection: transfer-encoding\r\nTransfer-Encoding: Chunked\r\nTrailer: X-Real-Ip\r\n",
            &chunks,
        ),
        post(
            &format!(
                "Transfer_Encoding: chunked\r\nContent_Length: 0\r\nContent-Length: {length}\r\n"
            ),
            HIDDEN,
        ),
        get("/", "Transfer-Encoding: chunked\r\n") + &chunks,
        get("/", &format!("Content-Length: {length}\r\n")) + HIDDEN,
    ] {
        let seen = rig.ask(&request).await.echoed();
        assert_eq!(seen.text(), HIDDEN, "{request:?}");
        assert!(!seen.head.contains('_') && seen.header("trailer").is_none(), "{}", seen.head);
    }
    assert_eq!(rig.ask(post("", "")).await.echoed().header("content-length"), Some("0"));
    assert_eq!((echo.count(), echo.connections.get()), (6, 1));
}

#[tokio::test(flavor = "local")]
async fn headers_of_one_connection_stay_there_and_cannot_remove_those_of_the_proxy() {
    let (task, rig) = Manual::with_rig().await;
    let headers = "Connection: X-Secret, X-Forwarded-For, Host, Upgrade, HTTP2-Settings\r\nX-Secret: 1\r\n\
        Upgrade: h2c\r\nHTTP2-Settings: AA\r\nKeep-Alive: 1\r\nProxy-Authorization: x\r\nProxy: x\r\nX-Kept: 1\r\n";
    let mut client = rig.begin(get("/", headers)).await;
    let (mut wire, seen) = task.next().await;
    for name in [
        "connection",
        "x-secret",
        "upgrade",
        "http2-settings",
        "keep-alive",
        "proxy-authorization",
        "proxy",
    ] {
        assert_eq!(seen.header(name), None, "{name}");
    }
    let kept = ["host", "x-forwarded-for", "x-kept"].map(|name| seen.header(name));
    assert_eq!(kept, [Some("shop"), Some("127.0.0.1"), Some("1")]);

    wire.send("HTTP/1.1 200 OK\r\nConnection: X-Own\r\nX-Own: 1\r\nContent-Length: 1\r\n").await;
    wire.send("Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n").await;
    let response = client.message().await.unwrap();
    assert_eq!(
        (response.text(), response.header("x-own"), response.header("content-length")),
        ("ok", None, None)
    );
}

#[tokio::test(flavor = "local")]
async fn there_is_no_tunnel_before_the_task_has_agreed() {
    let (task, rig) = Manual::with_rig().await;
    let upgrade = get("/", "Connection: upgrade\r\nUpgrade: websocket\r\n");
    let mut client = rig.begin(upgrade + &get("/next", "X-Real-Ip: 1.1.1.1\r\n")).await;
    let (mut first, _) = task.next().await;
    first.send(OK).await;
    assert_eq!(client.message().await.unwrap().status(), 200);
    assert_eq!(first.rest().await, "");

    let (_, next) = task.next().await;
    assert_eq!((next.line(), next.header("x-real-ip")), ("GET /next HTTP/1.1", Some("127.0.0.1")));
}

#[tokio::test(flavor = "local")]
async fn a_task_cannot_switch_to_another_protocol_than_websocket() {
    let (task, rig) = Manual::with_rig().await;
    for (asked, agreed) in [("h2c", "h2c"), ("websocket, h2c", "h2c"), ("none", "websocket")] {
        let mut client =
            rig.begin(get("/", &format!("Connection: upgrade\r\nUpgrade: {asked}\r\n"))).await;
        let (mut wire, seen) = task.next().await;
        assert!(!seen.head.contains("h2c"), "{}", seen.head);
        wire.send(format!(
            "HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: {agreed}\r\n\r\n"
        ))
        .await;
        assert_eq!(client.message().await.unwrap().status(), 502, "{asked}");
        assert_eq!(wire.rest().await, "");
    }
}

#[tokio::test(flavor = "local")]
async fn a_connection_is_not_used_again_after_an_unfinished_body() {
    let (task, rig) = Manual::with_rig().await;
    let mut client = rig.begin(post("Content-Length: 100\r\n", "begun")).await;
    let (mut wire, _) = task.next().await;
    wire.until("begun").await.unwrap();
    wire.send(OK).await;
    assert_eq!(client.message().await.unwrap().text(), "ok");
    assert_eq!(wire.rest().await, "");
}

#[tokio::test(flavor = "local")]
async fn a_second_response_to_one_request_reaches_no_other_client() {
    let (task, rig) = Manual::with_rig().await;
    let mut client = rig.begin(get("/", "")).await;
    let (mut wire, _) = task.next().await;
    wire.send(format!("{OK}HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil")).await;
    assert_eq!(client.message().await.unwrap().text(), "ok");

    let mut victim = rig.begin(get("/", "")).await;
    task.next().await.0.send(OK).await;
    assert_eq!(victim.message().await.unwrap().text(), "ok");
}

#[tokio::test(flavor = "local")]
async fn a_body_that_breaks_off_never_looks_complete() {
    let (task, rig) = Manual::with_rig().await;
    let client = rig.begin(post("Transfer-Encoding: chunked\r\n", "5\r\nbegun\r\n")).await;
    let (mut wire, _) = task.next().await;
    wire.until("begun\r\n").await.unwrap();
    drop(client);
    assert_eq!(wire.rest().await, "");

    let mut client = rig.begin(get("/", "")).await;
    let (mut wire, _) = task.next().await;
    wire.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nbegun\r\n").await;
    client.until("begun\r\n").await.unwrap();
    drop(wire);
    assert_eq!(client.rest().await, "");
}
