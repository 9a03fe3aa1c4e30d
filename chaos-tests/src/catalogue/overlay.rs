//! Faults of daemons and machines while requests and open connections pass through container networks.

use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_network::control::{Client, Request};
use swarm_runtime::process::DATA_PLANE;
use swarm_testing::needs::SITE;
use tokio::time::sleep;

use super::{Ask, Run, Scenario, Sheet};
use crate::real::Stopwatch;
use crate::real::site::ip;
use crate::traffic::{self, Clients, Connection, MACHINES, PATIENCE, Shop, Tally};

/// Pause between the requests of a client.
const PAUSE: Duration = Duration::from_millis(10);
/// The UDP port for frames between the machines.
const FRAMES_PORT: u16 = 4789;

pub(super) const ALL: [Scenario; 5] = [
    Scenario {
        number: 76,
        name: "overlay-updates",
        injects: "rolling updates of a service during 100,000 requests, by its virtual address and its port",
        figure: "no request fails",
        needs: &[SITE],
        run: Run::Real(|ask| Box::pin(updates(ask))),
    },
    Scenario {
        number: 77,
        name: "overlay-machine-dies",
        injects: "the machine with half of the tasks of a service dies suddenly, ×6",
        figure: "the last failed request ends ≤ 3 s later",
        needs: &[SITE],
        run: Run::Real(|ask| Box::pin(machine_dies(ask))),
    },
    Scenario {
        number: 78,
        name: "overlay-no-daemons",
        injects: "two of three managers killed, then the third, 2 min each; then all start again",
        figure: "no request fails, no connection ends, names resolve",
        needs: &[SITE],
        run: Run::Real(|ask| Box::pin(no_daemons(ask))),
    },
    Scenario {
        number: 79,
        name: "overlay-upgrade",
        injects: "the daemon and the data plane of each node are replaced, as by an upgrade, ×9",
        figure: "no connection ends, and each continues ≤ 5 s later",
        needs: &[SITE],
        run: Run::Real(|ask| Box::pin(upgrade(ask))),
    },
    Scenario {
        number: 80,
        name: "overlay-paths",
        injects: "a machine is disconnected, its frames are lost one way, its MTU shrinks, its address changes",
        figure: "no connection ends, and no request fails while frames are lost",
        needs: &[SITE],
        run: Run::Real(|ask| Box::pin(paths(ask))),
    },
];

fn none_failed(sheet: &mut Sheet, tally: &Tally) {
    let is_met = tally.failed.is_empty() && tally.answered > 0;
    sheet.figure("failed requests", tally.summary(), "none".to_owned(), is_met);
}

/// Opens connections from a task on each machine to each task of the service `web`. Also opens connections from
/// outside to the published port of the first `entries` machines.
fn connections(shop: &Shop, entries: usize) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for machine in 0..MACHINES {
        for slot in 1..=4 {
            connections.push(Connection::open(
                &shop.inside[machine],
                shop.find(machine, &format!("web.{slot}"))?,
            )?);
            if machine < entries {
                connections.push(Connection::open(&shop.outside, Shop::published(machine))?);
            }
        }
    }
    all_answer(&mut connections)?;
    Ok(connections)
}

/// Returns the time until all connections have answered.
fn all_answer(connections: &mut [Connection]) -> Result<Duration> {
    let began = Stopwatch::start();
    for (number, connection) in connections.iter_mut().enumerate() {
        connection.ask().with_context(|| format!("connection {number}"))?;
    }
    Ok(began.elapsed())
}

