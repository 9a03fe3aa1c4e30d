//! Native objects: the results of translating Kubernetes objects.

use std::collections::BTreeMap;

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::labels::Labelled as _;
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;

use crate::cursor::Cursor;
use crate::names::Key;

/// A service, or any other object of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a translation makes few of them")]
pub(crate) enum Native {
    Object(ObjectSpec),
    Service(Box<ServiceSpec>),
}

impl Native {
    /// Gives the object the namespace and the owner `key`, and converts the labels that stand for fields.
    pub(crate) fn assign_to(&mut self, key: &Key) {
        let resource = Some(Box::new(key.clone()));
        match self {
            Self::Object(spec) => {
                spec.set_labels(spec.all_labels().into_owned());
                *spec.namespace_mut() = key.home();
                spec.owner_mut().resource = resource;
            }
            Self::Service(spec) => {
                spec.edit_labels(|_| ());
                (spec.namespace, spec.owner.resource) = (key.home(), resource);
            }
        }
    }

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
    root.get("metadata.labels").map()
}
