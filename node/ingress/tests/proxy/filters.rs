//! What each filter does to a request and its response.

use std::io::Read as _;

use swarm_ingress::rule::{Cors, Filters, Path, Rate, Redirect, Rewrite};

use crate::rig::{Echo, Manual, OK, get, jump, post};
use crate::wire::Wire;

fn pairs(list: &[(&str, &str)]) -> Vec<(String, String)> {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[tokio::test(flavor = "local")]
async fn paths_are_rewritten_as_in_gateway_api_and_ingress_nginx() {
    let (_, rig) = Echo::with_rig().await;
    let (prefix, pattern) =
        (|it: &str| Path::Prefix(it.into()), |it: &str| Path::Pattern(it.into()));
    let (replace, whole) =
        (|it: &str| Rewrite::Prefix(it.into()), |it: &str| Rewrite::Whole(it.into()));
    for (path, rewrite, sent, seen) in [
        (prefix("/foo"), replace("/xyz"), "/foo/bar?a", "/xyz/bar?a"),
        (prefix("/foo/"), replace("/xyz/"), "/foo/bar", "/xyz/bar"),
        (prefix("/foo"), replace("/xyz"), "/foo/", "/xyz/"),
        (prefix("/foo"), replace("/xyz"), "/foo", "/xyz"),
        (prefix("/foo"), replace("/"), "/foo", "/"),
        (prefix("/"), replace("/xyz"), "/bar", "/xyz/bar"),
        (prefix("/foo"), whole("/"), "/foo/bar?a", "/?a"),
        (pattern("/foo(/|$)(.*)"), whole("/$2"), "/Foo/a%2Fb/", "/a%2Fb/"),
        (pattern("/foo(/|$)(.*)"), whole("/$2$7"), "/foo", "/"),
    ] {
        rig.change(|table| table.routes[0].matches.path = path);
        rig.set_filters(Filters { rewrite: Some(rewrite), ..Filters::default() });
        assert_eq!(rig.get(sent).await.echoed().line(), format!("GET {seen} HTTP/1.1"));
    }
}

#[tokio::test(flavor = "local")]
async fn a_redirect_keeps_what_it_does_not_name_and_leads_to_no_other_host() {
    let (echo, rig) = Echo::with_rig().await;
    rig.change(|table| table.routes[0].matches.path = Path::Pattern("/old(.*)".into()));
    for (origin, path, sent, location) in [
        (Some("https://www.example.org"), None, "/old/a?b", "https://www.example.org/old/a?b"),
        (None, Some("/$1"), "/old/evil.example", "/evil.example"),
        (None, Some("/$1"), "/old\\evil.example", "/%5Cevil.example"),
    ] {
        let (origin, path) = (origin.map(Into::into), path.map(|it| Rewrite::Whole(it.into())));
        rig.set_filters(Filters {
            redirect: Some(Redirect { status: 301, origin, path }),
            ..Filters::default()
        });
        let response = rig.get(sent).await;
        assert_eq!((response.status(), response.header("location")), (301, Some(location)));
    }
    assert_eq!(echo.count(), 0);
}

#[tokio::test(flavor = "local")]
async fn headers_are_set_and_removed_in_every_spelling() {
    let (_, rig) = Echo::with_rig().await;
    rig.set_filters(Filters {
        request_headers: pairs(&[("X-Role", "guest"), ("X-Debug", ""), ("Host", "inside:8080")]),
        response_headers: pairs(&[("X-Task", ""), ("X-Frame-Options", "DENY")]),
        ..Filters::default()
    });
    let response = rig.ask(get("/", "X-Role: admin\r\nX_Role: admin\r\nX-Debug: admin\r\n")).await;
    let seen = response.echoed();
    assert_eq!((seen.header("x-role"), seen.header("host")), (Some("guest"), Some("inside:8080")));
    assert!(!seen.head.contains("admin"), "{}", seen.head);
    assert_eq!(
        (response.header("x-task"), response.header("x-frame-options")),
        (None, Some("DENY"))
    );
}

#[tokio::test(flavor = "local")]
async fn only_named_origins_get_credentials() {
    let (echo, rig) = Echo::with_rig().await;
    let share = |origins: &[&str]| {
        let origins = origins.iter().map(|origin| (*origin).to_owned()).collect();
        let cors =
            Cors { origins, methods: vec!["PUT".into()], credentials: true, ..Cors::default() };
        rig.set_filters(Filters { cors: Some(cors), ..Filters::default() });
    };
    let check = async |origin: &str, expect: [Option<&str>; 2]| {
        let response = rig.ask(get("/", &format!("Origin: {origin}\r\n"))).await;
        let found = ["origin", "credentials"]
            .map(|it| response.header(&format!("access-control-allow-{it}")));
        assert_eq!((found, response.header("vary")), (expect, Some("Origin")));
    };
    share(&["https://app"]);
    let asked = "OPTIONS / HTTP/1.1\r\nHost: shop\r\nOrigin: https://app\r\nAccess-Control-Request-Method: PUT\r\n\r\n";
    let preflight = rig.ask(asked).await;
    assert_eq!(
        (preflight.status(), preflight.header("access-control-allow-methods"), echo.count()),
        (204, Some("PUT"), 0)
    );
    check("https://app", [Some("https://app"), Some("true")]).await;
    check("https://app.evil", [None, None]).await;
    share(&["*"]);
    check("https://app.evil", [Some("*"), None]).await;
}

#[tokio::test(flavor = "local")]
async fn a_body_above_the_limit_is_refused_and_never_complete() {
    let (echo, rig) = Echo::with_rig().await;
    rig.set_filters(Filters { body_bytes: Some(5), ..Filters::default() });
    assert_eq!(
        rig.ask(post("Content-Length: 6\r\nExpect: 100-continue\r\n", "")).await.status(),
        413
    );
    assert_eq!(
        rig.ask(post("Transfer-Encoding: chunked\r\n", "3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n"))
            .await
            .status(),
        413
    );
    // A client that reads only after it has sent everything still gets the answer.
    assert_eq!(
        rig.ask(post("Content-Length: 8000000\r\n", &"x".repeat(8_000_000))).await.status(),
        413
    );
    assert_eq!(echo.count(), 0);
    assert_eq!(rig.ask(post("Content-Length: 5\r\n", "abcde")).await.echoed().text(), "abcde");
}

#[tokio::test(flavor = "local")]
async fn each_client_has_its_own_rate_also_across_tables() {
    let (echo, rig) = Echo::with_rig().await;
    rig.set_filters(Filters { rate: Some(Rate { per_minute: 1, burst: 2 }), ..Filters::default() });
    let mut statuses = Vec::new();
    for _ in 0..3 {
        statuses.push(rig.get("/").await.status());
        rig.set_tasks(&[echo.task]);
    }
    statuses.push(
        Wire::connect_from([127, 0, 0, 2].into(), rig.http).await.ask(get("/", "")).await.status(),
    );
    jump(60).await;
    statuses.extend([rig.get("/").await.status(), rig.get("/").await.status()]);
    assert_eq!(statuses, [200, 200, 429, 200, 200, 429]);
}

#[tokio::test(flavor = "local")]
async fn a_request_keeps_its_place_until_its_response_has_ended() {
    let (task, rig) = Manual::with_rig().await;
    rig.set_filters(Filters { open_requests: Some(1), ..Filters::default() });
    let mut client = rig.begin(get("/", "")).await;
    let (mut wire, _) = task.next().await;
    wire.send(&OK[..OK.len() - 1]).await;
    client.head().await.unwrap();
    assert_eq!(rig.get("/").await.status(), 429);

    wire.send("k").await;
    client.until("ok").await.unwrap();
    client.send(get("/again", "")).await;
    assert_eq!(wire.head().await.unwrap().line(), "GET /again HTTP/1.1");
}

#[tokio::test(flavor = "local")]
async fn text_is_compressed_for_clients_that_accept_it() {
    let (_, rig) = Echo::with_rig().await;
    rig.set_filters(Filters { gzip: true, ..Filters::default() });
    let text = "a line of text\n".repeat(20_000);
    let ask = async |accepted: &str, text: &str| {
        rig.ask(post(
            &format!("Accept-Encoding: {accepted}\r\nContent-Length: {}\r\n", text.len()),
            text,
        ))
        .await
    };
    let (response, mut unpacked) = (ask("br, gzip;q=0.5", &text).await, String::new());
    flate2::read::GzDecoder::new(&response.body[..]).read_to_string(&mut unpacked).unwrap();
    assert!(unpacked.ends_with(&text) && response.body.len() < text.len() / 10);
    assert_eq!(
        (response.header("content-encoding"), response.header("vary")),
        (Some("gzip"), Some("Accept-Encoding"))
    );
    for (accepted, text) in [("gzip;q=0", text.as_str()), ("br", &text), ("gzip", "short")] {
        assert_eq!(ask(accepted, text).await.echoed().text(), text);
    }
}
