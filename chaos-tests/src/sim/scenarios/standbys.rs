//! Standbys: managers that do not vote. A standby replaces a voter that has failed. A standby in the same zone is
//! preferred, so that the voters stay spread over the zones. A standby also becomes a voter if its zone has no
//! voter while another zone has several.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_gate::backend::Replica as _;
use swarm_model::cluster::ClusterSpec;
use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::{Availability, NodeSpec, Role};
use swarm_raft::membership::REPLACE_AFTER;
use tokio::time::sleep;

use super::{agree, goes_on, leader_of, until_settled};
use crate::sim::cluster::Kill;
use crate::sim::converge::wait_until;
use crate::sim::faults::leader;
use crate::sim::run::Run;

const ZONES: [&str; 3] = ["a", "b", "c"];

/// The zone of each machine.
type Zones = BTreeMap<u32, &'static str>;

/// Three of six managers vote, one in each zone. In total, more voters fail than a group of three could tolerate
/// at once, but each failed voter is replaced before the next voter fails.
pub(super) fn take_votes(run: &mut Run) -> BoxFuture<'_, anyhow::Result<()>> {
    async move {
        let view = run.cluster.node(1)?.view();
        let spec = view.cluster.as_ref().context("the cluster was not founded")?.spec.clone();
        agree(
            run,
            Op::UpdateCluster { version: None, spec: ClusterSpec { max_voters: 3, ..spec } },
        )
        .await?;
        let mut zones = Zones::new();
        for (number, zone) in (1..).zip(ZONES) {
            settle_in(run, number, zone, &mut zones).await?;
        }
        let mut standbys = ZONES;
        run.chance.shuffle(&mut standbys);
        for zone in standbys {
            let number = run.cluster.join(Role::Manager).await?;
            settle_in(run, number, zone, &mut zones).await?;
        }
        until_settled(run, 30).await?;
        ensure!(
            voters(run)? == ids(run, &[1, 2, 3])?,
            "the voters are not the first three managers"
        );
        run.start_clients(2);
        let dead = [one_is_replaced(run, &zones).await?, one_is_replaced(run, &zones).await?];
        let voting = voters(run)?;
        for number in dead {
            run.cluster.boot(number).await?;
        }
        until_settled(run, 30).await?;
        goes_on(run, 5, 10, "after all managers returned").await?;
        ensure!(voters(run)? == voting, "a manager that returned replaced a voter");
        one_moves(run, &mut zones).await?;
        run.settle().await
    }
    .boxed()
}

/// Moves a voter to the zone of another voter, which leaves the original zone without a voter. The standby manager
/// in the original zone then becomes a voter.
async fn one_moves(run: &mut Run, zones: &mut Zones) -> anyhow::Result<()> {
    let before = voters(run)?;
    let mut voting = Vec::new();
    for number in zones.keys().copied() {
        if before.contains(&run.cluster.id(number)?) {
            voting.push(number);
        }
    }
    run.chance.shuffle(&mut voting);
    let [mover, other, ..] = voting[..] else { bail!("there are too few voters: {voting:?}") };
    let (left, entered) = (zones[&mover], zones[&other]);
    settle_in(run, mover, entered, zones).await?;
    let what = format!("a voter in zone {left}, and one fewer in {entered}");
    wait_until(&run.cluster, &what, REPLACE_AFTER * 2, || {
        let number = leader(&run.cluster).ok_or("there is no leader")?;
        let node = run.cluster.node(number).map_err(|error| error.to_string())?;
        let (voters, view) = (node.core().consensus.status_now().voters, node.view());
        let zone = |id: &NodeId| view.nodes.get(id)?.spec.labels.get("zone").cloned();
        let zones: BTreeSet<_> = voters.iter().filter_map(zone).collect();
        if zones.len() == 3 {
            Ok(())
        } else {
            Err(format!("the voters are {voters:?}, in the zones {zones:?}"))
        }
    })
    .await?;
    goes_on(run, 3, 5, "with a voter in each zone").await
}

/// Sets the zone label of a machine's node, and records the zone in `zones`.
async fn settle_in(
    run: &mut Run,
    number: u32,
    zone: &'static str,
    zones: &mut Zones,
) -> anyhow::Result<()> {
    let labels = BTreeMap::from([("zone".to_owned(), zone.to_owned())]);
    let spec = NodeSpec {
        role: Role::Manager,
        availability: Availability::Active,
        labels,
        taints: Default::default(),
        link: Default::default(),
    };
    let id = run.cluster.id(number)?;
    agree(run, Op::UpdateNode { id, version: None, spec, drain_deadline: None }).await?;
    zones.insert(number, zone);
    Ok(())
}

fn ids(run: &Run, numbers: &[u32]) -> anyhow::Result<BTreeSet<NodeId>> {
    numbers.iter().map(|number| run.cluster.id(*number)).collect()
}

fn voters(run: &Run) -> anyhow::Result<BTreeSet<NodeId>> {
    let leading = run.cluster.node(leader_of(run)?)?;
    Ok(leading.core().consensus.status_now().voters)
}

/// Kills a voter that has a standby manager in the same zone, and waits until the standby has replaced the voter.
/// Returns the number of the killed machine.
async fn one_is_replaced(run: &mut Run, zones: &Zones) -> anyhow::Result<u32> {
    let before = voters(run)?;
    let (mut voting, mut standing_by) = (Vec::new(), Vec::new());
    for number in zones.keys().copied().filter(|number| run.cluster.is_up(*number)) {
        let votes = before.contains(&run.cluster.id(number)?);
        if votes { voting.push(number) } else { standing_by.push(number) }
    }
    let beside = |voter: &u32| standing_by.iter().copied().find(|it| zones[it] == zones[voter]);
    let pairs: Vec<_> = voting.iter().filter_map(|it| Some((*it, beside(it)?))).collect();
    let (dead, next) = *run.chance.pick(&pairs).context("no voter's zone has a standby manager")?;
    let how = if run.chance.percent(50) { Kill::Power } else { Kill::Process };
    run.cluster.kill(dead, how).await?;
    sleep(REPLACE_AFTER).await;
    ensure!(voters(run)? == before, "n{dead} lost its vote before the time limit");
    voting.retain(|number| *number != dead);
    voting.push(next);
    let wanted = ids(run, &voting)?;
    let what = format!("n{next} replaces the voter n{dead} of its zone");
    wait_until(&run.cluster, &what, Duration::from_secs(15), || {
        let number = leader(&run.cluster).ok_or("there is no leader")?;
        let node = run.cluster.node(number).map_err(|error| error.to_string())?;
        let voters = node.core().consensus.status_now().voters;
        if voters == wanted {
            Ok(())
        } else {
            Err(format!("the voters are {voters:?}, not {wanted:?}"))
        }
    })
    .await?;
    goes_on(run, 3, 5, &format!("without n{dead}")).await?;
    Ok(dead)
}
