//! A worker of a real cluster that runs inside this process. Its tasks have no processes, so it can run thousands.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use swarm_model::clock::Clock;
use swarm_model::node::Role;
use swarm_net::ca::Identity;
use swarm_net::clock::{RandomIds, SystemClock};
use swarm_net::gossip::GossipConfig;
use swarm_net::quic::{Mesh, MeshConfig};
use swarm_net::task::TaskGroup;
use swarm_net::transport::LateHandler;
use swarm_node::assembly::{Parts, assemble};
use swarm_node::config::{self, NodeConfig};
use swarm_node::keys::KeyRing;
use swarm_node::members::ReplicaMembers;
use swarm_node::node::Node;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::logs::LogStore;
use swarm_runtime::{MockRuntime, Registry, TaskRuntime};
use swarm_state::store::Store;

use super::cluster::Cluster;

/// Adds a worker to `cluster`, and replaces its daemon. The worker runs until `tasks` is shut down.
pub(crate) async fn join(cluster: &mut Cluster, tasks: &TaskGroup) -> Result<(Node, MockRuntime)> {
    let number = cluster.join(Role::Worker).await?;
    cluster.node(number).stop().await?;
    let dir = cluster.node(number).dir.clone();
    let (config, identity) = (NodeConfig::load(&dir)?, Identity::load(&dir)?);
    let (members, handler) = (Arc::new(ReplicaMembers::default()), LateHandler::new());
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let mesh = Mesh::bind(MeshConfig {
        listen: config.listen,
        identity: identity.clone(),
        members: members.clone(),
        handler: Arc::new(handler.clone()),
        tasks: tasks.clone(),
        clock: clock.clone(),
    })?;
    let mock = MockRuntime::new(clock.clone(), Duration::ZERO);
    let runtime: Arc<dyn TaskRuntime> = Arc::new(mock.clone());
    let parts = Parts {
        description: swarm_agent::resources::describe(&config.offers),
        keys: KeyRing::open(&dir)?,
        peers: config::load_peers(&dir)?,
        store: Store::open(&dir)?,
        logs: LogStore::open(dir.join("logs"))?,
        config,
        identity,
        data_dir: dir,
        clock,
        ids: Box::new(RandomIds),
        transport: Arc::new(mesh),
        members,
        handler,
        runtimes: Registry::new([runtime]),
        images: None,
        simulated_images: None,
        upgrader: None,
        max_learners: swarm_raft::DEFAULT_MAX_LEARNERS,
        gossip: GossipConfig::default(),
        tasks: tasks.clone(),
        work: Blocking::Threads,
        seed: u64::try_from(number)?,
        read_only: None,
    };
    Ok((Box::pin(assemble(parts)).await?, mock))
}
