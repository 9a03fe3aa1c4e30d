//! The labels that stand for fields. This is the only module that converts them.
//!
//! Released clients, logs, snapshots and members write these fields as labels. A spec that is read therefore
//! moves them from its labels into its fields, and a spec that is written moves them back. The conversion loses
//! nothing, so replicas of two versions agree on whether two specs are equal. A value that the field cannot
//! express stays a label, and has no effect.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::balancer::BalancerSpec;
use crate::config::ConfigSpec;
use crate::container::ContainerSpec;
use crate::labels::{Labelled, Labels};
use crate::network::NetworkSpec;
use crate::node::NodeSpec;
use crate::owner::Owner;
use crate::port::PortList;
use crate::resource::ResourceKey;
use crate::secret::SecretSpec;
use crate::service::ServiceSpec;
use crate::standalone::Input;
use crate::taint::{Taints, Tolerations};
use crate::volume::VolumeSpec;

/// Stands for [`Owner::set`].
pub const SET_LABEL: &str = "swarm.set";
/// Stands for [`Owner::stack`].
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// Stands for [`Owner::resource`], like `Deployment/default/web`.
pub const RESOURCE_LABEL: &str = "kubernetes.io/object";
/// Stands for [`SecretSpec::registry`] and [`ConfigSpec::mirror_of`].
pub const REGISTRY_LABEL: &str = "swarm.registry";
/// Stands for [`ConfigSpec::template_driver`].
pub const TEMPLATE_LABEL: &str = "swarm.template-driver";
/// Stands for [`NetworkSpec::ipv6`].
pub const IPV6_LABEL: &str = "swarm.ipv6";
/// Stands for [`ServiceSpec::proxy_ports`].
pub const PORTS_LABEL: &str = "swarm.ports";
/// Followed by a key, stands for the taints with that key.
pub const TAINT_PREFIX: &str = "swarm.taint/";

/// A field that is written as labels.
pub trait Field {
    /// Removes the field's labels, and returns the value that they stand for.
    fn take(labels: &mut Labels, key: &str) -> Self;

    /// Adds the labels that stand for this value.
    fn put(&self, labels: &mut Labels, key: &str);
}

/// A field that is written as one label, or as none if it has its default value.
trait Single: Default {
    fn read(text: &str) -> Self;
    fn text(&self) -> Option<String>;
}

impl<T: Single> Field for T {
    fn take(labels: &mut Labels, key: &str) -> Self {
        let Some(text) = labels.get(key) else { return Self::default() };
        let value = Self::read(text);
        if value.text().as_ref() != Some(text) {
            return Self::default();
        }
        labels.remove(key);
        value
    }

    fn put(&self, labels: &mut Labels, key: &str) {
        labels.extend(self.text().map(|text| (key.to_owned(), text)));
    }
}

impl Single for Option<String> {
    fn read(text: &str) -> Self {
        Some(text.to_owned())
    }

    fn text(&self) -> Option<String> {
        self.clone()
    }
}

impl Single for Option<u64> {
    fn read(text: &str) -> Self {
        text.parse().ok()
    }

    fn text(&self) -> Option<String> {
        self.map(|it| it.to_string())
    }
}

impl Single for bool {
    fn read(text: &str) -> Self {
        text == "true"
    }

    fn text(&self) -> Option<String> {
        self.then(|| "true".to_owned())
    }
}

impl Single for Option<PortList> {
    fn read(text: &str) -> Self {
        Some(PortList(text.to_owned()))
    }

    fn text(&self) -> Option<String> {
        self.clone().map(|it| it.0)
    }
}

impl Single for Option<Tolerations> {
    fn read(text: &str) -> Self {
        Some(Tolerations(text.to_owned()))
    }

    fn text(&self) -> Option<String> {
        self.clone().map(|it| it.0)
    }
}

impl Single for Input {
    fn read(text: &str) -> Self {
        if text == "once" { Self::Once } else { Self::Open }
    }

    fn text(&self) -> Option<String> {
        match self {
            Self::Closed => None,
            Self::Open => Some("open".to_owned()),
            Self::Once => Some("once".to_owned()),
        }
    }
}

impl Single for Option<Box<ResourceKey>> {
    fn read(text: &str) -> Self {
        let mut parts = text.splitn(3, '/');
        Some(Box::new(ResourceKey::new(parts.next()?, parts.next()?, parts.next()?)))
    }

    fn text(&self) -> Option<String> {
        self.as_ref().map(ToString::to_string)
    }
}

impl Field for Owner {
    fn take(labels: &mut Labels, key: &str) -> Self {
        Self {
            set: Field::take(labels, SET_LABEL),
            stack: Field::take(labels, STACK_LABEL),
            resource: Field::take(labels, key),
        }
    }

    fn put(&self, labels: &mut Labels, key: &str) {
        self.set.put(labels, SET_LABEL);
        self.stack.put(labels, STACK_LABEL);
        self.resource.put(labels, key);
    }
}

