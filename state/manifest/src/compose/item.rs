//! The content of Compose files as a tree. Each value records its file as well as its line, because several files
//! are merged into one tree.

use std::str::FromStr;

use super::diagnostic::{Fault, Place};
use crate::tree::{self, Mark};

/// A value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) place: Place,
    pub(super) value: Value,
}

/// The types of values, as in [`tree::Value`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Nothing,
    /// A scalar without quotes, which may be a number or a bool.
    Word(String),
    Text(String),
    List(Vec<Item>),
    Fields(Vec<Field>),
    Marked(Mark, Box<Item>),
}

/// A value with a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) item: Item,
}

impl Item {
    /// Converts the parsed tree of a file. The callback `replace` returns the text of a scalar with its variables
    /// expanded, or `None` if the scalar has no variables.
    pub(super) fn new(
        node: tree::Node,
        file: &Place,
        replace: &mut dyn FnMut(&Place, &str) -> Option<String>,
    ) -> Self {
        let place = file.at(node.line);
        let value = match node.value {
            tree::Value::Nothing => Value::Nothing,
            // A scalar that contains variables becomes a string, even if they expand to a number.
            tree::Value::Word(word) => match replace(&place, &word) {
                Some(text) => Value::Text(text),
                None => Value::Word(word),
            },
            tree::Value::Text(text) => Value::Text(replace(&place, &text).unwrap_or(text)),
            tree::Value::List(items) => {
                Value::List(items.into_iter().map(|item| Self::new(item, file, replace)).collect())
            }
            tree::Value::Fields(fields) => {
                let field = |field: tree::Field| Field {
                    name: field.name,
                    place: file.at(field.line),
                    item: Self::new(field.node, file, replace),
                };
                Value::Fields(fields.into_iter().map(field).collect())
            }
            tree::Value::Marked(mark, node) => {
                Value::Marked(mark, Box::new(Self::new(*node, file, replace)))
            }
        };
        Self { place, value }
    }

    /// Creates a string value that is located at `place`.
    pub(super) fn written(place: &Place, text: impl Into<String>) -> Self {
        Self { place: place.clone(), value: Value::Text(text.into()) }
    }

    /// Creates an object that is located at `place`.
    pub(super) fn object(place: &Place, fields: Vec<Field>) -> Self {
        Self { place: place.clone(), value: Value::Fields(fields) }
    }

    /// Creates an error that points to this value's file and line.
    pub(super) fn fault(&self, reason: impl Into<String>) -> Fault {
        Fault::new(&self.place, reason)
    }

    /// A description of the value, for messages.
    fn kind(&self) -> String {
        match &self.value {
            Value::Nothing => "nothing".to_owned(),
            Value::Word(text) | Value::Text(text) => format!("\"{}\"", text.escape_debug()),
            Value::List(_) => "a list".to_owned(),
            Value::Fields(_) => "an object with fields".to_owned(),
            Value::Marked(_, item) => item.kind(),
        }
    }

    fn unfit(&self, expected: &str) -> Fault {
        self.fault(format!("{} is not {expected}", self.kind()))
    }

    /// Whether the value is missing, empty, `false` or `0`.
    pub(super) fn is_default(&self) -> bool {
        match &self.value {
            Value::Nothing => true,
            Value::Word(text) => matches!(text.as_str(), "false" | "0"),
            Value::Text(text) => text.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::Fields(fields) => fields.is_empty(),
            Value::Marked(_, item) => item.is_default(),
        }
    }

    /// The text of a scalar, if it is one.
    pub(super) fn scalar(&self) -> Option<&str> {
        match &self.value {
            Value::Word(text) | Value::Text(text) => Some(text),
            Value::Nothing | Value::List(_) | Value::Fields(_) | Value::Marked(..) => None,
        }
    }

    /// The text of a scalar.
    ///
    /// # Errors
    /// When the value is not a scalar.
    pub(super) fn text(&self) -> Result<&str, Fault> {
        self.scalar().ok_or_else(|| self.unfit("a string"))
    }

    /// A scalar as `true` or `false`.
    ///
    /// # Errors
    /// When the value is not a bool.
    pub(super) fn flag(&self) -> Result<bool, Fault> {
        match self.scalar().map(str::to_lowercase).as_deref() {
            Some("true" | "yes" | "on" | "y" | "1") => Ok(true),
            Some("false" | "no" | "off" | "n" | "0") => Ok(false),
            Some(_) | None => Err(self.unfit("true or false")),
        }
    }

    /// A whole number.
    ///
    /// # Errors
    /// When the value is not a whole number, or is out of range.
    pub(super) fn number<T: FromStr>(&self) -> Result<T, Fault> {
        let number = self.scalar().and_then(|text| text.trim().parse().ok());
        number.ok_or_else(|| self.unfit("a whole number in range"))
    }

    /// Parses a scalar with a string parser.
    ///
    /// # Errors
    /// When the value is not a scalar, or the parser rejects it.
    pub(super) fn parsed<T>(
        &self,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, Fault> {
        parse(self.text()?).map_err(|reason| self.fault(reason))
    }

    /// The items of a list; a single value is a list with one item.
    pub(super) fn items(&self) -> &[Self] {
        match &self.value {
            Value::List(items) => items,
            Value::Nothing => &[],
            _ => std::slice::from_ref(self),
        }
    }

    /// The strings of a list, or a single string.
    ///
    /// # Errors
    /// When an item is not a scalar.
    pub(super) fn texts(&self) -> Result<Vec<String>, Fault> {
        self.items().iter().map(|item| item.text().map(str::to_owned)).collect()
    }

    /// The fields of an object. `Value::Nothing` counts as an empty object.
    ///
    /// # Errors
    /// When the value is not an object.
    pub(super) fn fields(&self) -> Result<&[Field], Fault> {
        match &self.value {
            Value::Fields(fields) => Ok(fields),
            Value::Nothing => Ok(&[]),
            _ => Err(self.unfit("an object with fields")),
        }
    }

    /// The field `name` of an object.
    pub(super) fn field(&self, name: &str) -> Option<&Self> {
        let fields = self.fields().ok()?;
        fields.iter().find(|field| field.name == name).map(|field| &field.item)
    }
}
