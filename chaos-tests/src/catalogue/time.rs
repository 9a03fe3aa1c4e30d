//! Wall clocks that are wrong or jump. The monotonic clock is not changed. The timestamps in the log of a daemon
//! prove that its clock is shifted.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarm_model::clock::Clock as _;
use swarm_model::units::Timestamp;
use swarm_net::clock::SystemClock;
use swarm_testing::needs::{FAKETIME, SITE};
use tokio::time::sleep;

use super::verdict::{invalid, skipped};
use super::{Ask, Run, Scenario, Sheet, Stage};
use crate::real::{ClockLeftovers, NodeProcess, wait_until, wrong_clock};
use crate::traffic::{Clients, MACHINES, PATIENCE, Shop};

const MANAGERS: usize = 5;
const WORKERS: usize = 2;
const TEN_DAYS: Duration = Duration::from_secs(10 * 24 * 60 * 60);
const FIVE_MINUTES: Duration = Duration::from_secs(5 * 60);

pub(super) const ALL: [Scenario; 3] = [
    Scenario {
        number: 53,
        name: "clock-days-off",
        injects: "a manager's wall clock 10 days ahead, another's 10 days behind, 60 s",
        figure: "≥ 95 % of the seconds with an acknowledged write; recovered with correct clocks",
        needs: &[FAKETIME],
        run: Run::Real(|ask| Box::pin(days_off(ask))),
    },
    Scenario {
        number: 54,
        name: "clock-jumps",
        injects: "three managers' wall clocks jump by ±5 min every 5 s, 60 s",
        figure: "no leader change, no node reported as down",
        needs: &[FAKETIME],
        run: Run::Real(|ask| Box::pin(jumps(ask))),
    },
    Scenario {
        number: 85,
        name: "overlay-clock-jumps",
        injects: "the daemons' wall clocks jump by ±5 min every 5 s during requests through a network, 60 s",
        figure: "no request fails",
        needs: &[SITE, FAKETIME],
        run: Run::Real(|ask| Box::pin(jumps_under_traffic(ask))),
    },
];

/// Maximum difference between the log's timestamps and the shifted clock.
const SLACK: Duration = Duration::from_secs(30);
/// Time limit for a running daemon to write a log line that shows the shifted clock.
const LOGS_WITHIN: Duration = Duration::from_secs(10);

/// An offset of the wall clock.
#[derive(Debug, Clone, Copy)]
enum Shift {
    Ahead(Duration),
    Behind(Duration),
}

impl Shift {
    /// The offset in the syntax of libfaketime.
    fn word(self) -> String {
        match self {
            Self::Ahead(by) => format!("+{}", by.as_secs()),
            Self::Behind(by) => format!("-{}", by.as_secs()),
        }
    }

    /// Whether `stamp` is close to what the shifted clock shows when the real time is `now`.
    fn shows(self, stamp: Timestamp, now: Timestamp) -> bool {
        let (far, by) = match self {
            Self::Ahead(by) => (stamp.since(now), by),
            Self::Behind(by) => (now.since(stamp), by),
        };
        far.abs_diff(by) <= SLACK
    }
}

/// The timestamp of the newest line in a daemon's log.
fn newest_stamp(log: &str) -> Option<Timestamp> {
    let mut words = log.lines().rev().filter_map(|line| line.split_whitespace().next());
    words.find_map(|word| Timestamp::parse_rfc3339(word).ok())
}

/// Waits until the log of a daemon proves that its clock is shifted.
async fn proves(node: &NodeProcess, shift: Shift) -> Result<()> {
    let shown = wait_until("the log shows the shifted clock", LOGS_WITHIN, async || {
        let log = fs::read_to_string(node.log_file()).ok()?;
        shift.shows(newest_stamp(&log)?, SystemClock.now()).then_some(())
    });
    shown.await.map_err(|_in_vain| {
        let end = node.log_end();
        invalid(format!("the daemon's clock was not shifted by {} s: {end}", shift.word()))
    })
}

/// The environment variables that shift the wall clock of a daemon.
fn shifted(by: &str) -> Result<Vec<(String, String)>> {
    wrong_clock(by).ok_or_else(|| skipped("libfaketime is needed"))
}

/// Restarts a daemon with the environment variables in `clock`. An empty list restores the correct clock.
async fn under(
    leftovers: &mut ClockLeftovers,
    stage: &mut Stage,
    number: usize,
    clock: Vec<(String, String)>,
) -> Result<()> {
    let node = stage.cluster.node(number);
    node.kill()?;
    node.set_environment(clock);
    node.restart()?;
    leftovers.of(node.pid());
    node.serving().await
}

