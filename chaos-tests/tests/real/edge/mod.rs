//! Edge sites: backups and moves of volumes, floating addresses, relays, witnesses and metered links.

mod addresses;
mod backups;
mod internet;
mod links;
mod moves;
mod repository;
mod seaweed;
mod witness;

use std::path::PathBuf;

/// The directory whose `bin` has restic, SeaweedFS and the databases. The long tests run only if it is set.
pub(crate) fn tools() -> Option<PathBuf> {
    std::env::var_os("SWARM_EDGE").map(PathBuf::from)
}
