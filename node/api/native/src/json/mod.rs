//! Reads the JSON of the API: requests are parsed strictly, while responses may contain fields from later
//! versions.
//!
//! The API and all its clients use this one deserializer. Each additional deserializer would instantiate the code
//! for all specs again, and make the binary larger.

mod reader;
#[cfg(test)]
mod tests;
mod tree;

use serde::Deserialize as _;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::{Error, Result, Value};

use reader::{Notes, Reader};
use tree::Tree;

/// Parses JSON written by a person or a client. An unknown field is an error.
///
/// # Errors
/// The position of a syntax error, the path of a wrong value, or the unknown fields.
pub fn strict<T: DeserializeOwned>(text: &[u8]) -> Result<T> {
    Ok(strict_with_names(text)?.0)
}

/// The same as [`strict`], but also returns the names of the outermost fields that `text` has.
pub(super) fn strict_with_names<T: DeserializeOwned>(text: &[u8]) -> Result<(T, Vec<String>)> {
    // Windows programs put a byte order mark in front of a file.
    let tree = parse(text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text))?;
    let names = if let Tree::Object(fields) = &tree {
        fields.iter().map(|(name, _value)| name.clone()).collect()
    } else {
        Vec::new()
    };
    let (value, unknown) = read(tree)?;
    refuse(&unknown).map(|()| (value, names))
}

/// Parses a node's response, and ignores unknown fields.
///
/// # Errors
/// The position of a syntax error, or the path of a wrong value.
pub fn from_slice<T: DeserializeOwned>(text: &[u8]) -> Result<T> {
    Ok(read(parse(text)?)?.0)
}

/// The same as [`from_slice`], for JSON that is parsed already.
///
/// # Errors
/// The path of a wrong value.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T> {
    Ok(read(convert(value)?)?.0)
}

fn parse(text: &[u8]) -> Result<Tree> {
    serde_json::from_slice(text)
}

fn convert(value: &Value) -> Result<Tree> {
    Tree::deserialize(value)
}

fn read<T: DeserializeOwned>(tree: Tree) -> Result<(T, Vec<String>)> {
    let mut notes = Notes::default();
    match T::deserialize(Reader::new(tree, &mut notes)) {
        Ok(value) => Ok((value, notes.unknown)),
        Err(error) => Err(at(&notes.path, error)),
    }
}

fn at(path: &[String], error: Error) -> Error {
    if path.is_empty() { error } else { Error::custom(format!("{}: {error}", path.join("."))) }
}

fn refuse(unknown: &[String]) -> Result<()> {
    match unknown {
        [] => Ok(()),
        [one] => Err(Error::custom(format!("there is no field {one}"))),
        several => Err(Error::custom(format!("there are no fields {}", several.join(", ")))),
    }
}
