//! HTTP/2 from clients and to tasks: gRPC, malformed requests, and floods of resets.

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use swarm_ingress::table::Task;
use tokio::task::spawn_local;

use crate::certificates::{certify, connect};
use crate::rig::{Echo, Manual, Rig, get, jump, post, until};
use crate::wire::Wire;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// Added to an open window, it is an error of the stream.
const WINDOW_MAX: u32 = (1 << 31) - 1;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Short literal fields of HPACK.
fn fields(list: &[(&str, &str)]) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    list.iter().flat_map(|(name, value)| [vec![0], text(name), text(value)].concat()).collect()
}

fn head(stream: u32, flags: u8, method: &str, more: &[(&str, &str)]) -> Vec<u8> {
    let own = [(":method", method), (":scheme", "http"), (":authority", "shop"), (":path", "/")];
    frame(HEADERS, flags, stream, &fields(&[&own, more].concat()))
}

async fn open(rig: &Rig) -> Wire {
    rig.begin([b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &frame(SETTINGS, 0, 0, &[])[..]].concat()).await
}

/// The kind and payload of the next frame of these kinds; `None` at the end of the connection.
async fn next(wire: &mut Wire, kinds: &[u8]) -> Option<(u8, Vec<u8>)> {
    loop {
        let head = wire.take(9).await?;
        let payload = wire.take(usize::from(head[1]) << 8 | usize::from(head[2])).await?;
        if kinds.contains(&head[3]) {
            return Some((head[3], payload));
        }
    }
}

fn speak_http2(rig: &Rig, task: Task) {
    rig.set_tasks(&[task]);
    rig.change(|table| table.routes[0].backends[0].transport.http2 = true);
}

#[tokio::test(flavor = "local")]
async fn grpc_streams_both_ways_with_trailers_and_cancellation() {
    let (task, rig) = Manual::with_rig().await;
    speak_http2(&rig, task.task);
    let identity = certify(&rig, "shop", true);
    let (mut client, connection) =
        h2::client::handshake(connect(&rig, "shop", &identity, "h2").await.unwrap()).await.unwrap();
    spawn_local(connection);
    let (calls, mut called) = tokio::sync::mpsc::channel(1);
    spawn_local(async move {
        let mut connection = h2::server::handshake(task.accept().await.stream).await.unwrap();
        while let Some(Ok(call)) = connection.accept().await {
            calls.send(call).await.unwrap();
        }
    });
    let call = || {
        Request::post("https://shop/Chat/Talk")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
    };

    let (response, mut upload) = client.send_request(call().body(()).unwrap(), false).unwrap();
    let (mut request, mut responder) = called.recv().await.unwrap();
    assert_eq!(
        (request.uri().to_string().as_str(), &request.headers()["te"]),
        ("http://shop/Chat/Talk", &"trailers".parse().unwrap())
    );
    jump(600).await;
    let mut download = responder.send_response(Response::new(()), false).unwrap();
    let mut body = response.await.unwrap().into_body();
    for (text, is_last) in [("one", false), ("two", true)] {
        upload.send_data(Bytes::from(text), is_last).unwrap();
        download.send_data(request.body_mut().data().await.unwrap().unwrap(), false).unwrap();
        assert_eq!(body.data().await.unwrap().unwrap(), text);
    }
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    download.send_trailers(trailers.clone()).unwrap();
    assert!(body.data().await.is_none());
    assert_eq!(body.trailers().await.unwrap(), Some(trailers));

    // The task accepts no second connection.
    let (_response, mut upload) = client.send_request(call().body(()).unwrap(), false).unwrap();
    let (_request, mut responder) = called.recv().await.unwrap();
    upload.send_reset(h2::Reason::CANCEL);
    drop(std::future::poll_fn(|context| responder.poll_reset(context)).await);
}

/// Accepts a connection of the proxy as an HTTP/2 server, and waits for its first request.
async fn first_request(task: &Manual) -> Wire {
    let mut wire = task.accept().await;
    wire.until("SM\r\n\r\n").await.unwrap();
    wire.send(frame(SETTINGS, 0, 0, &[])).await;
    next(&mut wire, &[HEADERS]).await.unwrap();
    wire
}

#[tokio::test(flavor = "local")]
async fn thousands_of_small_frames_arrive_whole_in_both_directions() {
    let small = [frame(DATA, 0, 1, b"x").repeat(5_000), frame(DATA, END_STREAM, 1, b"!")].concat();
    let (echo, rig) = Echo::with_rig().await;
    let mut client = open(&rig).await;
    client.send([head(1, END_HEADERS, "POST", &[]), small.clone()].concat()).await;
    assert_eq!(next(&mut client, &[HEADERS, GOAWAY]).await.unwrap().0, HEADERS);
    assert_eq!(echo.requests.borrow()[0].body.len(), 5_001);

    // The task also declines the rest of the request, as gRPC servers do.
    let task = Manual::new().await;
    speak_http2(&rig, task.task);
    let mut client = rig.begin(post("Content-Length: 1\r\n", "")).await;
    let mut wire = first_request(&task).await;
    wire.send(
        [frame(HEADERS, END_HEADERS, 1, &[0x88]), small, frame(RESET, 0, 1, &[0; 4])].concat(),
    )
    .await;
    assert_eq!(client.message().await.unwrap().body.len(), 5_001);
}

