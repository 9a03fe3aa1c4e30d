//! The containers of a pod as one list of one type.
//!
//! A spec has four notations for them: the first container, companions, hooks and sidecars. This is the only
//! module that converts them.

use std::collections::{BTreeMap, BTreeSet};

use crate::companion::{self, COMPANIONS, CompanionSpec};
use crate::container::ContainerSpec;
use crate::lifecycle::Hook;
use crate::mount::MountSource;
use crate::name::Name;
use crate::pod::{ContainerRole, Lifecycle, PodSpec};
use crate::probe::Probe;
use crate::runtime::RuntimeSpec;
use crate::spec_error::SpecError;
use crate::standalone::Input;
use crate::task_template::TaskTemplate;

impl TaskTemplate {
    /// The settings of a pod; `None` for other tasks.
    pub fn pod(&self) -> Option<&PodSpec> {
        self.runtime.container()?.pod.as_deref()
    }

    /// All containers of a pod, in the order of their statuses. The first container is followed by the companions.
    /// The list is empty for other tasks.
    pub fn containers(&self) -> Vec<CompanionSpec> {
        let Some((spec, pod)) = self.runtime.container().zip(self.pod()) else { return Vec::new() };
        let first = self.first_container(spec, pod);
        let like_first =
            |name: Name, role, command: &Vec<String>, image: &Option<String>, timeout_ms| {
                CompanionSpec {
                    name,
                    image: image.clone().unwrap_or_else(|| first.image.clone()),
                    entrypoint: Some(command.clone()).filter(|it| !it.is_empty()),
                    command: Vec::new(),
                    user: first.user.clone().filter(|_| image.is_none()),
                    workdir: first.workdir.clone().filter(|_| image.is_none()),
                    lifecycle: Lifecycle {
                        role,
                        timeout_ms,
                        borrowed: all_of_first(),
                        ..Lifecycle::default()
                    },
                    ..first.clone()
                }
            };
        let hook = |it: &Hook, name, role| {
            like_first(named(name), role, &it.command, &it.image, Some(it.timeout_ms))
        };
        let mut all = vec![first.clone()];
        all.extend(spec.companions.iter().cloned());
        all.iter_mut()
            .filter(|it| it.runs_first)
            .for_each(|it| it.lifecycle.role = ContainerRole::Init);
        all.extend(spec.program.pre.iter().map(|it| hook(it, "pre", ContainerRole::Init)));
        for it in &spec.program.sidecars {
            all.push(like_first(
                it.name.clone(),
                ContainerRole::Sidecar,
                &it.command,
                &it.image,
                None,
            ));
        }
        all.extend(spec.program.post.iter().map(|it| hook(it, "post", ContainerRole::Post)));
        all
    }

    fn first_container(&self, spec: &ContainerSpec, pod: &PodSpec) -> CompanionSpec {
        let (own, spec) = (pod.lifecycle.clone(), spec.clone());
        let lifecycle = Lifecycle {
            // A task with a health check counts as running after its first success.
            startup: own.startup.or_else(|| self.health.clone()),
            liveness: own.liveness.or_else(|| self.health.clone()),
            readiness: own.readiness.or_else(|| self.ready.clone()),
            tty: own.tty || spec.tty,
            input: if own.input == Input::Closed { spec.input } else { own.input },
            borrowed: all_of_first().into_iter().chain(own.borrowed).collect(),
            ..own
        };
        CompanionSpec {
            name: pod.name.clone().unwrap_or_else(|| named("main")),
            runs_first: false,
            image: spec.image,
            entrypoint: spec.entrypoint,
            command: spec.program.command,
            env: spec.program.env,
            user: spec.program.user,
            workdir: spec.program.workdir,
            read_only: spec.read_only,
            privileged: spec.privileged,
            capability_add: spec.capability_add,
            capability_drop: spec.capability_drop,
            new_privileges: spec.new_privileges,
            seccomp: spec.seccomp,
            lifecycle,
        }
    }

