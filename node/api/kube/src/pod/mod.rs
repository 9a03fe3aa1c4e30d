//! Translates a pod template into a task template for a pod.

mod container;
mod downward;
mod draft;
mod env;
mod files;
pub(crate) mod guest;
pub(crate) mod identity;
mod network;
mod older;
mod placement;
mod priority;
mod probes;
mod resources;
mod storage;
pub(crate) mod tolerations;
mod volumes;

pub(crate) use draft::Pod;
pub(crate) use env::starts_with_variable;
pub(crate) use network::{named_port, protocol};
pub(crate) use placement::required_by;
pub(crate) use priority::priority;
pub(crate) use storage::share;

use swarm_model::companion::{COMPANIONS_MAX, CompanionSpec};
use swarm_model::container::ContainerSpec;
use swarm_model::labels::Labelled as _;
use swarm_model::pod::{ContainerRole, PodSpec, Processes};
use swarm_model::restart::RestartCondition;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::ServiceMode;
use swarm_model::task_template::{STOP_GRACE_MAX_MS, TaskTemplate};

use crate::cursor::Cursor;
use crate::names::{NAMESPACE_LABEL, hash};
use crate::native::Native;
use crate::object_index::{ObjectIndex, is_upgraded, pod_labels, template};

/// A container label whose value changes whenever the pod's annotations change.
pub(crate) const ANNOTATIONS_LABEL: &str = "io.kubernetes.pod.annotations";

impl<'a> Pod<'a> {
    /// The task of the workload at `root`, and the configs that the task needs; `None` if the workload has no
    /// containers.
    pub(crate) fn translate(
        world: &'a ObjectIndex<'a>,
        root: &Cursor<'a>,
        mode: ServiceMode,
    ) -> Option<(TaskTemplate, Vec<Native>)> {
        Self::translate_for(world, root, mode, !is_upgraded(world.view))
    }

    /// The same, with `is_older` in the form of release 0.9.
    pub(crate) fn translate_for(
        world: &'a ObjectIndex<'a>,
        root: &Cursor<'a>,
        mode: ServiceMode,
        is_older: bool,
    ) -> Option<(TaskTemplate, Vec<Native>)> {
        let mut pod = Self { is_older, ..Self::new(world, root, mode) };
        let spec = pod.spec.clone();
        let containers = spec.get("containers").items();
        let Some((first, others)) = containers.split_first() else {
            spec.get("containers").given().inspect(|it| it.refuse("needs at least one container"));
            return None;
        };
        if pod.containers().len() > COMPANIONS_MAX + 1 {
            spec.refuse(format!("a pod has at most {} containers", COMPANIONS_MAX + 1));
            return None;
        }
        let (mut own, mut companions) = (pod.container(first, ContainerRole::Main), Vec::new());
        for init in spec.get("initContainers").items() {
            let is_sidecar = init.get("restartPolicy").str() == "Always";
            companions.push(pod.container(
                &init,
                if is_sidecar { ContainerRole::Sidecar } else { ContainerRole::Init },
            ));
        }
        companions.extend(others.iter().map(|it| pod.container(it, ContainerRole::Main)));
        if is_older {
            [&mut own].into_iter().chain(&mut companions).for_each(|it| pod.copy_variables(it));
            pod.copy_files();
        }
        // A quota needs a limit for the whole pod.
        let limits_all = is_older
            || world.view.namespaces.get(&root.key().home()).is_some_and(|it| it.confines());
        let (resources, disk_limit) = resources::of_pod(&spec, limits_all);
        pod.inputs.disk_limit = disk_limit;
        let mut task = TaskTemplate {
            resources,
            placement: pod.placement(),
            stop_grace_ms: spec
                .get("terminationGracePeriodSeconds")
                .millis()
                .unwrap_or(30_000)
                .min(STOP_GRACE_MAX_MS),
            wait_for_ready: !mode.is_job(),
            ..TaskTemplate::default()
        };
        let mut container = pod.first(own);
        container.companions = companions;
        container.identity = pod.identity();
        container.edit_labels(|_| ());
        container.tolerations = tolerations::of(&spec).or(container.tolerations);
        pod.network(&mut container, &mut task);
        if is_older {
            pod.flatten(&mut container, &mut task);
        }
        task.runtime = RuntimeSpec::Container(Box::new(container));
        Some((task, pod.configs))
    }

    fn settings(&self, first: &CompanionSpec) -> PodSpec {
        let [host_pid, host_ipc, shares] =
            ["hostPID", "hostIPC", "shareProcessNamespace"].map(|it| self.spec.get(it).is_true());
        if host_pid && shares {
            self.spec.get("shareProcessNamespace").refuse("cannot be combined with hostPID");
        }
        PodSpec {
            name: Some(first.name.clone()),
            lifecycle: first.lifecycle.clone(),
            restart: Some(match self.spec.get("restartPolicy").str() {
                "Never" => RestartCondition::None,
                "OnFailure" => RestartCondition::OnFailure,
                _ => RestartCondition::Any,
            }),
            processes: if host_pid {
                Processes::Host
            } else if shares {
                Processes::Shared
            } else {
                Processes::Own
            },
            host_ipc,
        }
    }

    /// The task's container: the pod's first container, with the mounts and files of all the pod's containers.
    fn first(&mut self, own: CompanionSpec) -> ContainerSpec {
        let security = self.spec.get("securityContext");
        let mut labels = pod_labels(&self.root);
        labels.insert(NAMESPACE_LABEL.to_owned(), self.root.key().namespace.clone());

        let annotations = template(&self.root).get("metadata.annotations").map();
        if !annotations.is_empty() {
            let text: String =
                annotations.iter().flat_map(|(key, value)| [key, "=", value, "\n"]).collect();
            labels.insert(ANNOTATIONS_LABEL.to_owned(), format!("{:016x}", hash(&text)));
        }
        let mut program = std::mem::take(&mut self.program);
        let groups =
            security.get("supplementalGroups").items().into_iter().chain([security.get("fsGroup")]);
        program.groups.extend(groups.filter_map(|it| Some(it.count()?.to_string())));
        let sysctl = |it: &Cursor<'_>| {
            (it.get("name").str().replace('/', "."), it.get("value").str().to_owned())
        };
        self.inputs.logins = self.logins();
        let policy = security.get("supplementalGroupsPolicy");
        if policy.str() == "Strict" {
            policy.warn("has no effect: the groups of the image's user always count");
        }
        let users = self.spec.get("hostUsers");
        let own_users = users.flag() == Some(false);
        if own_users
            && ["hostNetwork", "hostPID", "hostIPC"].iter().any(|it| self.spec.get(it).is_true())
        {
            users.refuse("must not be false in a pod with hostNetwork, hostPID or hostIPC");
        }
        ContainerSpec {
            pod: Some(Box::new(self.settings(&own))),
            inputs: Some(Box::new(std::mem::take(&mut self.inputs))),
            image: own.image,
            program: Program {
                command: own.command,
                env: own.env,
                user: own.user,
                workdir: own.workdir,
                ..program
            },
            entrypoint: own.entrypoint,
            read_only: own.read_only,
            privileged: own.privileged,
            capability_add: own.capability_add,
            capability_drop: own.capability_drop,
            new_privileges: own.new_privileges,
            seccomp: own.seccomp,
            own_users,
            sysctls: security.get("sysctls").items().iter().map(sysctl).collect(),
            // Kubernetes ignores the health checks of images.
            no_healthcheck: true,
            labels,
            ..ContainerSpec::default()
        }
    }
}
