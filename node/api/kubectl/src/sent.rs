//! Single fields of a body in JSON or protobuf, for requests that are not stored: evictions and reviews.

use serde_json::Value;

use crate::call::Call;
use crate::reply::Error;

/// A message in a body.
#[derive(Debug)]
pub(crate) enum Sent<'a> {
    Json(Value),
    Protobuf(&'a [u8]),
}

/// The value of a field in protobuf.
enum Field<'a> {
    Missing,
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Sent<'a> {
    /// The object in the body of a request. An empty body has no fields.
    ///
    /// # Errors
    /// When it is damaged.
    pub(crate) fn of(call: &'a Call) -> Result<Self, Error> {
        match call.body.strip_prefix(b"k8s\0") {
            Some(envelope) => Self::Protobuf(envelope).part("raw", 2),
            None if call.body.is_empty() => Ok(Self::Json(Value::Null)),
            None => serde_json::from_slice(&call.body)
                .map(Self::Json)
                .map_err(|error| Error::bad(format!("the body is not JSON: {error}"))),
        }
    }

    /// The message in the field with this name and number. A missing message has no fields.
    ///
    /// # Errors
    /// When the body is damaged.
    pub(crate) fn part(&self, name: &str, number: u64) -> Result<Self, Error> {
        Ok(match self {
            Self::Json(value) => Self::Json(value[name].clone()),
            Self::Protobuf(bytes) => match field(bytes, number).ok_or_else(damaged)? {
                Field::Bytes(bytes) => Self::Protobuf(bytes),
                Field::Missing | Field::Number(_) => Self::Protobuf(&[]),
            },
        })
    }

    /// The text or number in a field, or the first one in a list; empty if there is none.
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
            Self::Protobuf(bytes) => match field(bytes, number).ok_or_else(damaged)? {
                Field::Missing => String::new(),
                Field::Number(number) => number.to_string(),
                Field::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            },
        })
    }
}

fn damaged() -> Error {
    Error::bad("the body is not valid protobuf")
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let digits = bytes.split_off(..length)?;
    Some(digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

/// The first field with this number; `None` if the message is damaged.
fn field(mut bytes: &[u8], wanted: u64) -> Option<Field<'_>> {
    while !bytes.is_empty() {
        let (tag, number) = (varint(&mut bytes)?, varint(&mut bytes)?);
        let value = match tag & 7 {
            0 => Field::Number(number),
            2 => Field::Bytes(bytes.split_off(..usize::try_from(number).ok()?)?),
            _ => return None,
        };
        if tag >> 3 == wanted {
            return Some(value);
        }
    }
    Some(Field::Missing)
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
