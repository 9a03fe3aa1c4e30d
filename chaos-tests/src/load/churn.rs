//! A client that continuously creates, scales, updates and removes services. The client leaves a few services in
//! place, so that the final check can verify that acknowledged services still exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_native::types::{ServiceEntry, Written};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::real::{Client, ClientError, Cluster, spec};

/// Pause between two changes.
const PACE: Duration = Duration::from_millis(700);
const PATIENCE: Duration = Duration::from_secs(12);
/// The client keeps one out of this many services, up to `KEPT_MAX`.
const KEEPS_EVERY: usize = 4;
const KEPT_MAX: usize = 3;
/// The environment variable that each update changes.
const UPDATED: &str = "CHURN";

/// A running client.
#[derive(Debug)]
pub struct Churn {
    worker: JoinSet<Churned>,
    stop: CancellationToken,
}

/// The results of the client.
#[derive(Debug, Default)]
pub struct Churned {
    /// Services whose creation and removal were acknowledged. They must never come back.
    pub removed: BTreeSet<String>,
    /// Services that may or may not exist.
    pub open: BTreeSet<String>,
    /// The services in `open` whose creation was not acknowledged. The unanswered request may still create them
    /// later.
    pub unborn: BTreeSet<String>,
    /// Services that were created and kept, with their possible specs: the last acknowledged spec, and the specs
    /// of unanswered requests.
    pub kept: BTreeMap<String, Vec<ServiceSpec>>,
    /// Number of acknowledged changes.
    pub changes: u64,
}

impl Churn {
    /// Starts the client. Its services are named `PREFIX-N`.
    pub fn start(cluster: &Cluster, prefix: &str) -> Self {
        let clients = (0..cluster.len()).map(|it| cluster.client(it).with_patience(PATIENCE));
        let stop = CancellationToken::new();
        let mut worker = JoinSet::new();
        worker.spawn(run(clients.collect(), prefix.to_owned(), stop.clone()));
        Self { worker, stop }
    }

    /// Stops the client after the change in progress.
    ///
    /// # Errors
    /// When the client panicked.
    pub async fn stop(mut self) -> Result<Churned> {
        self.stop.cancel();
        self.worker
            .join_next()
            .await
            .context("the churn client is not running")?
            .context("the churn panicked")
    }
}

async fn run(mut clients: Vec<Client>, prefix: String, stop: CancellationToken) -> Churned {
    let mut done = Churned::default();
    for number in 0_usize.. {
        if stop.is_cancelled() {
            break;
        }
        let count = clients.len();
        let name = format!("{prefix}-{number}");
        let keep = number.is_multiple_of(KEEPS_EVERY) && done.kept.len() < KEPT_MAX;
        life(&mut clients[number % count], name, keep, &mut done, &stop).await;
    }
    done
}

/// Creates, scales and updates a service, and removes it unless it is kept.
async fn life(
    client: &mut Client,
    name: String,
    keep: bool,
    done: &mut Churned,
    stop: &CancellationToken,
) {
    let Ok(mut spec) = spec::service(&name, 2, &spec::STAYS) else { return };
    let created = client.post::<Written>("/v1/services/create", &spec).await;
    pause(stop).await;
    if created.is_err() {
        done.unborn.insert(name.clone());
        done.open.insert(name);
        return;
    }
    done.changes += 1;
    let mut may_be = vec![spec.clone()];
    spec.mode = ServiceMode::Replicated { replicas: 3 };
    for step in ["scaled", "updated"] {
        if step == "updated" {
            let process = spec.task_template.runtime.program_mut();
            process.env.insert(UPDATED.to_owned(), step.to_owned());
        }
        let target = format!("/v1/services/{name}/update");
        done.note(client.post::<Written>(&target, &spec).await, &spec, &mut may_be);
        pause(stop).await;
    }
    if keep {
        done.kept.insert(name, may_be);
    } else if client.delete(&format!("/v1/services/{name}")).await.is_ok() {
        done.changes += 1;
        done.removed.insert(name);
    } else {
        done.open.insert(name);
    }
}

