//! Which route takes a request, and what the proxy tells about it.

use swarm_ingress::report::CLIENT_LEFT;
use swarm_ingress::rule::{Filters, Match, Path, Rate, Redirect, Rewrite};
use swarm_ingress::table::Route;

use crate::rig::{Echo, Manual, Rig, get, route, until};

#[tokio::test(flavor = "local")]
async fn the_most_specific_route_wins_in_any_order() {
    let echo = Echo::new("web").await;
    let pair = || vec![("a".to_owned(), "1 2".to_owned())];
    let at = |host: &str, path| Match { host: host.into(), path, ..Match::default() };
    let api = || at("a.example.org", Path::Prefix("/api/".into()));
    let cases = [
        (at("", Path::Prefix("/".into())), "GET / b.a.example.org"),
        (at("*.example.org", Path::Exact("/api".into())), "GET /api b.example.org"),
        (at("a.example.org", Path::Prefix("/".into())), "GET /apis a.example.org"),
        (api(), "GET /api?a=3&a=1+2 a.example.org"),
        (Match { query: pair(), ..api() }, "GET /api?b&%61=1+2 a.example.org"),
        (Match { headers: pair(), ..api() }, "GET /api?a=1+2 a.example.org\r\nA: 1 2"),
        (Match { method: Some("put".into()), ..api() }, "PUT /api a.example.org\r\nA: 1 2"),
        (at("A.example.org.", Path::Pattern("/api/v[0-9]".into())), "PUT /API/v1x a.example.org"),
        (at("a.example.org", Path::Exact("/api/v1".into())), "PUT /api/v1 a.example.org"),
        (at("::1", Path::default()), "GET / [0::1]:80"),
    ];
    let routes = Vec::from_iter(cases.iter().map(|(matches, name)| Route {
        name: (*name).to_owned(),
        matches: matches.clone(),
        ..route("/", &[echo.task])
    }));
    let rig = Rig::new(routes).await;
    for _ in 0..2 {
        for (_, name) in &cases {
            let [method, path, host] = Vec::from_iter(name.splitn(3, ' '))[..] else { panic!() };
            rig.ask(format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")).await.echoed();
            assert_eq!(rig.proxy.log().pop().unwrap().1.route.as_deref(), Some(*name));
        }
        rig.change(|table| table.routes.reverse());
    }
}

#[tokio::test(flavor = "local")]
async fn a_host_with_routes_gets_no_general_route_of_another_owner() {
    let echo = Echo::new("web").await;
    let rig = Rig::new([route("/api", &[echo.task]), route("/", &[echo.task])]).await;
    rig.change(|table| table.routes[1].matches.host.clear());
    assert_eq!(rig.get("/login").await.status(), 200);
    rig.change(|table| table.routes[1].owner = "another".into());
    assert_eq!(rig.get("/login").await.status(), 404);
    rig.ask("GET /login HTTP/1.1\r\nHost: other\r\n\r\n").await.echoed();
}

#[tokio::test(flavor = "local")]
async fn the_log_and_the_counters_have_each_request() {
    let (echo, silent) = (Echo::new("web").await, Manual::new().await);
    let rig = Rig::new([route("/a", &[echo.task]), route("/b", &[silent.task])]).await;
    let served = rig.get("/a/é?token=secret").await;
    let refused = rig.get("/c").await;
    let client = rig.begin(get("/b", "")).await;
    let _open = silent.next().await;
    drop(client);
    until(|| rig.proxy.log().len() == 3).await;

    let log = Vec::from_iter(rig.proxy.log().into_iter().map(|(_, entry)| entry));
    let lines = Vec::from_iter(log.iter().map(|entry| (entry.request.as_str(), entry.status)));
    assert_eq!(
        lines,
        [("GET shop/a/\\u{e9}", 200), ("GET shop/c", 404), ("GET shop/b", CLIENT_LEFT)]
    );
    assert_eq!(served.echoed().header("x-request-id").unwrap(), format!("{:016x}", log[0].id));
    assert!(refused.text().contains(&format!("{:016x}", log[1].id)));
    assert_eq!(log[0].task, Some(echo.task.address));

    rig.set_filters(Filters { gzip: true, ..Filters::default() });
    let (route, backend, counters) = rig.proxy.counters().remove(1);
    assert_eq!(
        (route.as_str(), backend.as_str(), counters.statuses),
        ("/a", "web", [0, 1, 0, 0, 0])
    );
    assert_eq!(
        (counters.sent_bytes, counters.durations.iter().sum()),
        (served.body.len() as u64, 1)
    );
}

#[test]
fn a_faulty_route_is_refused_with_its_reason() {
    let check = |change: fn(&mut Route), expect: &str| {
        let mut route = route("/", &[]);
        change(&mut route);
        let error = swarm_ingress::check(&route).unwrap_err().to_string();
        assert!(error.starts_with(expect), "{error}");
    };
    assert_eq!(swarm_ingress::check(&route("/", &[])), Ok(()));
    let mut long = route("/", &[]);
    long.matches.path = Path::Pattern(format!(
        "/({})\\.php(?:$|/)",
        ["index", "core/ajax/update", "ocs/v[12]", "updater/.+"].repeat(3).join("|")
    ));
    assert_eq!(swarm_ingress::check(&long), Ok(()));
    check(|it| it.matches.host = "shop:80".into(), "the host \"shop:80\"");
    check(|it| it.matches.host = "a.*.org".into(), "the host");
    check(|it| it.matches.path = Path::Prefix("api".into()), "the path \"api\"");
    check(|it| it.matches.path = Path::Pattern("/a)|(b".into()), "the pattern");
    check(|it| it.matches.path = Path::Pattern("/my files".into()), "the pattern");
    check(|it| it.matches.path = Path::Pattern("()".repeat(10)), "the pattern");
    check(|it| it.matches.path = Path::Prefix("/%40admin".into()), "the path");
    check(|it| it.matches.query = vec![("a".into(), "b".repeat(9_000))], "the size");
    check(|it| it.filters.request_headers = vec![("a".into(), "b".into()); 25_000], "the size");
    check(|it| it.matches.path = Path::Pattern("(a{99}){99}".into()), "the pattern");
    check(|it| it.filters.rewrite = Some(Rewrite::Prefix("/../a".into())), "the new path");
    check(|it| it.filters.rate = Some(Rate { per_minute: 0, burst: 1 }), "the rate");
    check(|it| it.filters.sticky_cookie = Some("a;b".into()), "the cookie");
    check(
        |it| it.filters.request_headers = vec![("Content-Length".into(), "0".into())],
        "the header",
    );
    check(|it| it.filters.response_headers = vec![("A".into(), "1\r\nB: 2".into())], "the header");
    check(
        |it| it.filters.redirect = Some(Redirect { status: 200, origin: None, path: None }),
        "the status",
    );
    check(|it| it.filters.silence_ms = Some(u64::MAX), "the timeout");
}
