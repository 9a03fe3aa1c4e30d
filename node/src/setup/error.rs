//! Errors of preparing a data directory.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use swarm_model::spec_error::SpecError;

use crate::config::ConfigError;
use crate::keys::KeyError;

/// Why a directory was not prepared. The directory is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The directory contains a node.
    #[error(
        "{} already holds a node: leave its cluster first with `swarm leave`, or choose another \
         --data-dir", dir.display()
    )]
    Occupied {
        /// The directory.
        dir: PathBuf,
    },
    /// Another `init` or `join` is preparing the directory.
    #[error(
        "another `swarm init` or `swarm join` is preparing {}: wait for it, or choose another \
         --data-dir", dir.display()
    )]
    Busy {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory contains other files.
    #[error(
        "{} is not empty and holds no node (it contains {}): choose another --data-dir",
        dir.display(), entry.display()
    )]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
        /// The name of one of the files.
        entry: PathBuf,
    },
    /// The path, or one of its parents, is a file.
    #[error("{} is not a directory: choose another --data-dir", dir.display())]
    NotDirectory {
        /// The given path.
        dir: PathBuf,
    },
    /// The directory cannot be used.
    #[error("cannot use {}: choose another --data-dir, or make this user its owner", dir.display())]
    Dir {
        /// The directory.
        dir: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// Another program uses the port.
    #[error(
        "UDP port {addr} is in use: stop the program that uses it, or choose another --listen-addr"
    )]
    PortInUse {
        /// The address.
        addr: SocketAddr,
    },
    /// The node cannot open its TCP port.
    #[error("cannot open TCP port {addr} of --listen-tcp")]
    ListenTcp {
        /// The address.
        addr: SocketAddr,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The node cannot listen on the address.
    #[error("cannot listen on {addr}")]
    Listen {
        /// The address.
        addr: SocketAddr,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// The settings are invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The cluster refused the node, or could not be reached.
    #[error(transparent)]
    Net(#[from] swarm_net::Error),
    /// The cluster's answer is invalid.
    #[error("the cluster's answer is invalid: {0}")]
    Answer(String),
    /// The settings cannot be stored.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The keys cannot be stored.
    #[error(transparent)]
    Keys(#[from] KeyError),
}
