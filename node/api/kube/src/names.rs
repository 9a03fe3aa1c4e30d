//! Names and labels of the native objects that are created from Kubernetes objects.

use serde_json::Value as Json;
use swarm_model::fnv;
use swarm_model::name::{NAME_MAX, Name};
use swarm_model::tenant_network;
use swarm_model::view::View;

/// The annotation with the number of a Deployment's revision. The number is computed when needed, and is never
/// stored in a record.
pub const REVISION_ANNOTATION: &str = "deployment.kubernetes.io/revision";
/// The container label that holds the pod's namespace.
pub(crate) const NAMESPACE_LABEL: &str = "io.kubernetes.pod.namespace";
/// The label that kubectl shows on the pods of a service without a manifest. The value is the service's name.
pub(crate) const SERVICE_LABEL: &str = "swarm.service";
/// The network of all pods. The network's name is also the DNS domain of the names in that network.
pub(crate) const NETWORK: &str = "cluster.local";
/// The label with the name of a node.
pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
/// The namespace that is left out of names.
pub(crate) const DEFAULT: &str = "default";

/// The suffix of the kind that holds the earlier pod templates of a workload.
pub(crate) const HISTORY: &str = "History.swarm";
/// The suffix of the kind that holds the labels and annotations of single pods of a workload.
pub(crate) const POD_METADATA: &str = "Pods.swarm";
/// The suffix of the kind that lists the pods of a StatefulSet whose claims end with them.
pub(crate) const EXPIRING: &str = "Claims.swarm";

/// The identity of a Kubernetes object.
pub(crate) type Key = swarm_model::resource::ResourceKey;

/// The identity of a recorded object.
pub(crate) fn key_of(object: &Json) -> Key {
    let metadata = &object["metadata"];
    let [kind, namespace, name] = [&object["kind"], &metadata["namespace"], &metadata["name"]]
        .map(|it| it.as_str().unwrap_or_default());
    Key::new(kind, namespace, name)
}

/// The names that are derived from the identity of an object. They include the namespace, because requests
/// without a namespace see the native objects too. Nothing reads the namespace out of a name.
pub(crate) trait Names {
    /// The name with the namespace, like `web.shop`; `web` in `default`.
    fn full_name(&self) -> String;

    /// The start of native names: the full name, or the bare name in a tenant.
    fn stem(&self, view: &View) -> String;

    /// The name of the network of the pods in this object's namespace.
    fn network(&self, view: &View) -> String;

    /// The name in messages, like `Deployment/web.shop`.
    fn title(&self) -> String;

    /// The resource that holds the [`HISTORY`] or the [`POD_METADATA`] of a workload.
    fn annex(&self, suffix: &str) -> Key;

    /// The name of the object's service, balancer or volume.
    fn native(&self, view: &View) -> Name;

    /// The name for a workload that shares its own with another kind. No name of Kubernetes has an underscore.
    fn with_kind(&self, view: &View) -> Name;

    /// The name of the config or secret for one part of this object.
    fn part(&self, view: &View, part: &str) -> Name {
        valid_name(&format!("{}.{part}", self.stem(view)))
    }
}

impl Names for Key {
    fn native(&self, view: &View) -> Name {
        let stored = view.resources.get(self).and_then(|it| it.spec.primary.as_ref());
        let plain = valid_name(&self.stem(view));
        stored.filter(|it| **it != plain && **it == self.with_kind(view)).cloned().unwrap_or(plain)
    }

    fn with_kind(&self, view: &View) -> Name {
        let name = format!("{}_{}", self.name, self.kind.to_lowercase());
        valid_name(&Key { name, ..self.clone() }.stem(view))
    }

    fn full_name(&self) -> String {
        match self.namespace.as_str() {
            "" | DEFAULT => self.name.clone(),
            namespace => format!("{}.{namespace}", self.name),
        }
    }

    fn stem(&self, view: &View) -> String {
        if view.is_tenant(&self.home()) { self.name.clone() } else { self.full_name() }
    }

    fn network(&self, view: &View) -> String {
        String::from(if view.is_tenant(&self.home()) { tenant_network::NAME } else { NETWORK })
    }

    fn title(&self) -> String {
        format!("{}/{}", self.kind, self.full_name())
    }

    fn annex(&self, suffix: &str) -> Key {
        Key { kind: format!("{}{suffix}", self.kind), ..self.clone() }
    }
}

/// The key of the container label for a named port of the pod. The label's value is the port number.
pub(crate) fn port_label(name: &str) -> String {
    format!("io.kubernetes.pod.port.{name}")
}

/// The template for the names of a workload's pods. Its placeholders are filled in for each task.
pub fn pod_name(kind: &str, name: &str) -> String {
    let start = |most: usize| name.chars().take(most).collect::<String>();
    match kind {
        "Pod" => start(63).trim_end_matches(['-', '.']).to_owned(),
        "StatefulSet" => start(57) + "-{{.Task.Index}}",
        _ => start(37) + "-{{.Task.ID}}",
    }
}

/// For one key of a Kubernetes Secret: the name of the native secret that holds the key's value, and the
/// owner of that native secret.
pub fn secret_key(view: &View, namespace: &str, name: &str, key: &str) -> (Name, Key) {
    let secret =
        Key { kind: "Secret".to_owned(), namespace: namespace.to_owned(), name: name.to_owned() };
    (secret.part(view, key), secret)
}

/// The name of the volume that is made from the claim template `template` of the StatefulSet `set`.
pub fn template_volume(view: &View, namespace: &str, set: &str, template: &str) -> Name {
    let [kind, namespace, name] = ["StatefulSet", namespace, set].map(str::to_owned);
    Key { kind, namespace, name }.part(view, template)
}

/// A hash that is stable across releases (FNV-1a).
pub(crate) fn hash(text: &str) -> u64 {
    fnv::hash64(text.bytes())
}

/// Converts a text to a valid name. A long or invalid text is shortened and gets a hash as its suffix.
pub(crate) fn valid_name(text: &str) -> Name {
    text.parse().unwrap_or_else(|_invalid| {
        let plain = |c: char| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' };
        let start: String = text.chars().take(NAME_MAX - 14).map(plain).collect();
        let name = format!("{start}-{:012x}", hash(text) >> 16);
        name.trim_start_matches(['.', '-']).parse().expect("has only valid characters")
    })
}

/// Whether a text is a DNS name in lower case with at most `longest` characters.
pub fn is_dns(text: &str, longest: usize) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = |it: &str| {
        !it.is_empty() && it.chars().all(is_plain) && !it.starts_with('-') && !it.ends_with('-')
    };
    text.len() <= longest && text.split('.').all(is_label)
}

/// Whether a text is valid as the value of a Kubernetes label. The empty text is valid.
pub fn is_label_value(text: &str) -> bool {
    const MARKS: [char; 3] = ['-', '_', '.'];
    text.len() <= 63
        && text.chars().all(|c| c.is_ascii_alphanumeric() || MARKS.contains(&c))
        && !text.starts_with(MARKS)
        && !text.ends_with(MARKS)
}

/// Whether a text is valid as the key of a Kubernetes label, like `app` or `example.com/app`.
pub fn is_label_key(text: &str) -> bool {
    let is_name = |name: &str| !name.is_empty() && is_label_value(name);
    match text.split_once('/') {
        Some((prefix, name)) => is_dns(prefix, 253) && is_name(name),
        None => is_name(text),
    }
}
