//! A node's own settings, which `init` and `join` write into the node's data directory.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_model::cluster::ClusterSpec;
use swarm_model::id::{ClusterId, NodeId};
use swarm_model::node::Availability;
use swarm_model::node_settings::Offers;
use swarm_model::spec_error::SpecError;

/// The file name of the settings.
pub const CONFIG_FILE: &str = "node.json";
/// The file with the last known addresses of the other nodes. The file is used at startup, when no other node has
/// been reached yet.
const PEERS_FILE: &str = "peers.json";

/// A node's own settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeConfig {
    /// Its cluster.
    #[serde(rename = "ClusterID")]
    pub cluster_id: ClusterId,
    /// The node.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// The UDP address on which the node listens.
    pub listen: SocketAddr,
    /// The address at which peers reach the node.
    pub advertise: SocketAddr,
    /// The cluster's snapshot interval at the time when the node joined. The interval determines how many old log
    /// entries are kept.
    pub snapshot_interval: u64,
    /// The settings of a new cluster. Set only on the node that ran `swarm init`, and only until the cluster
    /// exists.
    #[serde(default)]
    pub bootstrap: Option<Bootstrap>,
    /// The node's own labels, and its resources besides CPU and memory.
    #[serde(flatten)]
    pub offers: Offers,
}

/// The settings of a new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Bootstrap {
    /// Its settings.
    pub spec: ClusterSpec,
    /// Whether the first node accepts tasks.
    pub availability: Availability,
    /// Labels of the first node for placement.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// Why a file of the data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file does not exist: there is no node in this directory.
    #[error(
        "there is no node in {}: make one with `swarm init` or `swarm join`, or name its directory \
         with --data-dir", dir.display()
    )]
    NoNode {
        /// The directory.
        dir: PathBuf,
    },
    /// The file cannot be read or written.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// `read` or `write`.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The file is not valid.
    #[error("{} is damaged: restore it, or save the volumes and join as a new node", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The parser's error.
        #[source]
        source: serde_json::Error,
    },
    /// The node's own resources or labels are invalid, so the cluster would refuse them.
    #[error("{}: the resources or labels of this node are invalid", path.display())]
    Offer {
        /// The file.
        path: PathBuf,
        /// The validation error.
        #[source]
        source: SpecError,
    },
}

impl ConfigError {
    /// Whether the file was read, but its content is damaged.
    fn is_damage(&self) -> bool {
        match self {
            Self::Malformed { .. } => true,
            Self::Io { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            Self::NoNode { .. } | Self::Offer { .. } => false,
        }
    }
}

impl NodeConfig {
    /// Reads the settings of the node in `dir`. Blocks on the disk.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn load(dir: &Path) -> Result<Self, ConfigError> {
        let path = dir.join(CONFIG_FILE);
        let config: Self =
            load(&path)?.ok_or_else(|| ConfigError::NoNode { dir: dir.to_owned() })?;
        match config.offers.validate() {
            Ok(()) => Ok(config),
            Err(source) => Err(ConfigError::Offer { path, source }),
        }
    }

    /// Applies `changes` to the node's own labels and resources, and stores the settings in `dir` if they have
    /// changed. Blocks on the disk.
    ///
    /// # Errors
    /// See [`ConfigError`]; nothing was changed.
    pub fn offering(self, dir: &Path, changes: &Offers) -> Result<Self, ConfigError> {
        let offers = self.offers.changed(changes);
        if offers == self.offers {
            return Ok(self);
        }
        offers
            .validate()
            .map_err(|source| ConfigError::Offer { path: dir.join(CONFIG_FILE), source })?;
        let changed = Self { offers, ..self };
        changed.save(dir)?;
        Ok(changed)
    }

    /// Writes the settings into `dir` atomically. Blocks on the disk.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn save(&self, dir: &Path) -> Result<(), ConfigError> {
        save(&dir.join(CONFIG_FILE), self)
    }
}

/// The last known addresses of the other nodes.
pub type Peers = BTreeMap<NodeId, SocketAddr>;

