//! The files of an upgrade, which are all in one directory: the current program, the old program, and the new
//! program that is waiting to be installed.
//!
//! The program's path always refers to a complete program, even after a power cut.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use swarm_node::remote::upgrade::digest;

/// Only the owner may write to a program. Everyone may execute it.
const MODE: u32 = 0o755;

/// The paths of an upgrade's files.
#[derive(Debug, Clone)]
pub(crate) struct Programs {
    /// The program that the node runs.
    pub(crate) program: PathBuf,
    /// The program before the last upgrade.
    pub(crate) old: PathBuf,
    /// The previous `old` program, kept until the upgrade has ended. It becomes `old` again if the upgrade fails.
    older: PathBuf,
    /// The new program, until it replaces the current program.
    pub(crate) new: PathBuf,
    /// A copy of the program that performs the upgrade. The copy is made only if that program is not the one that
    /// the daemon runs.
    pub(crate) helper: PathBuf,
    /// A program that is being received from a manager.
    pub(crate) received: PathBuf,
    /// A copy of the new program while its signature and its version are checked.
    pub(crate) staged: PathBuf,
}

impl Programs {
    /// The paths for a program.
    pub(crate) fn of(program: &Path) -> Self {
        let beside = |end: &str| {
            let mut name = program.as_os_str().to_owned();
            name.push(end);
            PathBuf::from(name)
        };
        // Users often call their own downloads PROGRAM.new, so that name is avoided.
        let (old, new, helper) = (beside(".old"), beside(".upgrading"), beside(".helper"));
        let (older, received) = (beside(".older"), beside(".received"));
        Self {
            program: program.to_owned(),
            old,
            older,
            new,
            helper,
            received,
            staged: beside(".staged"),
        }
    }

    /// Copies the new program `next` and the running program `running` into the directory of the program.
    ///
    /// # Errors
    /// Disk errors. A failure leaves the program unchanged.
    pub(crate) fn prepare(&self, next: &Path, running: &Path) -> io::Result<()> {
        let placed =
            if next == self.staged { rename(next, &self.new) } else { copy(next, &self.new) };
        let copied = placed.and_then(|()| self.keep(running));
        if copied.is_err() {
            swarm_file::remove_if_exists(&self.new)?;
        }
        copied
    }

    /// Saves the program at `running` as `old`. All versions of swarm look for the old program at that path during
    /// a rollback.
    fn keep(&self, running: &Path) -> io::Result<()> {
        if is_same(running, &self.old) {
            return Ok(());
        }
        let draft = self.old.with_extension("draft");
        match is_same(running, &self.program) {
            true => link(&self.program, &draft)?,
            false => copy(running, &draft)?,
        }
        if self.old.exists() {
            rename(&self.old, &self.older)?;
        }
        rename(&draft, &self.old)
    }

    /// Replaces the current program with the new program, unless that has already been done.
    ///
    /// # Errors
    /// Disk errors. A failure leaves the program unchanged.
    pub(crate) fn replace(&self) -> io::Result<()> {
        if self.new.exists() { rename(&self.new, &self.program) } else { Ok(()) }
    }

    /// Restores the old program.
    ///
    /// # Errors
    /// Disk errors. A failure leaves the program unchanged.
    pub(crate) fn restore(&self) -> io::Result<()> {
        swarm_file::remove_if_exists(&self.new)?;
        if is_same(&self.old, &self.program) {
            return Ok(());
        }
        let draft = self.old.with_extension("draft");
        link(&self.old, &draft)?;
        rename(&draft, &self.program)
    }

    /// Whether a complete upgrade has installed the program that was `old` before. Valid before and after
    /// [`Self::commit`].
    pub(crate) fn has_gone_back(&self) -> bool {
        is_equal(&self.older, &self.program) || is_equal(&self.old, &self.program)
    }

    /// Cleans up after an upgrade that is complete. After a downgrade to `old`, that file gets its content back,
    /// so that a repeated downgrade does not install the newer program.
    ///
    /// # Errors
    /// Disk errors.
    pub(crate) fn commit(&self) -> io::Result<()> {
        swarm_file::remove_if_exists(&self.helper)?;
        if is_equal(&self.older, &self.program) {
            rename(&self.older, &self.old)?;
        }
        swarm_file::remove_if_exists(&self.older)
    }

    /// Cleans up after an upgrade that was refused or rolled back. `old` gets back the content that it had before
    /// the upgrade. [`Self::restore`] must not be called afterwards.
    ///
    /// # Errors
    /// Disk errors.
    pub(crate) fn abandon(&self) -> io::Result<()> {
        if self.older.exists() {
            fs::rename(&self.older, &self.old)?;
        }
        swarm_file::remove_if_exists(&self.new)?;
        swarm_file::remove_if_exists(&self.helper)
    }
}

/// Whether the two paths refer to the same file.
pub(super) fn is_same(one: &Path, other: &Path) -> bool {
    match (fs::metadata(one), fs::metadata(other)) {
        (Ok(one), Ok(other)) => (one.dev(), one.ino()) == (other.dev(), other.ino()),
        (Err(_), _) | (_, Err(_)) => false,
    }
}

/// Whether the two files exist, and have the same content.
fn is_equal(one: &Path, other: &Path) -> bool {
    let size = |path| fs::metadata(path).map(|it| it.len()).ok();
    size(one) == size(other) && digest(one).is_ok_and(|it| digest(other).is_ok_and(|own| own == it))
}

