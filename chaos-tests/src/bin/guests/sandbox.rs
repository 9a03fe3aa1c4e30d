//! Namespaces that take all guests, servers and mounts with them when this program ends.
//!
//! The program starts a copy of itself as the first process of a PID namespace, and holds the copy's standard
//! input open. Any end of the program, even by SIGKILL, closes that pipe. The copy then exits, and the kernel ends
//! all other processes of the namespace.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs, process, thread};

use crate::command::Result;

/// Environment variable that names the stage within the namespaces.
const MARK: &str = "SWARM_GUESTS_STAGE";

/// A part of the work that has its own namespaces.
#[derive(Clone, Copy)]
pub(crate) enum Stage {
    /// Builds the image, and shares this machine's network to download packages.
    Image,
    /// Runs the scenarios in a network without a way out.
    Scenarios,
}

impl Stage {
    fn name(self) -> &'static str {
        match self {
            Self::Image => "image",
            Self::Scenarios => "scenarios",
        }
    }

    /// The stage of this process; `None` outside of the namespaces.
    pub(crate) fn current() -> Option<Self> {
        let name = env::var(MARK).ok().filter(|_| process::id() == 1)?;
        [Self::Image, Self::Scenarios].into_iter().find(|stage| stage.name() == name)
    }

    /// Runs this program again with the same arguments, and returns whether it succeeded.
    pub(crate) fn run(self) -> Result<bool> {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child", "--mount-proc"]);
        match self {
            Self::Image => {}
            Self::Scenarios => drop(command.arg("--net")),
        }
        command.arg(env::current_exe()?).args(env::args_os().skip(1)).env(MARK, self.name());
        // Ctrl-C must reach only this process, so that the copy can remove its files.
        command.process_group(0).stdin(Stdio::piped());
        let mut copy = command.spawn().map_err(|error| format!("cannot run unshare: {error}"))?;
        let _open = copy.stdin.take();
        Ok(copy.wait()?.success())
    }
}

/// Removes `leftovers` and exits as soon as the program outside of the namespaces has ended.
pub(crate) fn end_with_caller(leftovers: Option<PathBuf>) {
    thread::spawn(move || {
        let _closed = io::copy(&mut io::stdin(), &mut io::sink());
        // The next run removes what stays.
        let _removed = leftovers.map(fs::remove_dir_all);
        #[expect(clippy::exit, reason = "the main thread is waiting for a guest")]
        process::exit(1);
    });
}
