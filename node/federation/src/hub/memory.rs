//! What a manager of a hub keeps in memory about sites and releases.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, OnceLock};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use swarm_fleet::Summary;
use swarm_model::name::Name;
use swarm_model::units::Timestamp;
use tokio::sync::watch;

use super::opened::Opened;
use super::trials::Trial;
use crate::pace::Pace;

#[derive(Default)]
pub(crate) struct Memory {
    pub(super) reports: watch::Sender<Table>,
    pub(super) slots: Mutex<BTreeMap<Name, Arc<Slot>>>,
    /// The release that was used last is the first.
    pub(super) opened: Arc<tokio::sync::Mutex<VecDeque<Opened>>>,
    pub(super) trial: OnceLock<Trial>,
    /// A turn: one thread decodes the large messages of all sites.
    pub(super) decoding: Arc<tokio::sync::Mutex<()>>,
}

/// What a manager keeps for a site. It outlasts the site's streams, so a new stream has no new allowance.
#[derive(Default)]
pub(super) struct Slot {
    pub(super) changed: watch::Sender<()>,
    pub(super) messages: Pace,
    pub(super) fetches: Pace,
    pub(super) blobs: Pace,
}

/// A summary as managers share and save it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) summary: Arc<Summary>,
    /// Distinguishes the site from a removed one of the same name.
    pub(super) joined: Timestamp,
    /// Orders the reports of one site. It follows the clock, but never falls.
    pub(super) stamp: u64,
    /// The last contact.
    pub(super) seen: Timestamp,
    /// Whether this manager has it from the site, and therefore passes it on.
    #[serde(skip)]
    pub(super) is_own: bool,
}

pub(super) type Table = OrdMap<Name, Report>;
