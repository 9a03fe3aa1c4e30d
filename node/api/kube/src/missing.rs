//! Finds the missing objects that a workload, such as a Deployment, is waiting for.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::finding::MISSING;
use crate::names::DEFAULT;
use crate::object;
use crate::object_index::ObjectIndex;
use crate::workload;

/// Returns a message for each missing object that a workload needs, like `needs ConfigMap/settings`. `recorded` is
/// the stored JSON of the workload.
pub fn missing(recorded: &Json, view: &View) -> BTreeSet<String> {
    let world = ObjectIndex::new(view);
    for own in &object::read("", &recorded.to_string(), DEFAULT).unwrap_or_default() {
        workload::service(&world, &Cursor::root(own, &world.findings));
    }
    let reasons = world.findings.take().into_iter().map(|it| it.reason);
    reasons
        .filter_map(|it| Some(it.strip_suffix(MISSING)?.strip_suffix(": ")?.to_owned()))
        .collect()
}
