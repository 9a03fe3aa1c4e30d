//! Companions: all programs of a task besides the first one. Hooks and sidecars are companions that inherit the
//! settings of the first program. The others have their own image, environment, user and mounts.
//!
//! The mounts, configs and secrets of companions are in the same lists as the mounts, configs and secrets of the
//! task's main program, so that the cluster tracks them in one place. An entry whose target path is below a
//! companion's [`directory`] belongs to that companion alone.
//!
//! In this file, a template is a placeholder in a text, such as `{{.Task.Slot}}`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::image_name::validate_image;
use crate::labels::weight;
use crate::lifecycle::{HOOK_TIME_MAX_MS, SIDECARS_MAX, validate_command};
use crate::name::Name;
use crate::pod::{ContainerRole, Lifecycle};
use crate::seccomp::Seccomp;
use crate::spec_error::SpecError;
use crate::template;

/// Maximum number of companions of one task.
pub const COMPANIONS_MAX: usize = 16;
/// The prefix of the target paths of all mounts, configs and secrets that belong to companions.
pub const COMPANIONS: &str = "/.swarm/containers/";
/// A config or secret with a target like `/.swarm/env/NAME` also sets the environment variable `NAME`. The
/// variable's value replaces `$(NAME)` in the command and in the other variables. The node does this substitution
/// when the container starts, so the value is never written to a disk. `$$(NAME)` becomes a literal `$(NAME)`.
pub const VARIABLES: &str = "/.swarm/env/";

/// The prefix of the target paths that belong to the companion `name`, without a trailing slash.
pub fn directory(name: &str) -> String {
    format!("{COMPANIONS}{name}")
}

/// An additional container. It shares the task's network, IPC namespace, host name, groups and resource limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CompanionSpec {
    /// The name, which is unique among the companions and sidecars of the task.
    pub name: Name,
    /// Whether the container has to complete successfully before the next container starts. If false, it runs like
    /// a sidecar.
    #[serde(default)]
    pub runs_first: bool,
    /// Name of the image.
    pub image: String,
    /// Program and first arguments; replaces the image's entrypoint. Templates are expanded.
    #[serde(default)]
    pub entrypoint: Option<Vec<String>>,
    /// The arguments. Templates are expanded.
    #[serde(default)]
    pub command: Vec<String>,
    /// Environment, by name. Templates are expanded.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// `user`, `uid`, `user:group` or `uid:gid`; the image's user when unset.
    #[serde(default)]
    pub user: Option<String>,
    /// Working directory; the image's working directory when unset.
    #[serde(default)]
    pub workdir: Option<String>,
    /// Whether the root file system is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Whether the container has all capabilities and no system call filter. A privileged companion still has only
    /// the task's devices.
    #[serde(default)]
    pub privileged: bool,
    /// Capabilities in addition to the default ones.
    #[serde(default)]
    pub capability_add: BTreeSet<String>,
    /// Default capabilities that are removed.
    #[serde(default)]
    pub capability_drop: BTreeSet<String>,
    /// Whether programs may gain privileges through set-user-ID files.
    #[serde(default)]
    pub new_privileges: bool,
    /// The system call filter; the default one when unset.
    #[serde(default)]
    pub seccomp: Option<Seccomp>,
    /// Role, probes, handlers and limits. Only for the containers of a pod.
    #[serde(default, skip_serializing_if = "Lifecycle::is_default")]
    pub lifecycle: Lifecycle,
    /// Whether it is a hook or sidecar, which has the environment, privileges and mounts of the first program. Its
    /// `command` replaces the entrypoint too, and an empty `image` stands for that of the task.
    #[serde(skip)]
    pub inherits: bool,
}

impl CompanionSpec {
    /// A sidecar without an image of its own.
    pub fn sidecar(name: Name, command: Vec<String>) -> Self {
        Self {
            name,
            runs_first: false,
            image: String::new(),
            entrypoint: None,
            command,
            env: BTreeMap::new(),
            user: None,
            workdir: None,
            read_only: false,
            privileged: false,
            capability_add: BTreeSet::new(),
            capability_drop: BTreeSet::new(),
            new_privileges: false,
            seccomp: None,
            lifecycle: Lifecycle { role: ContainerRole::Sidecar, ..Lifecycle::default() },
            inherits: true,
        }
    }

    /// A hook that has to succeed before the first program starts.
    pub fn pre(command: Vec<String>, timeout_ms: u64) -> Self {
        Self::hook("pre", ContainerRole::Init, command, timeout_ms)
    }

    /// A hook that runs after the first program has ended.
    pub fn post(command: Vec<String>, timeout_ms: u64) -> Self {
        Self::hook("post", ContainerRole::Post, command, timeout_ms)
    }

    fn hook(name: &str, role: ContainerRole, command: Vec<String>, timeout_ms: u64) -> Self {
        let lifecycle = Lifecycle { role, timeout_ms: Some(timeout_ms), ..Lifecycle::default() };
        Self {
            lifecycle,
            ..Self::sidecar(name.parse().expect("the names of hooks are valid"), command)
        }
    }

    /// When the companion runs.
    pub fn role(&self) -> ContainerRole {
        if self.runs_first { ContainerRole::Init } else { self.lifecycle.role }
    }

