//! Polls every node during faults and checks the invariants.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use http::Method;
use swarm_model::meta::Revision;
use swarm_native::types::{Info, TaskEntry};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{OneLeaderATerm, StatesGoForward};
use crate::real::{Client, Cluster};

/// Pause between two polls of all nodes.
const PACE: Duration = Duration::from_millis(100);
/// Time limit for a node's response. After a timeout, the next poll tries again.
const PATIENCE: Duration = Duration::from_millis(500);

/// The state of one node at one moment.
#[derive(Debug, Clone)]
pub struct Look {
    /// The node's id, term and leader.
    pub info: Info,
    /// The revision at which the node read `tasks`.
    pub revision: Revision,
    /// All tasks according to the node.
    pub tasks: Vec<TaskEntry>,
}

/// A running observer.
#[derive(Debug)]
pub struct Observer {
    watching: JoinSet<Result<usize>>,
    stop: CancellationToken,
}

impl Observer {
    /// Starts to poll all nodes of the cluster.
    pub fn start(cluster: &Cluster) -> Self {
        let clients =
            cluster.nodes().iter().map(|node| node.client().with_patience(PATIENCE)).collect();
        let stop = CancellationToken::new();
        let mut watching = JoinSet::new();
        watching.spawn(watch(clients, stop.clone()));
        Self { watching, stop }
    }

    /// Stops polling and returns the number of polls that got a response.
    ///
    /// # Errors
    /// The first violation. Also fails if no node ever answered.
    pub async fn stop(mut self) -> Result<usize> {
        self.stop.cancel();
        let looks =
            self.watching.join_next().await.context("no observer")?.context("it panicked")??;
        if looks == 0 {
            bail!("no node ever answered the observer");
        }
        Ok(looks)
    }
}

async fn watch(mut clients: Vec<Client>, stop: CancellationToken) -> Result<usize> {
    let (mut leaders, mut looks) = (OneLeaderATerm::default(), 0);
    let mut forward = StatesGoForward::among(clients.len());
    while !stop.is_cancelled() {
        for (number, client) in clients.iter_mut().enumerate() {
            let Ok(look) = look(client).await else { continue };
            looks += 1;
            let seen = leaders.see(&look).and_then(|()| forward.see(&look));
            seen.map_err(|wrong| anyhow::anyhow!("node {number}: {wrong}"))?;
        }
        sleep(PACE).await;
    }
    Ok(looks)
}

async fn look(client: &mut Client) -> Result<Look> {
    let info = client.get("/v1/info").await?;
    let reply = client.send(Method::GET, "/v1/tasks?stale=true", Vec::new()).await?;
    let revision = reply.headers.get("swarm-revision").context("no revision")?;
    let revision = Revision(revision.to_str()?.parse()?);
    Ok(Look { info, revision, tasks: reply.json()? })
}
