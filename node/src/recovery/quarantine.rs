//! Quarantine of a replica that must not be trusted. A marker file in the data directory records the quarantine.
//! This module manages that file, and takes it into account when it opens the node's tables.
//!
//! A replica (log, vote, positions, snapshots) is always lost as a whole. The loss is recorded durably before an
//! empty replica is put in place. Otherwise, after a crash, the empty replica could be mistaken for the replica of
//! a new node. [`crate::recovery::readmission`] brings the node back. docs/design/recovery.md explains why this is
//! safe.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_raft::Readmission;
use swarm_state::store::{self, Store, Table};

use crate::config::{self, ConfigError};
use crate::core::Core;
use crate::recovery::start_count;

/// The marker file.
pub const MARKER_FILE: &str = "quarantine.json";
/// How long a node at a new address waits for an answer from its former address.
const ORIGINAL_PATIENCE: Duration = Duration::from_secs(1);

/// Why a node's replica does not take part in the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Quarantine {
    /// The reason, for users.
    pub reason: String,
    /// The progress of replacing the replica.
    step: Step,
}

/// The progress of replacing a lost replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    /// The lost replica is still in place.
    Found,
    /// An empty replica has replaced the lost replica, and the node waits for readmission.
    Emptied,
    /// The node was readmitted. It receives records, and may vote once it has caught up far enough.
    Granted(Readmission),
    /// Another process runs with this node's identity: only a user can decide which process should keep running.
    Superseded,
}

impl Quarantine {
    /// Whether the daemon refuses to start, because another process runs as this node.
    pub fn is_superseded(&self) -> bool {
        self.step == Step::Superseded
    }

    /// The condition of the readmission: the log record that this node must have before it may vote. `None` if the
    /// node has not been readmitted.
    pub(crate) fn grounds(&self) -> Option<Readmission> {
        match self.step {
            Step::Granted(grounds) => Some(grounds),
            Step::Found | Step::Emptied | Step::Superseded => None,
        }
    }
}

/// The location of a node's tables: real files or a simulation.
pub trait Home {
    /// Opens the tables.
    ///
    /// # Errors
    /// See [`store::Error`].
    fn open(&self) -> Result<Store, store::Error>;

    /// Moves the replica aside.
    ///
    /// # Errors
    /// See [`Store::set_aside`].
    fn set_aside(&self) -> Result<(), store::Error>;
}

/// A data directory of this machine.
#[derive(Debug)]
pub(crate) struct RealHome<'a>(pub(crate) &'a Path);

impl Home for RealHome<'_> {
    /// If the agent's table is damaged, it is simply replaced by an empty table. The leader sends the assignments
    /// again, and the agent then adopts the running tasks.
    fn open(&self) -> Result<Store, store::Error> {
        let mut options = store::LogOptions::default();
        if config::is_witness(self.0) {
            // A witness rarely sends records, and has little memory.
            options.cache_bytes /= 32;
        }
        match Store::open_on(
            std::sync::Arc::new(store::disk::RealDisk::locked(self.0)?),
            self.0,
            options,
        ) {
            Err(error) if error.impact() == store::Impact::Agent => {
                tracing::error!(%error, "the agent's table is lost, and is replaced by an empty one");
                Store::set_aside(self.0, Table::Agent)?;
                Store::open(self.0)
            }
            opened => opened,
        }
    }

    fn set_aside(&self) -> Result<(), store::Error> {
        Store::set_aside(self.0, Table::Votes).map(drop)
    }
}

/// Why the tables cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The tables are in use or belong to another node, or they are unusable and no other copy exists.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The marker, or a file beside it, is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node has run before, but its tables are gone. The node knows no other nodes to recover from, so its
    /// data is lost.
    #[error(
        "the tables in {} are missing although this node has run before, and no other node is known to have \
         the cluster's state: restore the directory from a backup", dir.display()
    )]
    Gone {
        /// The data directory.
        dir: PathBuf,
    },
    /// Another process has taken over this node's identity.
    #[error(
        "{reason}. If this directory is the right one, stop the other process, remove {} and run `swarm start`",
        marker.display()
    )]
    Superseded {
        /// The evidence that another process uses this node's identity.
        reason: String,
        /// The marker.
        marker: PathBuf,
    },
}

