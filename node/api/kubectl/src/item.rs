//! Items: one version of an object as JSON text. The text of a stored object is shared with the state, and is sent
//! and searched without being parsed.

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};

use serde::de::IgnoredAny;
use serde_json::Value;
use swarm_kube::{HIDDEN, secret_key};
use swarm_model::object::Object;
use swarm_model::resource::Resource;
use swarm_model::view::View;

#[derive(Debug)]
pub(crate) struct Item {
    /// `NAMESPACE/NAME`, by which lists are sorted.
    pub(crate) key: Arc<str>,
    /// Its `resourceVersion`.
    pub(crate) version: u64,
    /// Compact JSON without the version and `identity`.
    text: Arc<str>,
    /// Where the value of `metadata` begins in `text`.
    metadata: usize,
    /// The members of the metadata that tell the object from others of its name.
    identity: Box<str>,
    /// The resource whose body `text` is.
    pub(crate) stored: Option<Arc<Resource>>,
    /// The keys of a Secret, and their encrypted values at this version.
    pub(crate) secrets: Box<[(String, Arc<Object>)]>,
    /// A digest of everything that the text was rendered from.
    pub(crate) stamp: Option<u64>,
    /// Lines of `KEY=VALUE`, once a selector has asked for a label.
    labels: OnceLock<Box<str>>,
}

impl Item {
    pub(crate) fn key(namespace: &str, name: &str) -> Arc<str> {
        format!("{namespace}/{name}").into()
    }

