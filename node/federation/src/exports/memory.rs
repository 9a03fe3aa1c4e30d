//! What a node keeps in memory about exported services.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use swarm_fleet::FleetId;
use swarm_model::meta::Revision;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use tokio::time::Instant;

use crate::site::Home;

#[derive(Default)]
pub(crate) struct Memory {
    pub(super) catalog: Mutex<Arc<Catalog>>,
    pub(super) rankings: Mutex<Rankings>,
    /// When a failed call was last logged.
    pub(super) warned: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub(super) revision: Revision,
    /// The name of this site.
    pub(super) site: String,
    /// The longest name first.
    pub(super) entries: Vec<Entry>,
}

/// A service that the tasks of one namespace may call.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) fleet: FleetId,
    pub(super) service: String,
    /// The fleet's namespace on this site.
    pub(super) namespace: Namespace,
    /// Where the service is, if this site exports it.
    pub(super) home: Option<Home>,
}

/// Lower is better: whether the fleet is unhealthy on the site, and the step of the round trip.
pub(super) type Rank = (bool, u64);
type Ranking = (Instant, Vec<(Rank, Name)>);

#[derive(Default)]
pub(super) struct Rankings {
    pub(super) by_service: BTreeMap<(FleetId, String), Ranking>,
    pub(super) silent: BTreeMap<Name, Instant>,
}
