//! A fake node for tests of whole command lines: its socket returns prepared responses and records the requests.
//!
//! Each connection carries one request, because the client opens a new connection for each request.

use std::sync::{Arc, Mutex, PoisonError};

use serde_json::{Value, json};
use swarm_model::fuzz::sample;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_net::task::TaskGroup;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};

use crate::args::Cli;
use crate::client::{Client, Endpoint};
use crate::exit::Failure;

/// A node that consists only of its socket.
pub(super) struct FakeNode {
    host: String,
    asked: Arc<Mutex<Vec<String>>>,
    tasks: TaskGroup,
    _dir: tempfile::TempDir,
}

impl FakeNode {
    /// Starts a fake node that calls `answer` with the method and target of each request, like `GET /v1/info`. A
    /// returned value that has a `Code` but no `State` is sent as an error. For a request to `/progress`, an array
    /// is sent as one line for each item. If the value has a field `Swarm-Stale`, the field is removed and the
    /// response gets the header `Swarm-Stale: true`.
    pub(super) fn new(answer: impl Fn(&str) -> Value + Send + 'static) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let endpoint = Endpoint::of_data_dir(dir.path());
        let listener = UnixListener::bind(endpoint.socket()).expect("a fresh directory");
        let (asked, tasks) = (Arc::<Mutex<Vec<String>>>::default(), TaskGroup::new());
        let log = asked.clone();
        tasks.spawn("fake node", async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let request = read(&mut stream).await;
                let mut answer = answer(&request);
                let stale = answer.as_object_mut().and_then(|fields| fields.remove("Swarm-Stale"));
                let stale = if stale.is_some() { "Swarm-Stale: true\r\n" } else { "" };
                let is_error = answer.get("Code").is_some() && answer.get("State").is_none();
                let status = if is_error { "409 Conflict" } else { "200 OK" };
                let body = match &answer {
                    Value::Array(lines) if request.contains("/progress") => {
                        lines.iter().map(|line| format!("{line}\n")).collect()
                    }
                    one => one.to_string(),
                };
                log.lock().unwrap_or_else(PoisonError::into_inner).push(request);
                let length = body.len();
                let head = format!("HTTP/1.1 {status}\r\n{stale}Content-Length: {length}\r\n\r\n");
                let whole = head + &body;
                stream.write_all(whole.as_bytes()).await.expect("the client reads");
            }
        });
        Self { host: endpoint.to_string(), asked, tasks, _dir: dir }
    }

    /// A client of the fake node.
    pub(super) fn client(&self) -> Client {
        Client::new(Endpoint::parse(&self.host).expect("a socket"))
    }

    /// Runs `swarm` with the arguments in `line` against the fake node.
    pub(super) async fn run(&self, line: &str) -> Result<(), Failure> {
        let words = ["swarm", "--host", &self.host].into_iter().chain(line.split(' '));
        let cli = <Cli as clap::Parser>::try_parse_from(words).expect(line);
        super::dispatch(&cli.global, cli.command).await
    }

    /// The requests other than GET since the last call.
    pub(super) fn changes(&self) -> Vec<String> {
        let asked = std::mem::take(&mut *self.asked.lock().unwrap_or_else(PoisonError::into_inner));
        asked.into_iter().filter(|request| !request.starts_with("GET ")).collect()
    }
}

impl Drop for FakeNode {
    fn drop(&mut self) {
        self.tasks.token().cancel();
    }
}

/// Reads a request and returns its method and target.
async fn read(stream: &mut UnixStream) -> String {
    let (mut bytes, mut part) = (Vec::new(), vec![0; 1 << 18]);
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let head_lines = head.to_lowercase();
            let field = |name: &str| head_lines.lines().find_map(|line| line.strip_prefix(name));
            let length = field("content-length: ");
            let length: usize = length.map_or(0, |length| length.parse().expect("a number"));
            let is_chunked = field("transfer-encoding: chunked").is_some();
            if body.len() >= length && (!is_chunked || body.ends_with("0\r\n\r\n")) {
                return head.split(" HTTP/").next().unwrap_or_default().to_owned();
            }
        }
        let count = stream.read(&mut part).await.expect("the client writes");
        assert!(count > 0, "the client closed the connection in the middle of a request");
        bytes.extend_from_slice(&part[..count]);
    }
}

/// The JSON entry of the node that answers the requests. It is a worker.
pub(super) fn node() -> Value {
    let node = sample::node(NodeId::from_raw(1), Role::Worker);
    let mut node = serde_json::to_value(node).expect("is json");
    let own = json!({"ManagerStatus": null, "Voter": false, "Self": true});
    let own = own.as_object().expect("is an object").clone();
    node.as_object_mut().expect("a node has fields").extend(own);
    node
}

/// The service `web` with 0 replicas. Its update has the id 7 and the given kind, phase and reason.
pub(super) fn service(kind: &str, phase: &str, reason: &str) -> Value {
    let template = json!({"Runtime": {"Process": {"Command": ["x"]}}});
    let at = "2026-01-01T00:00:00Z";
    json!({
        "ID": "0".repeat(25), "Meta": {"Version": 9, "CreatedAt": at, "UpdatedAt": at},
        "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": template},
        "PreviousSpec": null, "TemplateVersion": 1, "Template": template, "Removing": false,
        "Update": {
            "ID": 7, "Kind": kind, "Phase": phase, "From": 1, "To": 7, "StartedAt": at,
            "EndedAt": null, "Reason": reason
        },
        "ServiceStatus": {"RunningTasks": 3, "DesiredTasks": 3, "UpdatedTasks": 1}
    })
}

/// The task of `web` in this slot. It uses the service's current template.
pub(super) fn task(slot: u32, state: &str) -> Value {
    let at = "2026-01-01T00:00:00Z";
    json!({
        "ID": format!("{slot:025}"), "Meta": {"Version": 9, "CreatedAt": at, "UpdatedAt": at},
        "ServiceID": "0".repeat(25), "Slot": {"Replica": slot}, "NodeID": null, "TemplateVersion": 1,
        "Template": {"Runtime": {"Process": {"Command": ["x"]}}}, "Desired": "Running",
        "Status": {
            "State": state, "Since": at, "Message": "", "Error": "", "PID": null, "Exit": null
        },
        "NotBefore": null, "Restart": {"Streak": 0, "Attempts": 0, "WindowStart": null},
        "Name": format!("web.{slot}"), "ServiceName": "web", "NodeHostname": "", "Current": true
    })
}

/// The response to a change that was committed at `revision`.
pub(super) fn written(revision: u64) -> Value {
    json!({"ID": "0".repeat(25), "Version": 7, "Revision": revision, "Warnings": []})
}

/// A line of the stream about the progress of a service.
pub(super) fn progress(state: &str, code: &str, message: &str, reasons: &[&str]) -> Value {
    let reason =
        |text: &&str| json!({"Code": "failed", "TaskID": null, "Message": text, "LastLine": null});
    json!({
        "State": state, "Code": code, "Message": message, "ReadyTasks": 1, "DesiredTasks": 3,
        "Reasons": reasons.iter().map(reason).collect::<Vec<_>>(), "Downloads": [], "NextAt": null
    })
}
