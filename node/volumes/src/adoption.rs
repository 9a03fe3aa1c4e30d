//! Copies a directory of another engine into a volume, while that engine's programs may still write.
//!
//! `volumes/adoption/ID/data` has the copy until it is complete. The command `swarm adopt` writes it, not the
//! daemon, so it outlasts the daemon's restarts.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use swarm_model::id::ObjectId;

use crate::error::Error;
use crate::snapshot::{create, rename, sync_disk};
use crate::store::{DATA, Volumes};
use crate::tree::{self, Pass, Reader, Writer};

/// The file beside a copy that says what it has.
const NOTES: &str = "notes";

/// The copy of a foreign directory that is to become the files of a volume.
pub struct Adoption<'a> {
    volumes: &'a Volumes,
    id: ObjectId,
    reader: Reader,
    key: [u8; 32],
}

impl std::fmt::Debug for Adoption<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Adoption").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Volumes {
    fn adoptions(&self) -> PathBuf {
        self.dir.join("adoption")
    }

    fn adopted_files(&self, id: ObjectId) -> PathBuf {
        self.adoptions().join(id.to_string()).join(DATA)
    }

    /// Excludes other adoptions while the returned file is open.
    ///
    /// # Errors
    /// When another adoption runs, or the disk fails.
    pub fn lock_adoption(&self) -> Result<File, Error> {
        let dir = self.adoptions();
        create(&dir)?;
        let lock = File::open(&dir).map_err(Error::io("open", &dir))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(lock),
            Err(_taken) => Err(Error::Other("another adoption is running on this node".to_owned())),
        }
    }

    /// Whether the volume waits for the files of an unfinished adoption.
    pub fn is_being_adopted(&self, id: ObjectId) -> bool {
        self.adopted_files(id).exists()
    }

    /// The disk space of the volume's unfinished copy.
    pub fn adopted_size(&self, id: ObjectId) -> u64 {
        tree::size(&self.adopted_files(id), &[]).unwrap_or(0)
    }

    /// Removes the unfinished copies of all volumes but `kept`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn forget_adoptions(&self, kept: &[ObjectId]) -> Result<(), Error> {
        let ids = crate::snapshot::ids_in(&self.adoptions());
        ids.into_iter().filter(|id| !kept.contains(id)).try_for_each(|id| {
            let dir = self.adoptions().join(id.to_string());
            swarm_runtime::remove_tree(&dir).map_err(Error::io("remove", &dir))
        })
    }

    /// Begins to copy `from` for the volume `id`, or continues an earlier attempt.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt(&self, id: ObjectId, from: &Path) -> Result<Adoption<'_>, Error> {
        let copy = self.adopted_files(id);
        create(&copy)?;
        let (reader, key) = tree::resume(from, &copy, &copy.with_file_name(NOTES))?;
        Ok(Adoption { volumes: self, id, reader, key })
    }
}

impl Adoption<'_> {
    /// Copies what has changed since the last pass, durably.
    ///
    /// # Errors
    /// When the copy does not fit, or a file changes during a still pass. The value must not be used again.
    pub fn pass(&mut self, pass: Pass) -> Result<(), Error> {
        let copy = self.volumes.adopted_files(self.id);
        self.reader.pass(pass, &mut Writer::new(&copy, self.volumes.reserve_for(None))?)?;
        sync_disk(&copy)?;
        tree::note(&self.reader, &self.key, &copy, &copy.with_file_name(NOTES));
        Ok(())
    }

    /// Puts the copy in the place of the volume's empty directory, in one step.
    ///
    /// # Errors
    /// When the volume has files, which stay as they are, or the disk fails.
    pub fn install(self, name: &str) -> Result<(), Error> {
        let copy = self.volumes.adopted_files(self.id);
        match rename(&copy, &self.volumes.files_path(self.id)) {
            Err(Error::Io { source, .. }) if source.kind() == ErrorKind::DirectoryNotEmpty => {
                Err(Error::Other(format!("volume {name} has received other files meanwhile")))
            }
            renamed => renamed,
        }
    }
}

/// Whether anything in the directory `root` has changed since `time`, which is from [`tree::now`].
///
/// # Errors
/// When the directory cannot be read.
pub fn has_changed(root: &Path, time: Duration) -> Result<bool, Error> {
    Ok(tree::last_change(root)? > time)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    const ID: ObjectId = ObjectId::from_raw(1);

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> =
            entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_volume_gets_the_last_state_also_after_an_interrupted_attempt() {
        let (home, from) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (volumes, at) = (Volumes::new(home.path()), |name: &str| from.path().join(name));
        let files = volumes.provide(ID, "db").unwrap().path;
        fs::write(at("gone"), "1").unwrap();
        fs::write(at("rows"), "1").unwrap();
        volumes.adopt(ID, from.path()).unwrap().pass(Pass::Live).unwrap();
        assert!(volumes.is_being_adopted(ID) && volumes.is_empty(ID));

        fs::remove_file(at("gone")).unwrap();
        let mut second = volumes.adopt(ID, from.path()).unwrap();
        second.pass(Pass::Live).unwrap();
        fs::write(at("rows"), "2").unwrap();
        let stop = tree::now();
        second.pass(Pass::Still(stop)).unwrap();
        second.install("db").unwrap();

        assert_eq!(names(&files), ["rows"]);
        assert_eq!(fs::read(files.join("rows")).unwrap(), b"2");
        assert!(!volumes.is_being_adopted(ID));
        assert!(!has_changed(from.path(), stop).unwrap());
        assert!(has_changed(from.path(), stop - Duration::from_secs(3600)).unwrap());
    }

    #[test]
    fn a_later_attempt_keeps_the_copied_files_and_mends_what_an_interruption_has_left() {
        for has_notes in [true, false] {
            let (home, from) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let volumes = Volumes::new(home.path());
            let copy = |name: &str| volumes.adopted_files(ID).join(name);
            for name in ["same", "torn", "missing", "changed"] {
                fs::write(from.path().join(name), name).unwrap();
            }
            volumes.adopt(ID, from.path()).unwrap().pass(Pass::Live).unwrap();
            let before = File::open(copy("same")).unwrap();

            fs::write(copy("torn"), "half a write").unwrap();
            fs::remove_file(copy("missing")).unwrap();
            fs::write(from.path().join("changed"), "CHANGED").unwrap();
            if !has_notes {
                fs::remove_file(volumes.adopted_files(ID).with_file_name(NOTES)).unwrap();
            }
            volumes.adopt(ID, from.path()).unwrap().pass(Pass::Live).unwrap();

            assert_eq!(before.metadata().unwrap().nlink(), 1, "the file was copied again");
            for name in names(from.path()) {
                assert_eq!(
                    fs::read(copy(&name)).unwrap(),
                    fs::read(from.path().join(name)).unwrap()
                );
            }
        }
    }

    #[test]
    fn the_files_of_a_volume_are_never_replaced() {
        let (home, from) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let volumes = Volumes::new(home.path());
        let files = volumes.provide(ID, "db").unwrap().path;
        fs::write(from.path().join("old"), "").unwrap();
        let mut adoption = volumes.adopt(ID, from.path()).unwrap();
        adoption.pass(Pass::Live).unwrap();

        fs::write(files.join("new"), "").unwrap();
        let error = adoption.install("db").unwrap_err().to_string();
        assert!(error.contains("other files"), "{error}");
        assert_eq!(names(&files), ["new"]);
    }

    #[test]
    fn only_one_adoption_runs_at_a_time() {
        let home = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(home.path());
        let _first = volumes.lock_adoption().unwrap();
        assert!(volumes.lock_adoption().is_err());
    }
}
