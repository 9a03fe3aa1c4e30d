//! The specs of named objects as types, for code that is the same for all kinds.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Kind, Named, ObjectSpec};

/// The spec of a named object of one kind. The table of kinds generates the implementations.
pub trait Declaration:
    Named + Clone + Serialize + DeserializeOwned + Into<ObjectSpec> + Send + Sync + 'static
{
    /// The object's kind.
    const KIND: Kind;

    /// The spec, if it is of this kind.
    fn of(spec: &ObjectSpec) -> Option<&Self>;
}

/// A generic function over the spec types of the kinds: see [`Kind::visit`].
pub trait SpecVisitor {
    /// Its result.
    type Output;

    /// Calls the function for the spec `S`.
    fn visit<S: Declaration>(self) -> Self::Output;
}
