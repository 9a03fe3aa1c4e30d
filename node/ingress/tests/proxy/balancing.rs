//! The choice of tasks, retries, and what happens to requests when tasks and proxies come and go.

use std::collections::BTreeSet;
use std::pin::pin;

use swarm_ingress::rule::Filters;
use swarm_ingress::table::{Backend, Task};
use swarm_model::endpoint::Balance;
use tokio::net::TcpSocket;

use crate::rig::{Echo, FAR, Manual, OK, Rig, backend, get, jump, post, route, task_at};
use crate::wire::Wire;

/// A task that refuses connections. The socket keeps its port from other tests.
fn dead() -> (TcpSocket, Task) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let task = task_at(socket.local_addr().unwrap());
    (socket, task)
}

fn far(task: Task) -> Task {
    Task { node: Some(FAR), ..task }
}

/// A proxy that prefers the first task.
async fn preferring(first: Task, second: Task) -> Rig {
    let rig = Rig::new([route("/", &[first, far(second)])]).await;
    rig.change(|table| table.routes[0].backends[0].balance = Balance::Near);
    rig
}

async fn repeat(client: &mut Wire, times: usize, request: &str) {
    for _ in 0..times {
        client.ask(request).await.echoed();
    }
}

#[tokio::test(flavor = "local")]
async fn a_canary_gets_its_weight_of_the_requests_on_one_connection() {
    let (a, b, canary) = (Echo::new("a").await, Echo::new("b").await, Echo::new("canary").await);
    let rig = Rig::new([route("/", &[a.task, b.task])]).await;
    rig.change(|table| {
        let backends = &mut table.routes[0].backends;
        backends[0].weight = 90;
        backends.push(Backend { weight: 10, ..backend("canary", &[canary.task]) });
        backends.push(Backend { weight: 0, ..backend("off", &[canary.task]) });
        backends.push(Backend { weight: 100, ..backend("empty", &[]) });
    });
    repeat(&mut rig.connect().await, 1_000, &get("/", "")).await;
    // Each range is more than six standard deviations wide on each side.
    assert!(
        (40..170).contains(&canary.count()) && (340..560).contains(&a.count()),
        "{}",
        canary.count()
    );
    let counted = Vec::from_iter(rig.proxy.counters().into_iter().map(|(.., it)| it.statuses[1]));
    assert_eq!(counted, [0, canary.count(), 0, 0, a.count() + b.count()].map(|it| it as u64));
    assert_eq!(a.connections.get(), 1);
}

