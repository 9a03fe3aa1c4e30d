//! The lease file in one directory: the token of its holder, and a number that each renewal changes.
//!
//! A successor first replaces the file, and then waits for longer than a term. So a cache that hides renewals
//! from the successor can end the holder, but gives no second writer. All versions must agree on the times.

use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::process::{Uid, geteuid};
use rustix::thread::set_thread_res_uid;
use serde::{Deserialize, Serialize};

/// The pause between two renewals.
pub(super) const RENEWAL: Duration = Duration::from_secs(2);
/// How long a run may write after the beginning of a successful renewal.
pub(super) const TERM: Duration = Duration::from_secs(30);
/// How long a file must be unchanged before a successor replaces it.
const STALE: Duration = Duration::from_secs(8);
/// How long the successor then waits.
const TAKEOVER: Duration = Duration::from_secs(35);
/// The length of a token, and of the number after it.
const WORD: u64 = 17;

/// Whether a run may write to its shares.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseState {
    /// The run may write. That includes a directory that is empty or refuses the file, and has no holder.
    Held,
    /// Another run has the lease, and has not been seen to renew it.
    Foreign,
    /// Another run renews the lease.
    Busy,
    /// The file has been replaced, and the term of its previous holder is not over.
    Expiring,
    /// The share has failed, for this reason.
    Failed(String),
    /// Another run may have written since the lease was held. This state is final.
    Lost,
}

#[derive(Debug)]
enum Phase {
    Free,
    Watching { content: Vec<u8>, since: Instant, is_busy: bool },
    Own { valid_from: Instant, renewed: Instant },
}

/// One run's claim to one directory. All methods block for as long as the server is silent.
#[derive(Debug)]
pub(super) struct Claim {
    _open: OwnedFd,
    dir: PathBuf,
    file: PathBuf,
    token: String,
    phase: Phase,
    clock: fn() -> Instant,
}

/// A random line of [`WORD`] bytes.
pub(super) fn word() -> String {
    format!("{:016x}\n", RandomState::new().hash_one(0))
}

impl Claim {
    /// Follows no link, because a tenant may control parts of `dir`.
    pub(super) fn open(
        dir: &Path,
        name: &Path,
        token: &str,
        clock: fn() -> Instant,
    ) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let open = openat2(CWD, dir, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?;
        let dir = PathBuf::from(format!("/proc/self/fd/{}", open.as_raw_fd()));
        let (file, token) = (dir.join(name), token.to_owned());
        Ok(Self { _open: open, dir, file, token, phase: Phase::Free, clock })
    }

