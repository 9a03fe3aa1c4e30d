//! What NetworkPolicies, Endpoints, EndpointSlices and Namespaces mean for traffic.
//!
//! These objects become no native objects. Each node reads their records with [`meaning`], and a write only has to
//! pass [`check`]. Both use the same code, and an invalid part allows no traffic.

mod backends;
mod field;
mod policy;
pub(crate) mod ranges;

use serde_json::Value;

use swarm_model::resource::{ResourceKey, ResourceSpec, Resources};
use swarm_model::traffic::Meaning;
use swarm_model::view::View;

pub use self::backends::SERVICE_NAME_LABEL;
use self::field::Field;

const POLICY: &str = "NetworkPolicy";
/// The kinds that [`check`] has rules for.
pub(crate) const KINDS: [&str; 3] = [POLICY, "Endpoints", "EndpointSlice"];
/// The most rules for the kernel from one policy, and from all policies of a tenant.
const WEIGHTS_MAX: (usize, usize) = (4096, 512);

/// The meaning of a record.
pub fn meaning(record: &ResourceSpec) -> Option<Meaning> {
    let key = &record.key;
    if !KINDS.contains(&key.kind.as_str()) && key.kind != "Namespace" {
        return None;
    }
    let (object, mistakes) = (serde_json::from_str(&record.body).ok()?, Default::default());
    let root = Field::root(&object, &mistakes);
    match key.kind.as_str() {
        POLICY => Some(Meaning::Policy(policy::read(&key.namespace, &root))),
        "Namespace" => {
            Some(Meaning::Labels(key.name.parse().ok()?, root.get("metadata").get("labels").map()))
        }
        _ => backends::read(key, &root, &|_| None),
    }
}

/// The paths and the reasons of the mistakes in an object that is being written. `view` is the whole state.
pub fn check(view: &View, key: &ResourceKey, object: &Value) -> Vec<(String, String)> {
    check_among(view, &view.resources, key, object)
}

/// Like [`check`], beside the records `others`.
pub(crate) fn check_among(
    view: &View,
    others: &Resources,
    key: &ResourceKey,
    object: &Value,
) -> Vec<(String, String)> {
    let mistakes = Default::default();
    let root = Field::root(object, &mistakes);
    if key.kind == POLICY {
        let weight = policy::weight(&policy::read(&key.namespace, &root));
        check_weight(view, others, key, weight, &root.get("spec"));
    } else if KINDS.contains(&key.kind.as_str()) {
        backends::read(key, &root, &|address| view.backend_refusal(&key.home(), address));
    } else {
        return Vec::new();
    }
    if !view.all_run("0.10.0") {
        root.get("kind").refuse("needs version 0.10.0 on all nodes: upgrade the cluster");
    }
    mistakes.take()
}

fn check_weight(
    view: &View,
    others: &Resources,
    key: &ResourceKey,
    mut weight: usize,
    spec: &Field<'_>,
) {
    let (mut most, mut subject) = (WEIGHTS_MAX.0, "a policy");
    if view.is_tenant(&key.home()) {
        (most, subject) = (WEIGHTS_MAX.1, "the policies of a tenant");
        for other in others.of_kind(POLICY, Some(&key.namespace)).filter(|it| it.spec.key != *key) {
            if let Some(Meaning::Policy(other)) = meaning(&other.spec) {
                weight = weight.saturating_add(policy::weight(&other));
            }
        }
    }
    if weight > most {
        spec.refuse(format!(
            "{subject} may have {most} conditions and pairs of a peer and a port, not {weight}"
        ));
    }
}
