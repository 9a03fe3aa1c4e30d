//! Clients that hold connections and do little cannot keep others out.

use tokio::io::AsyncWriteExt as _;

use crate::rig::{Echo, Manual, OK, Rig, get, jump, post, route, until};
use crate::wire::Wire;

/// Enough for a dozen connections.
const MEMORY: usize = 1 << 20;

#[tokio::test(flavor = "local")]
async fn one_deadline_covers_everything_before_the_first_request() {
    let (_, rig) = Echo::with_rig().await;
    let mut clients = Vec::new();
    for (address, beginning) in [
        (rig.http, &b""[..]),
        (rig.http, b"PRI * H"),
        (rig.http, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
        (rig.http, b"GET / HTTP/1.1\r\nHost: shop\r\nX: "),
        (rig.https, b""),
        (rig.https, b"\x16\x03\x01\x02\x00\x01"),
    ] {
        clients.push(Wire::connect(address).await);
        clients.last_mut().unwrap().send(beginning).await;
    }
    let mut busy = rig.connect().await;
    for _ in 0..2 {
        busy.ask(get("/", "")).await.echoed();
        clients[3].send("more").await;
        jump(20).await;
    }
    for client in &mut clients {
        assert!(!client.rest().await.contains("HTTP/1.1 200"));
    }
    busy.ask(get("/", "")).await.echoed();
    busy.send("GET / HTTP/1.1\r\n").await;
    jump(75).await;
    assert_eq!(busy.rest().await, "");
}

#[tokio::test(flavor = "local")]
async fn a_head_has_at_most_32_kib() {
    let (_, rig) = Echo::with_rig().await;
    for (length, status) in [(31 << 10, 200), (33 << 10, 431)] {
        assert_eq!(
            rig.ask(get("/", &format!("X: {}\r\n", "x".repeat(length)))).await.status(),
            status
        );
    }
    assert_eq!(rig.get(&"/x".repeat(5 << 10)).await.status(), 414);
}

#[tokio::test(flavor = "local")]
async fn the_oldest_idle_connections_make_room_and_open_requests_stay() {
    let (echo, task) = (Echo::new("web").await, Manual::new().await);
    let rig = Rig::new([route("/", &[echo.task]), route("/long", &[task.task])]).await;
    rig.change(|table| table.settings.memory_bytes = MEMORY);
    let mut long = rig.begin(get("/long", "")).await;
    let (mut wire, _) = task.next().await;

    let mut slow = Vec::new();
    for _ in 0..200 {
        slow.push(rig.begin("GET / HTTP/1.1\r\n").await);
        rig.get("/").await.echoed();
    }
    for client in &mut slow[..170] {
        assert_eq!(client.rest().await, "");
    }
    slow[199].ask("Host: shop\r\n\r\n").await.echoed();
    wire.send(OK).await;
    assert_eq!(long.message().await.unwrap().text(), "ok");
}

#[tokio::test(flavor = "local")]
async fn slow_requests_of_one_client_make_room_for_another_client() {
    let (echo, rig) = Echo::with_rig().await;
    rig.change(|table| table.settings.memory_bytes = MEMORY);
    let mut slow = Vec::new();
    while rig.proxy.log().is_empty() {
        let before = echo.connections.get();
        slow.push(rig.begin(post("Content-Length: 2\r\n", "a")).await);
        until(|| echo.connections.get() > before || !rig.proxy.log().is_empty()).await;
    }
    assert_eq!((slow.len(), slow[9].message().await.unwrap().status()), (10, 503));

    Wire::connect_from([127, 0, 0, 2].into(), rig.http).await.ask(get("/", "")).await.echoed();
    assert_eq!(slow[0].rest().await, "");
    assert_eq!(slow[8].ask("b").await.echoed().text(), "ab");
}

#[tokio::test(flavor = "local")]
async fn a_client_that_reads_nothing_loses_its_connection() {
    let (task, rig) = Manual::with_rig().await;
    let _client = rig.begin(get("/", "")).await;
    let (mut wire, _) = task.next().await;
    wire.send("HTTP/1.1 200 OK\r\nContent-Length: 10000000000\r\n\r\n").await;
    let (mut sent, block) = (0, vec![0; 1 << 20]);
    let writing = async {
        while wire.stream.write_all(&block).await.is_ok() {
            sent += 1;
        }
    };
    let waiting = async {
        loop {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            jump(30).await;
        }
    };
    tokio::select! { () = writing => {}, () = waiting => {} }
    assert!(sent < 64, "{sent} MiB were buffered");
}
