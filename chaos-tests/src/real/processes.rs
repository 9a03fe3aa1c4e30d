//! Finds the processes of a node in `/proc`, reads their resource use, and sends signals to them.
//!
//! A process belongs to a node if its command line or working directory contains the data directory or the node's
//! in-memory directory. If such a process is a supervisor, its children belong to the node as well.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Signal, kill_process};
use swarm_file::memory::memory_dir;

/// A process of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// The process id.
    pub pid: i32,
    /// The process id of the parent.
    pub parent: i32,
    /// The command line, with spaces between the words.
    pub command: String,
    /// Whether the process is the supervisor of a task.
    pub supervisor: bool,
}

impl Process {
    /// Whether this process is the zygote, which forks the supervisors.
    pub fn is_zygote(&self) -> bool {
        self.command.starts_with("swarm task-zygote ")
    }
}

/// The resources that a process has used since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Current resident memory in bytes.
    pub rss: u64,
    /// The part of it that belongs to no file, so that the kernel cannot drop it.
    pub own: u64,
    /// User and system time, in clock ticks of 10 ms.
    pub ticks: u64,
    /// Bytes written to the disk.
    pub written: u64,
}

/// Whether the process runs. Zombies do not count.
pub fn is_alive(pid: i32) -> bool {
    stat(pid).is_some_and(|(state, _parent)| state != 'Z' && state != 'X')
}

/// The state and the parent of a process.
fn stat(pid: i32) -> Option<(char, i32)> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name is in parentheses and may contain any character.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}

/// The running processes of the node with data directory `dir`, including its daemon.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn of_node(dir: &Path) -> Result<Vec<Process>> {
    let in_memory = memory_dir(dir);
    let dirs = [dir, &in_memory];
    let mut all = BTreeMap::new();
    let mut own = Vec::new();
    for entry in fs::read_dir("/proc").context("read /proc")? {
        let name = entry?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<i32>().ok()) else { continue };
        // Skip the process if it has exited in the meantime.
        let Some((state, parent)) = stat(pid) else { continue };
        if state == 'Z' || state == 'X' {
            continue;
        }
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let inside = fs::read_link(format!("/proc/{pid}/cwd"))
            .is_ok_and(|cwd| dirs.iter().any(|dir| cwd.starts_with(dir)));
        let words: Vec<_> = line.split(|byte| *byte == 0).collect();
        let command = String::from_utf8_lossy(&words.join(&b' ')).trim_end().to_owned();
        let names = |word: &&[u8]| dirs.iter().any(|dir| within(word, dir.as_os_str().as_bytes()));
        if inside || words.iter().any(names) {
            own.push(pid);
        }
        let supervisor = command.starts_with("swarm task-supervisor ");
        all.insert(pid, Process { pid, parent, command, supervisor });
    }
    let mut found = BTreeMap::new();
    while let Some(pid) = own.pop() {
        let Some(process) = all.get(&pid) else { continue };
        if found.insert(pid, process.clone()).is_none() && process.supervisor {
            own.extend(all.values().filter(|child| child.parent == pid).map(|child| child.pid));
        }
    }
    Ok(found.into_values().collect())
}

/// Whether `word` is the directory `dir` or a path in it.
fn within(word: &[u8], dir: &[u8]) -> bool {
    word.strip_prefix(dir).is_some_and(|rest| rest.is_empty() || rest.starts_with(b"/"))
}

/// An environment variable of a process.
pub fn variable(pid: i32, name: &str) -> Option<String> {
    let environment = fs::read(format!("/proc/{pid}/environ")).ok()?;
    environment.split(|byte| *byte == 0).find_map(|pair| {
        let value = String::from_utf8_lossy(pair).strip_prefix(name)?.strip_prefix('=')?.to_owned();
        Some(value)
    })
}

/// Sends a signal. It is not an error if the process has exited.
///
/// # Errors
/// When the signal cannot be sent.
pub fn signal(pid: i32, signal: Signal) -> Result<()> {
    let target = Pid::from_raw(pid).filter(|_| pid > 1).context("not a process id")?;
    match kill_process(target, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("signal process {pid}")),
    }
}

/// Kills the daemon, supervisors and programs of a node, as if its machine had lost power.
///
/// # Errors
/// When `/proc` cannot be read or a process cannot be killed.
pub fn kill_all(dir: &Path) -> Result<()> {
    // The loop repeats, since a process may fork before it is killed.
    loop {
        let found = of_node(dir)?;
        if found.is_empty() {
            return Ok(());
        }
        for process in found {
            signal(process.pid, Signal::KILL)?;
        }
    }
}

/// The resource use of a process.
///
/// # Errors
/// When the process has exited.
pub fn usage(pid: i32) -> Result<Usage> {
    let read = |file: &str| {
        let text = fs::read(format!("/proc/{pid}/{file}"));
        let text = text.with_context(|| format!("process {pid}"))?;
        anyhow::Ok(String::from_utf8_lossy(&text).into_owned())
    };
    let field = |text: &str, name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok())
            .with_context(|| format!("no {name} of process {pid}"))
    };
    let stat = read("stat")?;
    let fields: Vec<_> = stat.rsplit_once(") ").context("stat")?.1.split(' ').collect();
    let ticks = |index: usize| fields.get(index).and_then(|text| text.parse::<u64>().ok());
    Ok(Usage {
        rss: field(&read("status")?, "VmRSS:")? * 1024,
        own: field(&read("status")?, "RssAnon:")? * 1024,
        // utime and stime, the 14th and 15th fields in proc(5).
        ticks: ticks(11).zip(ticks(12)).map(|(user, system)| user + system).context("stat")?,
        written: field(&read("io")?, "write_bytes:")?,
    })
}