/// Durably marks the replica in `dir` as unusable, because of `reason`. At its next start, the node moves the
/// replica aside, and stays in quarantine until it is readmitted. The call may be repeated; the newest reason is
/// kept. Blocks on the disk.
///
/// Possible reasons are damage found at startup or at run time, an old copy of the directory, and a recovery of
/// the cluster that this node has missed (a higher epoch). For a running node use [`enter`].
///
/// # Errors
/// See [`ConfigError`]; the node must not continue in that case.
pub fn impose(dir: &Path, reason: &str) -> Result<(), ConfigError> {
    save(dir, reason, Step::Found)
}

/// Like [`impose`], for a running node: its replica stops participating at once, and the node restarts. Tasks keep
/// running.
pub async fn enter(core: &Core, reason: &str) {
    stop(core, reason, Step::Found).await;
}

/// Stops this node because another process uses its identity. The node stays stopped until a user decides which
/// process should run.
pub(crate) async fn supersede(core: &Core, reason: &str) {
    stop(core, reason, Step::Superseded).await;
}

/// Keeps a clone from starting if its original answers at the `lost` address. The caller holds the store, and has
/// not bound its port yet, so an answer comes from another data directory.
///
/// # Errors
/// [`OpenError::Superseded`]. The marker also stops later starts, at which the original may be down.
pub(crate) async fn yield_to_original(
    dir: &Path,
    own: &swarm_net::ca::Identity,
    lost: Option<SocketAddr>,
) -> Result<(), OpenError> {
    let Some(addr) = lost else { return Ok(()) };
    let known = [own.ca_der().to_vec()];
    let found = swarm_net::quic::identify(addr, &known, ORIGINAL_PATIENCE).await;
    if found.is_none_or(|(node, _epoch)| node != own.node_id()) {
        return Ok(());
    }
    let reason =
        format!("another process runs as this node, at {addr}: this data directory is a copy");
    if let Err(error) = save(dir, &reason, Step::Superseded) {
        tracing::error!(%error, "cannot record the quarantine");
    }
    Err(OpenError::Superseded { reason, marker: dir.join(MARKER_FILE) })
}

async fn stop(core: &Core, reason: &str, step: Step) {
    core.consensus.gate().shut();
    tracing::error!(reason, "this node's replica has stopped taking part in consensus");
    let (dir, text) = (core.data_dir.clone(), reason.to_owned());
    if let Err(error) = core.work.run(move || save(&dir, &text, step)).await {
        // It is safe to go on without the marker, because the replica no longer takes part in consensus, and the
        // next start detects the same problem again.
        tracing::error!(%error, "cannot record the quarantine");
    }
    core.standing.restart.cancel();
}

/// The quarantine of `dir`, if any. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub fn read(dir: &Path) -> Result<Option<Quarantine>, ConfigError> {
    config::load(&dir.join(MARKER_FILE))
}

fn save(dir: &Path, reason: &str, step: Step) -> Result<(), ConfigError> {
    config::save(&dir.join(MARKER_FILE), &Quarantine { reason: reason.to_owned(), step })
}

/// Records durably that the node was readmitted. `grounds` names the log record that the node must have before it
/// may vote. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`]; the node does not participate in that case.
pub(crate) fn grant(dir: &Path, reason: &str, grounds: Readmission) -> Result<(), ConfigError> {
    save(dir, reason, Step::Granted(grounds))
}

/// Ends the quarantine of `dir`, durably. Blocks on the disk.
///
/// # Errors
/// When the marker cannot be removed: the quarantine continues.
pub(crate) fn lift(dir: &Path) -> Result<(), ConfigError> {
    let path = dir.join(MARKER_FILE);
    let removed = fs::remove_file(&path).and_then(|()| fs::File::open(dir)?.sync_all());
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(|source| ConfigError::Io { action: "remove", path, source }),
    }
}

