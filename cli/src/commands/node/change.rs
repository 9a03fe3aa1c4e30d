//! Changes the settings of a node.

use swarm_model::labels::Labelled as _;
use swarm_model::node::NodeSpec;
use swarm_native::types::{NodeEntry, NodeUpdate, Written};

use crate::client::{Client, encode};
use crate::commands::guard::Guard;
use crate::exit::Failure;
use crate::output;

/// The API path of a node.
pub(crate) fn path(reference: &str) -> String {
    format!("/v1/nodes/{}", encode(reference))
}

/// The result of a change to a node.
#[derive(Debug)]
pub(super) struct Change {
    /// The node before the change.
    pub(super) before: swarm_model::node::Node,
    /// Whether the change had an effect.
    pub(super) changed: bool,
}

/// Changes a node and prints the warnings. Fails with a conflict if another change to the node comes first. If
/// `guard` holds a revision from `--if-revision`, advances it to the revision of this change, so that the
/// command's next change is not refused.
pub(super) async fn change(
    client: &Client,
    reference: &str,
    update: &NodeUpdate,
    guard: &mut Guard,
) -> Result<Change, Failure> {
    change_with(client, reference, update, guard, |_warning| true).await
}

/// Like [`change`], but prints only the warnings for which `applies` holds.
pub(super) async fn change_with(
    client: &Client,
    reference: &str,
    update: &NodeUpdate,
    guard: &mut Guard,
    applies: impl Fn(&str) -> bool,
) -> Result<Change, Failure> {
    let before = client.get::<NodeEntry>(&path(reference), &[]).await?.node;
    let version = before.meta.version.to_string();
    let target = path(&before.id.to_string());
    let query = guard.query(&[("version", &version)]);
    let written: Written = client.post(&format!("{target}/update"), &query, update).await?;
    guard.follow(&written);
    written.warnings.iter().filter(|it| applies(it)).for_each(|warning| output::warning(warning));
    let changed = would_change(&before.spec, update);
    Ok(Change { before, changed })
}

/// Whether `update` changes `spec`. A drain with a deadline always counts as a change.
fn would_change(spec: &NodeSpec, update: &NodeUpdate) -> bool {
    let mut labels = spec.all_labels().into_owned();
    labels.retain(|key, _| !update.labels_remove.contains(key));
    labels.extend(update.labels_add.clone());
    update.role.is_some_and(|role| role != spec.role)
        || update.availability.is_some_and(|availability| availability != spec.availability)
        || update.link.is_some_and(|link| link != spec.link)
        || update.drain_deadline_ms.is_some()
        || labels != *spec.all_labels()
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::node::{Availability, Role};

    #[test]
    fn an_update_to_the_present_settings_changes_nothing() {
        let labels = [("a".to_owned(), "1".to_owned())].into();
        let spec = NodeSpec {
            role: Role::Manager,
            availability: Availability::Active,
            labels,
            taints: Default::default(),
            link: Default::default(),
        };
        let same = NodeUpdate {
            role: Some(Role::Manager),
            labels_add: spec.all_labels().into_owned(),
            labels_remove: vec!["no".to_owned()],
            ..NodeUpdate::default()
        };
        assert!(!would_change(&spec, &same));
        assert!(would_change(&spec, &NodeUpdate { role: Some(Role::Worker), ..same.clone() }));
        assert!(would_change(&spec, &NodeUpdate { drain_deadline_ms: Some(1), ..same }));
    }
}
