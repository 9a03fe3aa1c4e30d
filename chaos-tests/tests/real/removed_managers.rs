//! Managers that were removed or demoted while they were offline. Such a manager leaves when it comes back. If it
//! starts a cluster of its own instead, the original cluster is not affected.

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, spec, wait_until};
use swarm_model::node::Role;
use swarm_native::types::{Info, Written};

use crate::support::{LONG, SOON};

/// Stops the manager `number`, and runs `swarm node <words> <manager's id>` on node 0. Then starts the manager
/// with `init --force-new-cluster`.
async fn found_its_own(cluster: &mut Cluster, number: usize, words: &[&str]) -> Result<()> {
    let id = cluster.nodes()[number].info().await?.node_id.to_string();
    cluster.node(number).stop().await?;
    let dir = cluster.nodes()[0].dir.clone();
    Swarm::at(&dir, &[&["node"], words, &[&id]].concat()).run().await?.ok()?;
    cluster.node(number).spawn(&["init", "--force-new-cluster", "--foreground"])?;
    cluster.node(number).serving().await
}

/// Waits until node `number` is in `epoch` and reports a rival cluster with a message that contains `words`. `init
/// --force-new-cluster` begins a new epoch, so the original cluster has epoch 1 and the new cluster has epoch 2.
async fn tells(cluster: &Cluster, number: usize, epoch: u64, words: &str) -> Result<()> {
    let mut last = String::new();
    wait_until("the node reports the other cluster", LONG, async || {
        let info: Info = cluster.nodes()[number].info().await.ok()?;
        last = format!("{} {:?} {:?}", info.epoch, info.quarantine, info.rival);
        (info.epoch == epoch && info.rival?.contains(words)).then_some(())
    })
    .await
    .map_err(|error| error.context(last))
}

#[test]
async fn removed_manager_does_not_take_over_managers_that_missed_its_removal() -> Result<()> {
    let mut cluster = Cluster::start(5, 0).await?;
    let web = spec::service("web", 2, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.node(1).stop().await?;
    found_its_own(&mut cluster, 2, &["rm", "--force"]).await?;
    // This node missed the removal, so its replica still lists the removed manager.
    cluster.node(1).restart()?;
    tells(&cluster, 1, 1, "removed or demoted here").await?;
    tells(&cluster, 2, 2, "this node was removed").await?;
    // A manager that joins later does not adopt the removed manager's cluster either.
    cluster.join(Role::Manager).await?;
    let _removed = cluster.take(2);
    cluster.settled().await?;
    cluster.client(1).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    for (number, node) in cluster.nodes().iter().enumerate() {
        let info = node.info().await?;
        ensure!(info.epoch == 1 && info.nodes == 5, "{info:?}");
        cluster.converged(number, "web", LONG).await?;
    }
    Ok(())
}

#[test]
async fn a_manager_that_was_demoted_while_off_takes_over_no_node() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    found_its_own(&mut cluster, 2, &["demote"]).await?;
    tells(&cluster, 0, 1, "removed or demoted here").await?;
    cluster.client(0).post::<Written>("/v1/configs/create", &spec::config("c", b"1")?).await?;
    let info = cluster.nodes()[1].info().await?;
    ensure!(info.epoch == 1 && info.quarantine.is_none(), "{info:?}");
    Ok(())
}

/// The stored vote of the removed node still names that node as the leader, but all other nodes refuse its calls.
#[test]
async fn leader_that_was_removed_while_it_was_down_leaves_when_it_returns() -> Result<()> {
    let mut cluster = Cluster::start(3, 0).await?;
    let leader = cluster.leader().await?;
    let id = cluster.nodes()[leader].info().await?.node_id.to_string();
    cluster.node(leader).kill()?;
    let dir = cluster.nodes()[(leader + 1) % 3].dir.clone();
    Swarm::at(&dir, &["node", "rm", "--force", &id]).run().await?.ok()?;
    cluster.node(leader).restart()?;
    let settings = cluster.nodes()[leader].dir.join("node.json");
    wait_until("the removed node empties its directory", SOON, async || {
        (!settings.exists()).then_some(())
    })
    .await
}
