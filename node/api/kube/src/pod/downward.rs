//! The downward API: what a pod knows about itself.

use swarm_model::container::NODE_ADDRESS;
use swarm_model::template::literal;

use super::draft::Pod;
use super::resources::amount;
use crate::cursor::Cursor;
use crate::object_index::{pod_labels, template};
use crate::quantity;

impl<'a> Pod<'a> {
    /// The value of the `fieldRef` or `resourceFieldRef` in `from`. If `is_file` is true, the value goes into a
    /// file and is plain text. Otherwise the value may have placeholders like `{{.Task.ID}}`, which are expanded
    /// for each task.
    pub(super) fn downward(
        &self,
        container: &Cursor<'a>,
        from: &Cursor<'a>,
        is_file: bool,
    ) -> Option<String> {
        if let Some(reference) = from.get("resourceFieldRef").given() {
            return self.resource(container, &reference);
        }
        let path = from.get("fieldRef.fieldPath").given()?;
        let found = match self.constant(path.str()) {
            Some(text) if is_file => Some(text),
            Some(text) => Some(literal(&text)),
            None if is_file => None,
            None => self.varying(path.str()),
        };
        if found.is_none() {
            path.refuse(format!("not supported: {} is not known here", path.str()));
        }
        found
    }

    /// A field that is the same in all pods.
    fn constant(&self, path: &str) -> Option<String> {
        let (field, key) =
            path.split_once("['").map_or((path, None), |(it, key)| (it, key.strip_suffix("']")));
        let values = match field {
            "metadata.namespace" => return Some(self.root.key().namespace.clone()),
            "spec.serviceAccountName" => {
                return Some(
                    self.spec.get("serviceAccountName").non_empty().unwrap_or("default").to_owned(),
                );
            }
            "metadata.labels" => pod_labels(&self.root),
            "metadata.annotations" => template(&self.root).get("metadata.annotations").map(),
            _ => return None,
        };
        match key {
            Some(key)
                if key.contains(".kubernetes.io/")
                    && !values.contains_key(key)
                    && !key.starts_with("app.") =>
            {
                None
            }
            Some(key) => Some(values.get(key).cloned().unwrap_or_default()),
            None => Some(
                values
                    .iter()
                    .map(|(key, value)| format!("{key}={value:?}"))
                    .collect::<Vec<_>>()
                    .join("\n"),
            ),
        }
    }

    /// A field that differs between pods. The result may have placeholders that are expanded for each task.
    fn varying(&self, path: &str) -> Option<String> {
        let has_address = !self.spec.get("hostNetwork").is_true();
        let template = match path {
            "metadata.name" | "metadata.labels['statefulset.kubernetes.io/pod-name']" => {
                return Some(self.name());
            }
            "metadata.uid" => "{{.Task.ID}}",
            "spec.nodeName" => "{{.Node.Hostname}}",
            "status.podIP" | "status.podIPs" if has_address => "{{.Task.Address}}",
            "status.hostIP" | "status.hostIPs" if has_address => {
                return Some(NODE_ADDRESS.to_string());
            }
            _ if path.ends_with("/pod-index']") || path.ends_with("/job-completion-index']") => {
                "{{.Task.Index}}"
            }
            _ => return None,
        };
        Some(template.to_owned())
    }

    fn resource(&self, container: &Cursor<'a>, reference: &Cursor<'a>) -> Option<String> {
        let named = reference.get("containerName").non_empty();
        let named = self.containers().into_iter().find(|it| it.get("name").non_empty() == named);
        let resource = reference.get("resource");
        let (list, name) = resource.str().split_once('.').unwrap_or_default();
        let found = amount(named.as_ref().unwrap_or(container), list, name);
        let Some(found) = found.or((list == "requests").then_some(0)) else {
            resource.refuse(format!("not supported: the container has no {}", resource.str()));
            return None;
        };
        let divisor = quantity::thousandths(reference.get("divisor").str()).filter(|it| *it > 0);
        Some(found.div_ceil(divisor.unwrap_or(1000)).to_string())
    }
}