/// Reads the addresses that [`save_peers`] stored; a missing file is not an error. A damaged file counts as
/// missing, because the replica has the addresses too. Blocks on the disk.
///
/// # Errors
/// When the disk fails.
pub fn load_peers(dir: &Path) -> Result<Peers, ConfigError> {
    let path = dir.join(PEERS_FILE);
    match load::<Peers>(&path) {
        Err(error) if error.is_damage() => {
            tracing::warn!(path = %path.display(), "the stored addresses are damaged: ignoring them");
            Ok(Peers::new())
        }
        loaded => Ok(loaded?.unwrap_or_default()),
    }
}

/// Stores the addresses of the other nodes. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub fn save_peers(dir: &Path, peers: &Peers) -> Result<(), ConfigError> {
    save(&dir.join(PEERS_FILE), peers)
}

pub(crate) fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, ConfigError> {
    load_with(swarm_file::read, path)
}

pub(crate) fn load_with<T: DeserializeOwned>(
    read: fn(&Path) -> io::Result<swarm_file::Bytes>,
    path: &Path,
) -> Result<Option<T>, ConfigError> {
    let bytes = match read(path) {
        Ok(bytes) => bytes,
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            return Ok(None);
        }
        Err(source) => {
            return Err(ConfigError::Io { action: "read", path: path.to_owned(), source });
        }
    };
    let malformed = |source| ConfigError::Malformed { path: path.to_owned(), source };
    serde_json::from_slice(&bytes).map(Some).map_err(malformed)
}

pub(crate) fn save<T: Serialize>(path: &Path, value: &T) -> Result<(), ConfigError> {
    save_with(swarm_file::write, path, value)
}

pub(crate) fn save_with<T: Serialize>(
    write: fn(&Path, &[u8]) -> io::Result<()>,
    path: &Path,
    value: &T,
) -> Result<(), ConfigError> {
    let failed = |source| ConfigError::Io { action: "write", path: path.to_owned(), source };
    let malformed = |source| ConfigError::Malformed { path: path.to_owned(), source };
    let bytes = serde_json::to_vec_pretty(value).map_err(malformed)?;
    write(path, &bytes).map_err(failed)
}

/// Adds checksums to the small files in `dir` that an older version of the program wrote without checksums. Makes
/// the other files in `dir` private. Blocks on the disk.
pub(crate) fn renew(dir: &Path) {
    let entries = fs::read_dir(dir).into_iter().flatten().filter_map(Result::ok);
    for entry in entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file())) {
        let path = entry.path();
        let is_text = path.extension().is_some_and(|kind| kind == "json" || kind == "pem");
        let renewed = match is_text {
            true => swarm_file::renew(&path),
            false => make_private(&path),
        };
        if let Err(error) = renewed {
            tracing::warn!(path = %path.display(), %error, "cannot update a file written by an older version");
        }
    }
}

fn make_private(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & 0o077 == 0 {
        Ok(())
    } else {
        fs::set_permissions(path, Permissions::from_mode(0o600))
    }
}

/// Writes a file that need not survive a power cut. Only the owner may read it.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(bytes)
}

