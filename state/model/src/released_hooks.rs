//! The short notations in which JSON and the stored formats have hooks and sidecars. This is the only module that
//! converts them: everywhere else, they are a [`CompanionSpec`].
//!
//! A spec is written as it came, so replicas of two versions agree on whether two templates are equal.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::companion::CompanionSpec;
use crate::name::Name;
use crate::pod::{ContainerRole, Lifecycle};

/// A program that runs before or after the task's main program, with the same user, directory and environment.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Hook {
    /// Program and arguments. Templates are expanded.
    command: Vec<String>,
    /// Time limit. A hook that exceeds it is killed and counts as failed.
    timeout_ms: u64,
    /// The image of the hook. `None` means the task's own image. Only for containers.
    #[serde(default)]
    image: Option<String>,
    /// Handlers and limits. Only in a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lifecycle: Option<Lifecycle>,
}

/// A program that runs alongside the task's main program. A sidecar is restarted if it exits before the main
/// program.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Sidecar {
    /// The name, which is unique within the task. The sidecar's output is marked with this name.
    name: Name,
    /// Program and arguments. Templates are expanded. If the sidecar has its own image, an empty command runs the
    /// image's program.
    command: Vec<String>,
    /// The image of the sidecar. `None` means the task's own image. Only for containers.
    #[serde(default)]
    image: Option<String>,
    /// Probes, handlers and limits. Only in a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lifecycle: Option<Lifecycle>,
}

type Slot = Option<Box<CompanionSpec>>;

fn complete(
    mut spec: CompanionSpec,
    image: Option<String>,
    lifecycle: Option<Lifecycle>,
) -> Result<CompanionSpec, &'static str> {
    let (given, Lifecycle { role, timeout_ms, .. }) =
        (lifecycle.unwrap_or_default(), &spec.lifecycle);
    if given.role != ContainerRole::default() || given.timeout_ms.is_some() {
        return Err("the Lifecycle of a hook or sidecar has neither Role nor TimeoutMs");
    }
    spec.lifecycle = Lifecycle { role: *role, timeout_ms: *timeout_ms, ..given };
    // An empty name must not select the task's image. A blank fails the validation, as it does on older replicas.
    spec.image =
        image.map(|it| if it.is_empty() { " ".to_owned() } else { it }).unwrap_or_default();
    Ok(spec)
}

fn read_hook<'de, D: Deserializer<'de>>(
    from: D,
    new: fn(Vec<String>, u64) -> CompanionSpec,
) -> Result<Slot, D::Error> {
    let Some(it) = Option::<Hook>::deserialize(from)? else { return Ok(None) };
    let spec = complete(new(it.command, it.timeout_ms), it.image, it.lifecycle);
    Ok(Some(Box::new(spec.map_err(Error::custom)?)))
}

pub(crate) fn read_pre<'de, D: Deserializer<'de>>(from: D) -> Result<Slot, D::Error> {
    read_hook(from, CompanionSpec::pre)
}

pub(crate) fn read_post<'de, D: Deserializer<'de>>(from: D) -> Result<Slot, D::Error> {
    read_hook(from, CompanionSpec::post)
}

pub(crate) fn read_sidecars<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<CompanionSpec>, D::Error> {
    let read =
        |it: Sidecar| complete(CompanionSpec::sidecar(it.name, it.command), it.image, it.lifecycle);
    Vec::deserialize(from)?.into_iter().map(read).collect::<Result<_, _>>().map_err(Error::custom)
}

pub(crate) fn write_hook<S: Serializer>(hook: &Slot, to: S) -> Result<S::Ok, S::Error> {
    let short = hook.as_ref().map(|it| Hook {
        command: it.command.clone(),
        timeout_ms: it.lifecycle.timeout_ms.unwrap_or(0),
        image: it.own_image().cloned(),
        lifecycle: it.pod_settings(),
    });
    short.serialize(to)
}

pub(crate) fn write_sidecars<S: Serializer>(
    all: &[CompanionSpec],
    to: S,
) -> Result<S::Ok, S::Error> {
    to.collect_seq(all.iter().map(|it| Sidecar {
        name: it.name.clone(),
        command: it.command.clone(),
        image: it.own_image().cloned(),
        lifecycle: it.pod_settings(),
    }))
}
