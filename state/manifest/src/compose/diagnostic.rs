//! Positions in files, and the diagnostics that refer to them: errors, and warnings about keys without effect.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The file name, as given by the user or by the referring file.
    pub file: Arc<str>,
    /// The line number, starting at 1; 0 means the whole file.
    pub line: usize,
}

impl Place {
    /// The file as a whole.
    pub fn file(name: &str) -> Self {
        Self { file: name.into(), line: 0 }
    }

    /// Another line of the same file.
    pub(super) fn at(&self, line: usize) -> Self {
        Self { file: self.file.clone(), line }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.file),
            line => write!(f, "{}, line {line}", self.file),
        }
    }
}

/// A mistake that has to be corrected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Its position.
    pub place: Place,
    /// What is wrong, and how to correct it.
    pub reason: String,
}

impl Fault {
    /// A mistake at this position.
    pub(super) fn new(place: &Place, reason: impl Into<String>) -> Self {
        Self { place: place.clone(), reason: reason.into() }
    }

    /// A file that cannot be read. The fault has no position, because `reason` names the file.
    pub(super) fn unreadable(reason: String) -> Self {
        Self::new(&Place::file(""), reason)
    }

    /// The same error, attributed to the field `name`. An empty name is omitted.
    pub(super) fn within(mut self, name: &str) -> Self {
        if !name.is_empty() {
            self.reason = format!("{name}: {}", self.reason);
        }
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.place.file.is_empty() {
            write!(f, "{}: ", self.place)?;
        }
        f.write_str(&self.reason)
    }
}

/// A warning about something that behaves differently from Docker or has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The first line that the warning applies to.
    pub place: Place,
    /// The other lines that the warning applies to.
    pub others: BTreeSet<Place>,
    /// What is different, and why.
    pub reason: String,
    /// The names that are listed after the reason, such as those of unset variables. May be empty.
    pub names: BTreeSet<String>,
}

/// Maximum number of lines that a warning lists.
const LINES_MAX: usize = 8;
/// A new note is compared with at most this many others, so that a flood of mistakes takes linear time.
const COMPARED_MAX: usize = 500;

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.reason)?;
        if !self.names.is_empty() {
            let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
            write!(f, ": {}", names.join(", "))?;
        }
        let shown = self.others.iter().take(LINES_MAX).map(|place| {
            if place.file == self.place.file { place.line.to_string() } else { place.to_string() }
        });
        let shown = shown.collect::<Vec<_>>().join(", ");
        match self.others.len() {
            0 => Ok(()),
            1 => write!(f, " (also line {shown})"),
            2..=LINES_MAX => write!(f, " (also lines {shown})"),
            count => write!(f, " (also lines {shown} and {} more)", count - LINES_MAX),
        }
    }
}

/// The errors and warnings that were collected while reading files.
#[derive(Debug, Default)]
pub(super) struct Notes {
    pub(super) faults: Vec<Fault>,
    pub(super) warnings: Vec<Warning>,
    /// Each variable without a value, with the line that uses it.
    pub(super) unset: BTreeSet<(Place, String)>,
}

impl Notes {
    /// Records a mistake.
    pub(super) fn refuse(&mut self, fault: Fault) {
        if !self.faults.iter().take(COMPARED_MAX).any(|it| *it == fault) {
            self.faults.push(fault);
        }
    }

    /// Records a warning. Identical warnings for several lines are merged.
    pub(super) fn warn(&mut self, place: &Place, reason: impl Into<String>) {
        self.add(place, reason.into());
    }

    /// Records a warning about `name`. Identical warnings for several names are merged.
    pub(super) fn warn_about(&mut self, place: &Place, reason: &str, name: impl Into<String>) {
        self.add(place, reason.to_owned()).names.insert(name.into());
    }

    fn add(&mut self, place: &Place, reason: String) -> &mut Warning {
        let known =
            self.warnings.iter().take(COMPARED_MAX).position(|warning| warning.reason == reason);
        let at = known.unwrap_or_else(|| {
            let (place, others, names) = (place.clone(), BTreeSet::new(), BTreeSet::new());
            self.warnings.push(Warning { place, others, reason, names });
            self.warnings.len() - 1
        });
        let warning = &mut self.warnings[at];
        if warning.place != *place {
            warning.others.insert(place.clone());
        }
        warning
    }

    /// A sentence that names the unset variables of a line; `None` if the line has none.
    pub(super) fn unset_at(&self, place: &Place) -> Option<String> {
        let here = self.unset.iter().filter(|(at, _)| at == place);
        let names: Vec<&str> = here.map(|(_, name)| name.as_str()).collect();
        match names.as_slice() {
            [] => None,
            [name] => Some(format!("the variable {name} is not set")),
            _ => Some(format!("the variables {} are not set", names.join(", "))),
        }
    }

    /// Returns the value. On an error, records the error and returns `None`.
    pub(super) fn kept<T>(&mut self, read: Result<T, Fault>) -> Option<T> {
        read.map_err(|fault| self.refuse(fault)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_about_several_lines_is_given_once() {
        let (mut notes, file) = (Notes::default(), Place::file("a.yaml"));
        for line in [3, 3, 9, 12, 9] {
            notes.warn(&file.at(line), "x has no effect");
        }
        notes.warn(&Place::file("b.yaml").at(1), "x has no effect");
        let said: Vec<_> = notes.warnings.iter().map(ToString::to_string).collect();
        assert_eq!(said, ["a.yaml, line 3: x has no effect (also lines 9, 12, b.yaml, line 1)"]);
        for line in 20..40 {
            notes.warn(&file.at(line), "x has no effect");
        }
        assert!(
            notes.warnings[0].to_string().ends_with("25 and 15 more)"),
            "{}",
            notes.warnings[0]
        );
    }
}
