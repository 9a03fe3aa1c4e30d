//! The hub: sends targets and content to sites, keeps their summaries, and advances rollouts.

mod content;
mod control;
mod entries;
mod leader;
mod memory;
mod opened;
pub mod pieces;
mod reports;
mod saving;
mod sharing;
mod trials;

pub use content::{content, limit_parsers, open};
pub(crate) use control::{pace_blobs, serve_control, serve_release};
pub use entries::{
    FleetEntry, FleetFailure, ReleaseEntry, SiteEntry, fleet, fleets, no_fleet, site, sites,
};
pub(crate) use leader::lead;
pub(crate) use memory::Memory;
pub use opened::values;
pub use reports::{Snapshot, receive, reports};
pub use trials::{Trial, Trials};

use crate::federation::Federation;

/// What each manager of a hub runs.
pub(crate) async fn run(fed: Federation) {
    tokio::join!(
        control::announce(&fed),
        reports::follow_links(&fed),
        saving::run(&fed),
        sharing::offer(&fed),
        sharing::subscribe(&fed),
    );
}
