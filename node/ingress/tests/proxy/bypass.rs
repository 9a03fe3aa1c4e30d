//! No spelling of a request gets past a filter.

use swarm_ingress::rule::{Filters, Path, Rewrite};

use crate::rig::{Echo, Rig, get, only, route};
use crate::wire::Wire;

/// `/admin` is closed to the test's address, and all else is open.
async fn guarded() -> (Echo, Rig) {
    let (echo, rig) = Echo::with_rig().await;
    let mut admin = route("/admin", &[echo.task]);
    admin.filters.clients = only([192, 0, 2, 7]);
    rig.change(|table| table.routes.push(admin));
    (echo, rig)
}

#[tokio::test(flavor = "local")]
async fn no_spelling_of_a_path_leaves_its_route() {
    let (echo, rig) = guarded().await;
    for (status, paths) in [
        (
            403,
            &[
                "/admin",
                "//admin/",
                "/./admin",
                "/x/../admin",
                "/%61dmin",
                "/x/%2e%2E/admin/a",
                "/admin#x",
            ][..],
        ),
        (403, &["/../admin", "/admin?/..", "http://shop/admin"]),
        (
            400,
            &[
                "/admin%2Fa",
                "/%2fadmin",
                "/admin%5Ca",
                "/admin\\a",
                "/admin;a/b",
                "/;/admin",
                "/admin%3B",
            ],
        ),
        (
            400,
            &[
                "/x/..%2Fadmin",
                "/x/..;/admin",
                "/x%5C..%5Cadmin",
                "/admin%00",
                "/;x%2Fy/%2Fadmin",
                "/%",
                "*",
            ],
        ),
    ] {
        for path in paths {
            assert_eq!(rig.get(path).await.status(), status, "{path}");
        }
    }
    assert_eq!(echo.count(), 0);
}

#[tokio::test(flavor = "local")]
async fn the_task_gets_the_path_that_was_matched() {
    let (_, rig) = guarded().await;
    for (sent, seen) in [
        ("/admin/../a//%62?c=%2e/../", "/a/b?c=%2e/../"),
        ("/administrator", "/administrator"),
        ("/projects/a%2fb;v=1", "/projects/a%2Fb;v=1"),
        ("http://shop", "/"),
        ("http://shop?a", "/?a"),
    ] {
        assert_eq!(rig.get(sent).await.echoed().line(), format!("GET {seen} HTTP/1.1"));
    }
}

#[tokio::test(flavor = "local")]
async fn no_spelling_of_a_host_leaves_its_routes() {
    let (echo, rig) = guarded().await;
    rig.change(|table| table.routes[0].matches.host.clear());
    for (status, hosts) in [
        (403, ["SHOP", "shop.", "shop:1", "Shop.:80"]),
        (400, ["shop..", "a@shop", "shop:1@a", "sh%6fp"]),
    ] {
        for host in hosts {
            assert_eq!(
                rig.ask(format!("GET /admin HTTP/1.1\r\nHost: {host}\r\n\r\n")).await.status(),
                status,
                "{host}"
            );
        }
    }
    assert_eq!(echo.count(), 0);
}

#[tokio::test(flavor = "local")]
async fn a_rewrite_does_not_leave_its_folder() {
    let (echo, rig) = Echo::with_rig().await;
    rig.change(|table| table.routes[0].matches.path = Path::Pattern("/app(.*)".into()));
    for rewrite in [Rewrite::Whole("/public/$1".into()), Rewrite::Whole("/public/.$1".into())] {
        rig.set_filters(Filters { rewrite: Some(rewrite), ..Filters::default() });
        for path in ["/app./secret", "/app.%2Fsecret", "/app.;/secret"] {
            assert_eq!(rig.get(path).await.status(), 400, "{path}");
        }
    }
    rig.set_filters(Filters {
        rewrite: Some(Rewrite::Whole("$1".repeat(4_000))),
        ..Filters::default()
    });
    assert_eq!(rig.get("/app/long").await.status(), 414);
    assert_eq!(echo.count(), 0);
}

const FORGED: &str = "X-Forwarded-For: 192.0.2.7\r\nX_Forwarded_For: 192.0.2.7\r\nx.real.ip: 192.0.2.7\r\n\
    X-Real-IP: 192.0.2.7\r\nForwarded: for=192.0.2.7\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Host: 192.0.2.7\r\n\
    X-Forwarded-User: 192.0.2.7\r\nX-Original-URL: 192.0.2.7\r\nX-Request-Id: 192.0.2.7\r\n";

