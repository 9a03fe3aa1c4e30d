//! The messages between a site's agent and its hub. The site opens both kinds of stream.
//!
//! Later versions only append variants. Both ends skip a control message that they cannot decode.

use serde::{Deserialize, Serialize};
use swarm_model::config::Data;
use swarm_model::labels::Labels;

use crate::spec::FleetId;
use crate::summary::Summary;
use crate::target::Target;

/// The largest message from a site.
pub const UP_BYTES_MAX: usize = 16 << 10;
/// The largest message from a hub.
pub const DOWN_BYTES_MAX: usize = 4 << 20;

/// What a site sends on its control stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Up {
    /// The site's status: the first message, and then after each change.
    Summary(Box<Summary>),
    /// Asks for a [`Down::Pong`] with this number.
    Ping(u64),
}

/// What a hub sends on a control stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Down {
    /// The newest target: the first message, and then after each change.
    Target(Box<Target>),
    /// The answer to [`Up::Ping`].
    Pong(u64),
}

/// The only request of a release stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Fetch {
    /// The fleet.
    pub fleet: FleetId,
    /// The digest in the site's order.
    pub digest: String,
    /// The labels in the site's target. The hub answers only while they are current.
    pub labels: Labels,
}

/// The answer to a [`Fetch`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Fetched {
    /// The encoded content, with only the files that this site reads.
    Content(Data),
    /// Why the site cannot use this release.
    Refused(String),
    /// Why the site should ask again later.
    Unavailable(String),
}
