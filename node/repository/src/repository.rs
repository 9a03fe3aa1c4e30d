//! The operations on a repository.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use swarm_file::DiskReserve;
use swarm_volumes::Pass;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::control::{Control, locked};
use crate::draft::Draft;
use crate::error::Error;
use crate::pack::Kind;
use crate::reader::Reader;
use crate::snapshot::{Description, Snapshot};
use crate::store::Store;
use crate::unpack::Unpacker;
use crate::{backup, lock, maintenance, restore, verify};

/// An open repository. Only one node may write to it. [`Error`] describes the failures of all methods.
pub struct Repository(Store);

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Repository")
    }
}

impl Repository {
    /// Opens the repository in the directory `dir` of `backend`, without writing.
    pub fn open(
        backend: Arc<dyn Backend>,
        dir: &str,
        password: &str,
        control: Control,
    ) -> Result<Self, Error> {
        Store::open(backend, dir, password, control, false).map(Self)
    }

    /// Like [`Self::open`], but creates a missing repository.
    pub fn open_or_init(
        backend: Arc<dyn Backend>,
        dir: &str,
        password: &str,
        control: Control,
    ) -> Result<Self, Error> {
        Store::open(backend, dir, password, control, true).map(Self)
    }

    fn locked<T>(
        &self,
        is_exclusive: bool,
        work: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (mut work, mut result) = (Some(work), None);
        lock::hold(&self.0, is_exclusive, &mut || {
            work.take().map(|work| work()).transpose().map(|it| result = it)
        })?;
        Ok(result.expect("the work has succeeded"))
    }

    /// Saves `dir`. It reads all files, and sends the chunks that the repository lacks.
    pub fn backup(&self, dir: &Path, about: &Description) -> Result<Snapshot, Error> {
        self.backup_with(dir, None, about)
    }

    /// The same as [`Self::backup`]. `substitute` names a file in `dir`, and supplies its content.
    pub fn backup_with(
        &self,
        dir: &Path,
        substitute: Option<(&str, &std::fs::File)>,
        about: &Description,
    ) -> Result<Snapshot, Error> {
        self.locked(false, || backup::run(&self.0, dir, substitute, about))
    }

    /// Begins a backup of `dir`, whose files may change meanwhile. The empty file `spool` takes later changes.
    pub fn draft(
        &self,
        dir: &Path,
        spool: std::fs::File,
        reserve: DiskReserve,
    ) -> Result<Draft, Error> {
        self.locked(false, || Draft::begin(&self.0, dir, spool, reserve))
    }

    /// Reads what has changed since the last pass, without a call to the target.
    pub fn refresh(
        &self,
        draft: &mut Draft,
        pass: Pass,
        deadline: Option<Instant>,
    ) -> Result<(), Error> {
        draft.refresh(&self.0, pass, deadline)
    }

    /// Stores the files as the last pass has found them, which must have been [`Pass::Still`].
    pub fn finish(&self, draft: Draft, about: &Description) -> Result<Snapshot, Error> {
        self.locked(false, || draft.finish(&self.0, about))
    }

    /// Reads all that [`Self::restore`] would. Returns the disk space that the files take.
    pub fn verify(&self, snapshot: &Snapshot, sub: &str) -> Result<u64, Error> {
        verify::run(&self.0, snapshot, sub)
    }

    /// The backups, oldest first. [`Self::check`] reports those whose description is damaged.
    pub fn snapshots(&self) -> Result<Vec<Snapshot>, Error> {
        let (all, damage) = self.listing()?;
        damage.filter(|_| all.is_empty()).map_or(Ok(all), Err)
    }

    /// Like [`Self::snapshots`], with the damage that may hide a newer backup.
    pub fn listing(&self) -> Result<(Vec<Snapshot>, Option<Error>), Error> {
        let (all, damaged) = Snapshot::all(&self.0)?;
        Ok((all, damaged.first().map(|it| Error::Damaged(format!("snapshots/{it} has changed")))))
    }

    /// Makes the empty directory `into` a copy of the saved one, or of its subdirectory `sub`. The caller syncs
    /// the files, and removes them after a failure.
    pub fn restore(
        &self,
        snapshot: &Snapshot,
        sub: &str,
        into: &Path,
        reserve: DiskReserve,
    ) -> Result<(), Error> {
        restore::run(&self.0, snapshot, sub, Unpacker::new(into, reserve)?)
    }

    /// Like [`Self::restore`], but creates no devices, and no programs that gain privileges.
    pub fn restore_unprivileged(
        &self,
        snapshot: &Snapshot,
        into: &Path,
        reserve: DiskReserve,
    ) -> Result<(), Error> {
        restore::run(&self.0, snapshot, "", Unpacker::new(into, reserve)?.unprivileged())
    }

    /// The content of the file `name` at the top of a backup, unless it has more than `most` bytes.
    pub fn read(&self, snapshot: &Snapshot, name: &str, most: usize) -> Result<Vec<u8>, Error> {
        let (mut reader, mut bytes) = (Reader::new(&self.0)?, Vec::new());
        let file = reader.find(snapshot, name)?.and_then(|it| it.content);
        for id in file.ok_or_else(|| Error::Files(format!("the backup has no file {name}")))? {
            bytes.extend(reader.unlocked(Kind::Data, id)?);
            if bytes.len() > most {
                return Err(Error::Files(format!("{name} has more than {most} bytes")));
            }
        }
        Ok(bytes)
    }

    /// Removes the backups with the ids `forget`, and the data that no backup needs. The newest complete backup
    /// and all later ones always stay. Returns the freed bytes.
    pub fn prune(&self, forget: &[String]) -> Result<u64, Error> {
        self.locked(true, || maintenance::prune(&self.0, forget))
    }

    /// Prunes the repository of another node. The caller has a newer complete backup, so none has to stay.
    pub fn prune_as_guest(mut self, forget: &[String]) -> Result<u64, Error> {
        self.0.is_guest = true;
        self.prune(forget)
    }

    /// Whether a check has met files that are listed, but not delivered. The next backup stores their data again.
    pub fn has_withheld_files(&self) -> bool {
        !locked(&self.0.suspects).is_empty()
    }

    /// Checks that all backups are complete, and reads back the share `part` of `of` of the data. Damaged chunks
    /// are removed, so that the next backup stores them again.
    pub fn check(&self, part: u32, of: u32) -> Result<(), Error> {
        self.locked(true, || maintenance::check(&self.0, part, of))
    }
}
