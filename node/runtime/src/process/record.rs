//! The run directory of one task and the records in it.
//!
//! - `launch` describes what to run. The daemon writes it.
//! - `start` and `exit` record the start and the end of the task. The supervisor writes them.
//! - `lock` is locked while the supervisor runs.
//! - `wanted` allows the program to start after its pre hook. Removing the file stops a task that is still waiting
//!   for the hook.
//! - `shutdown` exists if the task ended because its machine shut down.
//! - `start-NAME.pid` names the process of a sidecar or init container.
//! - `statuses` has the statuses of the containers of a pod.
//! - `input` exists if clients can attach to the program.
//! - `listeners` has the sockets that listened before the start, if the daemon may not see all processes.
//!
//! The files need no sync: after a power cut no process of the task is running,
//! and a missing or damaged record simply means that the task is lost.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, FlockOperation, fallocate, flock};
use rustix::io::retry_on_intr;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_file::FileLock;
use swarm_model::container_status::ContainerStatus;
use swarm_model::standalone::Input;
use swarm_model::units::Timestamp;

use super::launch_record::LaunchRecord;
use super::processes::ProcessRef;
use super::report::NotStarted;
use super::scratch::STATUSES;
use crate::Exit;

/// The format of all records here.
const FORMAT: u32 = 1;
/// Space that is reserved for the exit record, so that the record can be written even to a full disk.
const EXIT_ROOM: u64 = 4096;

/// A running task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StartRecord {
    pub(super) supervisor: ProcessRef,
    pub(super) program: ProcessRef,
    pub(super) boot_id: String,
    pub(super) at: Timestamp,
    #[serde(default, skip_serializing_if = "Stage::is_program")]
    pub(super) stage: Stage,
}

impl StartRecord {
    /// The program's result, if it was recorded before the end of the whole task.
    pub(super) fn known_end(&self) -> Option<Exit> {
        match self.stage {
            Stage::Post(exit) => Some(exit),
            Stage::Pre | Stage::Program => None,
        }
    }
}

/// The stage of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum Stage {
    /// The pre hook is running. The record has the hook's process instead of the program's.
    Pre,
    /// The program is running.
    #[default]
    Program,
    /// The program has exited, and the post hook or sidecars are still running. Contains the program's result, in
    /// case the supervisor cannot record the end of the task.
    Post(Exit),
}

impl Stage {
    fn is_program(&self) -> bool {
        *self == Self::Program
    }
}

/// How a task ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum End {
    /// Its program ended.
    Exited(Exit),
    /// The supervisor reported that the start was in progress, but the task's program then did not start.
    NotStarted { not_started: NotStarted },
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    record: T,
}

/// A task's run directory.
#[derive(Debug, Clone)]
pub(super) struct RunDir(PathBuf);

impl RunDir {
    pub(super) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// The default working directory of a task.
    pub(super) fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    pub(super) fn launch(&self) -> io::Result<LaunchRecord> {
        read(&self.0.join("launch"))
    }

    pub(super) fn write_launch(&self, record: &LaunchRecord) -> io::Result<()> {
        // On an encrypted node, the record is a link to a file in memory.
        let target = fs::read_link(self.0.join("launch")).ok();
        write(target.as_deref().and_then(Path::parent).unwrap_or(&self.0), "launch", record)
    }

    pub(super) fn start(&self) -> io::Result<StartRecord> {
        read(&self.0.join("start"))
    }

    pub(super) fn write_start(&self, record: &StartRecord) -> io::Result<()> {
        write(&self.0, "start", record)
    }

    /// The main process of the latest run of a sidecar or init container.
    pub(super) fn companion(&self, name: &str) -> io::Result<ProcessRef> {
        read(&self.0.join(format!("start-{name}.pid")))
    }

    pub(super) fn write_companion(&self, name: &str, process: ProcessRef) -> io::Result<()> {
        write(&self.0, &format!("start-{name}.pid"), &process)
    }