async fn days_off(ask: Ask) -> Result<Sheet> {
    let mut clocks = ClockLeftovers::default();
    let mut stage = Stage::start(&ask, MANAGERS, WORKERS).await?;
    let leader = stage.cluster.leader().await?;
    let (ahead, behind) = ((leader + 1) % MANAGERS, (leader + 2) % MANAGERS);
    for (number, shift) in [(ahead, Shift::Ahead(TEN_DAYS)), (behind, Shift::Behind(TEN_DAYS))] {
        let by = shift.word();
        let clock = shifted(&by)?;
        under(&mut clocks, &mut stage, number, clock)
            .await
            .with_context(|| format!("clock {by} s"))?;
        proves(&stage.cluster.nodes()[number], shift).await?;
        stage.sheet.injected(&format!("wall clock {by} s"), 1);
    }
    let from = stage.load.journal().now_us();
    sleep(ask.seconds(60, 20)).await;
    stage.slots(from, 95.0);
    for (number, what) in [(ahead, "ahead"), (behind, "behind")] {
        let leader = stage.cluster.nodes()[number].info().await?.leader;
        let word = if leader.is_some() { "follows a leader" } else { "knows no leader" };
        stage.sheet.fact(&format!("the manager whose clock is 10 days {what}"), word.to_owned());
    }
    for number in [ahead, behind] {
        under(&mut clocks, &mut stage, number, Vec::new()).await?;
    }
    stage.heals().await?;
    stage.finish().await
}

async fn jumps(ask: Ask) -> Result<Sheet> {
    let mut clocks = ClockLeftovers::default();
    let mut stage = Stage::start(&ask, MANAGERS, WORKERS).await?;
    let file = stage.cluster.scratch().join("clock");
    let (ahead, behind) = (Shift::Ahead(FIVE_MINUTES), Shift::Behind(FIVE_MINUTES));
    fs::write(&file, ahead.word())?;
    let clock = shifted(&file.to_string_lossy())?;
    for number in 0..3 {
        under(&mut clocks, &mut stage, number, clock.clone()).await?;
        proves(&stage.cluster.nodes()[number], ahead).await?;
        stage.heals().await?;
    }
    stage.watch.forget_downs();
    let (began, time) = (stage.watch.now(), ask.seconds(60, 20));
    for shift in [behind, ahead].into_iter().cycle() {
        if stage.watch.now() >= began + time {
            break;
        }
        // The file is replaced by a rename, so that no reader sees a partly written file.
        let next = file.with_extension("next");
        fs::write(&next, shift.word())?;
        fs::rename(&next, &file)?;
        stage.sheet.injected("wall clocks jumped", 3);
        sleep(Duration::from_secs(5)).await;
    }
    let changes = stage.watch.leaders_since(began).len();
    stage.sheet.no_more("leader changes", u64::try_from(changes)?, 0);
    let downs = stage.watch.downs().len();
    stage.sheet.no_more("nodes reported as down", u64::try_from(downs)?, 0);
    fs::write(&file, "+0\n")?;
    stage.heals().await?;
    stage.finish().await
}

/// Only the clocks of the daemons jump. The data planes do not read the wall clock.
async fn jumps_under_traffic(ask: Ask) -> Result<Sheet> {
    const PAUSE: Duration = Duration::from_millis(10);
    const BETWEEN_JUMPS: Duration = Duration::from_secs(5);
    let mut clocks = ClockLeftovers::default();
    let (mut sheet, mut shop) = (Sheet::default(), Shop::start().await?);
    let file = shop.cluster.scratch().join("clock");
    let (ahead, behind) = (Shift::Ahead(FIVE_MINUTES), Shift::Behind(FIVE_MINUTES));
    fs::write(&file, ahead.word())?;
    let clock = shifted(&file.to_string_lossy())?;
    for machine in 0..MACHINES {
        let node = shop.cluster.node(machine);
        node.kill()?;
        node.set_environment(clock.clone());
        node.restart()?;
        clocks.of(node.pid());
        node.serving().await?;
        proves(&shop.cluster.nodes()[machine], ahead).await?;
        shop.cluster.settled().await?;
    }
    shop.serves().await?;
    let ways: Vec<_> = (0..MACHINES).map(|machine| shop.ways(machine)).collect::<Result<_>>()?;
    let clients = Clients::start(&ways.concat(), PAUSE, PATIENCE);
    let count = ask.seconds(60, 10).as_secs() / BETWEEN_JUMPS.as_secs();
    for shift in [behind, ahead].into_iter().cycle().take(usize::try_from(count)?) {
        let next = file.with_extension("next");
        fs::write(&next, shift.word())?;
        fs::rename(&next, &file)?;
        sheet.injected("wall clocks jumped", 3);
        sleep(BETWEEN_JUMPS).await;
    }
    let tally = clients.stop()?;
    let is_met = tally.failed.is_empty() && tally.answered > 0;
    sheet.figure("failed requests", tally.summary(), "none".to_owned(), is_met);
    Ok(sheet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_of_the_shifted_clock_proves_the_shift() {
        let log =
            "an old line\n2026-01-11T00:00:05.123456Z  INFO swarm: serving\n  its second line\n";
        let stamp = newest_stamp(log).expect("a stamp");
        let now = Timestamp::parse_rfc3339("2026-01-01T00:00:10Z").expect("a time");
        assert!(Shift::Ahead(TEN_DAYS).shows(stamp, now));
        assert!(!Shift::Behind(TEN_DAYS).shows(stamp, now));
        assert!(!Shift::Ahead(TEN_DAYS).shows(now, now));
        assert!(!Shift::Behind(FIVE_MINUTES).shows(now, now));
        assert!(Shift::Behind(TEN_DAYS).shows(now, stamp));
        assert_eq!(newest_stamp("no stamp"), None);
    }
}
