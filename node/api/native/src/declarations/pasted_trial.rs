//! Parses a pasted file or a release in a process with limits, before the daemon does. Variables, ranges and
//! `extends` let a small Compose file take gigabytes or hours. The parsers are pure, so the second run costs what
//! the first has.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use swarm_fleet::render::{Content, Values};
use swarm_model::view::View;

use super::pasted::PastedFile;
use crate::federation::inline_files::InlineFiles;

const ENTRY: &str = "file-trial";
/// Marks the input as [`InlineFiles`].
const INLINE: &str = "inline ";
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
    let input = io::read_to_string(io::stdin())?;
    if let Some(files) = input.strip_prefix(INLINE) {
        drop(serde_json::from_slice::<InlineFiles>(files.as_bytes())?.collect());
    } else if let Some((content, values)) = input.split_once('\n') {
        let content = Content::decode(content.as_bytes()).map_err(io::Error::other)?;
        for site in serde_json::from_slice::<Vec<Values>>(values.as_bytes())? {
            drop(content.render(&site));
        }
    } else {
        drop(crate::json::from_slice::<PastedFile>(input.as_bytes())?.read(&View::default()));
    }
    Ok(())
}

/// Refuses a file that is too costly. Blocks.
pub(crate) fn check(file: &PastedFile) -> Result<(), String> {
    trial(&|| serde_json::to_vec(file), "deploy it with `swarm`")
}

/// Refuses a release that is too costly for `sites` together. Blocks.
pub(crate) fn check_release(content: &Content, sites: &[Values]) -> Result<(), String> {
    trial(
        &|| Ok([content.encode(), serde_json::to_vec(sites)?].join(&b'\n')),
        "split it into several fleets",
    )
}

fn trial(input: &dyn Fn() -> serde_json::Result<Vec<u8>>, advice: &str) -> Result<(), String> {
    let passes = || -> io::Result<bool> {
        let (input, mut command) = (input()?, Command::new("/proc/self/exe"));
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
    Err(format!("reading the file takes more than {SECONDS} s or {MEMORY_MIB} MiB: {advice}"))
}

/// Like [`check`], for the files of the kind Fleet.
pub(crate) fn check_inline(files: &InlineFiles) -> Result<(), String> {
    trial(
        &|| Ok([INLINE.as_bytes(), &serde_json::to_vec(files)?].concat()),
        "use `swarm fleet deploy`",
    )
}
