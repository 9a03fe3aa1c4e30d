//! All Kubernetes objects at one moment, for resolving references between them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use swarm_model::service::ServiceSpec;

use crate::cursor::Cursor;
use crate::finding::{Finding, MISSING};
use crate::names::Key;
use crate::object::Object;
use crate::state::State;

/// The kinds that have pods.
pub(crate) const WORKLOADS: [&str; 8] = [
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Job",
    "Pod",
    "ReplicaSet",
    "ReplicationController",
    "StatefulSet",
];

/// The objects by key, the state of the cluster, and the problems that the translation has found in the objects so
/// far.
pub(crate) struct ObjectIndex<'a> {
    pub(crate) objects: BTreeMap<&'a Key, &'a Object>,
    pub(crate) state: &'a State,
    pub(crate) findings: RefCell<Vec<Finding>>,
    /// The bytes that variables have inserted in the objects of the request so far.
    pub(crate) inserted: Rc<Cell<usize>>,
}

impl<'a> ObjectIndex<'a> {
    /// Builds the index. If several objects have the same key, the last one wins.
    pub(crate) fn new(objects: &[&'a Object], state: &'a State) -> Self {
        let objects = objects.iter().map(|object| (&object.key, *object)).collect();
        Self { objects, state, findings: RefCell::default(), inserted: Rc::default() }
    }

    /// The objects of these kinds in a namespace.
    pub(crate) fn all(&self, kinds: &[&str], namespace: &str) -> Vec<Cursor<'_>> {
        let is_meant = |key: &Key| kinds.contains(&key.kind.as_str()) && key.namespace == namespace;
        let objects = self.objects.values().filter(|object| is_meant(&object.key));
        objects.map(|object| Cursor::root(object, &self.findings)).collect()
    }

    /// The objects of a kind in all namespaces.
    pub(crate) fn everywhere(&self, kind: &str) -> Vec<Cursor<'_>> {
        let objects = self.objects.values().filter(|object| object.key.kind == kind);
        objects.map(|object| Cursor::root(object, &self.findings)).collect()
    }

    /// The object of this kind that the field `name` refers to. If the object is missing and not optional, records
    /// a finding that refuses the field.
    pub(crate) fn find(
        &self,
        kind: &str,
        name: &Cursor<'_>,
        is_optional: bool,
    ) -> Option<Cursor<'_>> {
        let namespace = name.key().namespace.clone();
        let key = Key { kind: kind.to_owned(), namespace, name: name.non_empty()?.to_owned() };
        let found = self.objects.get(&key).map(|object| Cursor::root(object, &self.findings));
        if found.is_none() && !is_optional {
            name.refuse(format!("needs {}: {MISSING}", key.title()));
        }
        found
    }

    /// The service of a workload as it is in the cluster.
    pub(crate) fn live(&self, key: &Key) -> Option<&'a ServiceSpec> {
        let name = key.native();
        self.state.services.iter().find(|service| service.name == name)
    }
}

/// The metadata and the spec of a workload's pods.
pub(crate) fn template<'a>(root: &Cursor<'a>) -> Cursor<'a> {
    match root.key().kind.as_str() {
        "Pod" => root.clone(),
        "CronJob" => root.get("spec.jobTemplate.spec.template"),
        _ => root.get("spec.template"),
    }
}

/// The labels of a workload's pods.
pub(crate) fn pod_labels(root: &Cursor<'_>) -> BTreeMap<String, String> {
    let mut labels = template(root).get("metadata.labels").map();
    if root.key().kind == "Job" {
        labels.insert("job-name".to_owned(), root.key().name.clone());
    }
    labels
}
