//! The place of a value in an object. Its text is only made for a message.

use std::fmt;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Path<'a> {
    Root,
    /// Shown as `parent.name`.
    Field(&'a Self, &'a str),
    /// Shown as `parent[key]`.
    Key(&'a Self, &'a str),
    Index(&'a Self, usize),
}

impl Path<'_> {
    /// The text of the path of a field.
    pub(super) fn join(&self, name: &str) -> String {
        Path::Field(self, name).to_string()
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(Self::Root, name) => write!(f, "{name:.320}"),
            Self::Field(parent, name) => write!(f, "{parent}.{name:.320}"),
            Self::Key(parent, key) => write!(f, "{parent}[{key:.320}]"),
            Self::Index(parent, at) => write!(f, "{parent}[{at}]"),
        }
    }
}
