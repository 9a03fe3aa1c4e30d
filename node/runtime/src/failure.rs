//! Errors of preparing, starting and stopping tasks, as shown by `service ps`.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use swarm_model::id::TaskId;

use super::HookEnd;

/// An error of a task. The task's program was not started, unless the variant says otherwise.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Failure {
    /// The command is empty.
    #[error("no command to run: give one after the service's options")]
    EmptyCommand,
    /// There is no such file, or no program of this name in `PATH`.
    #[error("program {program} not found{hint}: install it on this node or correct the command")]
    NotFound {
        /// The name as given.
        program: String,
        /// The directories that were searched, as text. May be empty.
        hint: String,
    },
    /// The file exists, but the kernel cannot execute it.
    #[error("program {program} cannot be executed: {why}")]
    NotExecutable {
        /// The name as given.
        program: String,
        /// The reason.
        why: String,
    },
    /// The image has no such program.
    #[error("program {program} is not in the image (PATH {path}): {}", remedy(program))]
    NotInImage {
        /// The name as given.
        program: String,
        /// The directories that were searched.
        path: String,
    },
    /// A setting of the container cannot be met.
    #[error("cannot run this container: {why}")]
    Container {
        /// The reason, and what to do.
        why: String,
    },
    /// The user or group does not exist on this node.
    #[error("no {kind} {name} on this node: create it or give a numeric id")]
    NoSuchUser {
        /// `user` or `group`.
        kind: &'static str,
        /// The name as given.
        name: String,
    },
    /// The working directory is missing, or is not a directory.
    #[error("working directory {path} does not exist on this node")]
    NoSuchWorkdir {
        /// The path as given.
        path: String,
    },
    /// The operating system denies permission.
    #[error("permission denied: {what}")]
    PermissionDenied {
        /// The operation, and what would help.
        what: String,
    },
    /// This node cannot enforce a limit.
    #[error("cannot limit {limit} on this node: {why}")]
    LimitUnsupported {
        /// `cpu`, `memory` or `pids`.
        limit: &'static str,
        /// The reason.
        why: String,
    },
    /// This node cannot create the requested namespaces.
    #[error("cannot give the task private namespaces ({names}) on this node: {why}")]
    NotIsolated {
        /// The names of the requested namespaces.
        names: String,
        /// The reason.
        why: String,
    },
    /// This node's kernel lacks a feature that the networks of the cluster need.
    #[error("cannot connect the task to its networks: {why}")]
    NetworksUnsupported {
        /// The missing features, and what still works.
        why: String,
    },
    /// The target of a config or secret is outside its directory.
    #[error("target {path} of a config or secret leads out of its directory")]
    BadConfigPath {
        /// The path as given.
        path: String,
    },
    /// The pre hook failed. The program was not started.
    #[error("pre hook \"{command}\" failed: {end}")]
    PreHook {
        /// The hook's program and arguments.
        command: String,
        /// Its result.
        end: HookEnd,
    },
    /// An init container failed. The program was not started.
    #[error("init container \"{command}\" failed: {end}")]
    InitContainer {
        /// The container's program and arguments.
        command: String,
        /// Its result.
        end: HookEnd,
    },
    /// The task was stopped before its program ran.
    #[error("task {task} was stopped before its program started")]
    StoppedEarly {
        /// The task.
        task: TaskId,
    },
    /// The task has been started before. A task has only one run at a time.
    #[error("task {task} was already started: a task runs only once")]
    AlreadyStarted {
        /// The task.
        task: TaskId,
    },
    /// The task was not prepared here, or was removed.
    #[error("task {task} does not run on this node now: `swarm service ps` shows its state")]
    UnknownTask {
        /// The task.
        task: TaskId,
    },
    /// The task has ended or is not running yet.
    #[error("task {task} {state}")]
    NotRunning {
        /// The task.
        task: TaskId,
        /// The task's state, and the time at which the task entered that state.
        state: String,
    },
    /// The task does not listen on the port.
    #[error("task {task} does not listen on port {port}{}", listed(ports))]
    NotListening {
        /// The task.
        task: TaskId,
        /// The requested port.
        port: u16,
        /// The ports on which the task listens.
        ports: BTreeSet<u16>,
    },
    /// The runtime does not support the operation.
    #[error("{what} is not possible with tasks of runtime {runtime}")]
    Unsupported {
        /// The operation.
        what: &'static str,
        /// The runtime.
        runtime: &'static str,
    },
    /// The task must end before it can be removed.
    #[error("task {task} still runs: stop it first")]
    StillRunning {
        /// The task.
        task: TaskId,
    },
    /// The task was killed, but its process still exists, because the process waits in the kernel for a device or
    /// a network disk.
    #[error("task {task} was killed but does not end: it hangs in the kernel (disk or device?)")]
    Unkillable {
        /// The task.
        task: TaskId,
    },
    /// A part of the node is not ready yet, or was too slow. The task is not at fault, so try again.
    #[error("{why}")]
    NodeNotReady {
        /// The part of the node, and its state.
        why: String,
    },
    /// The disk is full.
    #[error("disk full: {what}; free space on this node")]
    DiskFull {
        /// The attempted operation and its object.
        what: String,
    },
    /// Any other error of the operating system.
    #[error("{what} failed")]
    Io {
        /// The attempted operation and its object.
        what: String,
        /// The system's error.
        #[source]
        source: Arc<io::Error>,
    },
}

