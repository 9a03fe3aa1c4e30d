//! The files of one repository: retries, limits, and the encoding of all files that are not packs.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::thread::Builder;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::backend::{Backend, Entry, FILE_MAX, READ_MAX, join};
use crate::compression::{WINDOW_MAX, compress, expand};
use crate::control::{Control, locked, now};
use crate::crypto::{Id, Key, random};
use crate::error::{Error, intact};
use crate::tree::time_text;

/// The pauses between the attempts of a call.
const PAUSES_MS: [u64; 8] = [200, 1000, 4000, 10_000, 15_000, 30_000, 30_000, 30_000];
/// The pauses that apply before the first pack has moved, so that a wrong address is reported soon.
const EARLY_PAUSES: usize = 3;
/// The largest file that is neither pack nor index.
const SMALL_MAX: usize = 64 << 10;
/// So many files of this size arrive within the time limit of one, even on the slowest link.
const TINY_AT_ONCE: usize = 8;
const TINY: usize = 16 << 10;
/// The most key files that are tried, as in restic.
const KEYS_MAX: usize = 20;
/// An irreducible polynomial. Only restic's chunker uses it.
const POLYNOMIAL: &str = "3da3358b4dc173";

/// What the present operation knows about the target.
#[derive(Default)]
struct Operation {
    /// Whether the operation has moved a pack, or has had to renew its lock.
    is_long: bool,
    /// Whether the operation removes data. It then fails on a file that the target withholds.
    is_exclusive: bool,
    /// The sizes of the files that were listed or written.
    sizes: BTreeMap<Id, u64>,
    /// The listed files that the target has not delivered. They are neither waited for again nor removed.
    withheld: BTreeSet<String>,
    /// Until when the lock protects the operation, in seconds since 1970, or why it is lost.
    lease: Option<Result<i64, Error>>,
}

fn size_max(dir: &str) -> usize {
    if dir == "index" { FILE_MAX } else { READ_MAX }
}

fn id_of(path: &str) -> Option<Id> {
    Id::parse(path.rsplit('/').next()?)
}

pub(crate) struct Store {
    backend: Arc<dyn Backend>,
    dir: String,
    pub(crate) control: Control,
    pub(crate) key: Key,
    /// Whether the format has compression, which came with version 2.
    compresses: bool,
    /// Whether the repository belongs to another node.
    pub(crate) is_guest: bool,
    operation: Mutex<Operation>,
    /// The listed files that a check or a prune has waited for in vain. Later backups do not rely on them.
    pub(crate) suspects: Mutex<BTreeSet<Id>>,
}

impl Store {
    pub(crate) fn open(
        backend: Arc<dyn Backend>,
        dir: &str,
        password: &str,
        control: Control,
        creates: bool,
    ) -> Result<Self, Error> {
        let mut store = Self {
            backend,
            dir: dir.to_owned(),
            control,
            key: Key::generate(),
            compresses: true,
            is_guest: false,
            operation: Mutex::default(),
            suspects: Mutex::default(),
        };
        let (keys, config) = (store.ids("keys")?, intact(store.read("config", 0, SMALL_MAX))?);
        if !keys.is_empty() {
            store.key = store.unlock(&keys, password)?;
        } else if config.is_some() || !store.ids("snapshots")?.is_empty() {
            return Err(Error::Damaged("its key file is missing".to_owned()));
        } else if creates {
            let file = store.key.to_file(password, &time_text(now().unix_timestamp_nanos()));
            store.control.keys().remember(&file, password, &store.key);
            store.write(&format!("keys/{}", Id::of(&file)), file)?;
        } else {
            return Err(Error::Missing);
        }
        if let Some(config) = config {
            let plain = store
                .key
                .open(&config)
                .ok_or_else(|| Error::Damaged("config has changed".to_owned()))?;
            let config: Value = serde_json::from_slice(&plain).unwrap_or_default();
            let Some(version @ 1..=2) = config["version"].as_u64() else {
                return Err(Error::Unavailable(
                    "its repository has a newer format than version 2".to_owned(),
                ));
            };
            store.compresses = version == 2;
        } else if creates {
            let config =
                json!({"version": 2, "id": Id(random()), "chunker_polynomial": POLYNOMIAL});
            store.write("config", store.key.seal(config.to_string().as_bytes()))?;
        }
        Ok(store)
    }

