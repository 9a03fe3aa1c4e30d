//! Measures the effect on the clients of a service when its tasks start, are replaced, or die with their machine.

use std::time::Duration;

use anyhow::Result;

use super::report::{Report, Row};
use super::samples::Samples;
use crate::traffic::{Shop, can_run, machine_dies, new_task, updates};

const REQUESTS: u64 = 100_000;
const REACHED_WITHIN: Duration = Duration::from_millis(500);
const FAILS_FOR: Duration = Duration::from_secs(3);
/// Maximum number of machine failures, because each failure and recovery is slow.
const DEATHS_MAX: usize = 3;

/// Adds the rows to the report.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    if !can_run() {
        report.note("endpoints: skipped, it needs root, ip and /dev/net/tun");
        return Ok(());
    }
    let mut shop = Shop::start().await?;
    let (mut starts, mut deaths) = (Samples::new(), Samples::new());
    new_task(&shop, runs).await?.into_iter().for_each(|time| starts.push(time));
    let what = "new task → its name resolves and it gets traffic, on all nodes";
    report.add(Row::alone(what, starts.median(), REACHED_WITHIN));
    let (tally, count) = updates(&shop, REQUESTS).await?;
    report.add(Row {
        what: format!("failed requests during {count} rolling updates"),
        figure: tally.summary(),
        target: format!("0 of {REQUESTS}"),
        met: Some(tally.failed.is_empty()),
        ..Row::default()
    });
    for round in 0..runs.min(DEATHS_MAX) {
        deaths.push(machine_dies(&mut shop, 1 + round % 2).await?);
    }
    let what = "machine with half of the tasks dies → last failed request";
    report.add(Row::alone(what, deaths.median(), FAILS_FOR));
    Ok(())
}
