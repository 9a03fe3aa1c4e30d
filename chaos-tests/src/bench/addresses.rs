//! The time from the death of the machine with a floating address until every new connection succeeds again.
//! Both nodes have a task, and the survivor has no quorum whenever the dead node was needed for one.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::site::can_build;
use crate::real::{Stopwatch, Storefront};

const KILLS: usize = 8;
const TARGET: Duration = Duration::from_secs(2);
/// The time limit of a request, and thus the resolution.
const REQUEST: Duration = Duration::from_millis(50);
/// This many answers in a row show that no connection goes to the dead node's task.
const ANSWERS: usize = 20;
const ADDRESSES: [(&str, &str); 2] =
    [("10.66.0.50", "10.66.0.50:80"), ("fd66::50", "[fd66::50]:80")];

pub(super) async fn run(report: &mut Report) -> Result<()> {
    if !can_build() {
        report.note("floating addresses need root and network namespaces");
        return Ok(());
    }
    let (mut shop, mut outages) = (Storefront::start(2).await?, Samples::new());
    for (address, _) in ADDRESSES {
        shop.run(0, &format!("address create {address}")).await?;
    }
    for (address, server) in ADDRESSES.into_iter().cycle().take(KILLS) {
        shop.shows(0, &format!("address inspect {address}"), "\"standby\"").await?;
        shop.shows(0, "service ls", "2/2").await?;
        shop.shows(0, "network status --format {{.State}}", "up").await?;
        shop.serves(server, "web").await?;
        let holder = shop.holders(address, &|it| it.len() == 1).await?[0];
        let (watch, mut outage, mut answers) = (Stopwatch::start(), Duration::ZERO, 0);
        shop.kill(holder)?;
        while answers < ANSWERS {
            answers = shop.get(server.parse()?, REQUEST).await.map_or(0, |_| answers + 1);
            if answers <= 1 {
                outage = watch.elapsed();
            }
            ensure!(outage < 15 * TARGET, "{address} does not answer again");
        }
        report.note(&format!("{address}, node {holder}: {} ms", outage.as_millis()));
        outages.push(outage);
        shop.boot(holder).await?;
        shop.cluster.settled().await?;
    }
    let what = format!("holder of a floating address dies → all requests succeed, {KILLS} deaths");
    report.add(Row::alone(&format!("{what}: median"), outages.median(), TARGET));
    report.add(Row::alone(&format!("{what}: worst"), outages.worst(), TARGET));
    Ok(())
}
