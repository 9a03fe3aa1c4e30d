//! Companions: additional containers of a task, each with its own image, environment, user and mounts.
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
use crate::lifecycle::Sidecar;
use crate::name::Name;
use crate::pod::Lifecycle;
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
}

impl CompanionSpec {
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
        self.image.len()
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
    sidecars: &[Sidecar],
) -> Result<(), SpecError> {
    const FIELD: &str = "TaskTemplate.Runtime.Container.Companions";
    if companions.len() > COMPANIONS_MAX {
        return Err(SpecError::new(FIELD, format!("at most {COMPANIONS_MAX} are allowed")));
    }
    let mut names: BTreeSet<&Name> = sidecars.iter().map(|sidecar| &sidecar.name).collect();
    for companion in companions {
        let field = format!("{FIELD}.{}", companion.name);
        let refuse = |reason: String| Err(SpecError::new(&field, reason));
        if !names.insert(&companion.name) {
            return refuse("another companion or sidecar has this name".to_owned());
        }
        validate_image(&format!("{field}.Image"), &companion.image)?;
        companion.lifecycle.validate(&format!("{field}.Lifecycle"))?;
        for text in companion.clone().texts_mut() {
            if text.contains('\0') {
                return refuse("must not contain a NUL byte".to_owned());
            }
            template::check(text).or_else(|error| refuse(error.to_string()))?;
        }
        if let Some(name) =
            companion.env.keys().find(|it| it.is_empty() || it.contains(['=', '\0']))
        {
            return refuse(format!("\"{name}\" is not the name of an environment variable"));
        }
        if companion.workdir.as_ref().is_some_and(|dir| !dir.starts_with('/')) {
            return refuse("its working directory must be an absolute path".to_owned());
        }
    }
    Ok(())
}
