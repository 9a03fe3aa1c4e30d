//! Sends the requests of one file to one server, and checks the file's expectations.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::de::IgnoredAny;
use serde_json::Value;
use swarm_chaos::real::wait_until;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::script::{self, Request, at, fill, first_word};
use crate::support::SOON;

/// How long a watch is read after its last expected event, to notice further events.
const SILENCE: Duration = Duration::from_millis(200);
/// The time for `soon`. Kubernetes' garbage collector looks for new kinds every 30 seconds.
const SETTLES: Duration = Duration::from_secs(45);
const OPENING: &str = "
namespace 201 POST /api/v1/namespaces {apiVersion: v1, kind: Namespace, metadata: {name: NAME}}
account 200 GET serviceaccounts/default
  soon
authority 200 GET configmaps/kube-root-ca.crt
  soon";

struct Answer {
    status: u16,
    head: String,
    body: Value,
}

pub(super) struct Session {
    socket: PathBuf,
    namespace: String,
    /// The bodies of the answers so far, by the names of their requests.
    earlier: BTreeMap<String, Value>,
    /// The time for an expected state or event. It is short after a failure, which often causes further ones.
    patience: Duration,
}

fn method_and_header(verb: &str) -> (&str, &'static str) {
    match verb {
        "TABLE" => ("GET", "Accept: application/json;as=Table;v=v1;g=meta.k8s.io"),
        "GET" | "WATCH" => ("GET", "Accept: application/json"),
        "MERGE" => ("PATCH", "Content-Type: application/merge-patch+json"),
        "STRATEGIC" => ("PATCH", "Content-Type: application/strategic-merge-patch+json"),
        "JSONPATCH" => ("PATCH", "Content-Type: application/json-patch+json"),
        "APPLY" => ("PATCH", "Content-Type: application/apply-patch+yaml"),
        method => (method, "Content-Type: application/json"),
    }
}

impl Session {
    /// Creates the namespace, and waits for its default objects.
    pub(super) async fn open(socket: PathBuf, namespace: &str) -> Result<Self> {
        let opening = script::parse(&OPENING.replace("NAME", namespace))?;
        let namespace = namespace.to_owned();
        let mut session = Self { socket, namespace, earlier: BTreeMap::new(), patience: SOON / 6 };
        for request in opening {
            // `basics.txt` checks these objects.
            session.ask(&request).await.ok();
        }
        Ok(Self { patience: SETTLES, ..session })
    }

    /// Returns the body of the answer, or the expectation that the answer does not meet.
    pub(super) async fn ask(&mut self, request: &Request) -> Result<Value> {
        let mut last = self.attempt(request).await;
        if last.is_err() && request.line("soon").is_some() {
            let waiting = wait_until(&request.name, self.patience, async || {
                last = self.attempt(request).await;
                last.is_ok().then_some(())
            });
            waiting.await.ok();
        }
        last.inspect_err(|_| self.patience = SOON / 6)
    }

    async fn attempt(&mut self, request: &Request) -> Result<Value> {
        let answer = timeout(SETTLES + SOON, self.send(request)).await.context("no answer")??;
        let Answer { status, head, body } = answer;
        self.earlier.insert(request.name.clone(), body.clone());
        let message = body["message"].as_str().or(body.as_str()).unwrap_or_default();
        ensure!(status == request.status, "status {status}, not {}: {message}", request.status);
        if let Some(wanted) = request.line("events") {
            let found = at(&body, "/*/type");
            let is_right = found == wanted.split_whitespace().collect::<Value>();
            ensure!(is_right, "the events are {found}, not {wanted}");
        }
        for (pointer, text) in request.lines("has").map(first_word) {
            let (found, text) = (at(&body, pointer), fill(text, &self.earlier));
            let is_right = found == text || found == script::value(&text)?;
            ensure!(is_right, "{pointer} is {found}, not {text}");
        }
        for text in request.lines("says") {
            ensure!(message.contains(text), "`{text}` is not in: {message}");
        }
        let warnings = head.lines().filter(|it| it.to_lowercase().starts_with("warning:"));
        let warnings = warnings.collect::<String>();
        for text in request.lines("warns") {
            let is_there = warnings.replace('\\', "").contains(&text.replace('\\', ""));
            ensure!(is_there, "`{text}` is not in the warnings: {warnings}");
        }
        Ok(body)
    }

    fn path(&self, request: &Request) -> String {
        let mut target = fill(&request.target, &self.earlier);
        if request.verb == "WATCH" {
            target += if target.contains('?') { "&watch=1" } else { "?watch=1" };
        }
        match target.split_once(':') {
            _ if target.starts_with('/') => target,
            Some((group, rest)) if group.contains("/v") && !group.contains('?') => {
                format!("/apis/{group}/namespaces/{}/{rest}", self.namespace)
            }
            _ => format!("/api/v1/namespaces/{}/{target}", self.namespace),
        }
    }

    /// The request in HTTP/1.0, whose answer has no chunks and ends with the connection.
    fn message(&self, request: &Request) -> String {
        let mut body = fill(request.body.trim(), &self.earlier);
        // JSON and malformed text are sent as they are.
        if !body.is_empty() && serde_json::from_str::<IgnoredAny>(&body).is_err() {
            body = script::value(&body).map_or(body, |it| it.to_string());
        }
        let (method, header) = method_and_header(&request.verb);
        let headers = ["Host: localhost", "User-Agent: comparison", header].into_iter();
        let headers: BTreeMap<_, _> =
            headers.chain(request.lines("header")).map(first_word).collect();
        let mut head = format!("{method} {} HTTP/1.0\r\n", self.path(request));
        for (name, value) in headers {
            head.extend([name, " ", &fill(value, &self.earlier), "\r\n"]);
        }
        format!("{head}Content-Length: {}\r\n\r\n{body}", body.len())
    }

    async fn send(&self, request: &Request) -> Result<Answer> {
        let mut socket = BufReader::new(UnixStream::connect(&self.socket).await?);
        // A server may answer a large request, and close the connection before it has read the body.
        socket.write_all(self.message(request).as_bytes()).await.ok();
        let mut head = String::new();
        while socket.read_line(&mut head).await? > 2 {}
        let status = head.split(' ').nth(1).context("no answer")?.parse()?;
        if request.verb != "WATCH" || status != 200 {
            let mut bytes = Vec::new();
            socket.read_to_end(&mut bytes).await.ok();
            let body = serde_json::from_slice(&bytes);
            let body = body.unwrap_or_else(|_no_json| String::from_utf8_lossy(&bytes).into());
            return Ok(Answer { status, head, body });
        }
        let expected = request.line("events").unwrap_or_default().split_whitespace().count();
        let (mut lines, mut events) = (socket.lines(), Vec::<Value>::new());
        loop {
            let patience = if events.len() < expected { self.patience } else { SILENCE };
            let Ok(Ok(Some(line))) = timeout(patience, lines.next_line()).await else {
                return Ok(Answer { status, head, body: events.into() });
            };
            events.push(serde_json::from_str(&line)?);
        }
    }
}