/// Opens the tables of the node in `dir`. If the replica is damaged, rolled back or missing, it is moved aside,
/// and the node starts in quarantine with an empty replica. This requires `peers` to be true: the node must know
/// other nodes that have the state. A node without peers refuses to start instead, and nothing changes. Blocks on
/// the disk.
///
/// # Errors
/// See [`OpenError`].
pub fn open(
    dir: &Path,
    peers: bool,
    home: &dyn Home,
) -> Result<(Store, Option<Quarantine>), OpenError> {
    replace(dir, home)?;
    let reason = match home.open() {
        Ok(store) => match emptied(dir, &store)? {
            false => return Ok((store, read(dir)?)),
            true if peers => "its tables are missing although this node has run before".to_owned(),
            true => return Err(OpenError::Gone { dir: dir.to_owned() }),
        },
        Err(error) if peers && is_lost(&error) => error.to_string(),
        Err(error) => return Err(error.into()),
    };
    tracing::error!(reason, "this node's replica cannot be used: it is replaced by an empty one");
    impose(dir, &reason)?;
    replace(dir, home)?;
    Ok((home.open()?, read(dir)?))
}

/// Whether the error means that the replica is lost. Such a loss always includes all of Raft's tables.
pub(crate) fn is_lost(error: &store::Error) -> bool {
    error.impact() == store::Impact::Replica
}

/// The message about a lost replica, if `error` wraps such a loss.
pub(crate) fn loss_in(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    store::Error::find(error).filter(|error| is_lost(error)).map(ToString::to_string)
}

/// Whether the node ran before, but its tables are missing.
fn emptied(dir: &Path, store: &Store) -> Result<bool, OpenError> {
    // Empty tables are expected during a quarantine, but only until the readmission. After that, the node's vote
    // and records count again, so their loss has to be detected.
    let trusted = read(dir)?.is_none_or(|quarantine| quarantine.grounds().is_some());
    Ok(trusted && start_count::last(dir)? > 0 && store.meta.identity()?.is_none())
}