async fn pause(stop: &CancellationToken) {
    tokio::select! {
        () = sleep(PACE) => {}
        () = stop.cancelled() => {}
    }
}

impl Churned {
    /// Updates the possible specs of a service after a request to change it to `spec`. An unanswered change stays
    /// possible, since it may still be applied after later changes.
    fn note(
        &mut self,
        ended: Result<Written, ClientError>,
        spec: &ServiceSpec,
        may_be: &mut Vec<ServiceSpec>,
    ) {
        if ended.is_ok() {
            self.changes += 1;
            // The first entry is the last acknowledged spec.
            may_be[0] = spec.clone();
        } else {
            may_be.push(spec.clone());
        }
    }

    /// Removes the services whose existence is unknown.
    ///
    /// # Errors
    /// When a service cannot be removed and may still exist.
    pub async fn settle(&mut self, client: &mut Client) -> Result<()> {
        for name in std::mem::take(&mut self.open) {
            remove(client, &name).await?;
            if !self.unborn.contains(&name) {
                self.removed.insert(name);
            }
        }
        Ok(())
    }

    /// Removes the kept services.
    ///
    /// # Errors
    /// When a service cannot be removed and may still exist.
    pub async fn clear(&mut self, client: &mut Client) -> Result<()> {
        while let Some((name, _may_be)) = self.kept.pop_first() {
            remove(client, &name).await?;
            self.removed.insert(name);
        }
        Ok(())
    }

    /// Compares the services on a node with the changes that were acknowledged.
    ///
    /// # Errors
    /// When a removed service still exists, or a kept service is missing or has the wrong spec. The message names
    /// the service.
    pub fn check(&self, there: &BTreeMap<String, Arc<ServiceSpec>>) -> Result<(), String> {
        if let Some(back) = self.removed.iter().find(|name| there.contains_key(*name)) {
            return Err(format!("{back} exists, although its removal was acknowledged"));
        }
        for (name, may_be) in &self.kept {
            match there.get(name) {
                None => return Err(format!("{name} is gone, although it was not removed")),
                Some(spec) if !may_be.contains(spec) => {
                    return Err(format!(
                        "{name} is {spec:?}, but {:?} was acknowledged",
                        may_be[0]
                    ));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }
}

/// The name of the environment variable that each update changes, and the variable's value in this spec.
pub fn updated(spec: &ServiceSpec) -> (&'static str, Option<&String>) {
    let process = spec.task_template.runtime.program();
    (UPDATED, process.env.get(UPDATED))
}

async fn remove(client: &mut Client, name: &str) -> Result<()> {
    let target = format!("/v1/services/{name}");
    match client.delete(&target).await {
        Ok(()) => Ok(()),
        Err(error) if error.code() == "not_found" => Ok(()),
        Err(error) => {
            let there = client.get::<ServiceEntry>(&target).await;
            if there.is_err_and(|error| error.code() == "not_found") {
                return Ok(());
            }
            Err(error).with_context(|| format!("remove {name}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaled(replicas: u32) -> ServiceSpec {
        let mut spec = spec::service("kept", 2, &spec::STAYS).expect("a name");
        spec.mode = ServiceMode::Replicated { replicas };
        spec
    }

    #[test]
    fn acknowledged_services_must_exist_and_removed_ones_must_not() {
        let there = |replicas| BTreeMap::from([("kept".to_owned(), Arc::new(scaled(replicas)))]);
        let mut done = Churned::default();
        done.kept.insert("kept".to_owned(), vec![scaled(3), scaled(4)]);
        assert!(done.check(&there(3)).is_ok(), "acknowledged");
        assert!(done.check(&there(4)).is_ok(), "requested but not answered");
        assert!(done.check(&there(2)).is_err(), "an acknowledged change is lost");
        assert!(done.check(&BTreeMap::new()).is_err(), "an acknowledged service is lost");
        done.kept.clear();
        assert!(done.check(&there(3)).is_ok(), "the service is in neither list");
        done.removed.insert("kept".to_owned());
        assert!(done.check(&there(3)).is_err(), "an acknowledged removal is lost");
    }
}
