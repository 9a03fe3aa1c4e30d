//! Helpers for several tests.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::de::DeserializeOwned;
use swarm_chaos::invariants::{
    Observer, acknowledged_writes_are_kept, at_most_one_task_a_slot, no_orphans,
};
use swarm_chaos::real::{Client, ClientError, Cluster, Output, encode, wait_until};
use swarm_chaos::workload::Workload;
use swarm_model::service::ServiceSpec;
use swarm_model::task_state::ObservedState;
use swarm_native::types::{ServiceEntry, TaskEntry, Written};

/// Time for operations that should be immediate, with a margin for a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(30);
/// Time for operations with hundreds of processes on two CPUs.
pub(crate) const LONG: Duration = Duration::from_secs(90);

/// A load of reads and writes on a cluster, and an observer that checks the cluster's invariants meanwhile.
pub(crate) struct Run {
    load: Workload,
    observer: Observer,
}

impl Run {
    /// Starts the load and the observer.
    pub(crate) fn start(cluster: &Cluster) -> Self {
        Self { load: Workload::start(cluster, 4), observer: Observer::start(cluster) }
    }

    /// Waits for `writes` more acknowledged writes.
    pub(crate) async fn goes_on(&self, writes: u64) -> Result<()> {
        let goal = self.load.acknowledged() + writes;
        wait_until("writes are accepted", SOON, async || {
            (self.load.acknowledged() >= goal).then_some(())
        })
        .await
    }

    /// Stops the load and the observer, and checks everything that must hold at the end.
    pub(crate) async fn verify(self, cluster: &Cluster, services: &[&str]) -> Result<()> {
        let done = self.load.stop().await?;
        self.observer.stop().await?;
        done.at_least(20)?;
        ensure!(done.reads > 0, "nothing was read: {done:?}");
        cluster.settled().await?;
        acknowledged_writes_are_kept(cluster, &done.registers).await?;
        for service in services {
            cluster.converged(0, service, LONG).await?;
            no_orphans(cluster, 0, service, SOON).await?;
            at_most_one_task_a_slot(cluster, service)?;
        }
        Ok(())
    }
}

/// Creates a service.
pub(crate) async fn create(cluster: &Cluster, spec: &ServiceSpec) -> Result<()> {
    cluster.client(0).post::<Written>("/v1/services/create", spec).await?;
    Ok(())
}

/// Waits until a task of the service `web` meets a condition.
pub(crate) async fn sees(
    cluster: &Cluster,
    what: &str,
    like: impl Fn(&TaskEntry) -> bool,
) -> Result<TaskEntry> {
    let mut client = cluster.client(0);
    let target = format!("/v1/tasks?filters={}", encode(r#"{"service":["web"]}"#));
    let mut last = String::new();
    wait_until(what, SOON, async || {
        let tasks: Vec<TaskEntry> = client.get(&target).await.ok()?;
        last = format!("{:?}", tasks.iter().map(|it| &it.task.status).collect::<Vec<_>>());
        tasks.into_iter().find(&like)
    })
    .await
    .map_err(|error| error.context(last))
}

/// Whether the task is wanted and runs.
pub(crate) fn runs(entry: &TaskEntry) -> bool {
    entry.task.is_active() && entry.task.status.state == ObservedState::Running
}

/// Updates the service `web` to `bad`, and waits until the service is rolled back to `spec`. The reason for the
/// rollback must contain `word`.
pub(crate) async fn turns_back(
    cluster: &Cluster,
    spec: &ServiceSpec,
    bad: &ServiceSpec,
    word: &str,
) -> Result<()> {
    let mut client = cluster.client(0);
    client.post::<Written>("/v1/services/web/update", bad).await?;
    let mut last = String::new();
    wait_until("the service was rolled back", SOON, async || {
        let entry: ServiceEntry = client.get("/v1/services/web").await.ok()?;
        let status = entry.update_status?;
        last = format!("{status:?}");
        let over = status.state == "rollback_completed" && status.message.contains(word);
        (over && entry.service.spec.task_template == spec.task_template).then_some(())
    })
    .await
    .map_err(|error| error.context(last))
}

/// Requires a refusal with this code and `word` in its message. Returns the message.
pub(crate) fn refused<T: std::fmt::Debug>(
    result: Result<T, ClientError>,
    code: &str,
    word: &str,
) -> Result<String> {
    match result {
        Err(ClientError::Refused(_status, body)) => {
            ensure!(body.code == code, "code {}, not {code}: {}", body.code, body.message);
            ensure!(body.message.contains(word), "\"{}\" does not say \"{word}\"", body.message);
            Ok(body.message)
        }
        other => anyhow::bail!("not refused with {code}: {other:?}"),
    }
}

/// Requires a command to fail with this exit code and `word` on stderr.
pub(crate) fn fails(output: &Output, code: i32, word: &str) -> Result<()> {
    ensure!(output.code == code, "exit code {}, not {code}: {}", output.code, output.stderr);
    ensure!(output.stderr.contains(word), "\"{}\" does not say \"{word}\"", output.stderr);
    Ok(())
}

/// Requires a node to answer normally.
pub(crate) async fn alive<T: DeserializeOwned>(client: &mut Client, target: &str) -> Result<T> {
    Ok(client.get(target).await?)
}

/// Copies all directories and regular files below `from`. Sockets and symbolic links are skipped.
pub(crate) fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &target)?;
        } else if entry.file_type()?.is_file() {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// The end of a script that runs until its task is stopped. As a container's first process, `sleep` would ignore
/// SIGTERM, and each stop would take the whole grace period.
pub(crate) const IDLE: &str = "trap 'exit 0' TERM; sleep 86400 & wait";
