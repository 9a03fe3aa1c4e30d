//! Reads single fields from a request body in JSON or protobuf. Used for requests whose objects are not stored:
//! evictions, and reviews such as `SelfSubjectAccessReview`.

use serde_json::Value;

use crate::call::Call;
use crate::protobuf::{self, Wire};
use crate::reply::Error;

/// A JSON object or protobuf message in a request body.
#[derive(Debug)]
pub(crate) enum Sent<'a> {
    Json(Value),
    Protobuf(&'a [u8]),
}

impl<'a> Sent<'a> {
    /// The object in the body of a request. An empty body has no fields.
    ///
    /// # Errors
    /// When the body is damaged.
    pub(crate) fn of(call: &'a Call) -> Result<Self, Error> {
        match call.body.strip_prefix(b"k8s\0") {
            Some(envelope) => Self::Protobuf(envelope).part("raw", 2),
            None if call.body.is_empty() => Ok(Self::Json(Value::Null)),
            None => serde_json::from_slice(&call.body)
                .map(Self::Json)
                .map_err(|error| Error::bad(format!("the body is not JSON: {error}"))),
        }
    }

    /// The nested message in a field. JSON identifies the field by `name`, and protobuf by `number`. If the field
    /// is missing, the result is an empty message.
    ///
    /// # Errors
    /// When the body is damaged.
    pub(crate) fn part(&self, name: &str, number: u64) -> Result<Self, Error> {
        Ok(match self {
            Self::Json(value) => Self::Json(value[name].clone()),
            Self::Protobuf(bytes) => match field(bytes, number)? {
                Some(Wire::Bytes(bytes)) => Self::Protobuf(bytes),
                None | Some(Wire::Varint(_)) => Self::Protobuf(&[]),
            },
        })
    }

    /// The text or number in a field, or the first item if the field is a list. Empty if the field is missing.
    ///
    /// # Errors
    /// When the body is damaged.
    pub(crate) fn text(&self, name: &str, number: u64) -> Result<String, Error> {
        Ok(match self {
            Self::Json(value) => match value[name].get(0).unwrap_or(&value[name]) {
                Value::String(text) => text.clone(),
                Value::Number(number) => number.to_string(),
                _ => String::new(),
            },
            Self::Protobuf(bytes) => match field(bytes, number)? {
                None => String::new(),
                Some(Wire::Varint(number)) => number.to_string(),
                Some(Wire::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            },
        })
    }

    /// The texts of a list.
    pub(crate) fn texts(&self, name: &str, number: u64) -> Result<Vec<String>, Error> {
        let texts = match self {
            Self::Json(value) if value[name].is_null() => Ok(Vec::new()),
            Self::Json(value) => {
                serde_json::from_value(value[name].clone()).map_err(|error| error.to_string())
            }
            Self::Protobuf(bytes) => protobuf::texts(bytes, number),
        };
        texts.map_err(|why| Error::bad(format!("{name}: {why}")))
    }
}

fn field(bytes: &[u8], number: u64) -> Result<Option<Wire<'_>>, Error> {
    protobuf::first_field(bytes, number)
        .map_err(|_why| Error::bad("the body is not valid protobuf"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_have_the_same_fields_and_a_cut_body_is_refused() {
        let bytes = b"\x0a\x00\x12\x08\x08\xac\x02\x2a\x03All";
        let json = serde_json::json!({"options": {"grace": 300, "dryRun": ["All"]}});
        for sent in [Sent::Protobuf(bytes), Sent::Json(json)] {
            let options = sent.part("options", 2).unwrap();
            let texts = [("grace", 1), ("dryRun", 5), ("other", 4)];
            assert_eq!(texts.map(|it| options.text(it.0, it.1).unwrap()), ["300", "All", ""]);
        }
        assert!((3..bytes.len()).all(|end| Sent::Protobuf(&bytes[..end]).part("", 2).is_err()));
    }
}
