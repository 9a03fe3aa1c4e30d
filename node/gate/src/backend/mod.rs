//! The interface between the API and the node: everything that requests need, and the possible
//! errors.
//!
//! A running node implements the interface. Tests implement it with a state machine that has no peers.

mod containers;
mod errors;
mod keys;
mod logs;
mod membership;
mod monitoring;
mod networking;
mod recovery;
pub mod replica;
mod tokens;
mod workloads;

use std::fmt::Debug;

pub use self::containers::{Containers, LocalContainers};
pub use self::keys::Keys;
pub use self::logs::{LogsError, TaskLine};
pub use self::membership::{Facts, Membership, MeshAddresses};
pub use self::monitoring::Monitoring;
pub use self::networking::{Networking, Traffic};
pub use self::recovery::{BackupAnswer, RecoverRequest, RecoveryMember, RecoveryReport};
pub use self::replica::{
    Applied, Consensus, PATIENCE, PROPOSE_DEADLINE, READ_PATIENCE, Replica, write_limit,
};
pub use self::tokens::{TokenAnswer, TokenRequest};
pub use self::workloads::Workloads;
pub use errors::{ProposeError, ReadError};

/// The node behind the API.
pub trait Backend:
    Replica + Keys + Membership + Monitoring + Networking + Workloads + Debug + 'static
{
}

impl<T: Replica + Keys + Membership + Monitoring + Networking + Workloads + Debug + 'static> Backend
    for T
{
}
