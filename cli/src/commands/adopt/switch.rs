//! The pause: stops Docker's containers and services, copies their last writes, and starts them on the node.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use swarm_model::ordering::OrderBy as _;
use swarm_volumes::{Pass, converge, now};
use tokio::time::{Instant, sleep};

use super::inventory::{Container, Object, Task, text};
use super::journal::{Before, Copied, Step};
use super::plan::Plan;
use super::prepare::Transfer;
use super::replay::{set_running, volume_name};
use super::workload::{Source, Workload};
use super::{Run, about, failed};
use crate::args::Global;
use crate::commands::service::{Awaited, WaitOptions, wait_for_all};
use crate::exit::Failure;
use crate::output::{note, warning};

/// The pause between two looks at Docker, and between two attempts.
const POLL: Duration = Duration::from_millis(100);
/// How long Docker's tasks may take to end, and the node's to run.
const PATIENCE: Duration = Duration::from_mins(10);
/// How long a refused change is repeated. Docker frees ports with a delay, and updates its services by itself.
const RETRY: Duration = Duration::from_secs(5);

impl Run<'_> {
    /// Makes the switch, and returns the length of the pause.
    pub(super) async fn switch(
        &mut self,
        plan: &Plan<'_>,
        mut transfers: Vec<Transfer<'_>>,
        global: &Global,
    ) -> Result<Duration, Failure> {
        if !transfers.is_empty() {
            note("copying the volumes");
            let mut pass = || transfers.iter_mut().try_for_each(|it| it.files.pass(Pass::Live));
            converge(&mut pass).map_err(failed)?;
        }

        plan.workloads
            .iter()
            .for_each(|it| self.journal.advance(it.name, it.before, Step::Stopped));
        self.journal.save()?;
        let began = Instant::now();
        if let Err(mut failure) = self.hand_over(plan, transfers).await {
            // After an interruption, a part may already run here.
            if !plan.is_resumed {
                failure.others.extend(self.restore(plan).await.err().map(|it| it.message));
            }
            return Err(failure);
        }
        self.start(plan, global).await?;
        Ok(began.elapsed())
    }

    async fn hand_over(
        &mut self,
        plan: &Plan<'_>,
        mut transfers: Vec<Transfer<'_>>,
    ) -> Result<(), Failure> {
        // All stop at once, as they do when Docker's daemon ends.
        let stops = plan.workloads.iter().map(|it| self.stop(it));
        for (stopped, workload) in join_all(stops).await.into_iter().zip(&plan.workloads) {
            stopped.map_err(about(workload.kind(), workload.name))?;
        }

        let at = now();
        for Transfer { volume, id, files } in &mut transfers {
            note(&format!("copying the last changes of volume {}", volume_name(&volume.name)));
            files.pass(Pass::Still(at)).map_err(failed).map_err(about("volume", &volume.name))?;
            self.journal.volumes.insert(volume.name.clone(), Copied { volume: *id, at });
        }
        self.journal.save()?;
        for Transfer { volume, files, .. } in transfers {
            note(&format!("handing over volume {}", volume_name(&volume.name)));
            files.install(&volume.name).map_err(failed)?;
        }
        Ok(())
    }

    /// Returns once Docker has stopped `workload`, and would not start it after a reboot.
    async fn stop(&self, workload: &Workload<'_>) -> Result<(), Failure> {
        if workload.before.runs() {
            note(&format!("stopping {} in Docker", workload.title()));
        }
        self.set_in_docker(workload, false).await?;
        let Source::Service(service) = workload.source else { return Ok(()) };

        let node = &self.replay.docker.info.swarm.node;
        let label = format!(r#"{{"label":["com.docker.swarm.service.id={}"]}}"#, service.id);
        let containers = format!("/containers/json?filters={}", crate::client::encode(&label));
        let may_write = |task: &Task| {
            task.service == service.id
                && !task.has_ended()
                && (task.is_wanted() || task.node == *node)
        };
        let deadline = Instant::now() + PATIENCE;
        while self.docker.get::<Vec<Task>>("/tasks").await?.iter().any(may_write)
            || !self.docker.get::<Vec<Value>>(&containers).await?.is_empty()
        {
            if Instant::now() > deadline {
                return Err(failed("its tasks do not end in Docker"));
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Tells Docker to run `workload` as before, or to stop it.
    async fn set_in_docker(&self, workload: &Workload<'_>, runs: bool) -> Result<(), Failure> {
        let before = workload.before;
        match workload.source {
            Source::Container(Container { id, .. }) => {
                if let Before::Container { revival: Some(revival), .. } = before {
                    let policy = json!({ "RestartPolicy": revival.policy(runs) });
                    self.docker.post(&format!("/containers/{id}/update"), &policy).await?;
                }
                let verb = if runs && before.runs() { "start" } else { "stop" };
                self.docker.post(&format!("/containers/{id}/{verb}"), &Value::Null).await?;
            }
            Source::Service(Object { id, .. }) if before.runs() => {
                retry(async || {
                    let mut service: Object = self.docker.get(&format!("/services/{id}")).await?;
                    set_running(&mut service.spec, before, runs);
                    self.docker.post(&service.update_path("services"), &service.spec).await
                })
                .await?;
            }
            Source::Service(_stopped) => {}
        }
        Ok(())
    }

    /// Lets Docker run everything again.
    async fn restore(&mut self, plan: &Plan<'_>) -> Result<(), Failure> {
        for workload in in_start_order(plan) {
            self.set_in_docker(workload, true)
                .await
                .map_err(about(workload.kind(), workload.name))?;
            self.journal
                .workloads
                .entry(workload.name.to_owned())
                .and_modify(|it| it.step = Step::Prepared);
            self.journal.save()?;
        }
        note("Docker runs its containers and services again");
        self.discard_containers(plan).await
    }

    /// Starts everything, even after a failure, and waits until the services run.
    async fn start(&mut self, plan: &Plan<'_>, global: &Global) -> Result<(), Failure> {
        let (mut services, mut refusals) = (Vec::new(), Vec::new());
        for workload in in_start_order(plan) {
            let Workload { name, before, .. } = *workload;
            self.journal.advance(name, before, Step::Started);
            self.journal.save()?;
            if before.runs() {
                note(&format!("starting {}", workload.title()));
            }
            match retry(async || self.launch(workload).await).await {
                Ok(awaited) => {
                    services.extend(awaited);
                    self.journal.advance(name, before, Step::Done);
                    self.journal.save()?;
                }
                Err(failure) => refusals.push(format!("{}: {failure}", workload.title())),
            }
        }
        if !refusals.is_empty() {
            return Err(failed(refusals.join("\n")));
        }

        let (monitor, timeout) = (Duration::from_secs(1), Some(PATIENCE));
        let options = WaitOptions { detach: false, monitor, timeout, quiet: true };
        wait_for_all(self.client, global, &services, &options).await?;
        for workload in plan.workloads.iter().filter(|it| it.before.runs()) {
            if let Source::Container(_) = workload.source {
                let path = format!("/containers/{}/json", workload.name);
                let state = self.own.get::<Container>(&path).await?.state;
                if !state.running {
                    warning(&format!("{} has exited with {}", workload.title(), state.exit_code));
                }
            }
        }
        Ok(())
    }

    /// Starts a container, or creates a service. The call can be repeated.
    async fn launch(&self, workload: &Workload<'_>) -> Result<Option<Awaited>, Failure> {
        let Workload { name, before, .. } = *workload;
        let Source::Service(service) = workload.source else {
            if before.runs() {
                self.own.post(&format!("/containers/{name}/start"), &Value::Null).await?;
            }
            return Ok(None);
        };
        let id = match self.own.find::<Object>(&format!("/services/{name}")).await? {
            Some(created) if created.name() == name => created.id,
            Some(_) | None => {
                let spec = self.replay.service(service, before);
                text(&self.own.post("/services/create", &spec).await?["ID"]).to_owned()
            }
        };
        Ok(Some(Awaited { id, name: name.to_owned(), update: None, needs: Vec::new() }))
    }
}

/// Services start by themselves, so they come first. Containers follow in the order in which Docker started them.
fn in_start_order<'p, 'a>(plan: &'p Plan<'a>) -> Vec<&'p Workload<'a>> {
    let mut all = Vec::from_iter(&plan.workloads);
    all.order_by_key(|it| match it.source {
        Source::Service(_) => None,
        Source::Container(container) => {
            // A container that joins the network of another needs that one, even if it was restarted since.
            let joins = text(&container.host_config["NetworkMode"]).starts_with("container:");
            Some((joins, container.state.started_at.as_str()))
        }
    });
    all
}

async fn retry<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let deadline = Instant::now() + RETRY;
    loop {
        match attempt().await {
            Err(error) if Instant::now() < deadline => {
                tracing::debug!(%error, "a step of the adoption is repeated");
                sleep(POLL).await;
            }
            result => return result,
        }
    }
}