    /// Acquires or renews the lease. `was_held` says whether the run has been allowed to write.
    pub(super) fn step(&mut self, was_held: bool) -> LeaseState {
        self.with_access(|claim| claim.try_step(was_held)).unwrap_or_else(|error| {
            let is_refused = is_full(&error)
                || matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
                );
            let is_gone = error.kind() == ErrorKind::StaleNetworkFileHandle;
            if is_refused && matches!(self.phase, Phase::Free) && !self.file.exists() {
                LeaseState::Held
            } else if (is_refused || is_gone) && was_held && self.has_lapsed() {
                LeaseState::Lost
            } else {
                LeaseState::Failed(error.to_string())
            }
        })
    }

    /// Lets a successor start at once. The file of an unfinished takeover stays, since the old holder may run.
    pub(super) fn release(&mut self) {
        if matches!(self.phase, Phase::Own { valid_from, .. } if valid_from <= (self.clock)()) {
            self.with_access(|it| if it.is_own()? { fs::remove_file(&it.file) } else { Ok(()) })
                .ok();
        }
    }

    fn try_step(&mut self, was_held: bool) -> io::Result<LeaseState> {
        let began = (self.clock)();
        let mut wait = Duration::ZERO;
        match self.read()? {
            Some((file, content)) if content.starts_with(self.token.as_bytes()) => {
                match file.write_all_at(word().as_bytes(), WORD).and_then(|()| file.sync_data()) {
                    // A task has to go on, so that it can free space.
                    Err(error) if is_full(&error) => {}
                    written => written?,
                }
                if matches!(self.phase, Phase::Watching { .. }) {
                    wait = TAKEOVER;
                }
            }
            Some(_) if was_held => return Ok(LeaseState::Lost),
            Some((file, content)) => {
                // SMB replaces no open file.
                drop(file);
                return self.watch(content);
            }
            // A successor may have come and gone.
            None if was_held && self.has_lapsed() => return Ok(LeaseState::Lost),
            None => {
                self.phase = Phase::Free;
                if self.is_empty()? {
                    return Ok(LeaseState::Held);
                }
                self.create(&self.file)?;
            }
        }
        // The first read may have come from a cache, but the write has reached the server.
        if !self.is_own()? {
            return Ok(LeaseState::Foreign);
        }

        let valid_from = match self.phase {
            Phase::Own { valid_from, .. } => valid_from,
            Phase::Free | Phase::Watching { .. } => (self.clock)() + wait,
        };
        self.phase = Phase::Own { valid_from, renewed: began };
        if (self.clock)() < valid_from {
            return Ok(LeaseState::Expiring);
        }
        if !was_held && self.is_empty()? {
            fs::remove_file(&self.file)?;
            self.phase = Phase::Free;
        }
        Ok(LeaseState::Held)
    }

    /// Notes the content of another run's file, and replaces a stale file.
    fn watch(&mut self, content: Vec<u8>) -> io::Result<LeaseState> {
        let now = (self.clock)();
        let (since, is_busy) = match &self.phase {
            Phase::Watching { content: seen, since, is_busy } if *seen == content => {
                (*since, *is_busy)
            }
            Phase::Watching { .. } => (now, true),
            Phase::Free | Phase::Own { .. } => (now, false),
        };
        self.phase = Phase::Watching { content, since, is_busy };
        if now < since + STALE {
            return Ok(if is_busy { LeaseState::Busy } else { LeaseState::Foreign });
        }
        let new = self.file.with_extension(word().trim_end());
        match self.create(&new) {
            Ok(()) => {
                fs::rename(&new, &self.file).inspect_err(|_failed| drop(fs::remove_file(&new)))?
            }
            // A renewal never writes the token, so the holder cannot undo this.
            Err(error) if is_full(&error) => {
                let (file, _) = self.read()?.ok_or(error)?;
                file.write_all_at(self.token.as_bytes(), 0).and_then(|()| file.sync_data())?;
            }
            Err(error) => return Err(error),
        }
        Ok(LeaseState::Expiring)
    }

    fn has_lapsed(&self) -> bool {
        matches!(self.phase, Phase::Own { renewed, .. } if renewed + TERM <= (self.clock)())
    }

    fn is_own(&self) -> io::Result<bool> {
        Ok(self.read()?.is_some_and(|(_, content)| content.starts_with(self.token.as_bytes())))
    }

    /// Opens the file anew, which makes NFS check its cache.
    fn read(&self) -> io::Result<Option<(File, Vec<u8>)>> {
        if self.file.symlink_metadata().is_ok_and(|it| !it.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = match rustix::fs::open(&self.file, flags, Mode::empty()) {
            Err(rustix::io::Errno::NOENT) => return Ok(None),
            opened => File::from(opened?),
        };
        let mut content = Vec::new();
        (&file).take(2 * WORD).read_to_end(&mut content)?;
        Ok(Some((file, content)))
    }

    fn create(&self, path: &Path) -> io::Result<()> {
        let file = File::create_new(path)?;
        // The task may change the file's owner, and the server may map each node to another user.
        file.set_permissions(Permissions::from_mode(0o666)).ok();
        let written = file.write_all_at(self.token.repeat(2).as_bytes(), 0);
        written.and_then(|()| file.sync_data()).inspect_err(|_failed| drop(fs::remove_file(path)))
    }

    /// An empty directory gets no file: it would keep `initdb` from starting, and the image from filling it.
    fn is_empty(&self) -> io::Result<bool> {
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name();
            if name != "lost+found" && !name.as_encoded_bytes().starts_with(b".swarm-") {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Repeats `work` as the directory's owner if the server gives root no privileges.
    fn with_access<T>(&mut self, work: impl Fn(&mut Self) -> io::Result<T>) -> io::Result<T> {
        match work(self) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied && geteuid().is_root() => {
                let owner = Uid::from_raw(self.dir.metadata()?.uid());
                set_thread_res_uid(Uid::ROOT, owner, Uid::ROOT).or(Err(error))?;
                let result = work(self);
                set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
                result
            }
            result => result,
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::LeaseState::{Busy, Expiring, Foreign, Held, Lost};
    use super::*;

    const NAME: &str = ".swarm-lease-1";

    thread_local! {
        static NOW: Cell<Instant> = Cell::new(crate::process::processes::now());
    }

    fn pass(time: Duration) {
        NOW.set(NOW.get() + time);
    }

    /// A directory with data, its holder, and a successor that has looked once.
    fn share() -> (tempfile::TempDir, Claim, Claim) {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("rows"), "").unwrap();
        let path = dir.path().canonicalize().unwrap();
        let claim = || Claim::open(&path, Path::new(NAME), &word(), || NOW.get()).unwrap();
        let (mut old, mut new) = (claim(), claim());
        assert_eq!((old.step(false), new.step(false)), (Held, Foreign));
        (dir, old, new)
    }

    /// Stops at the moment at which the holder's term ends.
    fn replace(new: &mut Claim) {
        for time in [STALE, Duration::ZERO, TERM] {
            pass(time);
            assert_eq!(new.step(false), Expiring);
        }
    }

    #[test]
    fn a_successor_waits_until_a_live_holder_releases_the_lease() {
        let (_dir, mut old, mut new) = share();
        for _renewal in 0..3 {
            pass(TAKEOVER);
            assert_eq!((old.step(true), new.step(false)), (Held, Busy));
        }
        old.release();
        assert_eq!(new.step(false), Held);
    }

    #[test]
    fn a_silent_holder_loses_the_lease_for_good() {
        let (dir, mut old, mut new) = share();
        replace(&mut new);
        old.release();
        new.release();
        assert!(dir.path().join(NAME).exists());
        pass(STALE);
        assert_eq!((new.step(false), old.step(true)), (Held, Lost));
        new.release();
        assert_eq!(old.step(true), Lost);
    }

    #[test]
    fn a_run_finds_an_emptied_directory_empty_and_leases_it_with_the_first_file() {
        let (dir, _old, mut new) = share();
        fs::remove_file(dir.path().join("rows")).unwrap();
        replace(&mut new);
        pass(STALE);
        assert_eq!((new.step(false), new.step(true)), (Held, Held));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        fs::write(dir.path().join("rows"), "").unwrap();
        assert_eq!(new.step(true), Held);
        assert!(dir.path().join(NAME).exists());
    }
}