    /// The standard input of the task's program.
    pub(super) fn input(&self) -> io::Result<Input> {
        match read(&self.0.join("input")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Input::Closed),
            input => input,
        }
    }

    pub(super) fn write_input(&self, input: Input) -> io::Result<()> {
        if input == Input::Closed { Ok(()) } else { write(&self.0, "input", &input) }
    }

    pub(super) fn earlier_listeners(&self) -> io::Result<BTreeSet<u64>> {
        read(&self.0.join("listeners"))
    }

    pub(super) fn write_earlier_listeners(&self, inodes: &BTreeSet<u64>) -> io::Result<()> {
        write(&self.0, "listeners", inodes)
    }

    pub(super) fn statuses(&self) -> io::Result<Vec<ContainerStatus>> {
        read(&self.0.join(STATUSES))
    }

    /// Replaces the statuses. If the disk refuses, the outdated ones are removed.
    pub(super) fn write_statuses(&self, statuses: &[ContainerStatus]) {
        if write(&self.0, STATUSES, &statuses).is_err() {
            fs::remove_file(self.0.join(STATUSES)).ok();
        }
    }

    pub(super) fn end(&self) -> io::Result<End> {
        read(&self.0.join("exit"))
    }

    /// Reserves the space for the exit record.
    pub(super) fn reserve_exit(&self) -> io::Result<File> {
        let file = create(&self.0.join("exit.new"))?;
        // Not every file system supports preallocation. Without preallocation, the record is lost if the disk is
        // full.
        fallocate(&file, FallocateFlags::empty(), 0, EXIT_ROOM).ok();
        Ok(file)
    }

    pub(super) fn write_end(&self, mut reserved: File, end: &End) -> io::Result<()> {
        let bytes = encode(end)?;
        reserved.write_all(&bytes)?;
        reserved.set_len(bytes.len() as u64)?;
        fs::rename(self.0.join("exit.new"), self.0.join("exit"))
    }

    /// Allows the program to start after its pre hook.
    pub(super) fn want(&self) -> io::Result<()> {
        create(&self.0.join("wanted")).map(drop)
    }

    /// Prevents the start of a program that is waiting for its pre hook. The call needs no disk space.
    pub(super) fn unwant(&self) -> io::Result<()> {
        swarm_file::remove_if_exists(&self.0.join("wanted"))
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.0.join("wanted").exists()
    }

    /// Records that the task ends because its machine is shutting down. Such a task is started again after the
    /// next boot.
    pub(super) fn note_shutdown(&self) -> io::Result<()> {
        create(&self.0.join("shutdown")).map(drop)
    }

    /// Whether the task has ended, or is ending, because its machine is shutting down.
    pub(super) fn is_shut_down(&self) -> bool {
        self.0.join("shutdown").exists()
    }

    /// Records that another container joins the task's network namespace. The namespace may then outlive the task.
    pub(super) fn note_shared(&self) -> io::Result<()> {
        create(&self.0.join("shared")).map(drop)
    }

    /// Whether another container has joined the task's network namespace.
    pub(super) fn is_shared(&self) -> bool {
        self.0.join("shared").exists()
    }

    /// Whether the program was started, or is being started.
    pub(super) fn was_started(&self) -> bool {
        ["start", "exit"].iter().any(|name| self.0.join(name).exists())
    }

    /// Whether a supervisor got far enough to start a program. It reserves the exit record before that, while the
    /// start record only follows the start.
    pub(super) fn may_have_run(&self) -> bool {
        self.was_started() || self.0.join("exit.new").exists()
    }

    /// Locks the configs and secrets that the task has mounted. Take a shared lock to use the files, and an
    /// exclusive lock to replace them. Blocks while a conflicting lock is held. Closing the returned file releases
    /// the lock.
    pub(super) fn lock_files(&self, operation: FlockOperation) -> io::Result<File> {
        let dir = File::open(&self.0)?;
        retry_on_intr(|| flock(&dir, operation))?;
        Ok(dir)
    }

    /// Takes the lock unless a supervisor has it. The supervisor inherits the lock, so the lock is released when
    /// the supervisor exits.
    pub(super) fn lock(&self) -> io::Result<Option<File>> {
        loop {
            let lock = self.try_lock(FlockOperation::NonBlockingLockExclusive)?;
            if lock.is_some() || self.is_locked()? {
                return Ok(lock);
            }
            // Another caller of `is_locked` has held the lock for a moment.
            super::processes::pause(0);
        }
    }

    /// Whether a supervisor is running or being started.
    pub(super) fn is_locked(&self) -> io::Result<bool> {
        // A shared lock, so that several readers do not disturb each other.
        Ok(self.try_lock(FlockOperation::NonBlockingLockShared)?.map(FileLock::from).is_none())
    }

    fn try_lock(&self, operation: FlockOperation) -> io::Result<Option<File>> {
        let path = self.0.join("lock");
        let file = match create(&path) {
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => File::open(&path)?,
            file => file?,
        };
        match flock(&file, operation) {
            Ok(()) => Ok(Some(file)),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)
}

