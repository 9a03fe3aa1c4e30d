//! The downward API: what a pod knows about itself.

use swarm_model::access::identity::DEFAULT_ACCOUNT;
use swarm_model::inputs::{ItemSpec, SourceSpec};

use super::draft::Pod;
use super::resources::amount;
use crate::catalog::{CAPACITY, FIELD};
use crate::cursor::Cursor;
use crate::object_index::template;
use crate::quantity;

/// The fields that only the pod's node knows, besides labels and annotations.
const VARYING: [&str; 7] = [
    "metadata.name",
    "metadata.uid",
    "spec.nodeName",
    "status.podIP",
    "status.podIPs",
    "status.hostIP",
    "status.hostIPs",
];

fn constant(text: &str) -> ItemSpec {
    ItemSpec { text: text.to_owned(), ..ItemSpec::default() }
}

fn looked_up(kind: &str, name: String) -> ItemSpec {
    ItemSpec {
        source: Some(SourceSpec { kind: kind.to_owned(), name }),
        key: Some(String::new()),
        ..ItemSpec::default()
    }
}

impl<'a> Pod<'a> {
    /// The value of the `fieldRef` or `resourceFieldRef` in `from`.
    pub(super) fn downward(
        &mut self,
        container: &Cursor<'a>,
        from: &Cursor<'a>,
    ) -> Option<ItemSpec> {
        if let Some(reference) = from.get("resourceFieldRef").given() {
            return Some(self.resource(container, &reference));
        }
        let at = from.get("fieldRef.fieldPath").given()?;
        let path = at.str();
        match path.split_once("['").filter(|it| it.1.ends_with("']")).map_or(path, |it| it.0) {
            "metadata.namespace" => return Some(constant(&self.root.key().namespace)),
            "spec.serviceAccountName" => {
                return Some(constant(
                    super::identity::named(&self.spec).unwrap_or(DEFAULT_ACCOUNT),
                ));
            }
            // The annotations of a bare Pod change while it runs.
            "metadata.annotations"
                if self.root.key().kind != "Pod" && self.inputs.annotations.is_empty() =>
            {
                self.inputs.annotations = template(&self.root).get("metadata.annotations").map();
            }
            "metadata.labels" | "metadata.annotations" => {}
            _ if VARYING.contains(&path) => {}
            _ => at.refuse(format!("not supported: {path} is not a field of the downward API")),
        }
        Some(looked_up(FIELD, path.to_owned()))
    }

    /// A limit that is not set is that of the pod, or else the capacity of the node.
    fn resource(&self, container: &Cursor<'a>, reference: &Cursor<'a>) -> ItemSpec {
        let (name, resource) = (reference.get("containerName"), reference.get("resource"));
        let named = name
            .non_empty()
            .map(|name| self.containers().into_iter().find(|it| it.get("name").str() == name));
        if matches!(named, Some(None)) {
            name.refuse("is not a container of the pod");
        }
        let (list, name) = resource.str().split_once('.').unwrap_or_default();
        let divisor = quantity::thousandths(reference.get("divisor").str())
            .filter(|it| *it > 0)
            .unwrap_or(1000);
        let of = |at: &Cursor<'_>| amount(at, list, name).filter(|it| *it > 0);
        let found = of(named.flatten().as_ref().unwrap_or(container));
        match (list, found.or_else(|| of(&self.spec).filter(|_| list == "limits"))) {
            ("limits", None) if matches!(name, "cpu" | "memory") => {
                looked_up(CAPACITY, format!("{name}/{divisor}"))
            }
            ("requests", found) | ("limits", found @ Some(_)) => {
                constant(&found.unwrap_or(0).div_ceil(divisor).to_string())
            }
            _ => {
                resource.refuse(format!("not supported: the container has no {}", resource.str()));
                ItemSpec::default()
            }
        }
    }
}
