//! Actions that run inside a task beside the task's main program: another program, or a copy of files. A session
//! communicates with an action through messages called chunks.

use std::fmt;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::archive::Transfer;
use crate::chunk::{ChunkReader, ChunkWriter, Size};

/// An additional action in a running task: it has the task's limits, user, directory and environment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecRequest {
    /// The action.
    pub errand: Errand,
    /// Variables in addition to those of the task.
    pub env: Vec<(String, String)>,
    /// Replaces the task's user: `user`, `uid`, `user:group` or `uid:gid`.
    pub user: Option<String>,
    /// Replaces the task's directory; absolute.
    pub workdir: Option<String>,
    /// The size of the action's terminal, if it has one.
    pub terminal: Option<Size>,
    /// Whether the action has standard input.
    pub input: bool,
}

/// The kind of action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Errand {
    /// Runs a program with arguments.
    Run(Vec<String>),
    /// Copies files from or to the task's working directory.
    Copy(Transfer),
}

/// The target of a session that [`TaskRuntime::enter`](crate::TaskRuntime::enter) opens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entrance {
    /// The input and output of the task's program. Dropping the session does not end the program.
    Console,
    /// An action in a running sidecar or init container. The action has that container's files, processes, user
    /// and privileges.
    Companion {
        /// The name of the container.
        name: String,
        /// The action.
        request: ExecRequest,
    },
    /// The input and output of a container of a pod.
    ConsoleOf {
        /// The name of the container.
        name: String,
    },
}

impl ExecRequest {
    /// A request to copy files from or to the task's working directory, as the task's user.
    pub fn copy(transfer: Transfer) -> Self {
        let input = matches!(transfer, Transfer::Unpack { .. } | Transfer::Restore { .. });
        Self { errand: Errand::Copy(transfer), input, ..Self::run([""; 0]) }
    }

    /// A request to run `command` with default settings.
    pub fn run(command: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            errand: Errand::Run(command.into_iter().map(Into::into).collect()),
            env: Vec::new(),
            user: None,
            workdir: None,
            terminal: None,
            input: false,
        }
    }
}

/// The sending side for chunks.
pub type ExecInput = ChunkWriter<Box<dyn AsyncWrite + Send + Unpin>>;
/// The receiving side for chunks.
pub type ExecOutput = ChunkReader<Box<dyn AsyncRead + Send + Unpin>>;

/// A session with a started action. The last chunk is `Ended`. If the keeper (the supervisor of the action) is
/// killed, the stream ends without that chunk. If the input is dropped, everything that the action started is
/// killed immediately.
pub struct ExecSession {
    /// Accepts `Input`, `InputEnd` and `Resize`.
    pub input: ExecInput,
    /// Returns `Output`, `Errors` and finally `Ended`.
    pub output: ExecOutput,
}

impl fmt::Debug for ExecSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExecSession").finish_non_exhaustive()
    }
}