/// Moves the replica aside if the marker says that a lost replica is still in place. Fails if the marker says that
/// another process uses this node's identity.
fn replace(dir: &Path, home: &dyn Home) -> Result<(), OpenError> {
    let Some(Quarantine { reason, step }) = read(dir)? else { return Ok(()) };
    if step == Step::Superseded {
        return Err(OpenError::Superseded { reason, marker: dir.join(MARKER_FILE) });
    }
    if step == Step::Found {
        home.set_aside()?;
        save(dir, &reason, Step::Emptied)?;
    }
    Ok(())
}

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_model::meta::{Revision, Term};

    use super::{Quarantine, Readmission, Step};
    use swarm_runtime::fuzz::{json, json_of};

    /// The marker on the disk.
    pub(crate) const MARKER: Target =
        Target::new("node.quarantine-file", json::<Quarantine>, || {
            let granted = Readmission { term: Term(3), record: Revision(40) };
            let steps = [Step::Found, Step::Emptied, Step::Granted(granted), Step::Superseded];
            let reason = || "the log is damaged".to_owned();
            steps.map(|step| json_of(&Quarantine { reason: reason(), step })).to_vec()
        });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use swarm_model::id::{ClusterId, NodeId, TaskId};
    use swarm_model::meta::{Revision, Term};
    use swarm_state::store::disk::{Disk, MemDisk};
    use swarm_state::store::{Identity, LogOptions};

    const DATA: &str = "/data";

    struct Simulated(MemDisk);

    impl Home for Simulated {
        fn open(&self) -> Result<Store, store::Error> {
            let disk = Arc::new(self.0.clone());
            Store::open_on(disk, Path::new(DATA), LogOptions::default())
        }

        fn set_aside(&self) -> Result<(), store::Error> {
            let disk: Arc<dyn Disk> = Arc::new(self.0.clone());
            Store::set_aside_on(&disk, Path::new(DATA), Table::Votes).map(drop)
        }
    }

    fn ran_before(dir: &Path, home: &Simulated) {
        let (store, quarantine) = open(dir, true, home).expect("a new node");
        assert_eq!(quarantine, None);
        claim(&store);
        store.vote.save(b"promise").expect("written");
        start_count::draw(dir).expect("written");
    }

    fn claim(store: &Store) {
        let identity = Identity { cluster: ClusterId::from_raw(1), node: NodeId::from_raw(2) };
        store.meta.claim(identity).expect("the store has no owner yet");
    }

    /// Flips a byte in the vote's file.
    fn damage(home: &Simulated) {
        let files = home.0.files();
        let (path, _) =
            files.iter().find(|(path, _)| path.to_string_lossy().contains("kv")).expect("kv");
        assert!(home.0.flip(path, 70, 0xff));
    }

    #[test]
    fn damaged_replica_is_replaced_under_quarantine_until_that_is_lifted() {
        let (dir, home) = (tempfile::tempdir().expect("temp dir"), Simulated(MemDisk::new(1)));
        let dir = dir.path();
        ran_before(dir, &home);
        damage(&home);
        assert!(
            matches!(open(dir, false, &home), Err(OpenError::Store(_))),
            "a node without peers refuses"
        );
        assert_eq!(read(dir).expect("readable"), None, "a refused start must not write a marker");
        for _ in 0..2 {
            let (store, quarantine) = open(dir, true, &home).expect("an empty replica");
            assert!(quarantine.expect("in quarantine").reason.contains("damaged"));
            assert_eq!(store.vote.read().expect("readable"), None);
            claim(&store);
        }
        let grounds = Readmission { term: Term(3), record: Revision(9) };
        grant(dir, "damaged", grounds).expect("written");
        let (_, quarantine) = open(dir, true, &home).expect("the replica is intact");
        assert_eq!(quarantine.expect("in quarantine").grounds(), Some(grounds));
        lift(dir).expect("removed");
        assert_eq!(open(dir, true, &home).expect("the replica is intact").1, None);
    }

    #[test]
    fn a_node_that_has_lost_its_tables_is_not_a_new_node() {
        let (dir, home) = (tempfile::tempdir().expect("temp dir"), Simulated(MemDisk::new(2)));
        let dir = dir.path();
        ran_before(dir, &home);
        let empty = Simulated(MemDisk::new(3));
        assert!(matches!(open(dir, false, &empty), Err(OpenError::Gone { .. })));
        let (_, quarantine) = open(dir, true, &empty).expect("an empty replica");
        assert!(quarantine.expect("in quarantine").reason.contains("missing"));
        // The replica was lost again after the readmission.
        let grounds = Readmission { term: Term(3), record: Revision(9) };
        grant(dir, "gone", grounds).expect("written");
        let (_, quarantine) = open(dir, true, &empty).expect("an empty replica");
        assert_eq!(quarantine.expect("in quarantine").grounds(), None);
    }

    #[test]
    fn a_superseded_directory_waits_for_a_user() {
        let (dir, home) = (tempfile::tempdir().expect("temp dir"), Simulated(MemDisk::new(4)));
        let dir = dir.path();
        ran_before(dir, &home);
        save(dir, "another process runs as this node", Step::Superseded).expect("written");
        let refused = open(dir, true, &home).expect_err("the node is superseded").to_string();
        assert!(refused.contains("another process") && refused.contains(MARKER_FILE), "{refused}");
    }

    #[test]
    fn damaged_agents_table_is_replaced_and_a_damaged_replica_is_not() {
        for (folder, opens) in [("agent", true), ("kv", false)] {
            let dir = tempfile::tempdir().expect("a temporary folder");
            let store = RealHome(dir.path()).open().expect("new");
            store.agent_tasks.put(TaskId::from_raw(1), b"record").expect("written");
            store.vote.save(b"vote").expect("written");
            drop(store);
            let file = dir.path().join("store").join(folder).join("0000000000000001.seg");
            let mut bytes = fs::read(&file).expect("a journal");
            bytes[100] ^= 1;
            fs::write(&file, bytes).expect("written");
            match RealHome(dir.path()).open() {
                Ok(store) => {
                    assert!(opens, "{folder}");
                    assert!(store.agent_tasks.scan().expect("readable").is_empty());
                    let vote = store.vote.read().expect("readable");
                    assert_eq!(vote.as_deref(), Some(&b"vote"[..]));
                    assert!(dir.path().join("store/agent.damaged").exists());
                }
                Err(error) => {
                    assert!(!opens, "{error}");
                    assert!(error.to_string().contains("damaged at byte"), "{error}");
                }
            }
        }
    }
}