#[tokio::test(flavor = "local")]
async fn a_response_that_is_reset_without_an_error_does_not_look_complete() {
    let (task, rig) = Manual::with_rig().await;
    speak_http2(&rig, task.task);
    let mut client = rig.begin(get("/", "")).await;
    let mut wire = first_request(&task).await;
    wire.send([frame(HEADERS, END_HEADERS, 1, &[0x88]), frame(DATA, 0, 1, b"begun")].concat())
        .await;
    client.until("begun\r\n").await.unwrap();
    wire.send(frame(RESET, 0, 1, &[0; 4])).await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test(flavor = "local")]
async fn a_stream_with_a_closed_window_is_not_idle_but_ends_by_its_own_silence() {
    let (_, rig) = Echo::with_rig().await;
    rig.change(|table| table.settings.memory_bytes = 1 << 20);
    let mut client = open(&rig).await;
    let window = frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1]);
    client.send([window, head(1, END_HEADERS | END_STREAM, "GET", &[])].concat()).await;
    next(&mut client, &[DATA]).await.unwrap();
    let mut flood = Vec::new();
    for _ in 0..50 {
        flood.push(rig.connect().await);
    }
    assert_eq!(flood[20].rest().await, "");

    jump(40).await;
    client.send(head(3, END_HEADERS | END_STREAM, "GET", &[])).await;
    next(&mut client, &[DATA]).await.unwrap();
    jump(20).await;
    assert_eq!(next(&mut client, &[RESET, GOAWAY]).await.unwrap().0, RESET);
}

#[tokio::test(flavor = "local")]
async fn a_head_that_takes_much_memory_is_refused_or_charged() {
    let (echo, rig) = Echo::with_rig().await;
    rig.change(|table| table.settings.memory_bytes = 1 << 20);
    let mut client = open(&rig).await;
    client.send(head(1, END_HEADERS | END_STREAM, "GET", &[("a", ""); 300])).await;
    assert!(next(&mut client, &[HEADERS]).await.unwrap().1[0] != 0x88 && echo.count() == 0);

    let mut unfinished = Vec::new();
    for _ in 0..4 {
        unfinished.push(open(&rig).await);
        unfinished.last_mut().unwrap().send(head(1, 0, "GET", &[])).await;
    }
    client.rest().await;
}

#[tokio::test(flavor = "local")]
async fn cookies_are_joined_for_http1() {
    let (echo, rig) = Echo::with_rig().await;
    let mut client = open(&rig).await;
    client
        .send(head(1, END_HEADERS | END_STREAM, "GET", &[("cookie", "a=1"), ("cookie", "b=2")]))
        .await;
    next(&mut client, &[DATA]).await.unwrap();
    let seen = echo.requests.borrow()[0].clone();
    assert_eq!(
        (seen.line(), seen.header("host"), seen.header("cookie")),
        ("GET / HTTP/1.1", Some("shop"), Some("a=1; b=2"))
    );
}

#[tokio::test(flavor = "local")]
async fn a_malformed_request_reaches_no_task_whole() {
    let (echo, rig) = Echo::with_rig().await;
    let hidden = b"GET /hidden HTTP/1.1\r\nHost: shop\r\n\r\n";
    let with_body = |more: &[(&str, &str)]| {
        [head(1, END_HEADERS, "POST", more), frame(DATA, END_STREAM, 1, hidden)].concat()
    };
    let with_path = |path| {
        let own =
            [(":method", "GET"), (":scheme", "http"), (":authority", "shop"), (":path", path)];
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &fields(&own))
    };
    for (number, request) in [
        with_body(&[("content-length", "0")]),
        with_body(&[("content-length", "5")]),
        with_body(&[("content-length", "100")]),
        with_body(&[("content-length", "36"), ("content-length", "0")]),
        with_body(&[("transfer-encoding", "chunked")]),
        with_body(&[("x", "a\r\ncontent-length: 0")]),
        with_body(&[("x: a\r\ncontent-length", "0")]),
        with_body(&[("host", "other")]),
        head(1, END_HEADERS | END_STREAM, "POST", &[("content-length", "5")]),
        head(1, END_HEADERS | END_STREAM, "GET /hidden HTTP/1.1\r\nx:", &[]),
        with_path("/ HTTP/1.1\r\nx: "),
        with_path("http://other/"),
        frame(
            HEADERS,
            END_HEADERS,
            1,
            &fields(&[(":method", "CONNECT"), (":authority", "shop:80")]),
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let mut client = open(&rig).await;
        client.send(request).await;
        // 0x88 is the status 200 of HPACK's table.
        let answer = next(&mut client, &[HEADERS, RESET, GOAWAY]).await;
        assert!(
            answer.is_none_or(|(kind, payload)| kind != HEADERS || payload[0] != 0x88),
            "{number}"
        );
    }
    assert_eq!(echo.count(), 0);
}

