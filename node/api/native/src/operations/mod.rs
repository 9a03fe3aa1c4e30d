//! The operations of the API: typed functions, each with the right that it needs and its route. The APIs of
//! Docker and Kubernetes call them through [`Operations`], and pass the same admission as a request to the route.

mod cluster;
mod containers;
mod images;
mod objects;
pub(crate) mod services;
mod table;

use swarm_model::kind::Kind;

pub use self::table::Operations;
use crate::serving::route::Route;

/// The routes of all operations.
pub(crate) fn routes() -> Vec<Route> {
    let groups = [cluster::routes(), containers::routes(), images::routes(), services::routes()];
    groups
        .into_iter()
        .flatten()
        .chain(Kind::NAMED.iter().flat_map(|kind| objects::routes(*kind)))
        .collect()
}