#[tokio::test(flavor = "local")]
async fn a_client_cannot_tell_who_it_is() {
    let (_, rig) = guarded().await;
    assert_eq!(rig.ask(get("/admin", FORGED)).await.status(), 403);
    let seen = rig.ask(get("/", FORGED)).await.echoed();
    assert!(!seen.head.contains("192.0.2.7"), "{}", seen.head);
    let told = ["for", "proto", "host", "port"]
        .map(|it| seen.header(&format!("x-forwarded-{it}")).unwrap());
    assert_eq!(
        (told, seen.header("x-real-ip")),
        (["127.0.0.1", "http", "shop", "80"], Some("127.0.0.1"))
    );
}

#[tokio::test(flavor = "local")]
async fn a_trusted_proxy_tells_only_the_client_that_it_has_seen() {
    let (_, rig) = guarded().await;
    rig.change(|table| table.settings.trusted_proxies = only([127, 0, 0, 1]));
    let seen = rig.ask(get("/admin", FORGED)).await.echoed();
    let told = ["x-forwarded-for", "x-real-ip", "x-forwarded-proto"]
        .map(|name| seen.header(name).unwrap());
    assert_eq!(told, ["192.0.2.7, 127.0.0.1", "192.0.2.7", "https"]);
    assert!(!seen.head.contains('_'), "{}", seen.head);

    for list in [
        "192.0.2.7, 198.51.100.1",
        "192.0.2.7\r\nX-Forwarded-For: 198.51.100.1",
        "192.0.2.7, unknown",
    ] {
        assert_eq!(
            rig.ask(get("/admin", &format!("X-Forwarded-For: {list}\r\n"))).await.status(),
            403,
            "{list}"
        );
    }
}

#[tokio::test(flavor = "local")]
async fn only_a_trusted_proxy_speaks_the_proxy_protocol_and_it_has_to() {
    let (_, rig) = guarded().await;
    rig.change(|table| {
        table.settings.trusted_proxies = only([127, 0, 0, 1]);
        table.settings.proxy_protocol = true;
    });
    let text = b"PROXY TCP4 192.0.2.7 192.0.2.1 5000 80\r\n";
    let binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x07\xc0\0\x02\x01\x13\x88\0\x50";
    for header in [&text[..], binary] {
        for cut in [1, 7, header.len() - 1] {
            let mut client = rig.begin(&header[..cut]).await;
            // Another connection's round trip lets the proxy read the first part by itself.
            assert_eq!(rig.begin(get("/", "")).await.rest().await, "");
            let request = get("/admin", "X-Forwarded-For: 198.51.100.1\r\n");
            let seen = client.ask([&header[cut..], request.as_bytes()].concat()).await.echoed();
            assert_eq!(seen.header("x-forwarded-for"), Some("192.0.2.7"));
        }
    }
    let mut stranger = Wire::connect_from([127, 0, 0, 2].into(), rig.http).await;
    assert_eq!(stranger.ask([text, get("/admin", "").as_bytes()].concat()).await.status(), 400);
}

#[tokio::test(flavor = "local")]
async fn a_route_with_a_fault_is_closed_and_the_others_serve() {
    let (_, rig) = guarded().await;
    let faults = rig.try_change(|table| {
        table.routes[1].filters.unsupported = vec!["the middleware auth@file".into()]
    });
    assert_eq!(faults.routes[0].1.to_string(), "the middleware auth@file is not supported");
    let refusal = rig.get("/admin").await;
    assert_eq!((refusal.status(), rig.get("/").await.status()), (503, 200));
    assert!(!refusal.text().contains("auth@file"));

    let faults = rig.try_change(|table| {
        table.routes[1] = route("/admin", &[]);
        table.routes[1].matches.path = Path::Pattern("/admin(?!/public)".into());
    });
    assert_eq!((faults.routes.len(), rig.get("/admin").await.status()), (1, 503));
    rig.try_change(|table| table.routes[0] = route("/admin/a/longer/path/than/the/pattern", &[]));
    assert!(rig.get("/admin/a/longer/path/than/the/pattern").await.text().contains("a fault"));
}
