//! The life cycle of a task: hooks that run before and after the task's program, and sidecars that run alongside
//! the program.
//!
//! Plain data and its validation; the runtime runs the programs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::image_name::validate_image;
use crate::name::Name;
use crate::spec_error::SpecError;
use crate::template;

/// Default time limit of a pre hook.
pub const DEFAULT_PRE_TIMEOUT_MS: u64 = 300_000;
/// Default time limit of a post hook.
pub const DEFAULT_POST_TIMEOUT_MS: u64 = 30_000;
/// Upper limit for the time limit of a hook.
pub const HOOK_TIME_MAX_MS: u64 = 24 * 3600 * 1000;
/// A task's status message while its pre hook runs.
pub const PRE_RUNS: &str = "its pre hook runs";
/// The prefix of a task's status message while its node downloads the image.
pub const PULLS: &str = "pulling ";
/// The message of a task whose node cannot get an image at the moment, and tries again.
pub const AWAITS_IMAGE: &str = "waiting for its image";
/// The message of a task that counts as running although it listens on none of its published TCP ports.
pub const NOT_LISTENING: &str = "started, but does not listen";
/// The prefix of an ended task's status message if its post hook failed; the details follow.
pub const POST_FAILED: &str = "its post hook failed: ";
/// Maximum number of sidecars in one task.
pub const SIDECARS_MAX: usize = 8;

/// A program that runs before or after the task's main program, with the same user, directory and environment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Hook {
    /// Program and arguments. Templates are expanded.
    pub command: Vec<String>,
    /// Time limit. A hook that exceeds it is killed and counts as failed.
    pub timeout_ms: u64,
    /// The image of the hook. `None` means the task's own image. Only for containers.
    #[serde(default)]
    pub image: Option<String>,
}

/// A program that runs alongside the task's main program. A sidecar is restarted if it exits before the main
/// program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Sidecar {
    /// The name, which is unique within the task. The sidecar's output is marked with this name.
    pub name: Name,
    /// Program and arguments. Templates are expanded. If the sidecar has its own image, an empty command runs the
    /// image's program.
    pub command: Vec<String>,
    /// The image of the sidecar. `None` means the task's own image. Only for containers.
    #[serde(default)]
    pub image: Option<String>,
}

impl Sidecar {
    /// A sidecar without an image of its own.
    pub fn new(name: Name, command: Vec<String>) -> Self {
        Self { name, command, image: None }
    }
}

impl Hook {
    /// A hook without an image of its own.
    pub fn new(command: Vec<String>, timeout_ms: u64) -> Self {
        Self { command, timeout_ms, image: None }
    }

    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// When the time limit, the image or the command is invalid. `field` is the API's name for this hook.
    pub(crate) fn validate(&self, field: &str) -> Result<(), SpecError> {
        if !(1..=HOOK_TIME_MAX_MS).contains(&self.timeout_ms) {
            let reason = "must be above 0 and at most 24h";
            return Err(SpecError::new(&format!("{field}.TimeoutMs"), reason));
        }
        validate_own(field, &self.command, self.image.as_ref())
    }
}

/// Checks the command of a hook or sidecar. The command may be empty if the hook or sidecar has its own image.
fn validate_own(field: &str, command: &[String], image: Option<&String>) -> Result<(), SpecError> {
    if let Some(image) = image {
        validate_image(&format!("{field}.Image"), image)?;
        if command.is_empty() {
            return Ok(());
        }
    }
    validate_command(&format!("{field}.Command"), command)
}

/// Checks the sidecars of one task.
///
/// # Errors
/// For too many sidecars, for a name that is used twice, and for the first invalid command.
pub(crate) fn validate_sidecars(field: &str, sidecars: &[Sidecar]) -> Result<(), SpecError> {
    if sidecars.len() > SIDECARS_MAX {
        let reason =
            format!("{} sidecars are more than the {SIDECARS_MAX} allowed", sidecars.len());
        return Err(SpecError::new(field, reason));
    }
    let mut names = BTreeSet::new();
    for sidecar in sidecars {
        if !names.insert(&sidecar.name) {
            let reason = format!("two sidecars have the name \"{}\"", sidecar.name);
            return Err(SpecError::new(field, reason));
        }
        let field = format!("{field}.{}", sidecar.name);
        validate_own(&field, &sidecar.command, sidecar.image.as_ref())?;
    }
    Ok(())
}

/// Checks program and arguments.
///
/// # Errors
/// For a missing program, a NUL byte, or an invalid template.
pub(crate) fn validate_command(field: &str, command: &[String]) -> Result<(), SpecError> {
    if command.first().is_none_or(String::is_empty) {
        return Err(SpecError::new(field, "must name a program"));
    }
    for text in command {
        if text.contains('\0') {
            return Err(SpecError::new(field, "must not contain a NUL byte"));
        }
        template::check(text).map_err(|error| SpecError::new(field, error.to_string()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn a_hook_needs_a_program_and_time() {
        let refused = |command: &[&str], timeout_ms| {
            let hook = Hook::new(words(command), timeout_ms);
            hook.validate("Pre").err().map(|error| error.field)
        };
        assert_eq!(refused(&["/bin/true", "{{.Task.Slot}}"], 1), None);
        assert_eq!(refused(&[], 1).as_deref(), Some("Pre.Command"));
        assert_eq!(refused(&["x", "{{.Nope}}"], 1).as_deref(), Some("Pre.Command"));
        assert_eq!(refused(&["x", "a\0b"], 1).as_deref(), Some("Pre.Command"));
        assert_eq!(refused(&["x"], 0).as_deref(), Some("Pre.TimeoutMs"));
        assert_eq!(refused(&["x"], HOOK_TIME_MAX_MS + 1).as_deref(), Some("Pre.TimeoutMs"));
    }

    #[test]
    fn sidecars_have_unique_names_and_a_maximum_number() {
        let sidecar =
            |name: &str| Sidecar::new(name.parse().expect("is a name"), words(&["/bin/tail"]));
        let check = |all: &[Sidecar]| validate_sidecars("Sidecars", all).map_err(|it| it.reason);
        assert_eq!(check(&[sidecar("a"), sidecar("b")]), Ok(()));
        assert!(check(&[sidecar("a"), sidecar("a")]).is_err_and(|it| it.contains("\"a\"")));
        let many: Vec<_> =
            (0..=SIDECARS_MAX).map(|number| sidecar(&format!("s{number}"))).collect();
        assert!(check(&many).is_err());
        assert_eq!(check(&many[1..]), Ok(()));
    }
}
