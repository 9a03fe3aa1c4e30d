//! Finds the missing objects that a workload, such as a Deployment, is waiting for.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use swarm_model::kind::ObjectSpec;

use crate::cursor::Cursor;
use crate::finding::MISSING;
use crate::names::DEFAULT;
use crate::object;
use crate::object_index::ObjectIndex;
use crate::state::State;
use crate::{record, workload};

/// Returns a message for each missing object that a workload needs, like `needs ConfigMap/settings`. `recorded` is
/// the stored JSON of the workload. `objects` are the cluster's objects, as in [`State`].
pub fn missing(recorded: &Json, objects: &[ObjectSpec]) -> BTreeSet<String> {
    let (others, state) = (record::used_by_pods(objects), State::default());
    let world = ObjectIndex::new(&others.iter().collect::<Vec<_>>(), &state);
    for own in &object::read("", &recorded.to_string(), DEFAULT).unwrap_or_default() {
        workload::service(&world, &Cursor::root(own, &world.findings));
    }
    let reasons = world.findings.take().into_iter().map(|it| it.reason);
    reasons
        .filter_map(|it| Some(it.strip_suffix(MISSING)?.strip_suffix(": ")?.to_owned()))
        .collect()
}
