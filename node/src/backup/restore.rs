//! Restores a backup into an empty data directory. This starts a new epoch of the cluster. An epoch is the period
//! between two recoveries.
//!
//! The first node of the epoch is a new node. A backup contains no node keys, so a restore cannot create a
//! duplicate of an existing node. If the restore fails, the directory is unchanged. No daemon is started.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_agent::resources;
use swarm_model::clock::Clock;
use swarm_model::epoch::{Epoch, Recovery};
use swarm_model::id::NodeId;
use swarm_model::meta::Revision;
use swarm_model::new_node::NewNode;
use swarm_model::node::{Availability, NodeSpec, Role};
use swarm_model::node_settings::Offers;
use swarm_model::outcome::Rejection;
use swarm_net::ca::{ClusterSecret, Identity, NodeKey, Root};
use swarm_raft::{Replica, beyond, found};
use swarm_state::machine::Machine;
use swarm_state::store::{self, Position, Store};

use crate::autolock::{grants, local};
use crate::backup::site::Site;
use crate::backup::{Backup, sha256};
use crate::config::{self, NodeConfig, Peers};
use crate::keys::{self, ManagerKeys};
use crate::membership::authority::authorities;
use crate::membership::node_key;
use crate::recovery::epoch;
use crate::recovery::recover::tables;
use crate::setup::directory_lock::LockedDirectory;
use crate::setup::error::SetupError;
use crate::setup::{Prepared, check_port};

/// Settings of the restored cluster.
#[derive(Debug, Clone)]
pub struct RestoreOptions {
    /// The data directory of the cluster's first node.
    pub data_dir: PathBuf,
    /// The UDP address on which the node listens.
    pub listen: SocketAddr,
    /// The address at which peers reach the node.
    pub advertise: SocketAddr,
    /// Whether the node accepts tasks.
    pub availability: Availability,
    /// The number of epochs that have begun since the backup. The new epoch follows them.
    pub missed_epochs: u64,
}

/// The result of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The new node.
    pub prepared: Prepared,
    /// The new epoch.
    pub epoch: Epoch,
    /// The revision from which the cluster's history continues.
    pub revision: Revision,
    /// Members that were removed.
    pub lost: BTreeSet<NodeId>,
    /// SHA-256 of the state, as verified on the disk.
    pub state_sha256: String,
}

