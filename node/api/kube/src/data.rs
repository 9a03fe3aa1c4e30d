//! The key-value data of ConfigMaps and Secrets.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_model::name::Name;
use swarm_model::ordering::IntoMap as _;
use swarm_model::secret::{ANY_REGISTRY, SecretSpec};
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::names::Names as _;
use crate::native::{Native, labels};
use crate::record::HIDDEN;

/// The value of a key. The value of a Secret is only referenced, never copied.
#[derive(Debug, Clone)]
pub(crate) enum Content {
    Plain(Vec<u8>),
    /// The name of the secret that holds the value.
    Secret(Name),
}

/// The values of a ConfigMap or Secret, by key.
pub(crate) fn bytes<'a>(root: &Cursor<'a>) -> BTreeMap<&'a str, Vec<u8>> {
    let is_secret = root.key().kind == "Secret";
    let (encoded, plain) = if is_secret { ("data", "stringData") } else { ("binaryData", "data") };
    let mut values = BTreeMap::new();
    for (field, is_encoded) in [(encoded, true), (plain, false)] {
        for (key, value) in root.get(field).fields() {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
            if !key.chars().all(is_plain) || matches!(key, "" | ".") || key.starts_with("..") {
                value.refuse("a key must consist of letters, digits, '-', '_' and '.'");
            }
            let decode = || STANDARD.decode(value.str().replace(['\n', '\r'], ""));
            let bytes = if is_encoded { decode() } else { Ok(value.str().into()) };
            let bytes = bytes.unwrap_or_else(|_invalid| {
                value.refuse(format!("is not base64: encode it, or move it to {plain}"));
                b"?".to_vec()
            });
            values.insert(key, bytes);
        }
    }
    values
}

/// The contents of a ConfigMap or Secret, by key. A native secret cannot be empty, so an empty value is returned
/// as plain content.
pub(crate) fn contents<'a>(view: &View, root: &Cursor<'a>) -> BTreeMap<&'a str, Content> {
    let content =
        |(key, bytes): (&'a str, Vec<u8>)| match root.key().kind == "Secret" && !bytes.is_empty() {
            true => (key, Content::Secret(root.key().part(view, key))),
            false => (key, Content::Plain(bytes)),
        };
    bytes(root).into_iter().map(content).into_map()
}

/// Translates a Kubernetes Secret into native secrets, one for each key with a non-empty value.
pub(crate) fn secrets(view: &View, root: &Cursor<'_>) -> Vec<Native> {
    if root.get("type").str() == "kubernetes.io/service-account-token" {
        root.get("type").warn("has no effect: no token is added");
    }
    for (key, value) in root.get("data").fields() {
        let is_replaced = root.get("stringData").map().contains_key(key);
        if value.str() == HIDDEN && !is_replaced && !root.is_recorded() {
            value.refuse(
                "is a placeholder for a hidden value: give the values of all keys, or send the \
                 request to a manager",
            );
        }
    }
    let secret = |(key, bytes): (&str, Vec<u8>)| {
        let mut spec = SecretSpec::new(root.key().part(view, key), labels(root), bytes.into());
        if key == ".dockerconfigjson" && view.is_tenant(&root.key().home()) {
            spec.registry = Some(ANY_REGISTRY.to_owned());
        }
        spec.owner.resource = Some(root.key().clone().into());
        if let Err(error) = spec.validate_content() {
            root.refuse(format!("key {key}: {}", error.reason));
        }
        Native::Object(spec.into())
    };
    bytes(root).into_iter().filter(|(_, bytes)| !bytes.is_empty()).map(secret).collect()
}

impl Content {
    /// The bytes that a copy takes.
    pub(crate) fn size(&self) -> usize {
        if let Self::Plain(bytes) = self { bytes.len() } else { 0 }
    }
}
