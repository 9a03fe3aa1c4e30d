//! Managers that are far apart, as behind satellite links.

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use swarm_native::types::{ClusterStatus, NodeEntry, Written};
use swarm_testing::needs::NFT;
use tokio::time::sleep;

use super::requirements::OWN_NETWORK;
use super::stage::PATIENCE;
use super::verdict::invalid;
use super::{Ask, Run, Scenario, Sheet, percentile};
use crate::real::{Client, Cluster, Delay, Stopwatch, spec, wait_until};
use crate::sim::chance::Chance;

const ONE_WAY: Duration = Duration::from_millis(300);
/// The percentage of lost packets, in each direction.
const LOSS: u32 = 2;
/// Pause between two writes of a client.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum time from the leader's death to the next write: three leases of the timing `satellite`.
const FAILOVER: Duration = Duration::from_secs(30);

pub(super) const ALL: [Scenario; 1] = [Scenario {
    number: 9,
    name: "delay",
    injects: "3 managers join and run with a round trip of 600 ms and 2 % loss, 20 min; then the leader is killed",
    figure: "no election, no failed write or read, no node down; a write ≤ 30 s after the kill",
    needs: &[NFT, OWN_NETWORK],
    run: Run::Real(|ask| Box::pin(delay(ask))),
}];

/// What the client of one node has seen.
#[derive(Debug, Default)]
struct Seen {
    writes: Vec<Duration>,
    failures: Vec<String>,
}

async fn delay(ask: Ask) -> Result<Sheet> {
    let (mut sheet, tasks) = (Sheet::default(), swarm_net::task::TaskGroup::new());
    let delay = Delay::start(ONE_WAY, LOSS, Chance::new(ask.seed, "delay"), &tasks)?;
    let joining = Stopwatch::start();
    let mut cluster = Cluster::start(3, 0).await?;
    sheet.fact("three managers joined", format!("{} ms", joining.elapsed().as_millis()));
    let steady = spec::service("steady", 3, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &steady).await?;
    cluster.converged(0, "steady", PATIENCE).await?;
    let (term, before) = (cluster.nodes()[0].info().await?.term, versions(&cluster).await?);

    let time = ask.seconds(1200, 60);
    let all = join_all((0..3).map(|number| write(cluster.client(number), number, time))).await;
    let writes: Vec<_> = all.iter().flat_map(|seen| seen.writes.iter().copied()).collect();
    let failures: Vec<_> = all.iter().flat_map(|seen| &seen.failures).collect();
    failures.iter().for_each(|failure| sheet.say(failure));
    sheet.fact("acknowledged writes", writes.len().to_string());
    for percent in [50, 99, 100] {
        let took = percentile(&writes, percent).as_millis();
        sheet.fact(&format!("write, p{percent}"), format!("{took} ms"));
    }
    sheet.no_more("failed writes and reads", u64::try_from(failures.len())?, 0);
    let status: ClusterStatus = cluster.client(0).get("/v1/status").await?;
    sheet.fact("timing", status.timing.map(|it| it.step.to_string()).unwrap_or_default());
    sheet.no_more("elections", status.info.term.0 - term.0, 0);
    let changed =
        versions(&cluster).await?.into_iter().zip(before).filter(|(now, then)| now != then);
    sheet.no_more("nodes whose state changed", u64::try_from(changed.count())?, 0);

    sheet.at_most("a write after the leader's death", failover(&mut cluster).await?, FAILOVER);
    match delay.hit()? {
        0 => return Err(invalid("no packet was delayed")),
        hit => sheet.injected("packet delayed or lost", hit),
    }
    Ok(sheet)
}

/// The version of each node's object. It changes if the node is declared down.
async fn versions(cluster: &Cluster) -> Result<Vec<String>> {
    let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await?;
    Ok(nodes.iter().map(|entry| entry.node.meta.version.to_string()).collect())
}

/// Creates, reads and removes configs for `time`. No request is repeated.
async fn write(mut client: Client, number: usize, time: Duration) -> Seen {
    let (mut seen, began) = (Seen::default(), Stopwatch::start());
    while began.elapsed() < time {
        let name = format!("far-{number}-{}", began.elapsed().as_millis());
        let round = async {
            let (config, writing) = (spec::config(&name, &[7; 256])?, Stopwatch::start());
            let written: Written = client.post("/v1/configs/create", &config).await?;
            seen.writes.push(writing.elapsed());
            client.get::<serde_json::Value>(&format!("/v1/configs/{name}?stale=false")).await?;
            let removing = Stopwatch::start();
            client.delete(&format!("/v1/configs/{}", written.id)).await?;
            seen.writes.push(removing.elapsed());
            anyhow::Ok(())
        };
        if let Err(error) = round.await {
            seen.failures.push(format!("{name}: {error:#}"));
        }
        sleep(PAUSE).await;
    }
    seen
}

/// Kills the leader. Returns the time until another node has acknowledged a write.
async fn failover(cluster: &mut Cluster) -> Result<Duration> {
    let leader = cluster.leader().await?;
    let (mut client, config) = (cluster.client((leader + 1) % 3), spec::config("after", &[7])?);
    cluster.node(leader).kill()?;
    let watch = Stopwatch::start();
    wait_until("a write", PATIENCE, async || {
        match client.post::<Written>("/v1/configs/create", &config).await {
            Ok(_written) => Some(()),
            Err(error) => (error.code() == "name_taken").then_some(()),
        }
    })
    .await?;
    Ok(watch.elapsed())
}
