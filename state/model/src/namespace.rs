//! Namespaces. Each service and each named object is in one, and its name is unique only there.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::name::{NAME_MAX, Name};

const DEFAULT: &str = "default";

/// The name of a namespace. `default` sorts first, and is stored as the empty text.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(value_type = String))]
pub struct Namespace(Option<Arc<str>>);

/// A text is not the name of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid namespace: use up to {NAME_MAX} lower-case letters, digits or '-', \
     starting and ending with a letter or digit"
)]
pub struct ParseNamespaceError(String);

impl Namespace {
    /// Whether this is the namespace `default`.
    pub fn is_default(&self) -> bool {
        self.0.is_none()
    }

    /// The beginning of a command line that acts in this namespace.
    pub fn command(&self) -> String {
        if self.is_default() { "swarm".to_owned() } else { format!("swarm -n {self}") }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        self.0.as_deref().unwrap_or(DEFAULT)
    }
}

impl FromStr for Namespace {
    type Err = ParseNamespaceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.is_empty() || text == DEFAULT {
            return Ok(Self(None));
        }
        let is_plain = !text.contains(|c: char| c.is_ascii_uppercase() || c == '_');
        match text.parse::<Name>() {
            Ok(_) if is_plain => Ok(Self(Some(text.into()))),
            Ok(_) | Err(_) => Err(ParseNamespaceError(text.chars().take(NAME_MAX + 1).collect())),
        }
    }
}

impl fmt::Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for Namespace {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let is_empty = self.is_default() && !to.is_human_readable();
        to.serialize_str(if is_empty { "" } else { self.as_str() })
    }
}

impl<'de> Deserialize<'de> for Namespace {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

/// Where the names in a spec are looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Home<'a> {
    /// The namespace of the spec, which is searched first.
    pub namespace: &'a Namespace,
    /// Whether the spec is in `default`, or was made from a resource. Such specs also find each other across
    /// namespaces, and requests without a namespace see them, unless they are in a tenant: ask `View::is_global`.
    pub is_global: bool,
}
