//! Parses a pasted file in a process with limits, before the daemon does. Variables, ranges and `extends` let a
//! small Compose file take gigabytes or hours. The parsers are pure, so the second run costs what the first has.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use swarm_model::view::View;

use super::pasted::PastedFile;

const ENTRY: &str = "file-trial";
const MEMORY_MIB: u64 = 96;
const SECONDS: u64 = 2;

/// Whether this program has the entry point. The programs of tests do not.
static HAS_ENTRY: AtomicBool = AtomicBool::new(false);

/// Runs a trial if the program's `arguments` ask for one. Every program that serves the API must call this first.
pub fn run_if_asked(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    HAS_ENTRY.store(true, Relaxed);
    (arguments.nth(1)? == ENTRY).then(|| run().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

fn run() -> io::Result<()> {
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    for (resource, limit) in [(Resource::Data, MEMORY_MIB << 20), (Resource::Cpu, SECONDS)] {
        setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })?;
    }
    let mut file: PastedFile =
        crate::json::from_slice(io::read_to_string(io::stdin())?.as_bytes())?;
    drop(file.read(&View::default()));
    Ok(())
}

/// Refuses a file that is too costly. Blocks.
pub(super) fn check(file: &PastedFile) -> Result<(), String> {
    let passes = || -> io::Result<bool> {
        let (input, mut command) = (serde_json::to_vec(file)?, Command::new("/proc/self/exe"));
        command.arg(ENTRY).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn()?;
        let is_sent = child.stdin.take().is_some_and(|mut it| it.write_all(&input).is_ok());
        Ok(child.wait()?.success() && is_sent)
    };
    if !HAS_ENTRY.load(Relaxed)
        || passes().map_err(|error| format!("the node cannot start its parser: {error}"))?
    {
        return Ok(());
    }
    Err(format!(
        "reading the file takes more than {SECONDS} s or {MEMORY_MIB} MiB: deploy it with `swarm`"
    ))
}
