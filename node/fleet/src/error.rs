//! Why an operation on sites or fleets is refused.

use swarm_model::name::Name;

/// A refusal. Nothing has changed, and the same request fails again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The site, fleet or release does not exist.
    #[error("{0} does not exist")]
    NotFound(String),
    /// The fleet's state does not permit the operation.
    #[error("{0}")]
    Conflict(String),
    /// The change removes a fleet from these sites, and needs their number as confirmation.
    #[error(
        "this change removes services from {}; volumes stay. To continue, add `--confirm {}`",
        listed(sites),
        sites.len()
    )]
    Unconfirmed {
        /// All sites that lose a fleet.
        sites: Vec<Name>,
    },
}

fn listed(sites: &[Name]) -> String {
    const SHOWN: usize = 10;
    let names = sites.iter().take(SHOWN).map(Name::as_str).collect::<Vec<_>>().join(", ");
    match sites.len() {
        1 => format!("1 site ({names})"),
        count @ ..=SHOWN => format!("{count} sites ({names})"),
        count => format!("{count} sites ({names} and {} more)", count - SHOWN),
    }
}
