//! Removes stored Events after an hour, and the oldest ones of a namespace that has too many.

use std::time::Duration;

use swarm_model::edit::{EDITS_MAX, Edit};
use swarm_model::ordering::OrderBy as _;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::runner::Next;
use crate::node::Node;
use crate::store;

const LIFETIME: Duration = Duration::from_secs(3600);
/// The size of the Events that a namespace keeps, which is enough for about 2,000. They count for its quota.
const BYTES_MAX: usize = 2 << 20;
/// Events that expire within this time are removed together.
const BATCH: Duration = Duration::from_secs(60);

pub(super) fn wakes(_view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    Vec::from_iter((key.kind == "Event").then(|| ResourceKey::new("Event", &key.namespace, "")))
}

pub(super) async fn reconcile(node: &Node, view: &View, key: &ResourceKey) -> Next {
    let (edits, next) = expire(view, &key.namespace, node.0.now());
    if !edits.is_empty() {
        store::edit(node, view, edits, false).await?;
    }
    Ok(next)
}

/// The removals that are due, and the time until the next one.
fn expire(view: &View, namespace: &str, now: Timestamp) -> (Vec<Edit>, Option<Duration>) {
    let mut all: Vec<_> = view.resources.of_kind("Event", Some(namespace)).collect();
    all.order_by_key(|it| it.meta.version);
    let (mut edits, mut bytes) =
        (Vec::new(), all.iter().map(|it| it.spec.body.len()).sum::<usize>());
    for event in all.into_iter().take(EDITS_MAX / 2) {
        let left = LIFETIME.saturating_sub(now.since(event.meta.updated_at));
        if bytes <= BYTES_MAX && !left.is_zero() {
            return (edits, Some(left + BATCH));
        }
        bytes -= event.spec.body.len();
        edits.push(Edit::RemoveResource { key: event.spec.key.clone() });
    }
    (edits, None)
}

#[cfg(test)]
mod tests {
    use swarm_model::meta::{Meta, Revision};

    use super::*;

    #[test]
    fn events_go_after_an_hour_or_when_they_take_too_much_room() {
        let minute = |it: u64| Timestamp::from_millis(it * 60_000);
        let removed = |bytes: usize, now| {
            let mut view = View::default();
            for at in [0, 30] {
                let key = ResourceKey::new("Event", "a", &at.to_string());
                let spec = store::spec(&key, None, &"x".repeat(bytes).into());
                let meta = Meta::new(Revision(at), minute(at));
                view.resources.put(Resource { id: Default::default(), meta, spec }.into());
            }
            let (edits, next) = expire(&view, "a", minute(now));
            (edits.len(), next.map(|it| it.as_secs() / 60))
        };
        assert_eq!(removed(1, 59), (0, Some(2)));
        assert_eq!(removed(1, 60), (1, Some(31)));
        assert_eq!(removed(1, 90), (2, None));
        assert_eq!(removed(BYTES_MAX / 2, 30), (1, Some(61)));
    }
}
