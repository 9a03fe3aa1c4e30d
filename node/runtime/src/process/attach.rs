//! Attaches a client to the input and output of a task's program. This is the daemon's side of the connection.
//! `container_dirs` attaches clients to standalone containers.

use std::sync::Arc;

use swarm_model::id::TaskId;
use swarm_model::standalone::Input;
use tokio::net::UnixStream;

use super::container_dirs::{CONSOLE, KeptDir, session_on};
use super::{Inner, blocking, control, exec};
use crate::{ExecSession, Failure};

/// Connects to the console of a running task.
pub(super) async fn attach(inner: Arc<Inner>, task: TaskId) -> Result<ExecSession, Failure> {
    let failed = move |source| Failure::io(format!("attach to task {task}"), source);
    let dir = blocking(move || {
        let dir = inner.run_dir(task);
        exec::running(task, control::settled(&dir)?)?;
        if dir.input().map_err(failed)? == Input::Closed {
            let state = "was not started with an open input".to_owned();
            return Err(Failure::NotRunning { task, state });
        }
        std::fs::File::open(dir.path()).map(KeptDir).map_err(failed)
    });
    let dir = dir.await?;
    UnixStream::connect(dir.path(CONSOLE)).await.map(session_on).map_err(failed)
}
