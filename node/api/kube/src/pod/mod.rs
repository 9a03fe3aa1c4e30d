//! Translates a pod template into a task template with one container and its companions.

mod container;
mod downward;
mod draft;
mod env;
mod files;
pub(crate) mod identity;
mod network;
mod placement;
mod probes;
mod resources;
pub(crate) mod tolerations;
mod volumes;

pub(crate) use draft::Pod;
pub(crate) use env::starts_with_variable;
pub(crate) use network::{named_port, protocol};

use swarm_model::companion::CompanionSpec;
use swarm_model::container::ContainerSpec;
use swarm_model::labels::Labelled as _;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::ServiceMode;
use swarm_model::standalone::Input;
use swarm_model::task_template::TaskTemplate;

use crate::cursor::Cursor;
use crate::names::{NAMESPACE_LABEL, hash};
use crate::native::Native;
use crate::object_index::{ObjectIndex, pod_labels, template};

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
        let mut pod = Self::new(world, root, mode);
        let spec = pod.spec.clone();
        let containers = spec.get("containers").items();
        let Some((first, others)) = containers.split_first() else {
            spec.get("containers").given().inspect(|it| it.refuse("needs at least one container"));
            return None;
        };
        if let (true, Some(second)) = (mode.is_job(), others.first()) {
            second.refuse(
                "not supported: a job has one container; the others can be init containers",
            );
        }
        let (own, env) = pod.container(first, true);
        let mut companions = pod.init_containers();
        companions.extend(others.iter().map(|it| pod.container(it, false).0));
        let mut task = TaskTemplate {
            resources: resources::of_pod(&spec),
            placement: pod.placement(),
            stop_grace_ms: spec.get("terminationGracePeriodSeconds").millis().unwrap_or(30_000),
            ..TaskTemplate::default()
        };
        let delay_ms = pod.probes(first, &env, &mut task);
        // A task counts as running only once its companions run. However, a headless Service must resolve the
        // pod's name while the companions are still starting. With `wait_for_ready`, the name resolves before the
        // task counts as running.
        task.wait_for_ready |= !mode.is_job() && companions.iter().any(|it| !it.runs_first);
        let mut container = pod.first(own);
        container.companions = companions;
        container.identity = pod.identity();
        container.edit_labels(|_| ());
        container.start_period_min_ms = delay_ms.or(container.start_period_min_ms);
        container.tolerations = tolerations::of(&spec).or(container.tolerations);
        container.tty = first.get("tty").is_true();
        if first.get("stdin").is_true() {
            container.input =
                if first.get("stdinOnce").is_true() { Input::Once } else { Input::Open };
        }
        pod.network(&mut container, &mut task);
        task.runtime = RuntimeSpec::Container(Box::new(container));
        Some((task, pod.configs))
    }

    fn init_containers(&mut self) -> Vec<CompanionSpec> {
        let mut companions: Vec<CompanionSpec> = Vec::new();
        for init in self.spec.get("initContainers").items() {
            let runs_first = init.get("restartPolicy").str() != "Always";
            if runs_first && companions.iter().any(|it| !it.runs_first) {
                init.refuse("not supported: sidecars start after all other init containers");
            }
            if !runs_first && self.spec.get("containers").items().len() > 1 {
                init.get("restartPolicy").warn(
                    "the sidecar only outlives the first container: it is stopped with the others",
                );
            }
            companions.push(CompanionSpec { runs_first, ..self.container(&init, false).0 });
        }
        companions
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
        let sysctl =
            |it: &Cursor<'_>| (it.get("name").str().to_owned(), it.get("value").str().to_owned());
        let logins = self.spec.get("imagePullSecrets");
        if !logins.items().is_empty() && !self.world.view.is_tenant(&self.root.key().home()) {
            logins.warn("has no effect: use `swarm registry login`");
        }
        let users = self.spec.get("hostUsers");
        let own_users = users.flag() == Some(false);
        if own_users && self.spec.get("hostNetwork").flag() == Some(true) {
            users.refuse("must not be false in a pod with hostNetwork");
        }
        ContainerSpec {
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
