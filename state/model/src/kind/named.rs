//! The common interface of the specs of all named objects.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::labels::Labelled;
use crate::name::Name;
use crate::spec_error::SpecError;

/// The spec of a named object.
pub trait Named: Labelled {
    /// A description of the kind for help texts. It follows a prefix such as "Manage configs: ", and may have
    /// several paragraphs.
    const ABOUT: &'static str;

    /// The valid sizes of an object's content in bytes. Users provide the content as a file, and the spec stores
    /// it in `Data`. Kinds without content keep the default.
    const CONTENT_BYTES: RangeInclusive<usize> = 0..=0;

    /// The object's name. It is unique among the objects of the same kind, and never changes.
    fn name(&self) -> &Name;

    /// Labels, for information and for filtering.
    fn labels(&self) -> &BTreeMap<String, String>;

    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// The first invalid field.
    fn validate(&self) -> Result<(), SpecError>;
}
