//! An object of the cluster that is made from one of Kubernetes.

use std::collections::BTreeMap;

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;

use crate::names::OWNER_LABEL;
use crate::value::At;

/// See the module.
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

    /// Refuses the object at `root` if the cluster would refuse this.
    pub(crate) fn check(&self, root: &At<'_>) {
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

/// The labels of what is made from the object at `root`.
pub(crate) fn labels(root: &At<'_>) -> BTreeMap<String, String> {
    let mut labels = root.get("metadata.labels").map();
    labels.insert(OWNER_LABEL.to_owned(), root.key().owner());
    labels
}
