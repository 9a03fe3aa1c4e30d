//! The schema of a custom resource in a compact form, without its descriptions. It does not validate anything.

use std::sync::OnceLock;

use serde_json::Value;

use crate::pattern::Pattern;
use crate::stored::{entries, items, text};

pub(crate) const PRESERVES: &str = "x-kubernetes-preserve-unknown-fields";
pub(crate) const EMBEDDED: &str = "x-kubernetes-embedded-resource";
pub(crate) const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub(crate) const LIST_TYPE: &str = "x-kubernetes-list-type";
pub(crate) const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
pub(crate) const MAP_TYPE: &str = "x-kubernetes-map-type";
pub(crate) const RULES: &str = "x-kubernetes-validations";
pub(crate) const JUNCTORS: [&str; 4] = ["anyOf", "oneOf", "allOf", "not"];
/// The fields that every object has, whatever its schema says.
pub(crate) const IMPLICIT: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// One node of a schema.
#[derive(Debug, Default)]
pub(crate) struct Schema {
    /// Sorted by name.
    pub(crate) properties: Box<[(Box<str>, Schema)]>,
    /// The other schemas below this one, each with its keyword.
    nested: Box<[(&'static str, Schema)]>,
    keywords: Box<[(&'static str, Value)]>,
    pattern: OnceLock<Option<Box<Pattern>>>,
    /// Whether this node or one below it has rules in CEL.
    pub(crate) has_rules: bool,
}

impl Schema {
    /// Reads a schema. The parser of JSON has limited its depth.
    pub(crate) fn of(json: &Value) -> Self {
        let (mut properties, mut nested, mut keywords) = (Vec::new(), Vec::new(), Vec::new());
        for (name, value) in entries(json) {
            let Some(member) = swarm_kube::schema::member("JSONSchemaProps", name) else {
                continue;
            };
            match (member.name, member.form) {
                ("description" | "title" | "example" | "externalDocs", _) => {}
                ("properties", _) => {
                    properties
                        .extend(entries(value).map(|it| (Box::from(&**it.0), Self::of(it.1))));
                }
                (name, "[]JSONSchemaProps") => {
                    nested.extend(items(value).iter().map(|it| (name, Self::of(it))));
                }
                (name, "JSONSchemaProps") if value.is_object() || *value == true => {
                    nested.push((name, Self::of(value)));
                    keywords.extend(value.as_bool().map(|it| (name, it.into())));
                }
                (name, _) => keywords.push((name, value.clone())),
            }
        }
        let mut below = properties.iter().map(|it| &it.1).chain(nested.iter().map(|it| &it.1));
        let has_rules = !items(&json[RULES]).is_empty() || below.any(|it| it.has_rules);
        let (properties, nested, keywords) = (properties.into(), nested.into(), keywords.into());
        Self { properties, nested, keywords, pattern: OnceLock::new(), has_rules }
    }

    /// The value of a keyword; null if the node lacks it.
    pub(crate) fn get(&self, keyword: &str) -> &Value {
        self.keywords.iter().find(|it| it.0 == keyword).map_or(&Value::Null, |it| &it.1)
    }

    pub(crate) fn is(&self, keyword: &str) -> bool {
        *self.get(keyword) == true
    }

    pub(crate) fn text(&self, keyword: &str) -> &str {
        text(self.get(keyword))
    }

    /// The schemas under a keyword like `anyOf`.
    pub(crate) fn under(&self, keyword: &'static str) -> impl Iterator<Item = &Self> {
        self.nested.iter().filter(move |it| it.0 == keyword).map(|it| &it.1)
    }

    pub(crate) fn property(&self, name: &str) -> Option<&Self> {
        let at = self.properties.binary_search_by(|it| (*it.0).cmp(name)).ok()?;
        Some(&self.properties[at].1)
    }

    /// The schema of a property, or of the entries of a map.
    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        self.property(name).or_else(|| self.under("additionalProperties").next())
    }

    pub(crate) fn item(&self) -> Option<&Self> {
        self.under("items").next()
    }

    /// The pattern for texts, if there is one that can be checked.
    pub(crate) fn pattern(&self) -> Option<&Pattern> {
        let source = self.get("pattern").as_str()?;
        self.pattern.get_or_init(|| Pattern::new(source).ok().map(Box::new)).as_deref()
    }

    /// What identifies an item of this list, as JSON; `None` if the list is atomic.
    pub(crate) fn identity(&self, item: &Value) -> Option<String> {
        let keys = items(self.get(LIST_KEYS)).iter().map(text);
        let keys = keys.filter_map(|it| Some((it.to_owned(), item.get(it)?.clone())));
        match self.text(LIST_TYPE) {
            "set" => Some(item.to_string()),
            "map" => Some(Value::Object(keys.collect()).to_string()),
            _ => None,
        }
    }
}
