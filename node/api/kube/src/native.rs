//! Native objects: the results of translating Kubernetes objects.

use std::collections::BTreeMap;

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;

use crate::cursor::Cursor;
use crate::names::OWNER_LABEL;

/// A service, or any other object of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Native {
    Object(ObjectSpec),
    Service(Box<ServiceSpec>),
}

impl Native {
    pub(crate) fn id(&self) -> (Kind, Name) {
        match self {
            Self::Object(spec) => (spec.kind(), spec.name().clone()),
            Self::Service(spec) => (Kind::Service, spec.name.clone()),
        }
    }

    /// Validates this object, and reports errors for the Kubernetes object at `root`.
    pub(crate) fn check(&self, root: &Cursor<'_>) {
        let checked = match self {
            Self::Object(spec) => spec.validate(),
            Self::Service(spec) => spec.clone().declared().map(drop),
        };
        if let Err(error) = checked {
            let (kind, name) = self.id();
            root.refuse(format!("as {kind} {name}: {error}"));
        }
    }
}

/// The labels for native objects that are created from the object at `root`.
pub(crate) fn labels(root: &Cursor<'_>) -> BTreeMap<String, String> {
    let mut labels = root.get("metadata.labels").map();
    labels.insert(OWNER_LABEL.to_owned(), root.key().owner());
    labels
}
