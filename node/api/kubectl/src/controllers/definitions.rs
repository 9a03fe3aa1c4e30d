//! Deletes the objects of a CustomResourceDefinition before the definition itself, and passes names that have
//! become free to the definitions that wait for them.

use std::time::Duration;

use serde_json::Value;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::definition::{self, Definition, KIND};
use crate::node::Node;
use crate::reply::Error;
use crate::{custom, deletion, store};

/// Part of the stored text of a definition whose names are all accepted.
const ACCEPTED: &str = r#""status":"True","type":"NamesAccepted""#;

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    if key.kind == KIND {
        let group = definition::records(view, key.name.split_once('.').map(|it| it.1));
        let waiting = group.filter(|it| it.spec.body.rfind(ACCEPTED).is_none());
        return waiting.map(|it| &it.spec.key).chain([key]).cloned().collect();
    }
    let is_due = key.kind.contains('.')
        && changed.spec.owner.is_none()
        && Definition::named(view, &key.kind).is_none_or(|it| it.is_terminating);
    Vec::from_iter(is_due.then(|| ResourceKey::new(KIND, "", &key.kind)))
}

pub(super) async fn reconcile(
    node: &Node,
    view: &View,
    key: &ResourceKey,
) -> Result<Option<Duration>, Error> {
    let objects = || Vec::from_iter(view.resources.of_kind(&key.name, None).cloned());
    match view.resources.get(key) {
        // Somebody has removed the finalizer. No request can reach the remaining objects.
        None => {
            for record in objects() {
                deletion::delete_one(node, &record, None).await?;
            }
        }
        Some(record) if crate::stored::is_terminating(record) => match objects() {
            all if all.is_empty() => deletion::finalize(node, record, custom::CLEANUP).await?,
            all => deletion::delete_all(node, view, all).await?,
        },
        Some(record) if record.spec.body.rfind(ACCEPTED).is_none() => {
            let mut body: Value =
                serde_json::from_str(&record.spec.body).map_err(Error::internal)?;
            let before = body["status"].clone();
            custom::set_status(view, &mut body);
            if body["status"] != before {
                store::amend(node, record, body).await?;
            }
        }
        Some(_) => {}
    }
    Ok(None)
}
