//! Converts the values of a file to the types of the API.
//!
//! The conversion is more lenient than JSON. It accepts unquoted strings and octal numbers like 0444, and ignores
//! the case of field names and enum variants. It refuses unknown fields and suggests the name that was probably
//! meant.

use std::fmt::{self, Display};

use serde::de::value::StringDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, Expected,
    IntoDeserializer as _, MapAccess, SeqAccess, Unexpected, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use swarm_model::similar;

use crate::tree::{Fault, Field, Node, Value};

/// Fields of a struct that have this prefix are ignored. They are for notes and for YAML anchors.
const FOR_PEOPLE: &str = "x-";
/// Object types that a file may abbreviate to just a name.
const BY_NAME: [&str; 4] = ["ConfigReference", "SecretReference", "NetworkReference", "VolumeSpec"];
/// Maximum number of known names that a message lists.
const NAMES_MAX: usize = 16;

/// Converts a value and everything in it.
///
/// # Errors
/// When a value does not fit its type. The error has the line, the path of the field, and the reason.
pub fn read<T: DeserializeOwned>(node: &Node) -> Result<T, Fault> {
    T::deserialize(Reader(node)).map_err(|error| {
        let path: Vec<_> = error.path.into_iter().rev().collect();
        let path = path.join(".").replace(".[", "[");
        let space = if path.is_empty() { "" } else { ": " };
        Fault::new(error.line.unwrap_or(node.line), format!("{path}{space}{}", error.reason))
    })
}

/// An error and its position. The innermost field comes first in `path`.
#[derive(Debug)]
struct Error {
    line: Option<usize>,
    path: Vec<String>,
    reason: String,
}

impl Error {
    /// The same error, with the field or item `name` added to its path.
    fn within(mut self, name: String, line: Option<usize>) -> Self {
        self.line = self.line.or(line);
        self.path.push(name);
        self
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Error {}

impl serde::de::Error for Error {
    fn custom<T: Display>(reason: T) -> Self {
        Self { line: None, path: Vec::new(), reason: reason.to_string() }
    }

    fn missing_field(name: &'static str) -> Self {
        Self::custom(format!("{name} is missing"))
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::custom(format!("{found} is not {expected}"))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::invalid_type(found, expected)
    }
}

/// Deserializes one value as the requested type.
#[derive(Debug, Clone, Copy)]
struct Reader<'a>(&'a Node);

impl Reader<'_> {
    fn unfit<T>(self, expected: &dyn Expected) -> Result<T, Error> {
        let found = match &self.0.value {
            Value::Nothing => Unexpected::Other("nothing"),
            Value::Word(word) => Unexpected::Other(word),
            Value::Text(text) => Unexpected::Str(text),
            Value::List(_) => Unexpected::Other("a list"),
            Value::Fields(_) => Unexpected::Other("an object with fields"),
            Value::Marked(..) => Unexpected::Other("a value with a tag"),
        };
        Err(Error::invalid_type(found, expected))
    }

    fn number<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0.text().and_then(integer) {
            Some(Ok(number)) => visitor.visit_u64(number),
            Some(Err(number)) => visitor.visit_i64(number),
            None => self.unfit(&"a whole number"),
        }
    }
}

