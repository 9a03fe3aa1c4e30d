//! The scheduler alone: placements per second, and the cost of single changes in a full cluster.

use std::time::Duration;

use anyhow::Result;
use swarm_control::bench::{placements, single};

use super::report::{Report, Row};
use super::samples::median;
use crate::real::Stopwatch;

/// Numbers of nodes and tasks, and the minimum number of placements per second.
const SIZES: [(u32, u32, f64); 2] = [(1_000, 10_000, 100_000.0), (5_000, 150_000, 50_000.0)];
/// Number of nodes in the full cluster, each with 30 tasks.
const FULL: u32 = 5_000;
/// Number of nodes in a smaller cluster that is equally full. The cost of a change must not grow with the cluster.
const SMALL: u32 = 1_000;
/// Maximum time for a single change in the cluster of [`FULL`] nodes.
const SINGLE_MOST: Duration = Duration::from_millis(1);
/// Number of measurements of each single change per run.
const SINGLES: u32 = 20;

/// Runs the benchmarks and adds their results to `report`.
pub(super) fn run(runs: usize, report: &mut Report) -> Result<()> {
    let watch = Stopwatch::start();
    for (nodes, tasks, least) in SIZES {
        let mut figures = Vec::new();
        for _ in 0..runs {
            figures.push(placements(nodes, tasks, &mut || watch.elapsed())?.per_second());
        }
        let figure = median(&figures);
        report.add(Row {
            what: format!("scheduler, {tasks} tasks on {nodes} nodes"),
            figure: format!("{figure:.0} placements/s"),
            target: format!("≥ {least:.0}/s"),
            met: Some(figure >= least),
            ..Row::default()
        });
    }
    let count = SINGLES.saturating_mul(u32::try_from(runs).unwrap_or(u32::MAX));
    let small = single(SMALL, count, &mut || watch.elapsed())?;
    let full = single(FULL, count, &mut || watch.elapsed())?;
    for (what, full, small) in [
        ("one more task that fits on one node", full.fits, small.fits),
        ("the same with a constraint and a nested spread", full.choosy, small.choosy),
        ("one more task that fits nowhere", full.waits, small.waits),
        ("a task is seen running", full.runs, small.runs),
        ("a task failed and is replaced", full.fails, small.fails),
    ] {
        let (figure, beside) = (millis(&full), millis(&small));
        report.add(Row {
            what: format!("scheduler, {FULL} full nodes: {what}"),
            figure: format!("{figure:.2} ms"),
            raw: format!("{SMALL} nodes {beside:.2} ms"),
            ratio: format!("{:.1}×", figure / beside.max(1e-6)),
            target: format!("≤ {} ms", SINGLE_MOST.as_millis()),
            met: Some(figure <= SINGLE_MOST.as_secs_f64() * 1000.0),
        });
    }
    Ok(())
}

/// The median in milliseconds.
fn millis(times: &[Duration]) -> f64 {
    let millis: Vec<f64> = times.iter().map(|time| time.as_secs_f64() * 1000.0).collect();
    median(&millis)
}
