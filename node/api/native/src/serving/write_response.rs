//! The response to a change: the object and its new version.

use std::fmt::Display;

use swarm_gate::backend::Applied;
use swarm_model::meta::Version;
use swarm_model::outcome::Done;

use crate::types::Written;

/// The response for `applied`. For a retried request, the response names the object from the first execution.
/// `asked` is the name or id in the request. It is used as the id if the outcome has no object.
pub(crate) fn of(applied: &Applied, asked: impl Display) -> Written {
    let (id, version) = match &applied.done {
        Done::Service(id, version) => (id.to_string(), *version),
        Done::Object(id, version) => (id.to_string(), *version),
        Done::Node(id, version) => (id.to_string(), *version),
        Done::Token(id) => (id.to_string(), Version::from(applied.revision)),
        Done::Nothing | Done::Plan { .. } => (asked.to_string(), applied.revision.into()),
    };
    Written { id, version, revision: applied.revision, warnings: Vec::new() }
}