/// Gives a program a second name. Uses a hard link, which needs no space, or a copy if the file system has no hard
/// links.
fn link(from: &Path, to: &Path) -> io::Result<()> {
    swarm_file::remove_if_exists(to)?;
    fs::hard_link(from, to).or_else(|_unsupported| copy(from, to))
}

/// Copies a program and syncs the copy.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut from = File::open(from)?;
    // A running program cannot be written to, but its file can be removed.
    swarm_file::remove_if_exists(to)?;
    // Whatever the umask is, no other user may open the copy for writing.
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(to)?;
    let copied = io::copy(&mut from, &mut file)
        .and_then(|_size| file.set_permissions(fs::Permissions::from_mode(MODE)))
        .and_then(|()| file.sync_all());
    if copied.is_err() {
        swarm_file::remove_if_exists(to)?;
    }
    copied
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(to.parent().unwrap_or(Path::new("/")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Machine {
        home: tempfile::TempDir,
        programs: Programs,
    }

    /// A machine with the program "one". The next program is "two".
    fn machine() -> Machine {
        let home = tempfile::tempdir().unwrap();
        let programs = Programs::of(&home.path().join("swarm"));
        fs::write(&programs.program, "one").unwrap();
        fs::write(home.path().join("download"), "two").unwrap();
        Machine { home, programs }
    }

    impl Machine {
        fn prepare(&self) {
            let next = self.home.path().join("download");
            self.programs.prepare(&next, &self.programs.program).unwrap();
        }

        #[track_caller]
        fn check(&self, program: &str, old: &str) {
            let text = |path: &Path| fs::read_to_string(path).unwrap_or_default();
            let found = (text(&self.programs.program), text(&self.programs.old));
            assert_eq!(found, (program.to_owned(), old.to_owned()));
        }
    }

    #[test]
    fn the_old_program_stays_beside_the_new_one_and_comes_back() {
        let machine = machine();
        machine.prepare();
        machine.check("one", "one");
        machine.programs.replace().unwrap();
        machine.check("two", "one");
        let mode = fs::metadata(&machine.programs.program).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, MODE);
        machine.programs.restore().unwrap();
        machine.check("one", "one");
        assert!(is_same(&machine.programs.program, &machine.programs.old), "linked, not copied");
        assert!(!machine.programs.new.exists());
    }

    #[test]
    fn each_step_can_be_repeated_after_a_power_cut() {
        let machine = machine();
        machine.prepare();
        machine.prepare();
        machine.programs.replace().unwrap();
        machine.programs.replace().unwrap();
        machine.check("two", "one");
        // Simulate an interrupted copy of the old program.
        fs::write(machine.programs.old.with_extension("draft"), "o").unwrap();
        machine.programs.restore().unwrap();
        machine.programs.restore().unwrap();
        machine.check("one", "one");
    }

    #[test]
    fn the_running_program_is_kept_if_its_file_was_replaced_by_hand() {
        let machine = machine();
        let running = File::open(&machine.programs.program).unwrap();
        let running = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&running));
        fs::remove_file(&machine.programs.program).unwrap();
        fs::write(&machine.programs.program, "two").unwrap();
        machine.programs.prepare(&machine.programs.program, Path::new(&running)).unwrap();
        machine.programs.replace().unwrap();
        machine.check("two", "one");
    }

    #[test]
    fn a_download_beside_the_program_stays() {
        let machine = machine();
        let next = machine.home.path().join("swarm.new");
        fs::write(&next, "two").unwrap();
        for _upgrade in 0..2 {
            machine.programs.prepare(&next, &machine.programs.program).unwrap();
            machine.programs.replace().unwrap();
            assert_eq!(fs::read_to_string(&next).unwrap(), "two");
        }
    }

    #[test]
    fn a_repeated_downgrade_installs_the_same_program() {
        let machine = machine();
        let programs = &machine.programs;
        fs::write(&programs.old, "zero").unwrap();
        for _downgrade in 0..2 {
            programs.prepare(&programs.old, &programs.program).unwrap();
            programs.replace().unwrap();
            assert!(programs.has_gone_back());
            programs.commit().unwrap();
            machine.check("zero", "zero");
        }
        machine.prepare();
        programs.replace().unwrap();
        programs.commit().unwrap();
        machine.check("two", "zero");
        assert!(!programs.has_gone_back());
    }

    #[test]
    fn a_failed_copy_changes_nothing() {
        let machine = machine();
        let missing = machine.home.path().join("missing");
        assert!(machine.programs.prepare(&missing, &machine.programs.program).is_err());
        machine.check("one", "");
        assert!(!machine.programs.new.exists());
    }

    #[test]
    fn only_a_complete_upgrade_gives_up_the_former_old_program() {
        let machine = machine();
        let programs = &machine.programs;
        fs::write(&programs.old, "zero").unwrap();
        // The upgrade is interrupted, repeated, and then refused.
        machine.prepare();
        machine.prepare();
        programs.abandon().unwrap();
        machine.check("one", "zero");
        assert!(!programs.new.exists());
        // Rolled back.
        machine.prepare();
        programs.replace().unwrap();
        machine.check("two", "one");
        programs.restore().unwrap();
        programs.abandon().unwrap();
        programs.abandon().unwrap();
        machine.check("one", "zero");
        // Complete.
        machine.prepare();
        programs.replace().unwrap();
        programs.commit().unwrap();
        machine.check("two", "one");
        assert!(!programs.older.exists());
    }
}