/// Keeps sending requests on the connections, and resolving the name `tasks.web`, until `time` has passed.
async fn keep_using(shop: &Shop, connections: &mut [Connection], time: Duration) -> Result<()> {
    let began = Stopwatch::start();
    while began.elapsed() < time {
        all_answer(connections)?;
        (0..MACHINES).try_for_each(|machine| shop.find(machine, "tasks.web").map(drop))?;
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn updates(ask: Ask) -> Result<Sheet> {
    let (mut sheet, shop) = (Sheet::default(), Shop::start().await?);
    let requests = u64::try_from(ask.rounds(10, 1))? * 10_000;
    let (tally, count) = traffic::updates(&shop, requests).await?;
    sheet.injected("rolling update", count);
    none_failed(&mut sheet, &tally);
    Ok(sheet)
}

async fn machine_dies(ask: Ask) -> Result<Sheet> {
    let (mut sheet, mut shop) = (Sheet::default(), Shop::start().await?);
    for round in 0..ask.rounds(6, 2) {
        let last = traffic::machine_dies(&mut shop, 1 + round % 2).await?;
        sheet.injected("machine lost", 1);
        sheet.at_most("last failed request", last, Duration::from_secs(3));
    }
    Ok(sheet)
}

async fn no_daemons(ask: Ask) -> Result<Sheet> {
    let (mut sheet, mut shop) = (Sheet::default(), Shop::start().await?);
    let mut connections = connections(&shop, MACHINES)?;
    let ways: Vec<_> = (0..MACHINES).map(|machine| shop.ways(machine)).collect::<Result<_>>()?;
    let clients = Clients::start(&ways.concat(), PAUSE, PATIENCE);
    // All tasks of `web` run on the two nodes whose daemons are killed first. The first node must keep using these
    // tasks, even though gossip reports their nodes as down.
    for (what, machines) in [("no leader", &[1, 2][..]), ("no daemon", &[0])] {
        for machine in machines {
            shop.cluster.node(*machine).kill()?;
            sheet.injected("daemon killed", 1);
        }
        keep_using(&shop, &mut connections, ask.seconds(120, 8)).await.context(what)?;
    }
    for machine in 0..MACHINES {
        shop.cluster.node(machine).restart()?;
    }
    keep_using(&shop, &mut connections, Duration::from_secs(8))
        .await
        .context("while the daemons start")?;
    shop.cluster.settled().await?;
    all_answer(&mut connections)?;
    none_failed(&mut sheet, &clients.stop()?);
    Ok(sheet)
}

async fn upgrade(ask: Ask) -> Result<Sheet> {
    let (mut sheet, mut shop) = (Sheet::default(), Shop::start().await?);
    let mut connections = connections(&shop, MACHINES)?;
    for round in 0..ask.rounds(9, 3) {
        let node = shop.cluster.node(round % MACHINES);
        node.stop().await?;
        // Stop the data plane in the same way as a daemon of another version would.
        Client::new(&node.dir.join(DATA_PLANE)).ask(&Request::End, PATIENCE)?;
        node.restart()?;
        sheet.injected("daemon and data plane replaced", 1);
        sheet.at_most(
            "pause of connections",
            all_answer(&mut connections)?,
            Duration::from_secs(5),
        );
        keep_using(&shop, &mut connections, Duration::from_secs(2)).await?;
        shop.cluster.settled().await?;
    }
    shop.serves().await?;
    Ok(sheet)
}

async fn paths(_ask: Ask) -> Result<Sheet> {
    let (mut sheet, shop) = (Sheet::default(), Shop::start().await?);
    // Outside clients do not connect to the last machine, because its address changes.
    let (last, mut connections) = (MACHINES - 1, connections(&shop, MACHINES - 1)?);
    let mut continues = async |what: &str| {
        sheet.injected(what, 1);
        let pause = all_answer(&mut connections).with_context(|| what.to_owned())?;
        sheet.fact(&format!("{what}: pause of connections"), format!("{} ms", pause.as_millis()));
        keep_using(&shop, &mut connections, Duration::from_secs(4))
            .await
            .with_context(|| what.to_owned())
    };
    shop.plug(last, "down")?;
    sleep(Duration::from_secs(1)).await;
    shop.plug(last, "up")?;
    continues("machine disconnected").await?;
    // Only the frames between the data planes are dropped. The mesh still works, so the daemons do not notice the
    // fault.
    let frames = |verb: &str| {
        let machine = shop.site.network(&last.to_string());
        ip(&format!("-n {machine} rule {verb} ipproto udp dport {FRAMES_PORT} blackhole"))
    };
    frames("add")?;
    let clients = Clients::start(&shop.ways(0)?, PAUSE, Duration::from_secs(10));
    sleep(Duration::from_secs(3)).await;
    let tally = clients.stop()?;
    frames("del")?;
    continues("frames lost in one direction").await?;
    shop.plug(last, "mtu 1300")?;
    continues("smaller packets").await?;
    shop.site.give(last, "10.66.0.33")?;
    continues("address changed").await?;
    none_failed(&mut sheet, &tally);
    Ok(sheet)
}