#[tokio::test(flavor = "local")]
async fn the_less_busy_task_gets_the_request() {
    let (busy, echo) = (Manual::new().await, Echo::new("web").await);
    let rig = Rig::new([route("/", &[busy.task])]).await;
    let _open = (rig.begin(get("/", "")).await, busy.next().await);
    rig.set_tasks(&[busy.task, echo.task]);
    repeat(&mut rig.connect().await, 30, &get("/", "")).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_stays_with_its_task_by_cookie_or_address_until_that_task_stops() {
    let echoes = [Echo::new("0").await, Echo::new("1").await, Echo::new("2").await];
    let tasks = echoes.each_ref().map(|echo| echo.task);
    for by_cookie in [true, false] {
        let rig = Rig::new([route("/", &tasks)]).await;
        match by_cookie {
            true => rig
                .set_filters(Filters { sticky_cookie: Some("task".into()), ..Filters::default() }),
            false => rig.change(|table| table.routes[0].backends[0].balance = Balance::Client),
        }
        let first = rig.get("/").await;
        let cookie =
            first.header("set-cookie").map_or("", |cookie| cookie.split(';').next().unwrap());
        let again = get("/", &format!("Cookie: a=b; {cookie}\r\n"));
        for _ in 0..20 {
            let next = rig.ask(&again).await;
            assert_eq!(
                (next.header("x-task"), next.header("set-cookie")),
                (first.header("x-task"), None)
            );
        }
        let mut rest = tasks.to_vec();
        rest.remove(first.header("x-task").unwrap().parse().unwrap());
        rig.set_tasks(&rest);
        let moved = rig.ask(&again).await;
        assert!(
            moved.header("x-task") != first.header("x-task")
                && moved.header("set-cookie").is_some() == by_cookie
        );
    }
}

#[tokio::test(flavor = "local")]
async fn a_refused_connection_costs_no_request_and_three_of_them_exclude_the_task() {
    let ((socket, refusing), echo) = (dead(), Echo::new("web").await);
    let rig = preferring(refusing, echo.task).await;
    let mut client = rig.connect().await;
    repeat(&mut client, 3, &post("Content-Length: 4\r\n", "body")).await;
    let listener = socket.listen(8).unwrap();
    repeat(&mut client, 1, &get("/", "")).await;

    jump(10).await;
    client.send(get("/", "")).await;
    listener.accept().await.unwrap();
}

#[tokio::test(flavor = "local")]
async fn the_last_task_is_never_excluded() {
    let (socket, refusing) = dead();
    let rig = Rig::new([route("/", &[refusing])]).await;
    for _ in 0..3 {
        let response = rig.get("/").await;
        assert!(response.status() == 502 && !response.text().contains("refused"));
    }
    assert!(rig.proxy.log()[0].1.reason.as_ref().unwrap().contains("refused"));
    let listener = socket.listen(8).unwrap();
    let _client = rig.begin(get("/", "")).await;
    listener.accept().await.unwrap();
}

#[tokio::test(flavor = "local")]
async fn only_a_request_that_is_safe_to_repeat_goes_to_a_second_task() {
    let (crashing, echo) = (Manual::new().await, Echo::new("web").await);
    let rig = preferring(crashing.task, echo.task).await;
    for (method, length, begun, status) in [
        ("GET", 0, "", 200),
        ("PUT", 64 << 10, "", 200),
        ("PUT", (64 << 10) + 1, "", 502),
        ("POST", 0, "", 502),
        ("PATCH", 1, "", 502),
        ("GET", 0, "HTTP/1.1 nonsense\r\n", 502),
    ] {
        let body = "x".repeat(length);
        let request =
            format!("{method} / HTTP/1.1\r\nHost: shop\r\nContent-Length: {length}\r\n\r\n{body}");
        let crash = async {
            let mut wire = crashing.accept().await;
            wire.message().await.unwrap();
            wire.send(begun).await;
        };
        let (response, ()) = tokio::join!(rig.ask(request), crash);
        assert_eq!(response.status(), status, "{method} {length}");
        assert!(status != 200 || response.echoed().text() == body);
    }
    assert_eq!(echo.count(), 2);
}

#[tokio::test(flavor = "local")]
async fn a_retry_sends_the_kept_part_of_a_body_and_then_the_rest() {
    let (crashing, echo) = (Manual::new().await, Echo::new("web").await);
    let rig = preferring(crashing.task, echo.task).await;
    let mut client = rig
        .begin("PUT / HTTP/1.1\r\nHost: shop\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n")
        .await;
    crashing.next().await.0.until("ab").await.unwrap();
    crate::rig::until(|| echo.connections.get() == 1).await;
    assert_eq!(client.ask("2\r\ncd\r\n0\r\n\r\n").await.echoed().text(), "abcd");
}

#[tokio::test(flavor = "local")]
async fn retries_do_not_multiply_the_load_of_a_failing_service() {
    let (task, rig) = Manual::with_rig().await;
    let (began, mut attempts) = (tokio::time::Instant::now(), 0_u32);
    let crashing = async {
        loop {
            task.next().await;
            attempts += 1;
        }
    };
    let asking = async {
        let mut client = rig.connect().await;
        for _ in 0..300 {
            assert_eq!(client.ask(get("/", "")).await.status(), 502);
        }
    };
    tokio::select! { () = asking => {}, () = crashing => {} }
    let allowed = 300.0 * 1.2 + 100.0 + 10.0 * began.elapsed().as_secs_f64();
    assert!(attempts > 400 && f64::from(attempts) <= allowed, "{attempts} of {allowed}");
}

#[tokio::test(flavor = "local")]
async fn a_request_waits_for_the_first_task_but_not_for_ever() {
    let echo = Echo::new("web").await;
    let rig = Rig::new([route("/", &[])]).await;
    let mut client = rig.begin(get("/", "")).await;
    assert_eq!(rig.ask("GET / HTTP/1.1\r\nHost: other\r\n\r\n").await.status(), 404);
    rig.set_tasks(&[echo.task]);
    client.message().await.unwrap().echoed();

    rig.set_tasks(&[]);
    rig.change(|table| table.settings.timeouts.hold_ms = 1);
    let refusal = client.ask(get("/", "")).await;
    assert!(
        refusal.status() == 503 && refusal.text().contains(refusal.header("x-request-id").unwrap())
    );
}

#[tokio::test(flavor = "local")]
async fn a_silent_node_loses_safe_requests_at_once_and_others_with_its_task() {
    let (task, echo) = (Manual::new().await, Echo::new("web").await);
    let rig = Rig::new([route("/", &[far(task.task)])]).await;
    let (mut reading, _first) = (rig.begin(get("/", "")).await, task.next().await);
    let (mut answered, (mut second, _)) = (rig.begin(post("", "")).await, task.next().await);
    let (mut lost, _third) = (rig.begin(post("", "")).await, task.next().await);
    rig.set_tasks(&[far(task.task), echo.task]);
    rig.proxy.set_silent([FAR].into());
    reading.message().await.unwrap().echoed();
    repeat(&mut reading, 20, &post("", "")).await;

    second.send(OK).await;
    assert_eq!(answered.message().await.unwrap().text(), "ok");
    rig.set_tasks(&[echo.task]);
    assert_eq!(lost.message().await.unwrap().status(), 502);
}

#[tokio::test(flavor = "local")]
async fn a_stopping_task_finishes_its_requests_and_gets_no_new_ones() {
    let ((task, rig), echo) = (Manual::with_rig().await, Echo::new("web").await);
    let (mut open, (mut working, _)) = (rig.begin(post("", "")).await, task.next().await);
    let (mut kept, (mut pooled, _)) = (rig.begin(get("/", "")).await, task.next().await);
    pooled.send(OK).await;
    kept.message().await.unwrap();

    rig.set_tasks(&[echo.task]);
    repeat(&mut kept, 1, &post("", "")).await;
    assert_eq!(pooled.rest().await, "");
    working.send(OK).await;
    assert_eq!((open.message().await.unwrap().text(), working.rest().await), ("ok", String::new()));
}

#[tokio::test(flavor = "local")]
async fn an_idle_connection_to_a_task_is_closed_before_its_server_would() {
    let (task, rig) = Manual::with_rig().await;
    rig.change(|table| table.settings.timeouts.pooled_ms = 1);
    let (_client, (mut wire, _)) = (rig.begin(get("/", "")).await, task.next().await);
    wire.send(OK).await;
    assert_eq!(wire.rest().await, "");
}

#[tokio::test(flavor = "local")]
async fn a_thousand_tables_cost_no_request() {
    let echoes = [Echo::new("0").await, Echo::new("1").await, Echo::new("2").await];
    let rig = Rig::new([route("/", &[echoes[0].task])]).await;
    let (mut clients, mut seen) = ([rig.connect().await, rig.connect().await], BTreeSet::new());
    for round in 0..500 {
        clients[0].send(get("/", "")).await;
        rig.set_tasks(&[echoes[round % 3].task]);
        clients[1].send(post("Content-Length: 2\r\n", "ab")).await;
        for _ in 0..round % 7 {
            tokio::task::yield_now().await;
        }
        let request_headers = vec![("X-Round".into(), round.to_string())];
        rig.change(|table| {
            table.routes[0].backends[0].tasks = vec![echoes[(round + 1) % 3].task];
            table.routes[0].filters = Filters { request_headers, ..Filters::default() };
        });
        for client in &mut clients {
            seen.insert(client.message().await.unwrap().header("x-task").unwrap().to_owned());
        }
    }
    assert_eq!((seen.len(), echoes.iter().map(Echo::count).sum()), (3, 1_000));
}

#[tokio::test(flavor = "local")]
async fn a_proxy_that_is_replaced_answers_each_kept_connection_once_more() {
    let (_, rig) = Echo::with_rig().await;
    let mut client = rig.connect().await;
    repeat(&mut client, 1, &get("/", "")).await;
    let mut drained = pin!(rig.proxy.drain());
    let last = tokio::select! {
        biased;
        () = &mut drained => panic!("a connection is open"),
        last = client.ask(post("", "")) => last,
    };
    assert_eq!((last.status(), last.header("connection")), (200, Some("close")));
    drop(client);
    drained.await;
}
