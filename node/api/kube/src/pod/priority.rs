//! Maps the values of PriorityClasses onto the priorities of services.

use swarm_model::service::Priority;

use crate::cursor::Cursor;
use crate::names::Key;
use crate::object_index::ObjectIndex;

const KIND: &str = "PriorityClass";

/// The priority of the pods with the spec `pods`. Each doubling of a class's value is one step from the default.
pub(crate) fn priority(world: &ObjectIndex<'_>, pods: &Cursor<'_>) -> Priority {
    let name = pods.get("priorityClassName");
    let class = match name.str() {
        "system-node-critical" => return Priority(100),
        "system-cluster-critical" => return Priority(90),
        // A tenant needs an allowance for a higher priority.
        "" if world.view.is_tenant(&pods.key().home()) => None,
        "" => world.of_kind(KIND, None).into_iter().find(|it| it.get("globalDefault").is_true()),
        name => world.get(&Key::new(KIND, "", name)),
    };
    if class.is_none() && !name.is_empty() {
        name.warn(format!("the pods have the default priority, because the {KIND} does not exist"));
    }
    let value = class.as_ref().and_then(|it| it.get("value").int()).unwrap_or(0);
    let steps = u8::try_from(value.unsigned_abs().checked_ilog2().map_or(0, |it| it + 1))
        .unwrap_or(0)
        .min(32);
    let usual = Priority::default().0;
    match class.iter().chain([pods]).any(|it| it.get("preemptionPolicy").str() == "Never") {
        _ if value < 0 => Priority(usual - steps),
        // A higher priority would preempt ordinary pods.
        true => Priority(usual),
        false => Priority(usual + steps),
    }
}
