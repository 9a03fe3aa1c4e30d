//! Clients that hold connections and do little cannot keep others out.

use swarm_ingress::table::Route;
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

/// Opens slow requests until one is refused, each from the address with the last byte that `source` gives.
async fn fill(rig: &Rig, echo: &Echo, path: &str, source: fn(u8) -> u8) -> Vec<Wire> {
    let (mut slow, logged) = (Vec::new(), rig.proxy.log().len());
    for number in 0.. {
        let before = echo.connections.get();
        let mut client = Wire::connect_from([127, 0, 1, source(number)].into(), rig.http).await;
        client.send(post("Content-Length: 2\r\n", "a").replacen('/', path, 1)).await;
        until(|| echo.connections.get() > before || rig.proxy.log().len() > logged).await;
        if rig.proxy.log().len() > logged {
            assert_eq!(client.message().await.unwrap().status(), 503);
            break;
        }
        slow.push(client);
    }
    slow
}

#[tokio::test(flavor = "local")]
async fn slow_requests_and_new_connections_of_one_client_make_room_for_another_client() {
    let (echo, rig) = Echo::with_rig().await;
    rig.change(|table| table.settings.memory_bytes = MEMORY);
    let mut slow = fill(&rig, &echo, "/", |_| 1).await;
    let (mut other, mut flood) = (rig.connect().await, Vec::new());
    for _ in 0..50 {
        flood.push(Wire::connect_from([127, 0, 1, 1].into(), rig.http).await);
    }
    assert_eq!(flood[40].rest().await, "");

    other.ask(get("/", "")).await.echoed();
    assert_eq!(slow[0].rest().await, "");
    assert_eq!(slow.last_mut().unwrap().ask("b").await.echoed().text(), "ab");
}

#[tokio::test(flavor = "local")]
async fn many_slow_clients_of_a_route_or_an_owner_leave_room_for_the_others() {
    let (echo, other) = (Echo::new("web").await, Echo::new("other").await);
    let paths = ["/a", "/b", "/c", "/d", "/e"];
    let rig = Rig::new(paths.map(|path| route(path, &[echo.task]))).await;
    rig.change(|table| {
        table.settings.memory_bytes = 4 * MEMORY;
        table.routes.push(Route { owner: "another".into(), ..route("/", &[other.task]) });
    });
    let mut slow = Vec::new();
    for path in paths {
        slow.push(fill(&rig, &echo, path, |number| number + 1).await);
    }
    assert!(slow[0].len() > 20 && !slow[1].is_empty() && slow[4].is_empty());
    rig.get("/").await.echoed();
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
