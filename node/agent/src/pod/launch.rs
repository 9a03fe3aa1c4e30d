//! The launches of a pod: one for its sandbox, and a new one for each start of a container.

use std::convert::Infallible;
use std::sync::Arc;

use futures::future::OptionFuture;
use swarm_model::mount::{Mount, MountSource};
use swarm_model::pod::{ContainerRole, Lifecycle, PodSpec, Processes};
use swarm_model::resources::{Limits, ResourceRequirements};
use swarm_model::task_template::OnChange;
use swarm_model::template;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use swarm_runtime::{Container, InPod, Launch, Owner, Sharing};

use super::requests;
use super::shared::Member;
use crate::container::{Order, Ready, is_unconfined};
use crate::inputs::{Missing, collector};
use crate::launch::{self, Here, SecretFile};
use crate::probe::Probes;
use crate::task::TaskActor;

/// The only kernel parameter that each container has for itself.
const DOMAIN_NAME: &str = "kernel.domainname";

impl TaskActor {
    /// The resources of a pod of Kubernetes. The reservations of other tasks only count for their placement.
    fn requests(&self) -> Option<ResourceRequirements> {
        let template = &self.renewer.records.borrow().assignment.template;
        template.inputs().map(|_| template.resources.clone())
    }

    /// Reduces the launch of a pod to that of its sandbox. Mounts, variables and host names that are added to the
    /// launch afterwards reach the containers.
    pub(crate) fn keep_only_sandbox(&mut self, pod: &PodSpec) {
        let whole = Launch::clone(&self.launch);
        let sharing = Sharing { ipc: pod.host_ipc.then_some(Owner::Host), ..Sharing::default() };
        let cpu_shares = self.requests().as_ref().map(requests::cpu_shares);
        let container = whole.container.map(|it| Container {
            read_only: true,
            init: pod.processes == Processes::Shared,
            no_new_privileges: true,
            sysctls: it.sysctls,
            shm_size: it.shm_size,
            network: it.network,
            sandbox: it.sandbox,
            pod: Some(Box::new(InPod {
                task: whole.task,
                sharing,
                cpu_shares,
                ..InPod::default()
            })),
            ..Container::default()
        });
        let Launch {
            task, service_name, slot, hostname, limits, interface, ports, stop_grace, ..
        } = whole;
        let plain = Launch::new(task, ["sandbox"]);
        self.launch = Arc::new(Launch {
            service_name,
            slot,
            hostname,
            limits,
            interface,
            ports,
            stop_grace,
            container,
            ..plain
        });
        // Each container fills its volumes when it starts.
        self.fresh = None;
    }
}

/// A container as the newest record of its task describes it, with expanded templates.
pub(super) struct Plan {
    pub(super) launch: Launch,
    pub(super) order: Order,
    pub(super) lifecycle: Lifecycle,
    secrets: Vec<SecretFile>,
}