    /// The template of a pod that has only `container`, with that container's mounts and files at their paths.
    #[must_use]
    pub fn only(&self, container: &CompanionSpec) -> Self {
        let (mut template, own) = (self.clone(), container.clone());
        let RuntimeSpec::Container(spec) = &mut template.runtime else { return template };
        let (program, life) = (&mut spec.program, own.lifecycle);
        for (position, mount) in program.mounts.iter_mut().enumerate() {
            // With a key, an anonymous volume belongs to the sandbox, so that several containers can mount it.
            if let MountSource::Volume(volume) = &mut mount.source
                && volume.name.is_empty()
            {
                volume.key.get_or_insert_with(|| named(&format!("anonymous-{position}")));
            }
        }
        program.mounts = container.own(&program.mounts, |it| &mut it.target);
        program.configs = container.own(&program.configs, |it| &mut it.target);
        program.secrets = container.own(&program.secrets, |it| &mut it.target);
        (program.pre, program.post, program.sidecars) = (None, None, Vec::new());
        (program.command, program.env) = (own.command, own.env);
        (program.user, program.workdir) = (own.user, own.workdir);
        (spec.image, spec.entrypoint, spec.companions) = (own.image, own.entrypoint, Vec::new());
        (spec.read_only, spec.privileged, spec.seccomp) =
            (own.read_only, own.privileged, own.seccomp);
        (spec.capability_add, spec.capability_drop) = (own.capability_add, own.capability_drop);
        (spec.new_privileges, spec.tty, spec.input) = (own.new_privileges, life.tty, life.input);
        spec.apparmor_profile = life.apparmor_profile.clone().or(spec.apparmor_profile.take());
        template.stop_signal = life.stop_signal.unwrap_or(self.stop_signal);
        if let Some(pod) = &mut spec.pod {
            (pod.name, pod.lifecycle) = (Some(own.name), life);
        }
        template
    }

    /// Checks the settings of a pod, and that other tasks have none of them.
    pub(crate) fn validate_pod(&self) -> Result<(), SpecError> {
        const FIELD: &str = "TaskTemplate.Runtime.Container.Pod";
        let refuse = |reason: &str| Err(SpecError::new(FIELD, reason));
        let Some(pod) = self.pod() else {
            let mut companions = self.runtime.container().into_iter().flat_map(|it| &it.companions);
            let is_used = companions.any(|it| !it.lifecycle.is_default())
                || self.health.iter().chain(&self.ready).any(Probe::needs_pod);
            let reason =
                "must be set for Lifecycle, and for a probe's DelayMs, Successes and GraceMs";
            return if is_used { refuse(reason) } else { Ok(()) };
        };
        if self.standalone().is_some() {
            return refuse("a standalone container cannot be a pod");
        }
        if pod.lifecycle.role != ContainerRole::Main {
            return refuse("the first container must have the role main");
        }
        let mut names = BTreeSet::new();
        if let Some(second) = self.containers().iter().find(|it| !names.insert(it.name.clone())) {
            return refuse(&format!("two containers have the name {}", second.name));
        }
        pod.lifecycle.validate(&format!("{FIELD}.Lifecycle"))
    }
}

impl CompanionSpec {
    /// The entries of one of a pod's lists that this container gets, with their paths in the container.
    pub fn own<T: Clone>(&self, list: &[T], target: fn(&mut T) -> &mut String) -> Vec<T> {
        let mut found = Vec::new();
        for mut entry in list.iter().cloned() {
            for path in self.paths(target(&mut entry)) {
                *target(&mut entry) = path;
                found.push(entry.clone());
            }
        }
        found
    }

    /// The paths at which this container sees a target of its pod.
    fn paths(&self, target: &str) -> Vec<String> {
        let (root, directory) = (String::new(), companion::directory(self.name.as_str()));
        let path = |(to, from): (&String, &String)| {
            let rest = target.strip_prefix(from)?;
            let is_below = match from.is_empty() {
                true => !target.starts_with(COMPANIONS),
                false => rest.is_empty() || rest.starts_with('/'),
            };
            is_below.then(|| format!("{to}{rest}"))
        };
        self.lifecycle.borrowed.iter().chain([(&root, &directory)]).filter_map(path).collect()
    }
}

fn all_of_first() -> BTreeMap<String, String> {
    BTreeMap::from([Default::default()])
}

fn named(name: &str) -> Name {
    name.parse().expect("the names in this module are valid")
}
