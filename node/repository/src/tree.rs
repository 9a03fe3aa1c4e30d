//! The JSON of directories, with Go's forms of names, modes and times.

use rustix::fs::FileType;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::crypto::Id;

/// The most memory that a directory and its parents take together in a backup.
pub(crate) const TREE_MAX: usize = 96 << 20;
/// The directory of a snapshot that stands for the saved one, whose owner and mode would otherwise have no place.
pub(crate) const ROOT: &str = "data";
/// The types of files, with their names and their bits in Go's `FileMode`. A copy of a socket is of no use.
pub(crate) const TYPES: [(FileType, &str, u32); 6] = [
    (FileType::RegularFile, "file", 0),
    (FileType::Directory, "dir", 1 << 31),
    (FileType::Symlink, "symlink", 1 << 27),
    (FileType::BlockDevice, "dev", 1 << 26),
    (FileType::CharacterDevice, "chardev", 1 << 26 | 1 << 21),
    (FileType::Fifo, "fifo", 1 << 25),
];
/// Set-user-ID, set-group-ID and the sticky bit, in Linux and in Go.
const BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];

#[derive(Deserialize)]
pub(crate) struct Tree {
    pub(crate) nodes: Option<Vec<Node>>,
}

/// An entry of a directory. It has no change time and no real inode number, so a copy has the same JSON.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Node {
    /// See [`quote`].
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(default)]
    pub(crate) mode: u32,
    pub(crate) mtime: String,
    #[serde(skip_deserializing)]
    pub(crate) atime: String,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) inode: u64,
    #[serde(default, skip_serializing)]
    pub(crate) device_id: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) size: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) links: u64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) linktarget: String,
    /// A target that is not UTF-8, in Base64.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(crate) linktarget_raw: Value,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) extended_attributes: Vec<Value>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) device: u64,
    pub(crate) content: Option<Vec<Id>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subtree: Option<Id>,
}

impl Node {
    /// About the memory that the texts and the attributes take.
    pub(crate) fn text_bytes(&self) -> usize {
        let texts = self.name.len() + self.kind.len() + self.mtime.len() + self.linktarget.len();
        let values = self.extended_attributes.iter().chain([&self.linktarget_raw]);
        texts + values.map(|it| it.to_string().len()).sum::<usize>()
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

pub(crate) fn go_mode(mode: u32) -> u32 {
    BITS.iter().filter(|it| mode & it.0 != 0).fold(mode & 0o777, |all, it| all | it.1)
}

pub(crate) fn linux_mode(mode: u32) -> u32 {
    BITS.iter().filter(|it| mode & it.1 != 0).fold(mode & 0o777, |all, it| all | it.0)
}

/// Nanoseconds since 1970 as text. A time outside the years 0 to 9999 becomes 1970.
pub(crate) fn time_text(nanos: i128) -> String {
    let text = OffsetDateTime::from_unix_timestamp_nanos(nanos)
        .ok()
        .and_then(|it| it.format(&Rfc3339).ok());
    text.unwrap_or_else(|| time_text(0))
}

pub(crate) fn parse_time(text: &str) -> Option<i128> {
    OffsetDateTime::parse(text, &Rfc3339).ok().map(OffsetDateTime::unix_timestamp_nanos)
}

/// A name as the inside of a string literal of Go.
pub(crate) fn quote(name: &[u8]) -> String {
    let mut text = String::new();
    for &byte in name {
        match byte {
            b'"' | b'\\' | ..b' ' | 0x7f.. => text += &format!("\\x{byte:02x}"),
            _ => text.push(byte.into()),
        }
    }
    text
}

pub(crate) fn unquote(mut text: &str) -> Option<Vec<u8>> {
    let mut name = Vec::new();
    while let Some((plain, rest)) = text.split_once('\\') {
        name.extend(plain.bytes());
        let (letter, rest) = rest.split_at_checked(1)?;
        let (digits, rest) = rest.split_at_checked("xuU".find(letter).map_or(0, |it| 2 << it))?;
        match letter {
            "x" => name.push(u8::from_str_radix(digits, 16).ok()?),
            "u" | "U" => name
                .extend(char::from_u32(u32::from_str_radix(digits, 16).ok()?)?.to_string().bytes()),
            _ => name.push(b"\x07\x08\x0c\n\r\t\x0b\\\""["abfnrtv\\\"".find(letter)?]),
        }
        text = rest;
    }
    name.extend(text.bytes());
    Some(name)
}
