//! Tests `swarm ca --rotate` while a service runs, while nodes are off, and against an attacker with the disk of a
//! removed manager.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::{Cluster, Output, Swarm, spec, wait_until};
use swarm_model::clock::Clock as _;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_native::types::{CaStatus, TokenAnswer, Written};
use swarm_net::ca::{Identity, NodeKey, Root};
use swarm_net::clock::SystemClock;
use swarm_net::quic::{Mesh, MeshConfig};
use swarm_net::rpc::Method;
use swarm_net::task::TaskGroup;
use swarm_net::transport::{LateHandler, Transport as _};
use swarm_node::members::ReplicaMembers;

use crate::support::{LONG, SOON, fails};

const PATIENCE: Duration = Duration::from_secs(5);

/// Whether the node `number` accepts a call from a manager that has the id `id` and a new certificate signed by
/// `ca`.
async fn is_let_in(cluster: &Cluster, number: usize, ca: &Root, id: NodeId) -> Result<bool> {
    let (key, tasks) = (NodeKey::generate()?, TaskGroup::new());
    let (request, now) = (key.request()?, SystemClock.now());
    let certificate = ca.issue(&request, id, Role::Manager, now, PATIENCE * 100)?;
    let mesh = Mesh::bind(MeshConfig {
        listen: ([127, 0, 0, 1], 0).into(),
        identity: Identity::new(key, certificate, ca.cert_der().to_vec())?,
        members: Arc::new(ReplicaMembers::default()),
        handler: Arc::new(LateHandler::new()),
        tasks: tasks.clone(),
        clock: Arc::new(SystemClock),
    })?;
    let node = &cluster.nodes()[number];
    let to = node.info().await?.node_id;
    mesh.set_address(to, node.addr);
    let reached = mesh.connect(to, Method::Incarnation, PATIENCE).await.is_ok();
    mesh.close().await;
    tasks.shutdown(PATIENCE).await;
    Ok(reached)
}

async fn tasks(cluster: &Cluster) -> Result<Vec<String>> {
    let tasks = cluster.wanted_tasks(0, "web").await?;
    Ok(tasks.into_iter().map(|entry| entry.task.id.to_string()).collect())
}

/// Runs `swarm join` on the machine `number`, with the address of the node `manager`.
async fn join(cluster: &Cluster, number: usize, token: &str, manager: usize) -> Result<Output> {
    let (own, manager) = (&cluster.nodes()[number], cluster.nodes()[manager].addr.to_string());
    let addr = own.addr.to_string();
    let line = ["join", "--token", token, "--listen-addr", &addr, &manager];
    Swarm::at(&own.dir, &line).run().await
}

/// Stops and removes a manager, checks that the command advises a new CA, and waits until all nodes know.
async fn remove_manager(cluster: &mut Cluster, number: usize, id: NodeId) -> Result<()> {
    cluster.node(number).stop().await?;
    let dir = &cluster.nodes()[0].dir;
    let removal = Swarm::at(dir, &["node", "rm", "--force", &id.to_string()]).run().await?;
    ensure!(removal.stderr.contains("run `swarm ca --rotate`"), "no advice: {removal:?}");
    removal.ok()?;
    caught_up(cluster, number).await
}

/// Waits until all nodes except `stopped` have the revision of node 0.
async fn caught_up(cluster: &Cluster, stopped: usize) -> Result<()> {
    let revision = cluster.nodes()[0].info().await?.revision;
    for other in (0..cluster.len()).filter(|it| *it != stopped) {
        wait_until("the node has caught up", SOON, async || {
            (cluster.nodes()[other].info().await.ok()?.revision >= revision).then_some(())
        })
        .await?;
    }
    Ok(())
}

