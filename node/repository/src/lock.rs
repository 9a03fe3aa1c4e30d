//! restic's locks, so that `restic prune` and a backup never run at once.
//!
//! A repository has one writing node. A lock of this program is therefore left from a crash, and is removed.
//! Another node prunes as a guest, which locks as restic does.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::time::Instant;

use crate::control::{Control, locked, now};
use crate::crypto::Id;
use crate::error::Error;
use crate::store::Store;
use crate::tree::{parse_time, time_text};

const OWNER: &str = "swarm daemon";
const RENEWAL: Duration = Duration::from_secs(300);
/// restic renews its locks as often, and calls them stale at this age.
const STALE: Duration = Duration::from_secs(1800);
/// An operation stops this long after its last renewal, well before its lock is stale.
const LEASE_SECONDS: i64 = 1200;

/// The repositories that this process writes to. A cancelled operation may still wait for its last call.
static BUSY: Mutex<Vec<u64>> = Mutex::new(Vec::new());

/// The latest locks that could not be read, and since when.
static UNREADABLE: Mutex<VecDeque<(Id, Instant)>> = Mutex::new(VecDeque::new());
const UNREADABLE_MAX: usize = 1024;

/// The least age of an unreadable lock. A lock never changes: a renewal writes a file with another name.
fn least_age(id: Id) -> Duration {
    let mut all = locked(&UNREADABLE);
    if let Some((_id, since)) = all.iter().find(|(known, _since)| *known == id) {
        return since.elapsed();
    }
    all.push_front((id, Instant::now()));
    all.truncate(UNREADABLE_MAX);
    Duration::ZERO
}

/// Does `work` under a lock.
pub(crate) fn hold(
    store: &Store,
    is_exclusive: bool,
    work: &mut dyn FnMut() -> Result<(), Error>,
) -> Result<(), Error> {
    let own = store.key.seed();
    while Some(locked(&BUSY)).filter(|it| !it.contains(&own)).map(|mut it| it.push(own)).is_none() {
        store.control.pause(Duration::from_millis(100))?;
    }
    store.reset(is_exclusive);
    let (mut file, done) = (None, Control::default());
    let lease =
        write(store, is_exclusive).and_then(|new| confirm(store, is_exclusive, new, &mut file));
    let result = lease.and_then(|until| {
        store.note_lease(Ok(until));
        std::thread::scope(|scope| {
            let _stop = done.cancel_on_drop();
            let renewal = std::thread::Builder::new().spawn_scoped(scope, || {
                while done.pause(RENEWAL).is_ok() {
                    store.note_long();
                    // Without a new lock, the previous one protects the operation until its lease ends.
                    if let Ok(new) = write(store, is_exclusive) {
                        store.note_lease(confirm(store, is_exclusive, new, &mut file));
                    }
                }
            });
            renewal.map_err(|why| Error::Files(format!("cannot start a thread: {why}")))?;
            work()
        })
    });
    if let Some(path) = file {
        store.discard(&path);
    }
    store.reset(false);
    locked(&BUSY).retain(|it| *it != own);
    result
}

/// A lock of this node.
struct Lock {
    time: OffsetDateTime,
    /// `None` if the target has no room for the file.
    path: Option<String>,
}

fn write(store: &Store, is_exclusive: bool) -> Result<Lock, Error> {
    let time = now();
    let text = time_text(time.unix_timestamp_nanos());
    let user = if store.is_guest { "swarm prune" } else { OWNER };
    let lock = json!({"time": text, "exclusive": is_exclusive, "username": user});
    match store.save("locks", lock.to_string().as_bytes()) {
        // A prune must be able to make room.
        Err(Error::Full(_)) if is_exclusive && !store.is_guest => Ok(Lock { time, path: None }),
        saved => Ok(Lock { time, path: Some(format!("locks/{}", saved?)) }),
    }
}

/// Looks for other locks after `new` was written: of two programs, at least one sees the other. Returns the end
/// of the lease.
fn confirm(
    store: &Store,
    is_exclusive: bool,
    new: Lock,
    file: &mut Option<String>,
) -> Result<i64, Error> {
    let (until, previous) = (new.time.unix_timestamp() + LEASE_SECONDS, file.clone());
    let now = new.time.unix_timestamp_nanos();
    *file = new.path.or_else(|| previous.clone());
    let listed = store.list("locks")?;
    let is_listed = |path: &String| {
        listed.iter().any(|it| path.strip_prefix("locks/") == Some(it.name.as_str()))
    };
    // Another program has removed the lock, or the listing may hide other locks too.
    if !previous.iter().chain(file.iter().filter(|_| is_exclusive)).all(is_listed) {
        return Err(Error::Unavailable("it does not list the lock of this node".to_owned()));
    }
    // An empty file is left from a failed upload.
    for id in listed.iter().filter(|it| it.size != Some(0)).filter_map(|it| Id::parse(&it.name)) {
        let path = format!("locks/{id}");
        if file.as_ref() == Some(&path) {
            continue;
        }
        let loaded = store.load("locks", id);
        let other: Value =
            serde_json::from_slice(loaded.as_deref().unwrap_or_default()).unwrap_or_default();
        let Some(time) = other["time"].as_str().and_then(parse_time) else {
            if least_age(id) >= STALE {
                continue;
            }
            loaded?;
            // Its owner may have released the lock, or replaced it with a new one.
            if store
                .list("locks")?
                .iter()
                .all(|it| Id::parse(&it.name) != Some(id) && listed.contains(it))
            {
                continue;
            }
            return Err(Error::Unavailable(format!(
                "{path} cannot be read: try again in 30 minutes, or delete it if no program uses the repository"
            )));
        };
        if other["username"] == OWNER && !store.is_guest || previous.as_ref() == Some(&path) {
            store.discard(&path);
        } else if now.abs_diff(time) < STALE.as_nanos()
            && (is_exclusive || other["exclusive"] == true)
        {
            return Err(Error::Locked(format!("{} on {}", other["username"], other["hostname"])));
        }
    }
    Ok(until)
}