/// Why nothing was restored. The directory is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The directory or the address cannot be used.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// The tables cannot be written.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The state cannot be written or read back.
    #[error("the state cannot be written to {}", dir.display())]
    State {
        /// The directory.
        dir: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The images cannot be read or stored.
    #[error("the images cannot be restored")]
    Images(#[source] io::Error),
    /// The state in the backup does not allow a recovery.
    #[error("the cluster cannot continue from this backup")]
    Rejected(#[from] Rejection),
    /// The data on the disk differs from what was written.
    #[error("the state in {} differs from the backup after it was written", dir.display())]
    Unverified {
        /// The directory.
        dir: PathBuf,
    },
}

/// Restores `backup`, which the caller has already read completely and verified. A scheduled backup comes with
/// its `site`. Blocks on the disk and on the target.
///
/// # Errors
/// See [`RestoreError`].
pub fn restore(
    options: &RestoreOptions,
    backup: &Backup,
    site: Option<&Site>,
    clock: &dyn Clock,
    draw: &mut dyn FnMut() -> u128,
) -> Result<Restored, RestoreError> {
    let claim = LockedDirectory::take(&options.data_dir)?;
    check_port(options.listen)?;
    let node_id = NodeId::from_raw(draw());
    let mut begun =
        begin(options, backup, site.is_some_and(|it| it.is_whole), node_id, clock, draw())?;
    let drill = site.filter(|it| it.is_drill);
    let own_keys = drill.map(|_| detach(&mut begun.machine, &backup.keys, clock)).transpose()?;
    let keys = own_keys.as_ref().unwrap_or(&backup.keys);
    if let Some(autolock) = grants::for_restored(begun.machine.view(), keys, node_id) {
        local::prepare(claim.path(), &autolock, None).map_err(SetupError::from)?;
    }
    if let Some(site) = site {
        site.furnish(claim.path()).map_err(RestoreError::Images)?;
    }
    let (config, state_sha256) = furnish(claim.path(), options, backup, keys, &begun, clock)?;
    // Save the settings last, because a node can start in the directory as soon as the settings exist. A node that
    // started without the restored state could make workers join an empty cluster.
    config.save(claim.path()).map_err(SetupError::from)?;
    claim.keep();
    let Begun { at, recovery, .. } = begun;
    let cluster_id = backup.manifest.cluster_id;
    let advertise = options.advertise;
    Ok(Restored {
        prepared: Prepared { node_id, cluster_id, role: Role::Manager, advertise },
        epoch: recovery.epoch,
        revision: Revision(at.index),
        lost: recovery.lost,
        state_sha256,
    })
}

/// The beginning of the next epoch.
struct Begun {
    machine: Machine,
    at: Position,
    recovery: Recovery,
    /// The key of the new node.
    key: NodeKey,
}

/// The initial state of the next epoch: the backup's state, with the new node in place of all managers, or with
/// `is_whole` of all members.
fn begin(
    options: &RestoreOptions,
    backup: &Backup,
    is_whole: bool,
    node_id: NodeId,
    clock: &dyn Clock,
    draw: u128,
) -> Result<Begun, RestoreError> {
    let view = backup.machine.view();
    let key = NodeKey::generate().map_err(SetupError::from)?;
    let public_key = key.public().map_err(SetupError::from)?;
    let before = view.cluster.as_ref().map_or(Epoch::FIRST, |cluster| cluster.epoch);
    let lost = view.nodes.values().filter(|node| is_whole || node.spec.role != Role::Worker);
    let spec = NodeSpec {
        role: Role::Manager,
        availability: options.availability,
        labels: BTreeMap::new(),
        taints: Default::default(),
        link: Default::default(),
    };
    let draw = u64::try_from(draw >> 64).unwrap_or_default();
    let mut recovery = Recovery {
        epoch: before.founded(node_id, draw),
        founder: node_id,
        joins: Some(NewNode {
            id: node_id,
            spec,
            description: resources::describe(&Offers::default()),
            addr: options.advertise.to_string(),
            token: None,
            public_key: node_key::readable(view, node_id, node_id, public_key),
        }),
        lost: lost.map(|node| node.id).collect(),
    };
    let last = Position { index: backup.manifest.index, term: backup.manifest.term.0 };
    let mut at = beyond(Position { index: last.index.max(view.revision.0), ..last });
    let mut machine = backup.machine.clone();
    machine.recover(Revision(at.index), clock.now(), &recovery)?;

    // Each missed epoch has also used revisions, terms and tenant numbers, which the workers remember.
    recovery.joins = None;
    for _ in 0..options.missed_epochs {
        at = beyond(at);
        recovery.epoch = recovery.epoch.founded(node_id, draw);
        machine.recover(Revision(at.index), clock.now(), &recovery)?;
    }
    Ok(Begun { machine, at, recovery, key })
}

/// Makes a drill a separate cluster, and returns its keys. It shares only the keys of secrets with the original.
fn detach(
    machine: &mut Machine,
    original: &ManagerKeys,
    clock: &dyn Clock,
) -> Result<ManagerKeys, SetupError> {
    let root = Root::create(original.root.cluster_id(), clock.now())?;
    let secret = ClusterSecret::generate()?;
    machine.detach(root.cert_der());
    Ok(ManagerKeys { root, next: Vec::new(), secret, sealing: original.sealing.clone() })
}

/// Writes all of the node's files except its settings. Returns the settings and the hash of the state.
fn furnish(
    dir: &Path,
    options: &RestoreOptions,
    backup: &Backup,
    keys: &ManagerKeys,
    Begun { machine, at, recovery, key }: &Begun,
    clock: &dyn Clock,
) -> Result<(NodeConfig, String), RestoreError> {
    let config = settle(dir, options, machine, keys, (recovery.founder, key.clone()), clock)?;
    config::save_peers(dir, &peers(machine, recovery.founder)).map_err(SetupError::from)?;
    epoch::save(dir, recovery.epoch).map_err(SetupError::from)?;
    Ok((config, write(dir, backup, machine, *at, recovery.founder)?))
}

/// Writes the new node's identity and keys, and returns its settings.
fn settle(
    dir: &Path,
    options: &RestoreOptions,
    machine: &Machine,
    keys: &ManagerKeys,
    (node_id, key): (NodeId, NodeKey),
    clock: &dyn Clock,
) -> Result<NodeConfig, SetupError> {
    let cluster = machine.view().cluster.clone();
    let spec = cluster.as_ref().map_or_else(Default::default, |cluster| cluster.spec.clone());
    let validity = Duration::from_millis(spec.cert_expiry_ms);
    let root = &keys.root;
    let request = key.request()?;
    let certificate = root.issue(&request, node_id, Role::Manager, clock.now(), validity)?;
    // If the CA was being replaced, some workers have certificates from the former CA, or know only the former CA.
    let authorities = cluster.as_deref().map(authorities).unwrap_or_default();
    let identity = Identity::new(key, certificate, root.cert_der().to_vec())?;
    identity.among(authorities).save(dir)?;
    keys::save(dir, keys)?;
    Ok(NodeConfig {
        cluster_id: root.cluster_id(),
        node_id,
        listen: options.listen,
        advertise: options.advertise,
        snapshot_interval: spec.snapshot_interval,
        bootstrap: None,
        offers: Offers::default(),
    })
}

fn peers(machine: &Machine, me: NodeId) -> Peers {
    let nodes = machine.view().nodes.values().filter(|node| node.id != me);
    nodes.filter_map(|node| Some((node.id, node.status.addr.parse().ok()?))).collect()
}

/// Writes the state and reads it back. Returns the hash of the state.
fn write(
    dir: &Path,
    backup: &Backup,
    machine: &Machine,
    at: Position,
    node: NodeId,
) -> Result<String, RestoreError> {
    let failed = |source| RestoreError::State { dir: dir.to_owned(), source };
    let hash = |machine: &Machine| {
        let bytes = machine.snapshot().map_err(io::Error::other).map_err(failed)?;
        Ok::<_, RestoreError>(sha256(&bytes))
    };
    {
        let store = Store::open(dir)?;
        store.meta.claim(store::Identity { cluster: backup.manifest.cluster_id, node })?;
        found(&mut tables(store), machine, at, node).map_err(failed)?;
    }
    let replica = Replica::read(&tables(Store::open(dir)?)).map_err(failed)?;
    let (wanted, found) = (hash(machine)?, hash(replica.machine())?);
    if wanted != found || *replica.voters() != BTreeSet::from([node]) {
        return Err(RestoreError::Unverified { dir: dir.to_owned() });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup;
    use crate::config::ConfigError;
    use crate::recovery::recover::{RecoverError, examine};
    use swarm_net::clock::SystemClock;

    fn options(data_dir: &Path) -> RestoreOptions {
        let addr = "127.0.0.1:0".parse().expect("valid");
        let availability = Availability::Active;
        RestoreOptions {
            data_dir: data_dir.to_owned(),
            listen: addr,
            advertise: addr,
            availability,
            missed_epochs: 0,
        }
    }

    #[test]
    fn a_second_restore_begins_beyond_the_first() {
        let backup = backup::read(&backup::fuzz::archive()).expect("a valid archive");
        let founder = NodeId::from_raw(9);
        let [first, second] = [0, 1].map(|missed_epochs| {
            let options = RestoreOptions { missed_epochs, ..options(Path::new("unused")) };
            begin(&options, &backup, false, founder, &SystemClock, 7 << 64).expect("a state")
        });
        let epoch = second.machine.view().cluster.as_ref().expect("a cluster").epoch;
        assert_eq!(epoch.number, first.recovery.epoch.number + 1);
        assert!(epoch == second.recovery.epoch && epoch.is_founded_by(founder));
        assert!(second.at.index > first.at.index && second.at.term > first.at.term);
        assert_eq!(second.recovery.lost, first.recovery.lost);
    }

    #[test]
    fn no_node_lives_in_the_directory_before_its_state_is_verified() {
        let home = tempfile::tempdir().expect("temp dir");
        let backup = backup::read(&backup::fuzz::archive()).expect("a valid archive");
        let (dir, founder) = (home.path().join("d"), NodeId::from_raw(9));
        std::fs::create_dir(&dir).expect("made");
        let options = options(&dir);
        let begun =
            begin(&options, &backup, false, founder, &SystemClock, 7 << 64).expect("a state");
        let (_, sha256) =
            furnish(&dir, &options, &backup, &backup.keys, &begun, &SystemClock).expect("written");
        // A crash would leave behind a directory without settings. No daemon starts in such a directory, and no
        // other program deletes it.
        let none = |result| matches!(result, Err(ConfigError::NoNode { .. }));
        assert!(none(NodeConfig::load(&dir).map(drop)));
        let again =
            restore(&options, &backup, None, &SystemClock, &mut || 8).expect_err("not empty");
        assert!(matches!(again, RestoreError::Setup(SetupError::NotEmpty { .. })), "{again}");
        assert!(dir.join("epoch.json").exists(), "a refused restore must not delete files");

        std::fs::remove_dir_all(&dir).expect("removed");
        let restored =
            restore(&options, &backup, None, &SystemClock, &mut || 7 << 64).expect("restored");
        assert_eq!((restored.state_sha256.len(), sha256.len()), (64, 64));
        assert_eq!(examine(&dir).expect("a readable replica").epoch, restored.epoch.number);
        let occupied =
            restore(&options, &backup, None, &SystemClock, &mut || 8).expect_err("occupied");
        assert!(matches!(occupied, RestoreError::Setup(SetupError::Occupied { .. })), "{occupied}");
        assert!(!matches!(examine(&dir), Err(RecoverError::Config(_))));
    }
}