/// Parses an integer. Returns a non-negative number as `Ok` and a negative one as `Err`. A leading zero means
/// octal, as in file permissions.
fn integer(text: &str) -> Option<Result<u64, i64>> {
    let digits = text.replace('_', "");
    let (digits, radix) = match digits.as_bytes() {
        [b'0', b'x', ..] => (&digits[2..], 16),
        [b'0', b'o', ..] => (&digits[2..], 8),
        [b'0', _, ..] => (&digits[1..], 8),
        _ => (&*digits, 10),
    };
    match u64::from_str_radix(digits, radix) {
        Ok(number) => Some(Ok(number)),
        Err(_) if radix == 10 => digits.parse().ok().map(Err),
        Err(_) => None,
    }
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.number(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Error;

    numbers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.0.value {
            Value::Nothing => visitor.visit_unit(),
            Value::Text(text) => visitor.visit_str(text),
            Value::Word(word) => match (word.as_str(), integer(word), word.parse::<f64>()) {
                ("true" | "false", _, _) => self.deserialize_bool(visitor),
                (_, Some(_), _) => self.number(visitor),
                (_, None, Ok(number)) => visitor.visit_f64(number),
                (word, None, Err(_)) => visitor.visit_str(word),
            },
            Value::List(items) => visitor.visit_seq(Items { items, at: 0 }),
            Value::Fields(fields) => visitor.visit_map(Fields::new(fields, None)),
            Value::Marked(..) => self.unfit(&visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0.text().map(str::to_lowercase).as_deref() {
            Some("true" | "yes" | "on") => visitor.visit_bool(true),
            Some("false" | "no" | "off") => visitor.visit_bool(false),
            Some(_) | None => self.unfit(&"true or false"),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0.text().and_then(|text| text.parse().ok()) {
            Some(number) => visitor.visit_f64(number),
            None => self.unfit(&"a number"),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match (self.0.text(), &self.0.value) {
            (Some(text), _) => visitor.visit_str(text),
            (None, Value::Nothing) => {
                Err(Error::custom("the value is missing: write \"\" for an empty string"))
            }
            (None, _) => self.unfit(&visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0.value {
            Value::Nothing => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.0.value {
            Value::List(items) => visitor.visit_seq(Items { items, at: 0 }),
            _ => self.unfit(&"a list"),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.0.value {
            Value::Fields(fields) => visitor.visit_map(Fields::new(fields, None)),
            _ => self.unfit(&"an object with fields"),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match (&self.0.value, self.0.text()) {
            (Value::Fields(fields), _) => visitor.visit_map(Fields::new(fields, Some(known))),
            (_, Some(_)) if BY_NAME.contains(&name) => {
                let name = Field { name: "Name".into(), line: self.0.line, node: self.0.clone() };
                visitor.visit_map(Fields::new(&[name], Some(known)))
            }
            _ => self.unfit(&"an object with fields"),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (word, content) = match (&self.0.value, self.0.text()) {
            (Value::Fields(fields), _) => match fields.as_slice() {
                [field] => (field.name.as_str(), Some(&field.node)),
                _ => {
                    let count = fields.len();
                    let known = known.join(", ");
                    let reason = format!("there are {count} fields; write one of {known}");
                    return Err(Error::custom(reason));
                }
            },
            (_, Some(word)) => (word, None),
            _ => return self.unfit(&format!("one of {}", known.join(", ")).as_str()),
        };
        if name == "Share" && content.is_none() {
            let (count, percent) = match word.strip_suffix('%') {
                Some(percent) => ("2", percent),
                None if word.parse::<u32>().is_ok() => (word, "25"),
                None => ("2", "25"),
            };
            let reason =
                format!("write a number of tasks as {{Count: {count}}}, or {{Percent: {percent}}}");
            return Err(Error::custom(reason));
        }
        let word = find(known, word).ok_or_else(|| unknown("kind", word, known))?;
        visitor.visit_enum(Choice { word, content })
    }

    forward_to_deserialize_any! {
        f32 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

/// The known name that equals `name`, ignoring case.
fn find(known: &'static [&'static str], name: &str) -> Option<&'static str> {
    known.iter().copied().find(|known| known.eq_ignore_ascii_case(name))
}

/// The error for an unknown name. It suggests the name that was probably meant, or else lists the known names if
/// there are at most `NAMES_MAX`.
fn unknown(what: &str, name: &str, known: &[&str]) -> Error {
    let hint = match similar::meant(name, known) {
        Some(meant) => format!("; did you mean {meant}?"),
        None if known.len() > NAMES_MAX => String::new(),
        None => format!("; there are {}", known.join(", ")),
    };
    Error::custom(format!("there is no {what} \"{name}\"{hint}"))
}

/// The items of a list.
struct Items<'a> {
    items: &'a [Node],
    at: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(item) = self.items.get(self.at) else { return Ok(None) };
        self.at += 1;
        let name = item.field("Name").and_then(|field| field.node.text().map(str::to_owned));
        let name = name.unwrap_or_else(|| (self.at - 1).to_string());
        seed.deserialize(Reader(item))
            .map(Some)
            .map_err(|error| error.within(format!("[{name}]"), Some(item.line)))
    }
}

/// The fields of an object: either the fields of a struct, whose names are `known`, or the entries of a map.
struct Fields<'a> {
    fields: &'a [Field],
    known: Option<&'static [&'static str]>,
    at: usize,
}

impl<'a> Fields<'a> {
    fn new(fields: &'a [Field], known: Option<&'static [&'static str]>) -> Self {
        Self { fields, known, at: 0 }
    }

    /// Whether the field counts as absent when the object is read as a struct.
    fn is_left_out(&self, field: &Field) -> bool {
        field.name.starts_with(FOR_PEOPLE) || field.node.value == Value::Nothing
    }
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        while let Some(field) = self.fields.get(self.at) {
            let name = match self.known {
                None => field.name.as_str(),
                Some(known) => match find(known, &field.name) {
                    None if field.name.starts_with(FOR_PEOPLE) => "",
                    Some(name) => name,
                    None => {
                        let error = unknown("field", &field.name, known);
                        return Err(Error { line: Some(field.line), ..error });
                    }
                },
            };
            self.at += 1;
            if self.known.is_none() || !self.is_left_out(field) {
                let name: StringDeserializer<Error> = name.to_owned().into_deserializer();
                return seed.deserialize(name).map(Some);
            }
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let field = self.at.checked_sub(1).and_then(|at| self.fields.get(at));
        let field = field.ok_or_else(|| Error::custom("a value was requested before its key"))?;
        seed.deserialize(Reader(&field.node))
            .map_err(|error| error.within(field.name.clone(), Some(field.line)))
    }
}

/// The variant of an enum, and its content.
struct Choice<'a> {
    word: &'static str,
    content: Option<&'a Node>,
}

impl Choice<'_> {
    /// Reads the content of the variant.
    fn content<T>(self, read: impl FnOnce(Reader<'_>) -> Result<T, Error>) -> Result<T, Error> {
        let nothing = Node { line: 0, value: Value::Fields(Vec::new()) };
        let line = self.content.map(|content| content.line);
        let content = self.content.filter(|content| content.value != Value::Nothing);
        read(Reader(content.unwrap_or(&nothing)))
            .map_err(|error| error.within(self.word.to_owned(), line))
    }
}

impl<'de> EnumAccess<'de> for Choice<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let word: StringDeserializer<Error> = self.word.to_owned().into_deserializer();
        Ok((seed.deserialize(word)?, self))
    }
}

impl<'de> VariantAccess<'de> for Choice<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        let word = self.word;
        self.content(|content| match &content.0.value {
            Value::Fields(fields) if fields.is_empty() => Ok(()),
            _ => content.unfit(&format!("{word} alone").as_str()),
        })
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.content(|content| seed.deserialize(content))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _len: usize, visitor: V) -> Result<V::Value, Error> {
        self.content(|content| content.deserialize_seq(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.content(|content| content.deserialize_struct("", fields, visitor))
    }
}
