//! Creates the CA of the API's port when it is first needed, and replaces it with the cluster's CA.
//!
//! Its key is in the replicated state, encrypted like a secret. Every manager and every backup therefore has it,
//! and no worker.

use std::time::Duration;

use swarm_model::authority::PortAuthority;
use swarm_model::cluster::Cluster;
use swarm_model::command::Op;
use swarm_net::port::Authority;
use swarm_state::readers::all_read;

use crate::core::Core;
use crate::membership::sealing;

/// Pause after an attempt.
const RETRY: Duration = Duration::from_secs(1);
/// Number of former CAs whose clients still trust the port.
const BRIDGES_MAX: usize = 4;
/// After this many attempts, a former key that cannot be decrypted counts as lost.
const ATTEMPTS: u32 = 60;

fn is_due(cluster: &Cluster) -> bool {
    let number = cluster.port_authority.as_ref().map(|it| it.number);
    (cluster.spec.api_listen || number.is_some()) && number != Some(cluster.authority.number)
}

/// Creates the CA for the first token, if this node leads. The state machine keeps the first of several.
pub(crate) async fn create_first(core: &Core) -> Result<(), String> {
    let cluster = core.consensus.view().cluster.clone();
    match cluster.filter(|it| it.port_authority.is_none() && core.leader() == Some(core.id)) {
        Some(cluster) => replace(core, &cluster, false).await.map_err(|error| error.to_string()),
        None => Ok(()),
    }
}

/// Runs on the leader.
pub(crate) async fn run(core: &Core) {
    let (mut views, mut failures) = (core.consensus.cluster_views(), 0);
    loop {
        let due = views.wait_for(|view| view.cluster.as_deref().is_some_and(is_due)).await;
        // A closed channel means that the daemon is shutting down.
        let Ok(Some(cluster)) = due.map(|view| view.cluster.clone()) else { break };
        match Box::pin(replace(core, &cluster, failures < ATTEMPTS)).await {
            Ok(()) => failures = 0,
            Err(error) => {
                failures += 1;
                tracing::info!(%error, "the API port has no new CA yet");
            }
        }
        tokio::time::sleep(RETRY).await;
    }
    std::future::pending().await
}

async fn replace(
    core: &Core,
    cluster: &Cluster,
    needs_bridge: bool,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (mut former, mut certificates, mut bridges) = (None, Vec::new(), Vec::new());
    if let Some(stored) = &cluster.port_authority {
        match sealing::open(core, PortAuthority::SECRET, &stored.sealed_key).await {
            Ok(key) => {
                former = Some(Authority::open(&stored.certificate, key.as_slice())?);
                certificates.extend([&stored.certificate].into_iter().chain(&stored.former));
                bridges.clone_from(&stored.bridges);
            }
            Err(error) if needs_bridge => return Err(error.into()),
            Err(error) => {
                tracing::warn!(error, "the API port's former CA is lost: invite its users again")
            }
        }
    }
    let number = cluster.authority.number;
    let (new, bridge) = Authority::create(cluster.id, number, former.as_ref())?;
    let mut stored = PortAuthority {
        number,
        certificate: new.certificate().to_vec(),
        sealed_key: sealing::seal(core, PortAuthority::SECRET, new.key().to_vec().into()).await?,
        former: certificates.into_iter().take(BRIDGES_MAX).cloned().collect(),
        bridges: bridge.into_iter().chain(bridges).take(BRIDGES_MAX).collect(),
        since: former.is_some().then(|| core.clock.now()),
    };
    if !all_read(&core.consensus.view(), core.id, &stored) {
        stored.since = None;
    }
    let op = Op::SetPortAuthority(Box::new(stored));
    core.consensus.propose(&core.own_command(op)).await?.outcome?;
    Ok(())
}