fn encode<T: Serialize>(record: &T) -> io::Result<swarm_file::Bytes> {
    Ok(swarm_file::with_checksum(&serde_json::to_vec(&Versioned { format: FORMAT, record })?))
}

fn write<T: Serialize>(dir: &Path, name: &str, record: &T) -> io::Result<()> {
    let new = dir.join(format!("{name}.new"));
    let bytes = encode(record)?;
    let mut file =
        OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&new)?;
    file.write_all(&bytes)?;
    fs::rename(new, dir.join(name))
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    parse(&swarm_file::read(path)?).map_err(named)
}

/// Reads a record's bytes.
pub(super) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let Versioned { format, record } = serde_json::from_slice(bytes)?;
    if format == FORMAT {
        Ok(record)
    } else {
        let what = format!("record format {format} is not known");
        Err(io::Error::new(io::ErrorKind::InvalidData, what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HookEnd;

    #[test]
    fn the_form_on_disk_never_changes() {
        let home = tempfile::tempdir().unwrap();
        let dir = RunDir::new(home.path().to_owned());
        let process = ProcessRef { pid: 7, start_ticks: 8 };
        let at = Timestamp::from_millis(1_769_860_800_123);
        let (boot_id, stage) = ("b".into(), Stage::Program);
        let start = StartRecord { supervisor: process, program: process, boot_id, at, stage };
        dir.write_start(&start).unwrap();
        let exit = Exit { signal: Some(9), oom_killed: true, ..Exit::lost(at) };
        dir.write_end(dir.reserve_exit().unwrap(), &End::Exited(exit)).unwrap();
        // The text is followed by its checksum, which is encoded as white space.
        let text =
            |name: &str| fs::read_to_string(home.path().join(name)).unwrap().trim_end().to_owned();
        assert_eq!(
            text("start"),
            r#"{"format":1,"record":{"supervisor":{"pid":7,"start_ticks":8},"program":{"pid":7,"start_ticks":8},"boot_id":"b","at":"2026-01-31T12:00:00.123Z"}}"#
        );
        assert_eq!(
            text("exit"),
            r#"{"format":1,"record":{"code":null,"signal":9,"oom_killed":true,"at":"2026-01-31T12:00:00.123Z"}}"#
        );
        assert_eq!((dir.start().unwrap(), dir.end().unwrap()), (start.clone(), End::Exited(exit)));
        // The records of a task with hooks.
        let exit = Exit { post: Some(HookEnd::Late(5)), ..exit };
        dir.write_start(&StartRecord { stage: Stage::Post(exit), ..start }).unwrap();
        let not_started = NotStarted::PreFailed(HookEnd::Code(3));
        dir.write_end(dir.reserve_exit().unwrap(), &End::NotStarted { not_started }).unwrap();
        assert!(text("start").ends_with(
            r#""stage":{"Post":{"code":null,"signal":9,"oom_killed":true,"at":"2026-01-31T12:00:00.123Z","post":{"Late":5}}}}}"#
        ));
        assert_eq!(
            text("exit"),
            r#"{"format":1,"record":{"not_started":{"PreFailed":{"Code":3}}}}"#
        );
        assert_eq!(dir.start().unwrap().stage, Stage::Post(exit));
        assert_eq!(dir.end().unwrap(), End::NotStarted { not_started });
    }

    #[test]
    fn damaged_and_foreign_records_are_errors() {
        let home = tempfile::tempdir().unwrap();
        let dir = RunDir::new(home.path().to_owned());
        for text in ["", "{}", "\0\0\0", r#"{"format":2,"record":{}}"#] {
            fs::write(home.path().join("exit"), text).unwrap();
            assert!(dir.end().is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_lock_is_free_held_and_free_again() {
        let home = tempfile::tempdir().unwrap();
        let dir = RunDir::new(home.path().to_owned());
        assert!(!dir.is_locked().unwrap());
        let held = dir.lock().unwrap();
        assert!(held.is_some() && dir.is_locked().unwrap() && dir.lock().unwrap().is_none());
        drop(held);
        assert!(!dir.is_locked().unwrap());
    }

    #[test]
    fn a_reader_of_the_lock_does_not_prevent_a_start() {
        let home = tempfile::tempdir().unwrap();
        let dir = RunDir::new(home.path().to_owned());
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| (0..20_000).try_for_each(|_| dir.is_locked().map(drop)));
            while !reader.is_finished() {
                assert!(dir.lock().unwrap().map(FileLock::from).is_some());
            }
            reader.join().unwrap().unwrap();
        });
    }
}
