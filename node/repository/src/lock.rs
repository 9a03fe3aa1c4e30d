//! restic's locks, so that `restic prune` and a backup never run at once.
//!
//! A repository has one writing node. A lock of this program is therefore left from a crash, and is removed.

use std::sync::Mutex;
use std::time::Duration;

use serde_json::{Value, json};

use crate::control::{Control, locked, now};
use crate::error::Error;
use crate::store::Store;
use crate::tree::{parse_time, time_text};

const OWNER: &str = "swarm daemon";
const RENEWAL: Duration = Duration::from_secs(300);
/// restic renews its locks as often, and calls them stale at this age.
const STALE: Duration = Duration::from_secs(1800);

/// The repositories that this process writes to. A cancelled operation may still wait for its last call.
static BUSY: Mutex<Vec<u64>> = Mutex::new(Vec::new());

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
    let result = renew(store, is_exclusive, &mut file).and_then(|()| {
        std::thread::scope(|scope| {
            let _stop = done.cancel_on_drop();
            let renewal = std::thread::Builder::new().spawn_scoped(scope, || {
                while done.pause(RENEWAL).is_ok() {
                    renew(store, is_exclusive, &mut file).ok();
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

/// Writes a lock, and then looks for others: of two programs, at least one sees the other.
fn renew(store: &Store, is_exclusive: bool, file: &mut Option<String>) -> Result<(), Error> {
    let now = now().unix_timestamp_nanos();
    let lock = json!({"time": time_text(now), "exclusive": is_exclusive, "username": OWNER});
    match store.save("locks", lock.to_string().as_bytes()) {
        // A prune must be able to make room.
        Err(Error::Full(_)) if is_exclusive => {}
        saved => *file = Some(format!("locks/{}", saved?)),
    }
    for id in store.ids("locks")? {
        let path = format!("locks/{id}");
        if file.as_ref() == Some(&path) {
            continue;
        }
        let other: Value = serde_json::from_slice(&store.load("locks", id)?).unwrap_or_default();
        let time = other["time"].as_str().and_then(parse_time).unwrap_or(0);
        if other["username"] == OWNER {
            store.discard(&path);
        } else if now.abs_diff(time) < STALE.as_nanos()
            && (is_exclusive || other["exclusive"] == true)
        {
            return Err(Error::Locked(format!("{} on {}", other["username"], other["hostname"])));
        }
    }
    Ok(())
}
