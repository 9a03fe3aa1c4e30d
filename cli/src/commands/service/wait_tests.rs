//! Tests of how commands wait for a service. Each test runs whole command lines against a fake node, which sends
//! prepared progress reports.

use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use super::*;
use crate::commands::fake_node::{FakeNode, progress, service, written};
use crate::output;

const UPDATE: &str = "service update --force --timeout 5s web";

/// Runs `command` against a node that sends `lines` as its progress reports. Returns the command's result and the
/// messages that it printed.
async fn watched(command: &str, lines: Vec<Value>) -> (Result<(), Failure>, Vec<String>) {
    let node = FakeNode::new(move |request| match request {
        _ if request.contains("/progress?") => json!(lines),
        _ if request.starts_with("POST ") => written(11),
        _ => service("Update", "Completed", ""),
    });
    output::notes::take();
    let ended = node.run(command).await;
    (ended, output::notes::take())
}

#[tokio::test]
async fn each_reason_is_printed_once_until_the_service_runs() {
    let waits = progress("starting", "", "1 of 3 tasks of web run", &["web.2: no node"]);
    let fails =
        progress("starting", "", "2 of 3 tasks of web run", &["web.2: no node", "web.3: x"]);
    let done = progress("done", "converged", "converged: 3 of 3 tasks run", &[]);
    let (ended, said) = watched(UPDATE, vec![waits, fails, done]).await;
    assert_eq!(ended, Ok(()));
    let reasons: Vec<_> = said.iter().filter(|line| line.starts_with("web.")).collect();
    assert_eq!(reasons, ["web.2: no node", "web.3: x"]);
}

#[tokio::test]
async fn a_failure_is_printed_once_with_its_exit_code() {
    let reason = "web.1: failed: exit code 1";
    let message = format!("service web does not run: {reason}; correct the cause");
    for (state, code, exit) in [
        ("failed", "given_up", Exit::Failed),
        ("rolled_back", "rolled_back", Exit::Failed),
        ("failed", "replaced", Exit::Conflict),
    ] {
        let (ended, said) = watched(UPDATE, vec![progress(state, code, &message, &[reason])]).await;
        assert_eq!(ended, Err(Failure::new(exit, message.clone())));
        assert!(!said.iter().any(|line| line.contains(reason)), "{said:?}");
    }
}

#[tokio::test]
async fn a_timeout_reports_the_last_state_and_its_reason() {
    let waits = progress("starting", "", "1 of 3 tasks of web run", &["web.2: no node"]);
    let command = "service update --force --timeout 300ms web";
    let failure = watched(command, vec![waits]).await.0.expect_err("it never ends");
    assert_eq!(failure.exit, Exit::TimedOut);
    let want =
        "not running after 300ms: 1 of 3 tasks of web run (web.2: no node); the change continues";
    assert!(failure.message.starts_with(want), "{failure}");
    let run = progress("running", "", "run 3 of web: 1 of 3 succeeded, 0 running", &[]);
    let failure = watched(command, vec![run]).await.0.expect_err("it never ends");
    assert!(failure.message.starts_with("not complete after 300ms: run 3 of web"), "{failure}");
}

#[tokio::test]
async fn a_lost_stream_is_requested_again_with_the_same_query() {
    let asked = std::sync::Arc::new(AtomicU32::new(0));
    let count = asked.clone();
    let node = FakeNode::new(move |request| match request {
        _ if request.contains("/progress?") => {
            assert!(request.ends_with("/progress?monitor-ms=2000&version=7&rollback=true"));
            match count.fetch_add(1, Ordering::Relaxed) {
                0 => json!({"Code": "no_quorum", "Message": "no quorum"}),
                1 => json!([progress("rolling_back", "", "rolling back web: 1 of 3 tasks", &[])]),
                _ => progress("done", "converged", "converged: 3 of 3 tasks run", &[]),
            }
        }
        _ => written(11),
    });
    assert_eq!(node.run("service rollback --monitor 2s --timeout 10s web").await, Ok(()));
    assert_eq!(asked.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn a_daemon_that_cannot_report_progress_is_named_as_the_cause() {
    let node = FakeNode::new(|request| match request {
        _ if request.contains("/progress?") => {
            json!({"Code": "not_found", "Message": "there is no GET /v1/services/web/progress"})
        }
        _ if request.starts_with("POST ") => written(11),
        _ => service("Update", "Completed", ""),
    });
    let failure = node.run(UPDATE).await.expect_err("the progress is unknown");
    assert_eq!(failure.exit, Exit::Failed);
    assert!(failure.message.contains("daemon of this node is older"), "{failure}");
    assert!(failure.message.contains("service ps"), "{failure}");
}

#[tokio::test]
async fn a_command_that_continues_a_canary_waits_for_its_update() {
    for (update, version) in [
        (json!({"Canary": "Waiting"}), "version=0"),
        (json!({"Phase": "Paused", "Reason": "2 of 2 tasks failed"}), "version=7"),
    ] {
        let node = FakeNode::new(move |request| match request {
            _ if request.contains("/progress?") => {
                assert!(request.ends_with(version), "{request}");
                progress("done", "converged", "converged: 3 of 3 tasks run", &[])
            }
            _ if request.starts_with("POST ") => written(11),
            _ => {
                let mut service = service("Update", "Rolling", "");
                let fields = update.as_object().expect("has fields").clone();
                service["Update"].as_object_mut().expect("has fields").extend(fields);
                service
            }
        });
        assert_eq!(node.run("service update --timeout 5s --canary 2 web").await, Ok(()));
    }
}

#[tokio::test]
async fn a_port_that_a_node_cannot_publish_is_named_after_the_wait() {
    let node = FakeNode::new(|request| match request {
        _ if request.contains("/progress?") => {
            progress("done", "converged", "converged: 3 of 3 tasks run", &[])
        }
        _ if request.starts_with("POST ") => written(11),
        _ => {
            let mut service = service("Update", "Completed", "");
            service["PortConflicts"] = json!([
                {"Port": "80/tcp", "NodeHostname": "beta", "NodeID": "0".repeat(25), "Program": "nginx"}
            ]);
            service
        }
    });
    for command in [
        "service create --publish 80:8080 app:1",
        "service update --publish-add mode=host,published=80,target=8080 web",
    ] {
        output::notes::take();
        assert_eq!(node.run(command).await, Ok(()));
        let said = output::notes::take();
        let warning = "warning: beta does not publish port 80/tcp: nginx is using it";
        assert!(said.iter().any(|line| line.contains(warning)), "{command}: {said:?}");
    }
}
