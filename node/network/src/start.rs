//! Starts the processes that outlive the daemon: the data plane, the endpoint holder and the HTTP proxy.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::JoinHandle;

use swarm_model::id::NodeId;

use crate::plane::ARGUMENT;

/// A data plane that this process has started. Dropping the value does not end the data plane.
#[derive(Debug)]
pub struct Started(JoinHandle<()>);

impl Started {
    /// Whether the data plane has exited.
    pub fn has_exited(&self) -> bool {
        self.0.is_finished()
    }
}

/// Starts the data plane of a node. `program` is the binary whose `main` calls [`run_if_asked`]. `dir` is the data
/// plane's directory. `listen` is the address at which the data plane receives encrypted frames from other nodes.
///
/// # Errors
/// When the program cannot be executed. Success does not mean that the data plane works: only its response to a
/// request shows that.
///
/// [`run_if_asked`]: crate::run_if_asked
pub fn start(program: &Path, dir: &Path, node: NodeId, listen: SocketAddr) -> io::Result<Started> {
    let mut command = Command::new(program);
    command.arg(ARGUMENT).arg(dir).arg(node.to_string()).arg(listen.to_string());
    spawn(ARGUMENT, command.stdin(Stdio::null()))
}

/// Starts an [endpoint holder](crate::endpoint_holder) with its control socket.
pub(crate) fn endpoint_holder(
    program: &Path,
    places: &[PathBuf],
    socket: OwnedFd,
) -> io::Result<()> {
    let name = crate::endpoint_holder::ARGUMENT;
    spawn(name, Command::new(program).arg(name).args(places).stdin(socket)).map(drop)
}

/// Starts this program again with the arguments `name` and `places`, and with a control socket as its input.
///
/// # Errors
/// When the program cannot be executed.
pub fn start_beside(name: &str, places: &[PathBuf], socket: OwnedFd) -> io::Result<()> {
    spawn(name, Command::new("/proc/self/exe").arg(name).args(places).stdin(socket)).map(drop)
}

fn spawn(name: &str, command: &mut Command) -> io::Result<Started> {
    let command = command.env_clear().current_dir("/");
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    // The thread reaps the child if it exits before this process.
    let wait = move || drop(child.wait());
    std::thread::Builder::new().name(name.to_owned()).stack_size(32 << 10).spawn(wait).map(Started)
}