#[test]
async fn the_ca_is_replaced_under_a_running_service_and_its_old_key_is_refused() -> Result<()> {
    let mut cluster = Cluster::start(4, 1).await?;
    let ids = cluster.ids().await;
    let (removed, absent) = (3, [2, 4]);
    let stolen = Root::load(&cluster.nodes()[removed].dir.join("ca.pem"))?;
    let mut client = cluster.client(0);
    for node in [removed, absent[0], absent[1]] {
        let target = format!("/v1/nodes/{}/update", ids[node]);
        client.post::<Value>(&target, &json!({"Availability": "pause"})).await?;
    }
    let web = spec::service("web", 6, &spec::STAYS)?;
    client.post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let (before, token) = (tasks(&cluster).await?, cluster.token(Role::Worker).await?);
    let dir = cluster.nodes()[0].dir.clone();
    remove_manager(&mut cluster, removed, ids[removed]).await?;
    let new = NodeId::from_raw(7);
    ensure!(
        is_let_in(&cluster, 0, &stolen, new).await?,
        "a certificate of the old CA was refused before the CA was replaced"
    );
    ensure!(
        !is_let_in(&cluster, 0, &stolen, ids[1]).await?,
        "a certificate with another key was accepted for node 1"
    );
    for node in absent {
        cluster.node(node).stop().await?;
    }

    let said = Swarm::at(&dir, &["ca", "--rotate", "--timeout", "60s"]).run().await?.ok()?;
    ensure!(said.contains("the CA was replaced; ") && said.contains("All join tokens"), "{said}");
    ensure!(said.contains("when they are back"), "the absent nodes are not mentioned: {said}");
    ensure!(tasks(&cluster).await? == before, "tasks were replaced");
    let late = cluster.len();
    cluster.add_place()?;
    let refused = join(&cluster, late, &token, 0).await?;
    fails(&refused, 1, "has replaced its certificate authority since this token was made")?;

    // The removed manager forces a new cluster, which keeps the old CA.
    cluster.node(removed).spawn(&["init", "--force-new-cluster", "--foreground"])?;
    cluster.node(removed).serving().await?;
    let token = cluster.token(Role::Worker).await?;
    let refused = join(&cluster, late, &token, removed).await?;
    fails(&refused, 1, "does not belong to the cluster of this token")?;
    for node in absent {
        cluster.node(node).restart()?;
        cluster.node(node).serving().await?;
    }
    wait_until("the absent nodes have new certificates", LONG, async || {
        let status: CaStatus = cluster.client(0).get("/v1/ca").await.ok()?;
        status.outdated.is_empty().then_some(())
    })
    .await?;
    for node in [0, 1, absent[0], absent[1]] {
        for id in [new, ids[removed], ids[1]] {
            let is_in = is_let_in(&cluster, node, &stolen, id).await?;
            ensure!(!is_in, "node {node} accepts {id} with a certificate of the old CA");
        }
    }
    wait_until("the manager that was off has the new key", SOON, async || {
        let shown: TokenAnswer = cluster.client(absent[0]).get("/v1/tokens/worker").await.ok()?;
        (shown.token == token).then_some(())
    })
    .await?;

    join(&cluster, late, &token, absent[0]).await?.ok()?;
    let _removed = cluster.take(removed);
    cluster.settled().await?;
    for node in cluster.nodes() {
        let info = node.info().await?;
        ensure!(info.epoch == 1 && info.rival.is_none(), "{info:?}");
    }
    ensure!(tasks(&cluster).await? == before, "tasks were replaced");
    Ok(())
}

#[test]
async fn a_node_that_learns_of_the_new_ca_no_longer_reports_a_rival_with_the_old_one() -> Result<()>
{
    let mut cluster = Cluster::start(2, 1).await?;
    let (manager, demoted, worker) = (0, 1, 2);
    let (id, dir) = (cluster.ids().await[demoted], cluster.nodes()[manager].dir.clone());
    cluster.node(demoted).stop().await?;
    Swarm::at(&dir, &["node", "demote", &id.to_string()]).run().await?.ok()?;
    caught_up(&cluster, demoted).await?;
    let revision = cluster.nodes()[manager].info().await?.revision;
    cluster.node(worker).stop().await?;
    Swarm::at(&dir, &["ca", "--rotate", "--timeout", "60s"]).run().await?.ok()?;
    cluster.node(manager).stop().await?;

    cluster.node(worker).restart()?;
    cluster.node(worker).serving().await?;
    cluster.node(demoted).spawn(&["init", "--force-new-cluster", "--foreground"])?;
    wait_until("the worker reports the rival", LONG, async || {
        cluster.nodes()[worker].info().await.ok()?.rival
    })
    .await?;

    cluster.node(manager).restart()?;
    wait_until("the worker reports no rival", LONG, async || {
        let info = cluster.nodes()[worker].info().await.ok()?;
        (info.rival.is_none() && info.epoch == 1 && info.revision > revision).then_some(())
    })
    .await
}