    fn unlock(&self, keys: &[Id], password: &str) -> Result<Key, Error> {
        let mut failure = Error::WrongPassword;
        for id in keys.iter().take(KEYS_MAX) {
            match self
                .verified("keys", *id, SMALL_MAX)
                .and_then(|file| self.control.keys().open(&file, password))
            {
                Ok(key) => return Ok(key),
                Err(Error::WrongPassword) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Repeats a call after errors that may pass. This is the only back-off.
    fn attempt<T>(&self, path: &str, call: &dyn Fn(&str) -> io::Result<T>) -> Result<T, Error> {
        use ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
        let is_long = self.is_patient(path);
        let mut pauses =
            PAUSES_MS.into_iter().take(if is_long { PAUSES_MS.len() } else { EARLY_PAUSES });
        loop {
            self.control.check()?;
            self.check_lease()?;
            let error = match call(&join(&self.dir, path)) {
                Ok(result) => {
                    locked(&self.operation).is_long |= path.starts_with("data/");
                    return Ok(result);
                }
                Err(error) => error,
            };
            self.control.check()?;
            // A target that has worked may refuse while it restarts, or while its disk is mounted again.
            let is_final = !is_long
                && matches!(error.kind(), InvalidInput | PermissionDenied | ReadOnlyFilesystem);
            match (Error::of_target(path, &error), pauses.next()) {
                (Error::Unavailable(_), Some(ms)) if !is_final => {
                    self.control.back_off(Duration::from_millis(ms))?
                }
                (error, _) => return Err(error),
            }
        }
    }

    /// Whether a call gets all pauses. A check or a prune that has waited in vain for one file fails anyway.
    fn is_patient(&self, path: &str) -> bool {
        let is_suspect = id_of(path).is_some_and(|id| self.is_suspect(id));
        let has_suspects = !locked(&self.suspects).is_empty();
        let operation = locked(&self.operation);
        let has_waited = if operation.is_exclusive { has_suspects } else { is_suspect };
        operation.is_long && !has_waited
    }

    /// Forgets what the previous operation has seen.
    pub(crate) fn reset(&self, is_exclusive: bool) {
        *locked(&self.operation) = Operation { is_exclusive, ..Operation::default() };
    }

    /// Gives the operation all pauses of the back-off.
    pub(crate) fn note_long(&self) {
        locked(&self.operation).is_long = true;
    }

    pub(crate) fn is_suspect(&self, file: Id) -> bool {
        locked(&self.suspects).contains(&file)
    }

    /// Records the outcome of a renewal of the lock.
    pub(crate) fn note_lease(&self, lease: Result<i64, Error>) {
        locked(&self.operation).lease = Some(lease);
    }

    fn check_lease(&self) -> Result<(), Error> {
        let until = locked(&self.operation).lease.clone().transpose()?;
        if until.is_some_and(|it| it < now().unix_timestamp()) {
            return Err(Error::Unavailable("the lock was not renewed in time".to_owned()));
        }
        Ok(())
    }

    pub(crate) fn list(&self, dir: &str) -> Result<Vec<Entry>, Error> {
        let entries = self.attempt(dir, &|it| {
            if dir == "data" { self.backend.list_below(it) } else { self.backend.list(it) }
        })?;
        locked(&self.operation)
            .sizes
            .extend(entries.iter().filter_map(|it| id_of(&it.name).zip(it.size)));
        Ok(entries)
    }

    /// Whether a file of `size` bytes exists although the listing lacks it.
    pub(crate) fn probe(&self, path: &str, size: u64) -> Result<bool, Error> {
        let exists = intact(self.attempt(path, &|it| self.backend.read(it, 0, 1)))?.is_some();
        if exists {
            self.note_size(path, size);
        }
        Ok(exists)
    }

    fn note_size(&self, path: &str, size: u64) {
        locked(&self.operation).sizes.extend(id_of(path).zip(Some(size)));
    }

    /// One call of [`Self::read`]. An answer that contradicts the listing is an error of the target, not damage.
    fn part(&self, path: &str, offset: u64, length: usize) -> Result<Vec<u8>, Error> {
        let read = |full: &str| self.backend.read(full, offset, length);
        let operation = locked(&self.operation);
        let size = id_of(path).and_then(|id| operation.sizes.get(&id).copied());
        let size = size.filter(|_| !operation.withheld.contains(path));
        // Under an exclusive lock, other programs remove only their locks.
        let must_exist = operation.is_exclusive && !path.starts_with("locks/");
        drop(operation);
        let Some(size) = size else { return self.attempt(path, &read) };

        let (expected, is_withheld) =
            (size.saturating_sub(offset).min(length as u64), Cell::new(false));
        let result = self.attempt(path, &|full| {
            is_withheld.set(false);
            let failure = match read(full) {
                Ok(bytes) if bytes.len() as u64 == expected => return Ok(bytes),
                Ok(_) => io::Error::other(format!("{full} does not arrive with its listed size")),
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Err(error) if !must_exist && !self.is_listed(full)? => error,
                Err(_) => io::Error::other(format!("{full} is listed, but cannot be read")),
            };
            is_withheld.set(true);
            Err(failure)
        });
        if must_exist && is_withheld.get() {
            locked(&self.suspects).extend(id_of(path));
        }
        if must_exist || !is_withheld.get() {
            return result;
        }

        // A backup or a restore may succeed without this file.
        locked(&self.operation).withheld.insert(path.to_owned());
        self.attempt(path, &read)
    }

    fn is_listed(&self, full: &str) -> io::Result<bool> {
        let (dir, name) = full.rsplit_once('/').unwrap_or(("", full));
        Ok(self.backend.list(dir)?.iter().any(|it| it.name == name))
    }

    pub(crate) fn ids(&self, dir: &str) -> Result<Vec<Id>, Error> {
        Ok(self.list(dir)?.iter().filter_map(|it| Id::parse(&it.name)).collect())
    }

    /// Reads up to `length` bytes. The first part is small, because a call's time limit grows with its length.
    pub(crate) fn read(&self, path: &str, offset: u64, length: usize) -> Result<Vec<u8>, Error> {
        let mut all = Vec::new();
        loop {
            let wanted = (length - all.len()).min(all.len().clamp(1 << 20, READ_MAX));
            let part = self.part(path, offset + all.len() as u64, wanted)?;
            self.control.receive(part.len())?;
            all.extend_from_slice(&part[..part.len().min(wanted)]);
            if part.len() < wanted || all.len() == length {
                return Ok(all);
            }
        }
    }

    /// Reads up to `length` bytes with one request, for a caller that can do without them.
    pub(crate) fn read_once(&self, path: &str, offset: u64, length: usize) -> Option<Vec<u8>> {
        self.control.check().ok()?;
        let bytes = self.backend.read(&join(&self.dir, path), offset, length).ok()?;
        self.control.receive(bytes.len()).ok().map(|()| bytes)
    }

    pub(crate) fn write(&self, path: &str, bytes: Vec<u8>) -> Result<(), Error> {
        let bytes = Bytes::from(bytes);
        self.note_size(path, bytes.len() as u64);
        self.attempt(path, &|path| {
            self.control.send(bytes.len()).map_err(io::Error::other)?;
            self.backend.write(path, bytes.clone())
        })
    }

    pub(crate) fn remove(&self, path: &str) -> Result<(), Error> {
        if locked(&self.operation).withheld.contains(path) {
            return Ok(());
        }
        // Some targets allow writes, but never a removal.
        let refusal = self.attempt(path, &|full| match self.backend.remove(full) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Some(error)),
            other => other.map(|()| None),
        })?;
        refusal.map_or(Ok(()), |error| Err(Error::of_target(path, &error)))
    }

    /// Tries once to remove a file, even after a cancellation.
    pub(crate) fn discard(&self, path: &str) {
        self.backend.remove(&join(&self.dir, path)).ok();
    }

    /// A file whose name is its hash. It counts as damaged only after a second reading.
    pub(crate) fn verified(&self, dir: &str, id: Id, most: usize) -> Result<Vec<u8>, Error> {
        let path = format!("{dir}/{id}");
        for _ in 0..2 {
            if let Some(bytes) = intact(self.read(&path, 0, most))?.filter(|it| Id::of(it) == id) {
                return Ok(bytes);
            }
        }
        Err(Error::Damaged(format!("{path} has changed")))
    }

    /// The JSON in an index, a snapshot or a lock; empty if the file is damaged.
    pub(crate) fn load(&self, dir: &str, id: Id) -> Result<Vec<u8>, Error> {
        self.decode(dir, self.verified(dir, id, size_max(dir)))
    }

    /// [`Self::load`] for each of the listed files `ids`. Tiny files share their round trips.
    pub(crate) fn load_each(
        &self,
        dir: &str,
        ids: &[Id],
    ) -> impl Iterator<Item = (Id, Result<Vec<u8>, Error>)> {
        let read = move |id: Id| self.verified(dir, id, TINY);
        let is_tiny = |id: Id| {
            locked(&self.operation).sizes.get(&id).is_some_and(|size| *size <= TINY as u64)
        };
        let early = ids.chunks(TINY_AT_ONCE).flat_map(move |ids| {
            std::thread::scope(|scope| {
                let start = |id: Id| Builder::new().spawn_scoped(scope, move || read(id)).ok();
                let threads = Vec::from_iter(ids.iter().map(|&id| is_tiny(id).then(|| start(id))?));
                Vec::from_iter(threads.into_iter().map(|thread| thread?.join().ok()))
            })
        });
        ids.iter().zip(early).map(move |(&id, sealed)| match sealed {
            None | Some(Err(Error::Damaged(_))) => (id, self.load(dir, id)),
            Some(sealed) => (id, self.decode(dir, sealed)),
        })
    }

    fn decode(&self, dir: &str, sealed: Result<Vec<u8>, Error>) -> Result<Vec<u8>, Error> {
        let plain = intact(sealed)?.and_then(|it| self.key.open(&it)).unwrap_or_default();
        Ok(if let [2, packed @ ..] = &plain[..] {
            expand(packed, size_max(dir), WINDOW_MAX).unwrap_or_default()
        } else {
            plain
        })
    }

    pub(crate) fn save(&self, dir: &str, json: &[u8]) -> Result<Id, Error> {
        let packed = self.compress(json, true).map(|it| [&[2], &it[..]].concat());
        let sealed = self.key.seal(packed.as_deref().unwrap_or(json));
        let id = Id::of(&sealed);
        self.write(&format!("{dir}/{id}"), sealed).map(|()| id)
    }

    pub(crate) fn compress(&self, plain: &[u8], is_text: bool) -> Option<Vec<u8>> {
        self.compresses.then(|| compress(plain, is_text))?
    }
}
