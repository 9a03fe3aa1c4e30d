//! The table of the fields of Kubernetes objects. It gives each field's type, and says whether the field is
//! honoured, ignored with a warning, or refused.
//!
//! `fields.txt` has the rows. Validation, the OpenAPI schemas and docs/reference/kubernetes.md are
//! derived from that file.

mod matrix;
mod openapi;
pub mod schema;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use matrix::matrix;
pub use openapi::{add_plain_schemas, add_schemas};

/// The effect of a field, or of a kind of object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The same effect as in Kubernetes.
    Same,
    /// Honoured, with this remark about a difference.
    Differs(&'static str),
    /// No effect, for this reason. The object is applied with a warning.
    Ignored(&'static str),
    /// The object is refused, because it would behave differently if the field were ignored.
    Refused(&'static str),
}

/// A field of a type.
#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    /// The field's type, in the notation of `fields.txt`.
    pub(crate) form: &'static str,
    pub(crate) is_required: bool,
    pub(crate) effect: Effect,
}

impl Field {
    /// The type of the field's value. For a list or a map, the type of each item.
    fn item(&self) -> &'static str {
        self.form.trim_start_matches(['[', ']', '{', '}'])
    }

    /// The allowed values, if the field's type is an enumeration like `a|b`; `None` otherwise.
    fn words(&self) -> Option<impl Iterator<Item = &'static str>> {
        let is_type = SCALARS.contains(&self.item()) || TYPES.contains_key(self.item());
        (!is_type).then(|| self.item().split('|'))
    }
}

/// The scalar types, apart from enumerations.
pub(crate) const SCALARS: [&str; 9] =
    ["any", "text", "label", "int", "bool", "port", "port-or-name", "share", "quantity"];

/// The fields of each object type, by the name of that type.
pub(crate) static TYPES: LazyLock<BTreeMap<&str, Vec<Field>>> = LazyLock::new(|| {
    let mut types: BTreeMap<&str, Vec<Field>> = BTreeMap::new();
    let mut owners = "";
    for line in
        include_str!("fields.txt").lines().filter(|it| !it.is_empty() && !it.starts_with('#'))
    {
        match line.strip_prefix("== ") {
            Some(names) => owners = names,
            None => owners.split(' ').for_each(|it| types.entry(it).or_default().extend(row(line))),
        }
    }
    types
});

/// The fields of one row.
fn row(line: &'static str) -> impl Iterator<Item = Field> {
    let mut parts = line.splitn(4, ' ');
    let [names, form, sign, remark] = [(); 4].map(|()| parts.next().unwrap_or_default());
    let effect = match sign {
        "~" => Effect::Differs(remark),
        "?" => Effect::Ignored(remark),
        "x" => Effect::Refused(remark),
        _ => Effect::Same,
    };
    names.split(',').map(move |name| Field {
        name: name.trim_end_matches('!'),
        form,
        is_required: name.ends_with('!'),
        effect,
    })
}
