//! The refusal of an object with invalid fields, in the words of Kubernetes.

use http::StatusCode;
use serde_json::{Value, json};

use crate::reply::Error;
use crate::resource::Target;

/// A refusal names at most this many fields.
pub(crate) const CAUSES_MAX: usize = 100;
const MESSAGE_CHARS_MAX: usize = 4096;

/// One invalid field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cause {
    /// Like `FieldValueInvalid`.
    pub(crate) reason: &'static str,
    pub(crate) field: String,
    pub(crate) message: String,
}

impl Cause {
    /// An empty path stands for the whole object. `detail` may be empty.
    pub(crate) fn new(reason: &'static str, path: &str, what: &str, detail: &str) -> Self {
        let what: String = what.chars().take(MESSAGE_CHARS_MAX).collect();
        let message = if detail.is_empty() { what } else { format!("{what}: {detail}") };
        Self { reason, field: if path.is_empty() { "<nil>" } else { path }.to_owned(), message }
    }

    pub(crate) fn required(path: impl AsRef<str>, detail: impl AsRef<str>) -> Self {
        Self::new("FieldValueRequired", path.as_ref(), "Required value", detail.as_ref())
    }

    pub(crate) fn forbidden(path: impl AsRef<str>, detail: impl AsRef<str>) -> Self {
        Self::new("FieldValueForbidden", path.as_ref(), "Forbidden", detail.as_ref())
    }

    pub(crate) fn invalid(path: impl AsRef<str>, value: &Value, detail: impl AsRef<str>) -> Self {
        Self::new(
            "FieldValueInvalid",
            path.as_ref(),
            &format!("Invalid value: {value}"),
            detail.as_ref(),
        )
    }

    pub(crate) fn duplicate(path: impl AsRef<str>, value: &dyn std::fmt::Display) -> Self {
        Self::new("FieldValueDuplicate", path.as_ref(), &format!("Duplicate value: {value}"), "")
    }

    pub(crate) fn unsupported(path: impl AsRef<str>, value: &Value, supported: &[&str]) -> Self {
        let all = format!("{supported:?}");
        let detail = format!("supported values: {}", &all[1..all.len() - 1]);
        Self::new(
            "FieldValueNotSupported",
            path.as_ref(),
            &format!("Unsupported value: {value}"),
            &detail,
        )
    }
}

/// The refusal of the object at `target`.
pub(crate) fn error(target: &Target, mut causes: Vec<Cause>) -> Error {
    causes.truncate(CAUSES_MAX);
    let (kind, (group, _)) = (target.resource.object_kind(), target.resource.group());
    let mut lines: Vec<String> =
        causes.iter().map(|it| format!("{}: {}", it.field, it.message)).collect();
    lines.dedup();
    let all = if lines.len() == 1 { lines.concat() } else { format!("[{}]", lines.join(", ")) };
    let shown = |it: &Cause| json!({"reason": it.reason, "message": it.message, "field": it.field});
    let mut details = json!({"kind": kind, "causes": causes.iter().map(shown).collect::<Value>()});
    for (name, text) in [("name", &*target.name), ("group", group)] {
        if !text.is_empty() {
            details[name] = text.into();
        }
    }
    let dot = if group.is_empty() { "" } else { "." };
    let message = format!("{kind}{dot}{group} {:?} is invalid: {all}", target.name);
    Error { details, ..Error::new(StatusCode::UNPROCESSABLE_ENTITY, message) }
}
