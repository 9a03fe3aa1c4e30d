//! Measures the effect on clients when tasks start, are replaced, or die with their machine.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::clients::{Answer, Clients, Tally, look_up, request};
use super::server::PORT;
use super::shop::{MACHINES, PATIENCE, Shop};
use crate::real::Stopwatch;

/// How long a request may take while a machine dies.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long clients continue after a machine has died.
const AFTERWARDS: Duration = Duration::from_secs(6);

/// Starts tasks one by one, and measures how long each new task takes to become reachable. The time begins when
/// the task's process starts. It ends when clients on all machines have resolved the task's name and reached the
/// task through the virtual address.
pub(crate) async fn new_task(shop: &Shop, count: usize) -> Result<Vec<Duration>> {
    shop.create("fresh").await?;
    let mut times = Vec::new();
    for slot in (2..).take(count) {
        let reach = move || -> Result<Option<Answer>> {
            look_up(&format!("fresh.{slot}"))?;
            let answer = request((look_up("fresh")?, PORT).into(), TIMEOUT)?;
            Ok((answer.slot == slot).then_some(answer))
        };
        let wait = move || {
            let began = Stopwatch::start();
            loop {
                match reach() {
                    Ok(Some(answer)) => return Ok(answer.age),
                    other => ensure!(began.elapsed() < PATIENCE, "fresh.{slot}: {other:?}"),
                }
                std::thread::park_timeout(Duration::from_millis(1));
            }
        };
        let clients: Vec<_> = shop.inside.iter().map(|namespace| namespace.start(wait)).collect();
        shop.run(&format!("service scale --detach fresh={slot}")).await?;
        let ages: Vec<_> = clients.into_iter().map(|it| it.result()).collect::<Result<_>>()?;
        times.extend(ages.into_iter().max());
    }
    shop.run("service rm fresh").await?;
    Ok(times)
}

/// Sends requests through all machines, and keeps replacing all tasks of `web` until `requests` requests have been
/// answered. Returns the results, and the number of updates.
pub(crate) async fn updates(shop: &Shop, requests: u64) -> Result<(Tally, u64)> {
    let ways: Vec<_> = (0..MACHINES).map(|machine| shop.ways(machine)).collect::<Result<_>>()?;
    let clients = Clients::start(&ways.concat(), Duration::ZERO, Duration::from_secs(10));
    let (mut count, mut answered) = (0, 0);
    while answered < requests {
        shop.run("service update --force web").await?;
        ensure!(clients.answered() > answered, "no request was answered during an update");
        (count, answered) = (count + 1, clients.answered());
    }
    Ok((clients.stop()?, count))
}

/// Disconnects and kills `machine`, which runs half of the tasks of `web`, while clients send requests through the
/// first machine. Returns the time from the kill to the last failed request. Before the function returns, the
/// killed machine is restarted and gets its share of the tasks back.
pub(crate) async fn machine_dies(shop: &mut Shop, machine: usize) -> Result<Duration> {
    let ways = shop.ways(0)?;
    let clients = Clients::start(&[&ways[..]; 4].concat(), Duration::from_millis(10), TIMEOUT);
    sleep(TIMEOUT).await;
    let death = clients.began.elapsed();
    shop.plug(machine, "down")?;
    shop.cluster.node(machine).lose_machine()?;
    sleep(AFTERWARDS).await;
    let tally = clients.stop()?;
    let last = tally.failed.last().map(|(at, _)| at.saturating_sub(death));
    let last =
        last.ok_or_else(|| anyhow::anyhow!("no request failed, so none went to the machine"))?;
    shop.plug(machine, "up")?;
    shop.restart(machine).await?;
    shop.cluster.settled().await?;
    shop.inside[machine] = shop.client(machine).await?;
    shop.run("service update --force web").await?;
    shop.serves().await?;
    Ok(last)
}
