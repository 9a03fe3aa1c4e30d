//! Requests and responses of the routes for fleets.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
pub use swarm_federation::hub::{FleetEntry, FleetFailure, ReleaseEntry, SiteEntry};
use swarm_fleet::{FleetSpec, Selector, ops};
use swarm_model::config::Data;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;

use super::Difference;

/// Declares a fleet. A request that equals the current state changes nothing.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FleetRequest {
    /// The sites and the rollout.
    pub spec: FleetSpec,
    /// The files, as `swarm fleet deploy` encodes them. The hub pins the images that have no digest yet.
    pub content: Data,
    /// Where the release comes from, such as a commit.
    #[serde(default)]
    pub note: String,
    /// The number of sites that lose the fleet.
    pub confirm: Option<usize>,
    /// Whether to make a release even if nothing has changed.
    #[serde(default)]
    pub force: bool,
    /// Whether this release has no window and no soak, although the fleet keeps them.
    #[serde(default)]
    pub now: bool,
    /// For a signed rollback, the release whose files these are.
    pub returns_to: Option<u64>,
    /// The signature of the removal for each site that loses the fleet and requires a key.
    #[serde(default)]
    pub removals: BTreeMap<String, String>,
}

/// What a request has done to a fleet, or what it would do.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FleetChange {
    /// The newest release afterwards.
    pub release: u64,
    /// Whether anything changes.
    pub changed: bool,
    /// The sites that lose the fleet.
    pub emptied: Vec<Name>,
    /// The changes of the spec.
    pub options: Vec<Difference>,
    /// In a dry run, the replicas of each split service by site, if all sites have room.
    pub shares: BTreeMap<String, BTreeMap<String, u32>>,
    /// In a dry run, the selected sites, grouped by their result.
    pub groups: Vec<SiteGroup>,
    /// What the user should know.
    pub warnings: Vec<String>,
}

impl From<&ops::Change> for FleetChange {
    fn from(change: &ops::Change) -> Self {
        let (changed, emptied) = (!change.edits.is_empty(), change.emptied.clone());
        Self { release: change.number, changed, emptied, ..Self::default() }
    }
}

/// Sites on which a release has the same effect, compared with the newest release.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SiteGroup {
    /// The sites.
    pub sites: Vec<Name>,
    /// The new objects, such as `service pos_web`.
    pub created: Vec<String>,
    /// The changed objects. A secret has no differences.
    pub updated: BTreeMap<String, Vec<Difference>>,
    /// The removed objects.
    pub removed: Vec<String>,
    /// Why these sites cannot use the release.
    pub error: Option<String>,
}

/// Asks for what a client needs to collect and sign a release.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct DraftRequest {
    /// The sites to list; by default the fleet's.
    pub sites: Option<Selector>,
    /// The images to pin.
    pub images: BTreeSet<String>,
}

/// What a client needs to collect and sign a release.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FleetDraft {
    /// The namespace of the request.
    pub namespace: Namespace,
    /// The number of the next release.
    pub release: u64,
    /// The current spec, if the fleet exists.
    pub spec: Option<FleetSpec>,
    /// The labels of each selected site.
    #[cfg_attr(test, schema(value_type = BTreeMap<String, BTreeMap<String, String>>))]
    pub sites: BTreeMap<Name, BTreeMap<String, String>>,
    /// Each image with its digest.
    pub images: BTreeMap<String, String>,
    /// What the user should know.
    pub warnings: Vec<String>,
}

/// The objects that a site makes of a release.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct FleetRendering {
    /// The release.
    pub release: u64,
    /// The objects as JSON, without the content of secrets.
    pub text: String,
}
