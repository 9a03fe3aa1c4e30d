//! Traits for code that is generic over the kinds of named objects, such as configs and secrets. Each kind has its
//! own spec type.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Kind, Named, ObjectSpec};

/// The spec of a named object of one kind. A macro in `table.rs` generates the implementations.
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
