//! The containers of a pod as one list: the first container, and the companions with all that they inherit.

use std::collections::{BTreeMap, BTreeSet};

use crate::companion::{self, COMPANIONS, CompanionSpec};
use crate::container::ContainerSpec;
use crate::image_name::validate_image;
use crate::mount::{Mount, MountSource, VolumeSource};
use crate::name::Name;
use crate::ordering::OrderBy as _;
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
        let mut others = Vec::from_iter(self.runtime.companions());
        others.order_by_key(|it| it.inherits.then(|| it.role() == ContainerRole::Post));
        [first.clone()].into_iter().chain(others.into_iter().map(|it| it.beside(&first))).collect()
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
            inherits: false,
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

    /// The image that the template of a pod has for one of its containers.
    pub fn image_of(&self, container: &str) -> Option<String> {
        self.containers().into_iter().find(|it| it.name.as_str() == container).map(|it| it.image)
    }

    /// The named volumes in which a task can create files. A pod creates mount points in read-only volumes too.
    pub fn changed_volumes(&self) -> impl Iterator<Item = &VolumeSource> {
        let mounts = &self.runtime.program().mounts;
        let has_inner = move |outer: &Mount| {
            mounts
                .iter()
                .filter_map(|it| it.target.strip_prefix(&outer.target))
                .any(|it| it.starts_with('/'))
        };
        mounts.iter().filter_map(move |mount| {
            mount.volume().filter(|it| !it.read_only || self.pod().is_some() && has_inner(mount))
        })
    }

    /// Checks the settings of a pod, and that other tasks have none of them.
    pub(crate) fn validate_pod(&self) -> Result<(), SpecError> {
        const FIELD: &str = "TaskTemplate.Runtime.Container.Pod";
        let refuse = |reason: &str| Err(SpecError::new(FIELD, reason));
        let Some(pod) = self.pod() else {
            let is_used = self.runtime.companions().any(|it| it.pod_settings().is_some())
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

    /// Checks the mounts that a pod's `container` gets. A node finds the spec of a mount by its path, so a second
    /// source there would escape its checks. Replicas omit this check, because those of version 0.10.0 lack it.
    ///
    /// # Errors
    /// When two sources have the same target.
    pub fn check_targets(&self, container: &CompanionSpec) -> Result<(), SpecError> {
        let (name, mut taken) = (&container.name, BTreeMap::new());
        for Mount { target, source } in &self.runtime.program().mounts {
            for path in container.paths(target) {
                let parts = Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | ".")));
                if taken.insert(parts.join("/"), source).is_some_and(|it| it != source) {
                    let reason = format!("two mounts of container {name} have the target {path}");
                    return Err(SpecError::new("TaskTemplate.Runtime.Container.Pod", reason));
                }
            }
        }
        Ok(())
    }

    /// Checks images that replace those of a pod's containers.
    ///
    /// # Errors
    /// When an image is invalid, or the pod has no such container.
    pub fn validate_images(
        &self,
        field: &str,
        images: &BTreeMap<String, String>,
    ) -> Result<(), SpecError> {
        let all = if images.is_empty() { Vec::new() } else { self.containers() };
        images.iter().try_for_each(|(name, image)| {
            match all.iter().any(|it| it.name.as_str() == name) {
                true => validate_image(field, image),
                false => Err(SpecError::new(
                    field,
                    format!("the task is not a pod with a container {name:?}"),
                )),
            }
        })
    }
}

impl CompanionSpec {
    /// This companion with all that it inherits from the `first` container of its pod.
    fn beside(&self, first: &Self) -> Self {
        let mut own = self.clone();
        own.lifecycle.role = self.role();
        if !self.inherits {
            return own;
        }
        own.lifecycle.borrowed.extend(all_of_first());
        let Self { image, user, workdir, .. } =
            if self.own_image().is_some() { self } else { first };
        Self {
            name: own.name,
            image: image.clone(),
            entrypoint: Some(own.command).filter(|it| !it.is_empty()),
            command: Vec::new(),
            user: user.clone(),
            workdir: workdir.clone(),
            lifecycle: own.lifecycle,
            ..first.clone()
        }
    }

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
