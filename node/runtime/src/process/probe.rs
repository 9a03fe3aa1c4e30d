//! Probes a process task. Network probes reach only the task's own sockets.
//!
//! A small separate process ([`prober`]) runs the command of a probe, and this module only waits for that process.
//! As a result, nothing is left behind if the daemon is killed during the probe.

use std::collections::BTreeSet;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::probe::Check;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::connect::Way;
use super::listening::Hidden;
use super::watch::State;
use super::{Inner, blocking, cgroup_update, connect, control, prober};
use crate::probe;
use crate::{Answer, Failure};

/// Additional time that the prober gets for starting up and for killing processes that hang.
const MARGIN: Duration = Duration::from_secs(4);
/// Size limit for a prober's answer. Real answers are much smaller.
const ANSWER_MAX: u64 = 4096;
/// Maximum number of listening ports that the message of a failed probe lists.
const PORTS_TOLD: usize = 8;

/// Probes once.
pub(super) async fn probe(
    inner: Arc<Inner>,
    task: TaskId,
    check: Arc<Check>,
    within: Duration,
) -> Answer {
    let answer = match &*check {
        Check::Tcp { port } => match ways(&inner, task, *port).await {
            Ok(ways) => probe::tcp(connect::any(ways), *port, within).await,
            Err(answer) => answer,
        },
        Check::Http { path, port } => match ways(&inner, task, *port).await {
            Ok(ways) => probe::http(connect::any(ways), *port, path, within).await,
            Err(answer) => answer,
        },
        Check::Request(_) => Answer::Unknown("the runtime does not send such requests".to_owned()),
        Check::Command(words) => {
            let looking = Arc::clone(&inner);
            if blocking(move || Ok(cgroup_update::is_paused(&looking, task))).await.unwrap_or(false)
            {
                return Answer::Unknown("it is paused".to_owned());
            }
            let asked = ask(&inner, task, words, within);
            match tokio::time::timeout(within + MARGIN, asked).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(error)) => Answer::Unknown(format!("cannot run the probe: {error}")),
                Err(_late) => Answer::Unknown("the probe was killed but does not end".to_owned()),
            }
        }
    };
    // A task whose program has exited does not count as unhealthy. The exit is reported separately, after the post
    // hook.
    match answer {
        Answer::Failed(_) if blocking(move || has_ended(&inner, task)).await.unwrap_or(false) => {
            Answer::Unknown("its program has ended".to_owned())
        }
        answer => answer,
    }
}

/// The possible connections to a port of the task. If there are none, returns the probe's result instead. This
/// search does not count towards the time limit of the probe.
async fn ways(inner: &Arc<Inner>, task: TaskId, port: u16) -> Result<Vec<Way>, Answer> {
    let looking = Arc::clone(inner);
    // If the search fails, the probe must not report a healthy task as unhealthy.
    let found = blocking(move || connect::ways(&looking, task, port, Hidden::MayHold)).await;
    found.map_err(|failure| match failure {
        Failure::NotListening { port, ports, .. } => Answer::Failed(silence(port, &ports)),
        failure => Answer::Unknown(failure.to_line()),
    })
}

/// The message for a task that does not listen on `port`, but on `ports`.
fn silence(port: u16, ports: &BTreeSet<u16>) -> String {
    let told = match ports.len() {
        1..=PORTS_TOLD => {
            let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
            format!(", only on {}", ports.join(", "))
        }
        _none_or_many => String::new(),
    };
    format!("the task does not listen on port {port}{told}")
}

/// Whether the task's program has ended and only its post hook is still running. Blocking.
fn has_ended(inner: &Inner, task: TaskId) -> Result<bool, Failure> {
    let state = control::look(&inner.run_dir(task))?;
    Ok(matches!(state, State::Running { start, .. } if start.known_end().is_some()))
}

/// Starts a prober for the command `words`. If the future is dropped, the prober's standard input closes, and the
/// prober kills all processes of the probe.
async fn ask(
    inner: &Inner,
    task: TaskId,
    words: &[String],
    within: Duration,
) -> io::Result<Answer> {
    let mut child = Command::new(inner.supervisor().path())
        .arg0("swarm")
        .arg(prober::ARGUMENT)
        .arg(inner.run_dir(task).path())
        .arg(within.as_millis().to_string())
        .args(words)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let ended = || io::Error::new(io::ErrorKind::UnexpectedEof, "it ended without an answer");
    let stdout = child.stdout.take().ok_or_else(ended)?;
    let mut line = Vec::new();
    stdout.take(ANSWER_MAX).read_to_end(&mut line).await?;
    // Call `wait` only after reading the answer. `wait` closes the prober's standard input, which would cancel the
    // probe.
    child.wait().await?;
    if line.is_empty() {
        return Err(ended());
    }
    Ok(serde_json::from_slice(&line)?)
}