impl Field for Taints {
    fn take(labels: &mut Labels, prefix: &str) -> Self {
        let taken = labels.extract_if(.., |key, _| key.starts_with(prefix) && key != prefix);
        Self(taken.map(|(mut key, items)| (key.split_off(prefix.len()), items)).collect())
    }

    fn put(&self, labels: &mut Labels, prefix: &str) {
        labels.extend(self.0.iter().map(|(key, items)| (format!("{prefix}{key}"), items.clone())));
    }
}

// `#[serde(remote = "Self")]` makes the derived code of each spec a pair of inherent functions, which these
// implementations wrap.
macro_rules! fields {
    ($($spec:ident { $($field:ident: $key:expr),* $(,)? })*) => {$(
        impl Labelled for $spec {
            fn all_labels(&self) -> Cow<'_, Labels> {
                let mut fields = Labels::new();
                $(self.$field.put(&mut fields, $key);)*
                if fields.is_empty() {
                    return Cow::Borrowed(&self.labels);
                }
                let mut all = self.labels.clone();
                all.append(&mut fields);
                Cow::Owned(all)
            }

            fn set_labels(&mut self, mut all: Labels) {
                $(self.$field = Field::take(&mut all, $key);)*
                self.labels = all;
            }
        }

        impl Serialize for $spec {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                match self.all_labels() {
                    Cow::Borrowed(_) => Self::serialize(self, to),
                    Cow::Owned(labels) => Self::serialize(&Self { labels, ..self.clone() }, to),
                }
            }
        }

        impl<'de> Deserialize<'de> for $spec {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let mut spec = Self::deserialize(from)?;
                let all = std::mem::take(&mut spec.labels);
                spec.set_labels(all);
                Ok(spec)
            }
        }
    )*};
}

fields! {
    ServiceSpec { owner: RESOURCE_LABEL, proxy_ports: PORTS_LABEL }
    ContainerSpec {
        tolerations: "swarm.tolerations",
        start_period_min_ms: "swarm.health.start-period-min-ms",
        input: "swarm.stdin",
    }
    ConfigSpec { owner: RESOURCE_LABEL, template_driver: TEMPLATE_LABEL, mirror_of: REGISTRY_LABEL }
    SecretSpec { owner: RESOURCE_LABEL, registry: REGISTRY_LABEL }
    VolumeSpec {
        owner: RESOURCE_LABEL,
        released_at: "kubernetes.io/released",
        retained: "kubernetes.io/retain",
        claim_template: "kubernetes.io/claim-template",
    }
    NetworkSpec { owner: RESOURCE_LABEL, ipv6: IPV6_LABEL }
    BalancerSpec { owner: RESOURCE_LABEL }
    NodeSpec { taints: TAINT_PREFIX }
}

/// The two properties that released objects have only through the kind in their [`RESOURCE_LABEL`].
impl Owner {
    /// Whether the slots of a service have an identity, and a volume has a directory for each slot, from 0.
    pub fn has_ordinals(&self) -> bool {
        self.resource.as_ref().is_some_and(|it| it.kind == "StatefulSet")
    }

    /// The resource that claims a whole volume, and is removed with it.
    pub fn claim(&self) -> Option<&ResourceKey> {
        self.resource.as_deref().filter(|it| it.kind == "PersistentVolumeClaim")
    }
}

impl NodeSpec {
    /// One of [`Labelled::all_labels`], for constraints.
    pub fn label(&self, key: &str) -> Option<&str> {
        let taints = || self.taints.0.get(key.strip_prefix(TAINT_PREFIX)?);
        self.labels.get(key).or_else(taints).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::encoding::{Format, decode, encode};

    #[test]
    fn labels_become_fields_and_are_written_as_they_came() {
        let labels = json!({"team": "a", "swarm.set": "s", RESOURCE_LABEL: "Service/shop/a/b", IPV6_LABEL: "true"});
        let spec: NetworkSpec =
            serde_json::from_value(json!({"Name": "n", "Labels": labels})).expect("valid");
        assert_eq!(json!(spec.labels), json!({"team": "a"}));
        assert!(spec.ipv6 && spec.owner.is(&ResourceKey::new("Service", "shop", "a/b")));
        assert_eq!(json!(spec)["Labels"], labels);

        let bytes = encode(0, Format::Sixth, &spec).expect("encodes");
        assert_eq!(bytes[0], Format::Sixth.version(0), "older members can read it");
        assert_eq!(decode(Format::Sixth, &bytes[1..]), Ok((spec, 0)));
    }

    #[test]
    fn a_value_that_no_field_expresses_stays_a_label() {
        let labels = json!({"swarm.stdin": "maybe", "swarm.health.start-period-min-ms": "soon"});
        let spec: ContainerSpec = serde_json::from_value(json!({"Labels": labels})).expect("valid");
        assert_eq!((spec.input, spec.start_period_min_ms), (Input::Closed, None));
        assert_eq!(json!(spec)["Labels"], labels);
    }
}