/// Whether the node in `data_dir` is a witness. Blocks on the disk.
pub(crate) fn is_witness(data_dir: &Path) -> bool {
    swarm_net::ca::Identity::load(data_dir)
        .is_ok_and(|it| it.role() == swarm_model::node::Role::Witness)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_back_and_a_missing_node_is_explained() {
        let dir = tempfile::tempdir().expect("temp dir");
        let file = dir.path().join("file");
        fs::write(&file, "").expect("written");
        for path in [dir.path(), &dir.path().join("none"), &file] {
            assert!(matches!(NodeConfig::load(path), Err(ConfigError::NoNode { .. })), "{path:?}");
        }
        let config = NodeConfig {
            cluster_id: ClusterId::from_raw(1),
            node_id: NodeId::from_raw(2),
            listen: "0.0.0.0:2377".parse().expect("valid"),
            advertise: "127.0.0.1:2377".parse().expect("valid"),
            snapshot_interval: 1000,
            bootstrap: None,
            offers: Offers::default(),
        };
        config.save(dir.path()).expect("written");
        assert_eq!(NodeConfig::load(dir.path()).expect("just written"), config);
        fs::write(dir.path().join(CONFIG_FILE), "{").expect("written");
        assert!(matches!(NodeConfig::load(dir.path()), Err(ConfigError::Malformed { .. })));
        let labels = BTreeMap::from([(String::new(), "no key".to_owned())]);
        let offers = Offers { labels, ..Offers::default() };
        NodeConfig { offers, ..config.clone() }.save(dir.path()).expect("writable");
        assert!(matches!(NodeConfig::load(dir.path()), Err(ConfigError::Offer { .. })));
        let generic = BTreeMap::from([("a b".to_owned(), 1)]);
        let offers = Offers { generic, ..Offers::default() };
        NodeConfig { offers, ..config }.save(dir.path()).expect("writable");
        assert!(matches!(NodeConfig::load(dir.path()), Err(ConfigError::Offer { .. })));
    }

    #[test]
    fn files_of_an_older_program_get_checksums_and_become_private() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (settings, log) = (dir.path().join(PEERS_FILE), dir.path().join("daemon.log"));
        for path in [&settings, &log] {
            fs::write(path, "{}").expect("written");
            fs::set_permissions(path, Permissions::from_mode(0o666))
                .expect("the file belongs to the test");
        }
        renew(dir.path());
        for path in [&settings, &log] {
            let mode = fs::metadata(path).expect("the file still exists").permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{}", path.display());
        }
        assert!(
            fs::read(&settings).expect("readable").len() > 2
                && fs::read(&log).expect("readable") == b"{}"
        );
        assert_eq!(load_peers(dir.path()).expect("readable"), Peers::new());
    }

    #[test]
    fn offered_resources_are_kept_until_they_are_removed() {
        let dir = tempfile::tempdir().expect("temp dir");
        // The settings as written by a release that did not support generic resources.
        let old = r#"{"ClusterID": "0000000000000000000000001", "NodeID": "0000000000000000000000002",
            "Listen": "0.0.0.0:2377", "Advertise": "127.0.0.1:2377", "SnapshotInterval": 1000}"#;
        fs::write(dir.path().join(CONFIG_FILE), old).expect("written");
        let offer = |pairs: &[(&str, u64)]| -> Result<Vec<(String, u64)>, ConfigError> {
            let generic = pairs.iter().map(|(kind, count)| ((*kind).to_owned(), *count)).collect();
            let changes = Offers { generic, ..Offers::default() };
            NodeConfig::load(dir.path())?.offering(dir.path(), &changes)?;
            Ok(NodeConfig::load(dir.path())?.offers.generic.into_iter().collect())
        };
        let of = |kind: &str, count| (kind.to_owned(), count);
        assert_eq!(offer(&[]).expect("readable"), []);
        assert_eq!(offer(&[("licence", 2)]).expect("valid"), [of("licence", 2)]);
        let both = [of("licence", 3), of("port", 8)];
        assert_eq!(offer(&[("port", 8), ("licence", 3)]).expect("valid"), both);
        assert!(matches!(offer(&[("a b", 1), ("port", 0)]), Err(ConfigError::Offer { .. })));
        assert_eq!(offer(&[]).expect("readable"), both);
        assert_eq!(offer(&[("port", 0)]).expect("valid"), [of("licence", 3)]);
    }

    #[test]
    fn damaged_addresses_of_peers_count_as_missing() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join(PEERS_FILE);
        let peers = Peers::from([(NodeId::from_raw(1), SocketAddr::from(([10, 0, 0, 1], 2377)))]);
        save_peers(dir.path(), &peers).expect("written");
        assert_eq!(load_peers(dir.path()).expect("intact"), peers);
        let changed = fs::read_to_string(&path).expect("readable").replace("10.0.0.1", "10.9.0.7");
        for damaged in [changed.as_str(), "", "{"] {
            fs::write(&path, damaged).expect("written");
            assert_eq!(load_peers(dir.path()).expect("ignored"), Peers::new(), "{damaged:?}");
        }
    }
}