    /// The image, unless the companion runs from that of its task.
    pub fn own_image(&self) -> Option<&String> {
        (!self.inherits || !self.image.is_empty()).then_some(&self.image)
    }

    /// The part of the life cycle that only a pod supports, if any of it is set.
    pub(crate) fn pod_settings(&self) -> Option<Lifecycle> {
        let mut own = self.lifecycle.clone();
        if self.inherits {
            (own.role, own.timeout_ms) = Default::default();
        }
        (!own.is_default()).then_some(own)
    }

    /// Checks the rules that the types cannot express. `field` is the API's name for this companion.
    pub(crate) fn validate(&self, field: &str) -> Result<(), SpecError> {
        let refuse = |reason: String| Err(SpecError::new(field, reason));
        if self.inherits
            && self.lifecycle.timeout_ms.is_some_and(|it| !(1..=HOOK_TIME_MAX_MS).contains(&it))
        {
            return Err(SpecError::new(
                &format!("{field}.TimeoutMs"),
                "must be above 0 and at most 24h",
            ));
        }
        if let Some(image) = self.own_image() {
            validate_image(&format!("{field}.Image"), image)?;
        }
        if self.inherits && (self.image.is_empty() || !self.command.is_empty()) {
            validate_command(&format!("{field}.Command"), &self.command)?;
        }
        self.lifecycle.validate(&format!("{field}.Lifecycle"))?;
        for text in self.clone().texts_mut() {
            if text.contains('\0') {
                return refuse("must not contain a NUL byte".to_owned());
            }
            template::check(text).or_else(|error| refuse(error.to_string()))?;
        }
        if let Some(name) = self.env.keys().find(|it| it.is_empty() || it.contains(['=', '\0'])) {
            return refuse(format!("\"{name}\" is not the name of an environment variable"));
        }
        if self.workdir.as_ref().is_some_and(|dir| !dir.starts_with('/')) {
            return refuse("its working directory must be an absolute path".to_owned());
        }
        Ok(())
    }

    /// The texts in which templates are expanded.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.entrypoint
            .iter_mut()
            .flatten()
            .chain(&mut self.command)
            .chain(self.env.values_mut())
            .chain(self.lifecycle.texts_mut())
    }

    /// Total size of the spec's strings, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let words = self.entrypoint.iter().flatten().chain(&self.command).chain(&self.user);
        let words = words.chain(&self.workdir).chain(&self.capability_add);
        let profile = match &self.seccomp {
            Some(Seccomp::Profile(text)) => Some(text),
            Some(Seccomp::Unconfined {}) | None => None,
        };
        let words = words.chain(&self.capability_drop).chain(profile);
        // Replicas of all versions must get the same size, and older ones omit the images of hooks and sidecars.
        let image = if self.inherits { 0 } else { self.image.len() };
        image
            + self.lifecycle.weight()
            + weight(&self.env)
            + words.map(|word| word.len() + 1).sum::<usize>()
    }
}

/// Checks the companions of a task, taking the task's sidecars into account.
///
/// # Errors
/// The first invalid field.
pub(crate) fn validate(
    companions: &[CompanionSpec],
    sidecars: &[CompanionSpec],
) -> Result<(), SpecError> {
    const FIELD: &str = "TaskTemplate.Runtime.Container.Companions";
    if companions.len() > COMPANIONS_MAX {
        return Err(SpecError::new(FIELD, format!("at most {COMPANIONS_MAX} are allowed")));
    }
    let mut names: BTreeSet<&Name> = sidecars.iter().map(|sidecar| &sidecar.name).collect();
    for companion in companions {
        let field = format!("{FIELD}.{}", companion.name);
        if !names.insert(&companion.name) {
            return Err(SpecError::new(&field, "another companion or sidecar has this name"));
        }
        companion.validate(&field)?;
    }
    Ok(())
}

/// Checks the sidecars of one task.
pub(crate) fn validate_sidecars(field: &str, sidecars: &[CompanionSpec]) -> Result<(), SpecError> {
    if sidecars.len() > SIDECARS_MAX {
        let reason =
            format!("{} sidecars are more than the {SIDECARS_MAX} allowed", sidecars.len());
        return Err(SpecError::new(field, reason));
    }
    let mut names = BTreeSet::new();
    for sidecar in sidecars {
        if !names.insert(&sidecar.name) {
            return Err(SpecError::new(
                field,
                format!("two sidecars have the name \"{}\"", sidecar.name),
            ));
        }
        sidecar.validate(&format!("{field}.{}", sidecar.name))?;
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
            let hook = CompanionSpec::pre(words(command), timeout_ms);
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
        let sidecar = |name: &str| {
            CompanionSpec::sidecar(name.parse().expect("is a name"), words(&["/bin/tail"]))
        };
        let check =
            |all: &[CompanionSpec]| validate_sidecars("Sidecars", all).map_err(|it| it.reason);
        assert_eq!(check(&[sidecar("a"), sidecar("b")]), Ok(()));
        assert!(check(&[sidecar("a"), sidecar("a")]).is_err_and(|it| it.contains("\"a\"")));
        let many: Vec<_> =
            (0..=SIDECARS_MAX).map(|number| sidecar(&format!("s{number}"))).collect();
        assert!(check(&many).is_err());
        assert_eq!(check(&many[1..]), Ok(()));
    }
}
