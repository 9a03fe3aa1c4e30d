//! How server-side apply merges each part of an object, for built-in and custom kinds alike.

use serde_json::Value;
use swarm_kube::schema::{self, Member};

use crate::resource::Resource;
use crate::stored::{items, text};
use crate::structural::{EMBEDDED, LIST_KEYS, LIST_TYPE, MAP_TYPE, Schema};

/// The type of a value.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shape<'a> {
    /// Its objects merge by field, and its lists are atomic.
    Unknown,
    Message(&'static str),
    Member(&'static Member),
    /// A whole custom object.
    Root(&'a Schema),
    Custom(&'a Schema),
}

/// What identifies the items of a list.
#[derive(Debug)]
pub(crate) enum List<'a> {
    /// Nothing: the list is replaced as a whole.
    Atomic,
    /// Their values.
    Set,
    /// These fields, each with its default.
    Map(Vec<(&'a str, Option<Value>)>),
}

impl<'a> Shape<'a> {
    pub(crate) fn of(resource: &'a Resource) -> Self {
        match resource.custom() {
            Some(version) => Self::Root(version.schema()),
            None => schema::message(resource.kind(), resource.version())
                .map_or(Self::Unknown, Self::Message),
        }
    }

    /// The shape of a field of this object, or of an entry of this map.
    pub(crate) fn field(self, name: &str) -> Self {
        match self {
            Self::Unknown => self,
            Self::Message(it) => schema::member(it, name).map_or(Self::Unknown, Self::Member),
            Self::Member(it) if it.form.starts_with("{}") => Self::Message(it.item()),
            Self::Member(it) => Self::Message(it.form).field(name),
            Self::Root(_) if name == "metadata" => Self::Message("ObjectMeta"),
            Self::Custom(it) if it.is(EMBEDDED) => Self::Root(it).field(name),
            Self::Root(it) | Self::Custom(it) => it.field(name).map_or(Self::Unknown, Self::Custom),
        }
    }

    /// The shape of the items of this list.
    pub(crate) fn item(self) -> Self {
        match self {
            Self::Member(it) => Self::Message(it.item()),
            Self::Custom(it) => it.item().map_or(Self::Unknown, Self::Custom),
            Self::Unknown | Self::Message(_) | Self::Root(_) => Self::Unknown,
        }
    }

    /// Whether this object or map is replaced as a whole.
    pub(crate) fn is_atomic(self) -> bool {
        match self {
            Self::Member(it) => it.is_atomic(),
            Self::Message(it) => {
                matches!(it, "OwnerReference" | "LocalObjectReference" | "ObjectReference")
            }
            Self::Custom(it) => it.text(MAP_TYPE) == "atomic",
            Self::Unknown | Self::Root(_) => false,
        }
    }

    pub(crate) fn list(self) -> List<'a> {
        let keys: Vec<(&'a str, _)> = match self {
            Self::Member(it) if it.is_set() => return List::Set,
            Self::Custom(it) if it.text(LIST_TYPE) == "set" => return List::Set,
            Self::Member(it) => {
                it.keys().map(|(key, default)| (key, default.map(Value::from))).collect()
            }
            Self::Custom(it) => {
                let default =
                    |key| Some(it.item()?.property(key)?.get("default")).filter(|it| !it.is_null());
                items(it.get(LIST_KEYS))
                    .iter()
                    .map(text)
                    .map(|key| (key, default(key).cloned()))
                    .collect()
            }
            Self::Unknown | Self::Message(_) | Self::Root(_) => Vec::new(),
        };
        if keys.is_empty() { List::Atomic } else { List::Map(keys) }
    }
}