    pub(crate) fn of_stored(view: &View, resource: &Arc<Resource>) -> Option<Self> {
        let (text, key) = (&resource.spec.body, &resource.spec.key);
        let Some(rest) = member(text, "metadata").filter(|it| it.starts_with("{\"")) else {
            return Self::of(view, "", crate::stored::object(resource));
        };
        let (metadata, mut text) = (text.len() - rest.len(), text.clone());
        // Before 0.10.0, each object has its version as its generation: see show/former.rs.
        if swarm_kube::links::is_former(&resource.spec) && member(rest, "generation").is_none() {
            let (head, tail) = text.split_at(metadata + 1);
            text = format!(r#"{head}"generation":{},{tail}"#, resource.meta.version.0).into();
        }
        let (id, created) = (resource.id.uid(), resource.meta.created_at.to_string());
        Some(Self {
            key: Self::key(&key.namespace, &key.name),
            version: resource.meta.version.0,
            text,
            metadata,
            identity: format!(r#""uid":"{id}","creationTimestamp":"{created}","#).into(),
            stored: Some(resource.clone()),
            secrets: Box::default(),
            stamp: None,
            labels: OnceLock::new(),
        })
    }

    /// The item of a rendered object; `None` if it has no name or no version.
    pub(crate) fn of(view: &View, kind: &str, mut object: Value) -> Option<Self> {
        let own = object.get_mut("metadata")?.as_object_mut()?;
        let version: u64 = own.remove("resourceVersion")?.as_str()?.parse().ok()?;
        let identity =
            own.remove("uid").map(|it| format!(r#""uid":{it},"#)).unwrap_or_default().into();
        let name = object["metadata"]["name"].as_str()?.to_owned();
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
        let mut secrets = Vec::new();
        if let Some(Value::Object(data)) = object.get_mut("data").filter(|_| kind == "Secret") {
            data.retain(|key, value| {
                let (native, owner) = secret_key(view, &namespace, &name, key);
                let secret =
                    view.object_in(&owner.home(), swarm_model::kind::Kind::Secret, &native);
                let secret =
                    secret.filter(|it| it.spec.owner().resource.as_deref() == Some(&owner));
                secrets.extend(
                    secret.filter(|_| *value == HIDDEN).map(|it| (key.clone(), it.clone())),
                );
                *value != HIDDEN || secret.is_some()
            });
        }
        // `swarm secret update` changes a value, but not the stored Secret.
        let version = secrets.iter().map(|it| it.1.meta.version.0).fold(version, u64::max);
        let text: Arc<str> = serde_json::to_string(&object).ok()?.into();
        let (key, metadata) =
            (Self::key(&namespace, &name), text.len() - member(&text, "metadata")?.len());
        Some(Self {
            key,
            version,
            text,
            metadata,
            identity,
            stored: None,
            secrets: secrets.into(),
            stamp: None,
            labels: OnceLock::new(),
        })
    }

    pub(crate) fn is_same_object(&self, other: &Self) -> bool {
        self.identity == other.identity
    }

    /// Whether a client that has `old` learns nothing from this item.
    pub(crate) fn repeats(&self, old: &Self) -> bool {
        self.version <= old.version && self.is_same_object(old) && self.text == old.text
    }

    pub(crate) fn bytes(&self) -> usize {
        let sealed = self.secrets.iter().map(|it| match &it.1.spec {
            swarm_model::object::ObjectSpec::Secret(spec) => spec.data.as_slice().len(),
            _ => 0,
        });
        self.text.len() + sealed.sum::<usize>()
    }

    /// Appends the object, with `version` as its `resourceVersion`.
    pub(crate) fn write(&self, version: u64, out: &mut String) {
        let (before, after) = self.text.split_at(self.metadata + 1);
        out.extend([before, &self.identity]);
        write!(out, r#""resourceVersion":"{version}","#).ok();
        out.push_str(after);
    }

    pub(crate) fn value(&self, version: u64) -> Value {
        let mut text = String::with_capacity(self.text.len() + 160);
        self.write(version, &mut text);
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub(crate) fn label(&self, key: &str) -> Option<&str> {
        let lines = self.labels.get_or_init(|| {
            let labels = self.field(&["metadata", "labels"].map(String::from)).unwrap_or_default();
            // Native services can have labels that Kubernetes forbids, and that no selector can name.
            let line = |(key, value): (&String, &Value)| {
                let value = value.as_str().filter(|_| !key.contains(['=', '\n']))?;
                Some(format!("{key}={}\n", value.replace('\n', " ")))
            };
            labels.as_object().into_iter().flatten().filter_map(line).collect()
        });
        lines.split('\n').find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
    }

    /// The value at a path of field names.
    pub(crate) fn field(&self, path: &[String]) -> Option<Value> {
        let (text, path) = match path {
            [first, rest @ ..] if first == "metadata" => (&self.text[self.metadata..], rest),
            _ => (&*self.text, path),
        };
        let rest = path.iter().try_fold(text, |text, name| member(text, name))?;
        serde_json::Deserializer::from_str(rest).into_iter().next()?.ok()
    }
}

/// The rest of compact JSON from the value of a member on. `text` begins with an object.
fn member<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let split = |text: &'a str| {
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        text.split_at_checked(values.byte_offset())
    };
    let mut rest = text.strip_prefix('{')?;
    loop {
        let (quoted, value) = split(rest)?;
        let value = value.strip_prefix(':')?;
        if quoted.get(1..quoted.len() - 1) == Some(name) {
            return Some(value);
        }
        rest = split(value)?.1.strip_prefix(',')?;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_part_of_a_label_is_taken_for_another() {
        let labels = json!({"ab": "1", "b=c": "2", "c": "x\nd=3", "e": ""});
        let object = json!({"metadata": {"name": "n", "resourceVersion": "7", "labels": labels}});
        let item = Item::of(&View::default(), "", object).unwrap();
        let found = ["a", "ab", "b", "d", "e"].map(|it| item.label(it));
        assert_eq!(found, [None, Some("1"), None, None, Some("")]);
    }

    proptest::proptest! {
        #[test]
        fn no_content_is_taken_for_the_metadata(text in r#"("metadata":\{|["\\,:{}é\n])*"#, cut in 0..99_usize) {
            let object = json!({
                "a": 1, "b": [null, {"metadata": {"name": "inner"}}], format!("c{text}"): text,
                "metadata": {"name": "outer", "resourceVersion": "7", "uid": text}, "spec": {"on": true, "x": text},
            });
            let item = Item::of(&View::default(), "", object.clone()).unwrap();
            assert_eq!(item.value(7), object);
            for path in [["metadata", "name"], ["spec", "on"], ["spec", "x"], ["spec", "y"], ["a", "b"]] {
                assert_eq!(item.field(&path.map(String::from)).as_ref(), object[path[0]].get(path[1]));
            }
            assert_eq!(member(item.text.get(..cut).unwrap_or_default(), "absent"), None);
        }
    }
}