impl Member<'_> {
    pub(super) fn plan(&self) -> Result<Plan, String> {
        let (actor, record) = (self.pod.actor, self.pod.record().only(&self.spec));
        let (assignment, invalid) =
            (&record.assignment, |error: template::Error| error.to_string());
        launch::check_expansion(assignment)?;
        let here =
            Here::new(actor.renewer.node, &actor.renewer.hostname, assignment, &*actor.runtime);
        let spec = launch::container(assignment, &here).map_err(invalid)?.unwrap_or_default();
        let launch = launch::launch(&record, &here).map_err(invalid)?;
        Ok(Plan {
            launch: Launch { task: self.id, interface: None, ports: Vec::new(), ..launch },
            lifecycle: spec.pod.as_ref().map(|it| it.lifecycle.clone()).unwrap_or_default(),
            order: Order {
                templated: launch::templated_subpaths(assignment, &spec),
                spec,
                ..self.pod.order.clone()
            },
            secrets: launch::secrets(assignment),
        })
    }

    /// Provides the image, the volumes and the secrets for one start.
    pub(super) async fn provide(&self, new_image: Option<String>) -> Result<Ready, Hindrance> {
        let (actor, record) = (self.pod.actor, self.pod.record());
        if let Some(confinement) = &record.assignment.confinement
            && let Some(why) =
                actor.storage.refusal(&confinement.namespace, &record.assignment.template)
        {
            return Err(Hindrance::Waits(Awaited::Disk, why));
        }
        record.assignment.template.check_targets(&self.spec).map_err(|it| it.reason)?;
        let Plan { launch, mut order, secrets, .. } = self.plan()?;
        order.spec.image = new_image.unwrap_or(order.spec.image);
        let collector = actor.inputs.as_ref().filter(|_| collector::is_collector(&order));
        let logs = OptionFuture::from(collector.map(|it| it.prepare_logs())).await;
        let mut ready =
            Box::pin(order.fill(&launch, &Probes::default(), Arc::new(drop::<String>))).await?;
        if !secrets.is_empty() {
            ready.launch.secrets = actor.store.files(&secrets).await?;
        }
        self.join_sandbox(&mut ready.launch, self.outer_mounts(&order))?;
        logs.into_iter().for_each(|it| collector::mount(it, &mut ready.launch));
        if let Some(inputs) = &actor.inputs {
            Box::pin(inputs.provide(&self.spec, &mut ready.launch)).await.map_err(|missing| {
                match missing {
                    Missing::Files(why) => Hindrance::Waits(Awaited::Files, why),
                    Missing::Variables(why) => Hindrance::Rejects(why),
                }
            })?;
        }
        Ok(ready)
    }

    /// The value of [`InPod::outer_mounts`]. A namespace may be allowed to only read a directory or a share.
    fn outer_mounts(&self, order: &Order) -> Vec<String> {
        let template = &self.pod.record().assignment.template;
        let is_outer = |mount: &&Mount| match &mount.source {
            MountSource::Volume(volume) => {
                (volume.file_system.is_none() || order.confinement.is_none())
                    && (volume.name.is_empty()
                        || template.changed_volumes().any(|it| it.volume == volume.volume))
            }
            MountSource::Bind(_) | MountSource::Tmpfs(_) | MountSource::Image(_) => false,
        };
        order.spec.program.mounts.iter().filter(is_outer).map(|it| it.target.clone()).collect()
    }

    fn join_sandbox(&self, launch: &mut Launch, outer_mounts: Vec<String>) -> Result<(), String> {
        let (own, sandbox, task) =
            (&self.spec.lifecycle, &self.pod.sandbox, self.pod.actor.launch.task);
        let (Some(container), Some(pod)) = (&mut launch.container, &self.pod.order.spec.pod) else {
            return Ok(());
        };
        let (all, of_sandbox) = (self.pod.statuses.borrow(), Owner::Container(task.to_string()));
        let pid = match (pod.processes, &own.processes_of) {
            (Processes::Host, _) => Some(Owner::Host),
            (Processes::Shared, _) => Some(of_sandbox.clone()),
            (Processes::Own, None) => None,
            (Processes::Own, Some(name)) => {
                let target = task
                    .relatives()
                    .zip(all.iter())
                    .find(|(_, it)| it.name == name.as_str() && it.runs());
                let (id, _) = target.ok_or_else(|| format!("container {name} does not run"))?;
                Some(Owner::Container(id.to_string()))
            }
        };
        container.init &= pid.is_none();
        let ipc = Some(if pod.host_ipc { Owner::Host } else { of_sandbox });
        let sharing = Sharing { network: Some(task.to_string()), pid, ipc, host_uts: false };
        let (actor, resources) = (self.pod.actor, self.pod.actor.requests());
        if let Some(resources) = resources.as_ref().filter(|_| container.oom_score_adj == 0) {
            let view = actor.views.peek();
            let capacity =
                view.nodes.get(&actor.renewer.node).map(|it| it.description.resources.memory);
            let score = requests::oom_score(resources, capacity.unwrap_or_default());
            // The policy of a confined namespace allows no negative score.
            container.oom_score_adj = if is_unconfined(self.pod.order.confinement.as_ref()) {
                score
            } else {
                score.max(0)
            };
        }
        container.pod = Some(Box::new(InPod {
            task,
            cpu_shares: resources.as_ref().map(requests::cpu_shares),
            sharing,
            outer_mounts,
            message_path: own.message_path.clone(),
            ..InPod::default()
        }));
        container.sysctls.retain(|name, _| name == DOMAIN_NAME);
        container.sandbox.refuses_root |= own.non_root;
        container.hosts.extend(sandbox.hosts.iter().cloned());
        for mount in self.spec.own(&sandbox.mounts, |it| &mut it.target) {
            container.mounts.retain(|it| it.target.trim_end_matches('/') != mount.target);
            container.mounts.push(mount);
        }
        let mut added = sandbox.env.clone();
        if let (ContainerRole::Post, Some(exit)) =
            (own.role, all.first().and_then(|it| it.end()?.exit))
        {
            for (name, number) in
                [("SWARM_EXIT_CODE", exit.code), ("SWARM_EXIT_SIGNAL", exit.signal)]
            {
                added.push((name.to_owned(), number.map(|it| it.to_string()).unwrap_or_default()));
            }
        }
        added.retain(|(name, _)| launch.env.iter().all(|(own, _)| own != name));
        launch.env.extend(added);
        launch.limits = lowest(own.limits, launch.limits);
        launch.stop_signal = own.stop_signal.unwrap_or(launch.stop_signal);
        launch.is_restart = all[self.position].last.is_some();
        Ok(())
    }

    /// Gives the running container new versions of its configs and secrets, and devices that are plugged in again.
    pub(super) async fn renew(&self) -> Infallible {
        let devices =
            crate::devices::follow(Some(self.pod.order), &*self.pod.actor.runtime, self.id);
        futures::future::join(devices, self.renew_files()).await.0
    }

    async fn renew_files(&self) -> Infallible {
        let record = self.pod.record().only(&self.spec);
        if record.assignment.template.on_change != OnChange::Signal
            || record.assignment.configs.is_empty()
        {
            drop(record);
            std::future::pending::<!>().await;
        }
        let mut renewer = self.pod.actor.renewer.clone();
        renewer.container = Some(Box::new((self.id, self.spec.clone())));
        Box::pin(renewer.run(None)).await
    }
}

fn lowest(own: Limits, of_pod: Limits) -> Limits {
    Limits {
        cpu: own.cpu.into_iter().chain(of_pod.cpu).min(),
        memory: own.memory.into_iter().chain(of_pod.memory).min(),
        pids: own.pids.into_iter().chain(of_pod.pids).min(),
    }
}
