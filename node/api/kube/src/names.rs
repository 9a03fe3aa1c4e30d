//! Names and labels of the native objects that are created from Kubernetes objects.

use serde_json::Value as Json;
use swarm_model::fnv;
use swarm_model::labels::KUBE_OBJECT_LABEL;
use swarm_model::name::{NAME_MAX, Name};

/// The label that names the Kubernetes object that a native object was made from, like `Deployment/default/web`.
pub const OWNER_LABEL: &str = KUBE_OBJECT_LABEL;
/// Marks a config as a record: the stored copy of an applied Kubernetes object. The label's value is like
/// `Deployment/web`.
pub const RECORD_LABEL: &str = "kubernetes.io/record";
/// Marks the record of a workload that waits for missing objects. The workload's service may not exist yet.
pub(crate) const WAITING_LABEL: &str = "kubernetes.io/waiting";
/// Marks a volume whose claim was deleted. The cluster removes the volume when nothing uses it any more.
pub const RELEASED_LABEL: &str = "kubernetes.io/released";
/// Marks a volume whose files stay when its claim is deleted.
pub const RETAIN_LABEL: &str = "kubernetes.io/retain";
/// The label with the name of the claim template that a volume was made from.
pub const CLAIM_TEMPLATE_LABEL: &str = "kubernetes.io/claim-template";
/// The annotation with the number of a Deployment's revision. The number is computed when needed, and is never
/// stored in a record.
pub const REVISION_ANNOTATION: &str = "deployment.kubernetes.io/revision";
/// The container label that holds the pod's namespace.
pub(crate) const NAMESPACE_LABEL: &str = "io.kubernetes.pod.namespace";
/// The label that kubectl shows on the pods of a service without a manifest. The value is the service's name.
pub(crate) const SERVICE_LABEL: &str = "swarm.service";
/// The name prefix of the configs that hold the metadata of individual pods.
pub(crate) const POD_METADATA_PREFIX: &str = "kube.pods.";
/// The network of all pods. The network's name is also the DNS domain of the names in that network.
pub(crate) const NETWORK: &str = "cluster.local";
/// The label with the name of a node.
pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
/// The namespace that is left out of names.
pub(crate) const DEFAULT: &str = "default";

/// The identity of a Kubernetes object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) kind: String,
    /// Empty for kinds without namespaces.
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Key {
    /// The identity of a recorded object.
    pub(crate) fn of(object: &Json) -> Self {
        let metadata = &object["metadata"];
        let [kind, namespace, name] = [&object["kind"], &metadata["namespace"], &metadata["name"]]
            .map(|it| it.as_str().unwrap_or_default().to_owned());
        Self { kind, namespace, name }
    }

    /// The value of [`OWNER_LABEL`].
    pub(crate) fn owner(&self) -> String {
        format!("{}/{}/{}", self.kind, self.namespace, self.name)
    }

    /// The name in messages, like `Deployment/web` or `Deployment/web.shop`.
    pub(crate) fn title(&self) -> String {
        format!("{}/{}", self.kind, self.full_name())
    }

    fn full_name(&self) -> String {
        match self.namespace.as_str() {
            "" | DEFAULT => self.name.clone(),
            namespace => format!("{}.{namespace}", self.name),
        }
    }

    /// The name of the service, balancer or volume that is made from this object.
    pub(crate) fn native(&self) -> Name {
        valid_name(&self.full_name())
    }

    /// The name of the config or secret for one part of this object.
    pub(crate) fn part(&self, part: &str) -> Name {
        valid_name(&format!("{}.{part}", self.full_name()))
    }

    /// The name of this object's record.
    pub(crate) fn record(&self) -> Name {
        valid_name(&format!("kube.{}.{}", self.kind.to_lowercase(), self.full_name()))
    }

    /// The name of the config with the earlier pod templates of a workload.
    pub(crate) fn history(&self) -> Name {
        valid_name(&format!("kube.history.{}.{}", self.kind.to_lowercase(), self.full_name()))
    }

    /// The name of the config with the labels and annotations of single pods of a workload.
    pub(crate) fn pod_metadata(&self) -> Name {
        let kind = self.kind.to_lowercase();
        valid_name(&format!("{POD_METADATA_PREFIX}{kind}.{}", self.full_name()))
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
        "Pod" => start(63),
        "StatefulSet" => start(57) + "-{{.Task.Index}}",
        _ => start(37) + "-{{.Task.ID}}",
    }
}

/// For one key of a Kubernetes Secret: the name of the native secret that holds the key's value, and the
/// [`OWNER_LABEL`] value of that native secret.
pub fn secret_key(namespace: &str, name: &str, key: &str) -> (Name, String) {
    let secret =
        Key { kind: "Secret".to_owned(), namespace: namespace.to_owned(), name: name.to_owned() };
    (secret.part(key), secret.owner())
}

/// The name of the volume that is made from the claim template `template` of the StatefulSet `set`.
pub fn template_volume(namespace: &str, set: &str, template: &str) -> Name {
    let [kind, namespace, name] = ["StatefulSet", namespace, set].map(str::to_owned);
    Key { kind, namespace, name }.part(template)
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
pub(crate) fn is_dns(text: &str, longest: usize) -> bool {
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
