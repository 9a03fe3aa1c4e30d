//! Tests of [`Client`] against a socket that drops connections and refuses requests.

use std::path::Path;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};

use super::*;

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\ntrue";
const STOPPING: &str =
    "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n";
const CONFLICT: &str = r#"{"Message":"changed","Code":"name_taken"}"#;

/// Reads one request with a JSON body, and returns the whole request in lower case.
async fn head(stream: &mut UnixStream) -> String {
    let mut bytes = Vec::new();
    let mut part = [0; 1024];
    while !bytes.ends_with(b"}") {
        let length = stream.read(&mut part).await.expect("the client writes");
        bytes.extend_from_slice(&part[..length]);
    }
    String::from_utf8_lossy(&bytes).to_lowercase()
}

fn key(head: &str) -> &str {
    head.lines().find(|line| line.starts_with("idempotency-key")).expect("has an idempotency key")
}

fn client(dir: &Path) -> (Client, UnixListener) {
    let endpoint = Endpoint::of_data_dir(dir);
    let listener = UnixListener::bind(endpoint.socket()).expect("a fresh directory");
    (Client::new(endpoint), listener)
}

#[tokio::test]
async fn a_change_is_retried_with_the_same_key_after_a_lost_connection() {
    let dir = tempfile::tempdir().expect("a directory");
    let (client, listener) = client(dir.path());
    let server = async {
        let (mut first, _) = listener.accept().await.expect("a client");
        let asked = head(&mut first).await;
        drop(first);
        let (mut second, _) = listener.accept().await.expect("the client reconnects");
        let again = head(&mut second).await;
        second.write_all(OK.as_bytes()).await.expect("the client reads");
        (asked, again)
    };
    let body = json!({});
    let asking = client.post::<_, Value>("/v1/services/create", &[], &body);
    let (answer, (asked, again)) = tokio::join!(asking, server);
    assert_eq!(answer, Ok(json!(true)));
    assert_eq!(key(&asked), key(&again));
}

#[tokio::test]
async fn a_refused_change_is_not_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    let (client, listener) = client(dir.path());
    let server = async {
        let (mut stream, _) = listener.accept().await.expect("a client");
        head(&mut stream).await;
        let length = CONFLICT.len();
        let answer = format!("HTTP/1.1 409 Conflict\r\nContent-Length: {length}\r\n\r\n{CONFLICT}");
        stream.write_all(answer.as_bytes()).await.expect("the client reads");
    };
    let body = json!({});
    let asking = client.post::<_, Value>("/v1/services/create", &[], &body);
    let (answer, ()) = tokio::join!(asking, server);
    assert_eq!(answer, Err(Failure::new(Exit::Conflict, "changed")));
}

#[tokio::test]
async fn a_node_without_a_daemon_is_not_reported_as_missing() {
    let dir = tempfile::tempdir().expect("a directory");
    let client = Client::new(Endpoint::of_data_dir(dir.path()));
    let superseded = r#"{"Reason": "a copy runs", "Step": "Superseded"}"#;
    for (file, text, expect) in [
        ("node.json", "{}", "swarm start --data-dir"),
        ("quarantine.json", superseded, "another process runs as this node"),
    ] {
        std::fs::write(dir.path().join(file), text).expect("written");
        let failure = client.get::<Value>("/v1/info", &[]).await.expect_err("there is no socket");
        assert_eq!(failure.exit, Exit::Unreachable);
        assert!(failure.message.contains(expect), "{failure}");
    }
}

#[tokio::test]
async fn a_missing_node_is_reported_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let client = Client::new(Endpoint::of_data_dir(dir.path()));
    let failure = client.get::<Value>("/v1/info", &[]).await.expect_err("there is no socket");
    assert_eq!(failure.exit, Exit::Unreachable);
    assert!(failure.message.contains("swarm init"), "{failure}");
    let (_, listener) = self::client(dir.path());
    drop(listener);
    let failure = client.get::<Value>("/v1/info", &[]).await.expect_err("nothing listens");
    assert!(failure.message.contains("swarm start --data-dir"), "{failure}");
}

#[tokio::test]
async fn a_request_is_not_retried_if_the_node_ends_before_it_answers() {
    let dir = tempfile::tempdir().expect("a directory");
    let (client, listener) = client(dir.path());
    let server = async {
        let (mut stream, _) = listener.accept().await.expect("a client");
        head(&mut stream).await;
        std::fs::remove_file(Endpoint::of_data_dir(dir.path()).socket())
            .expect("the socket exists");
        drop((stream, listener));
    };
    let (began, body) = (Instant::now(), json!({}));
    let deadline = Duration::from_secs(900);
    let asking = client.post_within::<_, Value>("/v1/leave", &[], &body, deadline);
    let (answer, ()) = tokio::join!(asking, server);
    let failure = answer.expect_err("the daemon has exited");
    assert_eq!(failure.exit, Exit::Unreachable);
    assert!(failure.message.contains("ended before it answered"), "{failure}");
    assert!(began.elapsed() < Duration::from_secs(10), "after {:?}", began.elapsed());
}

#[tokio::test]
async fn a_change_that_a_stopping_daemon_did_not_answer_is_retried_after_its_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (client, listener) = client(dir.path());
    let socket = Endpoint::of_data_dir(dir.path()).socket().to_owned();
    let server = async {
        let (mut first, _) = listener.accept().await.expect("a client");
        let asked = head(&mut first).await;
        std::fs::remove_file(&socket).expect("the socket exists");
        first.write_all(STOPPING.as_bytes()).await.expect("the client reads");
        drop((first, listener));
        // Wait long enough that at least one retry finds no listener.
        sleep(RETRY_PAUSE * 3).await;
        let listener = UnixListener::bind(&socket).expect("the name is free");
        let (mut second, _) = listener.accept().await.expect("the client reconnects");
        let again = head(&mut second).await;
        second.write_all(OK.as_bytes()).await.expect("the client reads");
        (asked, again)
    };
    let body = json!({});
    let asking = client.post::<_, Value>("/v1/services/create", &[], &body);
    let (answer, (asked, again)) = tokio::join!(asking, server);
    assert_eq!(answer, Ok(json!(true)));
    assert_eq!(key(&asked), key(&again));
}