#[tokio::test(flavor = "local")]
async fn resets_do_not_lift_the_limit_on_streams() {
    // The client resets each stream (CVE-2023-44487), or makes the server do so (CVE-2025-8671).
    for (kind, payload) in [(RESET, 8_u32), (WINDOW_UPDATE, WINDOW_MAX)] {
        let (task, rig) = Manual::with_rig().await;
        let (mut client, began) = (open(&rig).await, tokio::time::Instant::now());
        let mut reached = 0_u32;
        for stream in (1..).step_by(2).take(110) {
            client.send(head(stream, END_HEADERS | END_STREAM, "GET", &[])).await;
            let (mut wire, _) = task.next().await;
            reached += 1;
            client.send(frame(kind, 0, stream, &payload.to_be_bytes())).await;
            assert_eq!(wire.rest().await, "", "the task's request ends");
            assert!(
                reached <= 101 || began.elapsed().as_secs() >= 1,
                "{reached} requests in one second"
            );
        }
    }
}

#[tokio::test(flavor = "local")]
async fn floods_end_their_connection() {
    let (_task, rig) = Manual::with_rig().await;
    let streams = || (1..).step_by(2).take(1_000);
    let each = |kind, payload: u32| {
        let pair = |id| {
            [head(id, END_HEADERS, "POST", &[]), frame(kind, 0, id, &payload.to_be_bytes())]
                .concat()
        };
        streams().flat_map(pair).collect::<Vec<_>>()
    };
    let endless_head =
        [head(1, 0, "GET", &[]), frame(CONTINUATION, 0, 1, &fields(&[("x", "y")])).repeat(2_000)];
    for flood in [each(RESET, 8), each(WINDOW_UPDATE, WINDOW_MAX), endless_head.concat()] {
        let mut client = open(&rig).await;
        client.send([flood, frame(PING, 0, 0, &[0; 8])].concat()).await;
        assert!(next(&mut client, &[PING]).await.is_none());
    }
}

#[tokio::test(flavor = "local")]
async fn a_connection_has_at_most_a_hundred_streams() {
    let (echo, rig) = Echo::with_rig().await;
    let mut client = open(&rig).await;
    client
        .send(Vec::from_iter(
            (1..).step_by(2).take(101).flat_map(|id| head(id, END_HEADERS, "POST", &[])),
        ))
        .await;
    assert_eq!(next(&mut client, &[RESET]).await.unwrap().1, 7_u32.to_be_bytes(), "REFUSED_STREAM");
    until(|| echo.connections.get() == 100).await;
}

#[tokio::test(flavor = "local")]
async fn a_post_is_repeated_only_if_the_task_promises_that_it_has_not_begun() {
    let (task, rig) = Manual::with_rig().await;
    speak_http2(&rig, task.task);
    let going = |last: u32, error: u32| {
        frame(GOAWAY, 0, 0, &[last.to_be_bytes(), error.to_be_bytes()].concat())
    };
    let accept = async |answer: &[u8]| {
        let mut wire = first_request(&task).await;
        assert_eq!(next(&mut wire, &[DATA]).await.unwrap().1, b"ab");
        wire.send(answer).await;
        tokio::io::AsyncWriteExt::shutdown(&mut wire.stream).await.unwrap();
        wire.rest().await;
    };
    for (answer, is_repeated) in [
        (going(0, 0), true),
        (frame(RESET, 0, 1, &7_u32.to_be_bytes()), true),
        (going(1, 0), false),
        (going(1, 2), false),
        (frame(RESET, 0, 1, &0_u32.to_be_bytes()), false),
    ] {
        let mut client = rig.begin(post("Content-Length: 2\r\n", "ab")).await;
        accept(&answer).await;
        if is_repeated {
            accept(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &[0x88])).await;
        }
        assert_eq!(
            client.message().await.unwrap().status(),
            if is_repeated { 200 } else { 502 },
            "{answer:?}"
        );
    }
}

#[tokio::test(flavor = "local")]
async fn a_proxy_that_is_replaced_finishes_the_streams_that_are_under_way() {
    let (_, rig) = Echo::with_rig().await;
    let mut client = open(&rig).await;
    next(&mut client, &[SETTINGS]).await.unwrap();
    let leaving = async {
        next(&mut client, &[GOAWAY]).await.unwrap();
        let (_, ping) = next(&mut client, &[PING]).await.unwrap();
        client
            .send(
                [head(1, END_HEADERS | END_STREAM, "POST", &[]), frame(PING, 1, 0, &ping)].concat(),
            )
            .await;
        assert!(next(&mut client, &[DATA]).await.unwrap().1.starts_with(b"POST /"));
        client.rest().await;
        drop(client);
    };
    tokio::join!(rig.proxy.drain(), leaving);
}
