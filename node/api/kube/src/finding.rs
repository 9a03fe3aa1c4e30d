//! Errors and warnings, each with its location in a file.

use std::fmt;

/// An error in an object, or a warning about it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The name of the file; empty for an object that was applied earlier.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// The object, like `Deployment/web`; empty if the file cannot be read.
    pub object: String,
    /// The field, like `spec.template.spec.hostPID`; empty for the whole object.
    pub path: String,
    /// What is wrong, and what to do.
    pub reason: String,
    /// Whether the object is refused. Otherwise this is a warning.
    pub is_refusal: bool,
}

/// The suffix of the error text for a reference to an object that does not exist.
pub(crate) const MISSING: &str = "apply it first, or in the same command";

/// The error text for a key that is missing from the ConfigMap or Secret `title`. The text ends with [`MISSING`]
/// because a missing key, like a missing object, can be added later.
pub(crate) fn missing_key(title: &str, key: &str) -> String {
    format!("needs the key {key} of {title}: {MISSING}")
}

impl Finding {
    /// Whether the cause is a reference to a missing object.
    pub(crate) fn is_about_missing(&self) -> bool {
        self.reason.ends_with(MISSING)
    }

    /// An error that concerns a file, but no particular object in it.
    pub(crate) fn in_file(file: &str, line: usize, reason: impl Into<String>) -> Self {
        let (object, path, reason) = (String::new(), String::new(), reason.into());
        Self { file: file.to_owned(), line, object, path, reason, is_refusal: true }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.file.as_str() {
            "" => f.write_str("in the cluster: ")?,
            file => write!(f, "{file}, line {}: ", self.line)?,
        }
        for part in [&self.object, &self.path].into_iter().filter(|part| !part.is_empty()) {
            write!(f, "{part}: ")?;
        }
        f.write_str(&self.reason)
    }
}
