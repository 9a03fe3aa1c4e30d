//! Pods: tasks whose containers are equal, and restart in place.
//!
//! The node keeps a *sandbox* with the task's address and shared directories, and runs each container in it by the
//! container's [`Lifecycle`]. Plain data and its validation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::probe::{Check, PROBE_TIME_MAX_MS, Probe};
use crate::resources::Limits;
use crate::restart::RestartCondition;
use crate::signal::Signal;
use crate::spec_error::SpecError;
use crate::standalone::Input;

/// Maximum number of paths that one container borrows.
const BORROWED_MAX: usize = 16;

/// The settings that make a task a pod.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct PodSpec {
    /// The name of the first container; `main` when unset.
    pub name: Option<Name>,
    /// The life cycle of the first container.
    pub lifecycle: Lifecycle,
    /// When a container restarts in its pod; the condition of the task's restart policy when unset.
    pub restart: Option<RestartCondition>,
    /// The processes that the containers see.
    pub processes: Processes,
    /// Whether the containers use the IPC namespace of the node.
    #[serde(rename = "HostIPC")]
    pub host_ipc: bool,
}

/// The pid namespace of the containers of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum Processes {
    /// Each container has its own.
    #[default]
    Own,
    /// The containers share one.
    Shared,
    /// The containers use that of the node.
    Host,
}

/// When a container of a pod runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum ContainerRole {
    /// After all init containers and sidecars. The pod ends when its main containers have ended for good.
    #[default]
    Main,
    /// It has to succeed before the next container starts.
    Init,
    /// It starts in turn with the init containers, always restarts, and stops after the main containers.
    Sidecar,
    /// Once, after the main containers and sidecars have ended. Its result does not count.
    Post,
    /// Once, as soon as it is added to a running pod. Its result does not count.
    Ephemeral,
}

/// How one container of a pod is started, watched, limited and stopped.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct Lifecycle {
    /// When the container runs.
    pub role: ContainerRole,
    /// Has to succeed once before the other probes begin. If it fails, the container is stopped.
    pub startup: Option<Probe>,
    /// If this probe fails, the container is stopped.
    pub liveness: Option<Probe>,
    /// Whether the pod may receive traffic.
    pub readiness: Option<Probe>,
    /// Runs after each start. If it fails, the container is stopped.
    pub post_start: Option<Handler>,
    /// Runs before the stop signal, within the grace period.
    pub pre_stop: Option<Handler>,
    /// The stop signal; that of the task or the image when unset.
    pub stop_signal: Option<Signal>,
    /// The container is killed after this time.
    pub timeout_ms: Option<u64>,
    /// The container's own limits. The limits of the task apply to all its containers together.
    pub limits: Limits,
    /// The standard input.
    pub input: Input,
    /// Whether the program has a terminal.
    pub tty: bool,
    /// A file in which the program can leave a message for its status.
    pub message_path: Option<String>,
    /// Whether the end of the log stands in for an empty message after a failure.
    pub message_from_log: bool,
    /// Whether the container refuses to start as root.
    pub non_root: bool,
    /// The AppArmor profile; that of the task when unset.
    #[serde(rename = "AppArmorProfile")]
    pub apparmor_profile: Option<String>,
    /// The running container whose processes this container sees.
    pub processes_of: Option<Name>,
    /// Mounts and files of other containers that this container gets too: for each path in this container, their
    /// target in the task's lists. `{"": ""}` stands for all of the first container.
    pub borrowed: BTreeMap<String, String>,
}

/// What happens after the start or before the stop of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Handler {
    /// A command, which has to succeed, or a request, which needs a response.
    Run(Check),
    /// A pause.
    SleepMs(u64),
}

impl Lifecycle {
    /// Whether no field is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The checks of all probes and handlers.
    pub fn checks_mut(&mut self) -> impl Iterator<Item = &mut Check> {
        let probes =
            [&mut self.startup, &mut self.liveness, &mut self.readiness].into_iter().flatten();
        let handlers = [&mut self.post_start, &mut self.pre_stop].into_iter().flatten();
        probes.map(|it| &mut it.check).chain(handlers.filter_map(|it| match it {
            Handler::Run(check) => Some(check),
            Handler::SleepMs(_) => None,
        }))
    }

    /// The texts in which templates are expanded.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.checks_mut().filter_map(Check::command_mut).flatten()
    }

    /// Total size of the strings, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let texts = self.message_path.iter().chain(&self.apparmor_profile).map(String::len);
        crate::labels::weight(&self.borrowed)
            + self.clone().checks_mut().map(|it| it.weight()).chain(texts).sum::<usize>()
    }

    /// Checks the rules that the types cannot express.
    pub(crate) fn validate(&self, field: &str) -> Result<(), SpecError> {
        let refuse =
            |name: &str, reason: &str| Err(SpecError::new(&format!("{field}.{name}"), reason));
        for (name, probe) in [
            ("Startup", &self.startup),
            ("Liveness", &self.liveness),
            ("Readiness", &self.readiness),
        ] {
            // As with Docker's timing, a probe may take longer than its interval.
            let probe = probe.clone().map(|it| Probe { docker_timing: true, ..it });
            probe.map_or(Ok(()), |it| it.validate(&format!("{field}.{name}")))?;
        }
        for (name, handler) in [("PostStart", &self.post_start), ("PreStop", &self.pre_stop)] {
            match handler {
                Some(Handler::Run(check)) => check.validate(&format!("{field}.{name}"))?,
                Some(Handler::SleepMs(0..=PROBE_TIME_MAX_MS)) | None => {}
                Some(Handler::SleepMs(_)) => return refuse(name, "must be at most 24h"),
            }
        }
        let Limits { cpu, memory, pids } = self.limits;
        if cpu.is_some_and(|it| it.0 == 0)
            || memory.is_some_and(|it| it.0 < 4096)
            || pids == Some(0)
        {
            return refuse("Limits", "must be above 0, and at least 4 KiB of memory");
        }
        if self
            .timeout_ms
            .map_or(self.role == ContainerRole::Post, |it| !(1..=PROBE_TIME_MAX_MS).contains(&it))
        {
            return refuse("TimeoutMs", "must be above 0 and at most 24h");
        }
        if self.message_path.as_ref().is_some_and(|it| !it.starts_with('/') || it.contains("/..")) {
            return refuse("MessagePath", "must be an absolute path without \"..\"");
        }
        // The node copies such a path into the target of each mount, config and secret.
        if self.borrowed.keys().any(|it| it.len() > 512 || it.split('/').any(|it| it == "..")) {
            return refuse("Borrowed", "a path has at most 512 bytes, and no \"..\"");
        }
        if self.borrowed.len() > BORROWED_MAX {
            return refuse("Borrowed", &format!("at most {BORROWED_MAX} paths are allowed"));
        }
        let is_name =
            |it: &String| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic());
        if !self.apparmor_profile.iter().all(is_name) {
            return refuse("AppArmorProfile", "is not a valid name");
        }
        Ok(())
    }
}