/// Advice for the user if an image has no such program. All words after the image's name form the command, so the
/// "program" may have been meant as an option of the service.
fn remedy(program: &str) -> &'static str {
    match program.starts_with('-') {
        true => "write options of the service before the image, or correct the command",
        false => "correct the command or the image",
    }
}

/// Lists the ports on which the task listens.
fn listed(ports: &BTreeSet<u16>) -> String {
    let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
    match ports.is_empty() {
        true => ", nor on any other port that its node can see".to_owned(),
        false => format!(", only on {}", ports.join(", ")),
    }
}

impl Failure {
    /// Whether the error text of a task comes from [`Self::InitContainer`] or [`Self::PreHook`]. The status of a
    /// task only has the text.
    pub fn is_text_of_init(text: &str) -> bool {
        text.starts_with("init container ") || text.starts_with("pre hook ")
    }

    /// The exit code in the error text of a task whose init container or pre hook has failed.
    pub fn init_exit_code(text: &str) -> Option<i32> {
        let (start, rest) = text.rsplit_once("\" failed: exit code ")?;
        let code = rest.split(|it: char| !it.is_ascii_digit()).next()?;
        code.parse().ok().filter(|_code| Self::is_text_of_init(start))
    }

    /// Whether another attempt on this node is pointless until a user corrects the cause. Such a failure makes the
    /// task Rejected instead of Failed.
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::EmptyCommand
            | Self::NotFound { .. }
            | Self::NotInImage { .. }
            | Self::Container { .. }
            | Self::NotExecutable { .. }
            | Self::NoSuchUser { .. }
            | Self::NoSuchWorkdir { .. }
            | Self::PermissionDenied { .. }
            | Self::LimitUnsupported { .. }
            | Self::NotIsolated { .. }
            | Self::NetworksUnsupported { .. }
            | Self::BadConfigPath { .. }
            | Self::AlreadyStarted { .. } => true,
            Self::PreHook { .. }
            | Self::InitContainer { .. }
            | Self::StoppedEarly { .. }
            | Self::UnknownTask { .. }
            | Self::NotListening { .. }
            | Self::NotRunning { .. }
            | Self::Unsupported { .. }
            | Self::StillRunning { .. }
            | Self::Unkillable { .. }
            | Self::NodeNotReady { .. }
            | Self::DiskFull { .. }
            | Self::Io { .. } => false,
        }
    }

    /// The exit code for a program that did not start for this reason, as in shells.
    pub fn exec_code(&self) -> u8 {
        match self {
            Self::NotFound { .. } | Self::NotInImage { .. } => 127,
            Self::EmptyCommand
            | Self::Container { .. }
            | Self::NotExecutable { .. }
            | Self::NoSuchUser { .. }
            | Self::NoSuchWorkdir { .. }
            | Self::PermissionDenied { .. } => 126,
            Self::LimitUnsupported { .. }
            | Self::NotIsolated { .. }
            | Self::NetworksUnsupported { .. }
            | Self::BadConfigPath { .. }
            | Self::PreHook { .. }
            | Self::InitContainer { .. }
            | Self::StoppedEarly { .. }
            | Self::AlreadyStarted { .. }
            | Self::UnknownTask { .. }
            | Self::NotListening { .. }
            | Self::NotRunning { .. }
            | Self::Unsupported { .. }
            | Self::StillRunning { .. }
            | Self::Unkillable { .. }
            | Self::NodeNotReady { .. }
            | Self::DiskFull { .. }
            | Self::Io { .. } => 1,
        }
    }

    /// The error and its causes in one line, for `service ps`.
    pub fn to_line(&self) -> String {
        match self {
            Self::Io { source, .. } => format!("{self}: {source}"),
            _ => self.to_string(),
        }
    }

    /// Converts a system error into the matching variant. `what` names the failed operation, and `path` its file.
    pub(crate) fn at(what: &str, path: &Path, source: io::Error) -> Self {
        Self::io(format!("{what} {}", path.display()), source)
    }

    /// Converts a system error into the matching variant. `what` describes the failed operation.
    pub(crate) fn io(what: String, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull { what },
            io::ErrorKind::PermissionDenied => Self::PermissionDenied { what },
            _ => Self::Io { what, source: Arc::new(source) },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_behind_the_image_is_explained() {
        let told = |program: &str| {
            let (program, path) = (program.to_owned(), "/bin".to_owned());
            Failure::NotInImage { program, path }.to_string()
        };
        assert!(told("--publish").contains("before the image"));
        assert!(!told("httpd").contains("before the image"));
    }

    #[test]
    fn system_errors_become_the_failure_that_fits() {
        let check = |errno: rustix::io::Errno, expect: &str, permanent: bool| {
            let failure = Failure::at("write", Path::new("/x"), io::Error::from(errno));
            assert!(failure.to_line().starts_with(expect), "{}", failure.to_line());
            assert_eq!(failure.is_permanent(), permanent, "{failure:?}");
        };
        check(rustix::io::Errno::NOSPC, "disk full: write /x", false);
        check(rustix::io::Errno::ACCESS, "permission denied: write /x", true);
        check(rustix::io::Errno::IO, "write /x failed: Input/output error", false);
    }
}
