//! Basic authentication, and a service that decides about requests.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_ingress::rule::{BasicAuth, Filters, ForwardAuth};

use crate::rig::{Echo, Manual, Rig, backend, get, jump, post, until};
use crate::wire::Wire;

/// The password of all users. `htpasswd` has made the hashes, and `openssl passwd` that of `md5`.
const PASSWORD: &str = "a pass:word of 27 letters é";
const USERS: &str = "\
bcrypt:$2y$04$C/aLyp.G3WJ2iQg0afJSJuw9r3eIOsE8EaZREmZcq.Jwfg3mx/CzW
apr1:$apr1$NMzntK1c$gtnGXwswn.c/4Nk0Qlg5a/
sha1:{SHA}fOPTsDrsdmvTtdvfu6ztGhDKYH4=
sha256:$5$m9K.Fl5LEEjD0Pot$wwgN9dqAob5mWiP6ewTJyJeBiQruaIJfzMowqU2iSZ5
sha512:$6$rounds=1000$PWKboe2R9qKwNcQa$TmKixjF.veivL73EF5VCvHLyWZZP.5kz.dDvZFeUHdJWkzM140F.GJVvdRoHaz/px.HlLLokVbkdCFFRzVfug1
md5:$1$cgbySXSj$1EbrLlnzmL3XISBgZBo.W1
";

fn with_users(users: &str) -> Filters {
    let basic_auth = Some(BasicAuth { realm: "the \"shop\"".into(), users: users.into() });
    Filters { basic_auth, ..Filters::default() }
}

fn login(user: &str, password: &str) -> String {
    format!("Authorization: basic {}\r\n", STANDARD.encode(format!("{user}:{password}")))
}

#[tokio::test(flavor = "local")]
async fn every_hash_of_htpasswd_admits_only_its_password() {
    let (echo, rig) = Echo::with_rig().await;
    rig.set_filters(with_users(USERS));
    for user in ["bcrypt", "apr1", "sha1", "sha256", "sha512", "md5"] {
        for (password, status) in [(PASSWORD, 200), ("wrong", 401), ("", 401), (PASSWORD, 200)] {
            assert_eq!(rig.ask(get("/", &login(user, password))).await.status(), status, "{user}");
        }
    }
    let two = login("bcrypt", PASSWORD) + &login("admin", "");
    for headers in ["", "Authorization: Basic !\r\n", &login("nobody", PASSWORD), &two] {
        let refusal = rig.ask(get("/", headers)).await;
        let challenge = r#"Basic realm="the \"shop\"", charset="UTF-8""#;
        assert_eq!((refusal.status(), refusal.header("www-authenticate")), (401, Some(challenge)));
    }
    assert_eq!(echo.count(), 12);

    rig.set_filters(with_users(&USERS.replace("bcrypt:", "#")));
    assert_eq!(rig.ask(get("/", &login("bcrypt", PASSWORD))).await.status(), 401);
}

#[tokio::test(flavor = "local")]
async fn an_unsafe_or_too_costly_hash_closes_the_route() {
    let (_, rig) = Echo::with_rig().await;
    let salty = format!("a:$apr1${}${}", "s".repeat(9), "x".repeat(22));
    let costly = format!("a:$2y$31${}", "x".repeat(53));
    for users in [
        "",
        "a:secret",
        "a:rqXexS6ZhobKA",
        &costly,
        &salty,
        "a:$5$$",
        "a:$6$rounds=999999999$secret$x",
    ] {
        let faults = rig.try_change(|table| table.routes[0].filters = with_users(users));
        assert!(!faults.routes[0].1.to_string().contains("secret"));
        assert_eq!(rig.ask(get("/", &login("a", "secret"))).await.status(), 503, "{users}");
    }
}

#[tokio::test(flavor = "local")]
async fn the_guesses_of_one_client_do_not_keep_another_from_logging_in() {
    let (_, rig) = Echo::with_rig().await;
    rig.set_filters(with_users(USERS));
    let (mut guessers, mut user) =
        (Vec::new(), Wire::connect_from([127, 0, 0, 2].into(), rig.http).await);
    for _ in 0..140 {
        guessers.push(rig.connect().await);
    }
    user.ask(get("/", "")).await;
    for guesser in &mut guessers {
        guesser.send(get("/", &login("bcrypt", "wrong"))).await;
    }
    user.ask(get("/", &login("bcrypt", PASSWORD))).await.echoed();
}

async fn with_authoriser() -> (Echo, Manual, Rig) {
    let ((echo, rig), authoriser) = (Echo::with_rig().await, Manual::new().await);
    rig.change(|table| {
        let headers = vec!["Remote-User".into(), "Remote-Groups".into()];
        table.routes[0].filters.forward_auth =
            Some(ForwardAuth { path: "/verify?a".into(), headers });
        table.routes[0].authoriser = Some(backend("auth", &[authoriser.task]));
    });
    (echo, authoriser, rig)
}

#[tokio::test(flavor = "local")]
async fn only_the_authoriser_says_who_the_user_is() {
    let (_, authoriser, rig) = with_authoriser().await;
    let forged = "Remote-User: forged\r\nRemote_Groups: forged\r\nX-Original-URL: forged\r\n";
    let mut client =
        rig.begin(post(&format!("{forged}Cookie: id=1\r\nContent-Length: 4\r\n"), "body")).await;
    let (mut wire, question) = authoriser.next().await;
    assert_eq!(question.line(), "GET /verify?a HTTP/1.1");
    let told =
        ["cookie", "x-forwarded-method", "x-forwarded-uri", "x-original-url", "content-length"];
    assert_eq!(
        told.map(|name| question.header(name)),
        [Some("id=1"), Some("POST"), Some("/"), Some("http://shop/"), None]
    );
    assert!(!question.head.contains("forged"), "{}", question.head);

    wire.send("HTTP/1.1 204 No Content\r\nRemote-User: alice\r\nX-Other: 1\r\n\r\n").await;
    let seen = client.message().await.unwrap().echoed();
    assert_eq!(
        (seen.header("remote-user"), seen.header("x-other"), seen.text()),
        (Some("alice"), None, "body")
    );
    assert!(!seen.head.to_lowercase().contains("groups"), "{}", seen.head);
}

#[tokio::test(flavor = "local")]
async fn without_the_authorisers_consent_no_request_passes() {
    let (echo, authoriser, rig) = with_authoriser().await;
    let mut client = rig.begin(get("/", "")).await;
    let refusal = "HTTP/1.1 302 Found\r\nLocation: /login\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno";
    authoriser.next().await.0.send(refusal).await;
    let response = client.message().await.unwrap();
    assert_eq!(
        (response.status(), response.header("location"), response.text()),
        (302, Some("/login"), "no")
    );

    client.send(get("/", "")).await;
    let _silent = authoriser.next().await;
    jump(60).await;
    assert_eq!(client.message().await.unwrap().status(), 504);

    rig.change(|table| {
        table.routes[0].authoriser = None;
        table.settings.timeouts.hold_ms = 1;
    });
    assert_eq!(rig.get("/").await.status(), 503);
    until(|| rig.proxy.log().len() == 3).await;
    assert_eq!(echo.count(), 0);
}
