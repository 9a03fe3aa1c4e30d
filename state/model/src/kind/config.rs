//! Configs: named bytes that services mount as files.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::id::ObjectId;
use crate::kind::Named;
use crate::labels::Labelled as _;
use crate::labels::validate_labels;
use crate::meta::Meta;
use crate::name::Name;
use crate::namespace::Namespace;
use crate::owner::Owner;
use crate::spec_error::SpecError;
use crate::template::{self, Context};

/// Maximum size of one config in bytes.
pub const CONFIG_BYTES_MAX: usize = 1000 * 1024;

/// The only value of `template_driver`, as in Docker.
pub const TEMPLATE_DRIVER: &str = "golang";

/// Bytes that are encoded as base64 in JSON. Cheap to clone. The `Debug` output does not show the bytes.
#[derive(Clone, PartialEq, Eq, Default)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(value_type = String, format = Byte))]
pub struct Data(Arc<[u8]>);

impl Data {
    /// The bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<Vec<u8>> for Data {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            to.serialize_str(&STANDARD.encode(&self.0))
        } else {
            to.serialize_bytes(&self.0)
        }
    }
}

struct DataVisitor;

impl de::Visitor<'_> for DataVisitor {
    type Value = Data;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("base64 text or bytes")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Data, E> {
        STANDARD.decode(text).map(Data::from).map_err(E::custom)
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Data, E> {
        Ok(Data(bytes.into()))
    }

    fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Data, E> {
        Ok(bytes.into())
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            from.deserialize_str(DataVisitor)
        } else {
            from.deserialize_byte_buf(DataVisitor)
        }
    }
}

/// The spec of a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
#[serde(remote = "Self")]
pub struct ConfigSpec {
    /// Unique among configs.
    pub name: Name,
    /// Labels, for information and for filtering.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The bytes.
    pub data: Data,
    /// The namespace. It cannot change.
    #[serde(default, skip_serializing_if = "Namespace::is_default")]
    pub namespace: Namespace,
    /// Who manages it.
    #[serde(skip)]
    pub owner: Owner,
    /// The language of the placeholders in the content.
    #[serde(skip)]
    pub template_driver: Option<String>,
    /// The registry whose mirrors the content lists.
    #[serde(skip)]
    pub mirror_of: Option<String>,
}

impl ConfigSpec {
    /// A config in `default`, with labels as clients write them.
    pub fn new(name: Name, labels: BTreeMap<String, String>, data: Data) -> Self {
        let mut spec = Self {
            name,
            labels: BTreeMap::new(),
            data,
            namespace: Namespace::default(),
            owner: Owner::default(),
            template_driver: None,
            mirror_of: None,
        };
        spec.set_labels(labels);
        spec
    }

    /// The content for a task: if the config is a template, its fields are filled in from `context`.
    ///
    /// # Errors
    /// A message for users that says why the template is invalid.
    pub fn content(&self, context: &Context) -> Result<Data, String> {
        let invalid = |why: &str| format!("config {} is not a valid template: {why}", self.name);
        match self.template_driver.as_deref() {
            None => return Ok(self.data.clone()),
            Some(TEMPLATE_DRIVER) => {}
            Some(_) => return Err(invalid(&format!("the only driver is {TEMPLATE_DRIVER}"))),
        }
        let text =
            str::from_utf8(self.data.as_slice()).map_err(|_at| invalid("it is not UTF-8"))?;
        match template::expand_up_to(&template::stored(text), context, CONFIG_BYTES_MAX) {
            Ok(text) => Ok(text.into_bytes().into()),
            Err(template::Error::TooLong(limit)) => {
                Err(invalid(&format!("the result exceeds {limit} bytes")))
            }
            // Use a fixed message, because the original error would quote the whole content.
            Err(template::Error::Unclosed(_)) => Err(invalid("it has \"{{\" without \"}}\"")),
            Err(error @ template::Error::UnknownField(_)) => Err(invalid(&error.to_string())),
        }
    }
}

impl Named for ConfigSpec {
    const ABOUT: &'static str = "small files for services\n\n\
        `swarm service create --config NAME` gives them to tasks.";
    const CONTENT_BYTES: RangeInclusive<usize> = 0..=CONFIG_BYTES_MAX;

    fn name(&self) -> &Name {
        &self.name
    }

    fn labels(&self) -> &BTreeMap<String, String> {
        &self.labels
    }

    fn validate(&self) -> Result<(), SpecError> {
        if self.data.as_slice().len() > CONFIG_BYTES_MAX {
            let reason = format!(
                "{} bytes are more than the {CONFIG_BYTES_MAX} a config may have",
                self.data.as_slice().len()
            );
            return Err(SpecError::new("Data", reason));
        }
        validate_labels("Labels", &self.all_labels())
    }
}

/// A stored config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Config {
    /// Its id.
    #[serde(rename = "ID")]
    pub id: ObjectId,
    /// Version and times.
    pub meta: Meta,
    /// Its current spec.
    pub spec: ConfigSpec,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::released_labels::TEMPLATE_LABEL;

    fn content(driver: Option<&str>, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let label = driver.map(|driver| (TEMPLATE_LABEL.to_owned(), driver.to_owned()));
        let name = "app".parse().expect("a name");
        let spec = ConfigSpec::new(name, label.into_iter().collect(), bytes.to_vec().into());
        let context = Context { task_slot: "3".to_owned(), ..Context::default() };
        spec.content(&context).map(|data| data.as_slice().to_vec())
    }

    #[test]
    fn only_a_config_with_a_driver_is_a_template() {
        let text = br#"{{ .Task.Slot }} {{.Task.Index}} {{"{{"}}"#;
        assert_eq!(content(Some("golang"), text), Ok(b"3 2 {{".to_vec()));
        assert_eq!(content(None, text), Ok(text.to_vec()));
    }

    #[test]
    fn an_invalid_template_is_named_with_the_cause() {
        for (driver, bytes, cause) in [
            ("jinja", &b"a"[..], "the only driver is golang"),
            ("golang", b"\xff", "it is not UTF-8"),
            ("golang", b"a {{", "it has \"{{\" without"),
            ("golang", b"{{.Nope}}", "template field \".Nope\" is unknown"),
        ] {
            let error = content(Some(driver), bytes).expect_err("it is invalid");
            assert!(
                error.starts_with(&format!("config app is not a valid template: {cause}")),
                "{error}"
            );
        }
    }
}
