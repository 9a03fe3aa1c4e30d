//! Rare incidents that affect whole disks or whole clusters. A random run begins with at most one incident. The
//! usual faults follow at once, even if the cluster has not recovered yet.

use anyhow::Context as _;
use tokio::time::sleep;

use super::chance::Chance;
use super::cluster::Kill;
use super::run::Run;
use super::scenarios::histories::{kill_replaceable, majority_goes_back, take_disk_of_a_clone};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// Number of days after which every certificate has expired.
const SEASON: i64 = 100;
/// Milliseconds to wait for running nodes to renew their certificates. This is longer than the interval at which
/// they check the certificates.
const RENEWED_MS: u32 = 15_000;
/// Maximum free space for a daemon that starts on a nearly full disk. The space may be too small for the daemon to
/// start.
const LITTLE_ROOM: u32 = 128 << 10;

/// An incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Incident {
    /// No incident.
    Nothing,
    /// A machine gets the disk of its clone, which ran in a separate cluster.
    DiskOfAClone,
    /// A machine gets an old copy of its disk.
    OldCopy,
    /// A majority of the voters lacks committed records. One of these voters has an old copy of its disk, and the
    /// others were off when the records were committed.
    MajorityGoesBack,
    /// Machines get other addresses.
    Moved,
    /// Machines are off until their certificates have expired.
    OffForASeason,
    /// Machines start with full disks.
    FullDisks,
}

impl Incident {
    /// Each kind with its share of the seeds in percent.
    const SHARES: [(Self, u32); 7] = [
        (Self::DiskOfAClone, 10),
        (Self::OldCopy, 8),
        (Self::MajorityGoesBack, 10),
        (Self::Moved, 8),
        (Self::OffForASeason, 8),
        (Self::FullDisks, 8),
        (Self::Nothing, 48),
    ];

    /// The incident of `seed`.
    pub(super) fn draw(seed: u64) -> Self {
        let mut drawn = Chance::new(seed, "incident").between(0, 99);
        for (incident, share) in Self::SHARES {
            if drawn < share {
                return incident;
            }
            drawn -= share;
        }
        Self::Nothing
    }

    /// Starts the clients, and causes the incident while they are running. An incident that would lose the
    /// clients' writes is caused before the clients start.
    ///
    /// # Errors
    /// When a check fails.
    pub(super) async fn happen(self, run: &mut Run, clients: u32) -> anyhow::Result<()> {
        if self == Self::MajorityGoesBack {
            majority_goes_back(run).await?;
        }
        run.start_clients(clients);
        sleep(run.chance.millis(0, 2000)).await;
        match self {
            Self::Nothing | Self::MajorityGoesBack => Ok(()),
            Self::DiskOfAClone => take_disk_of_a_clone(run).await.map(drop),
            Self::OldCopy => old_copy(run).await,
            Self::Moved => moved(run).await,
            Self::OffForASeason => off_for_a_season(run).await,
            Self::FullDisks => full_disks(run).await,
        }
    }
}

/// Picks between one and `most` machines at random.
fn some(run: &mut Run, most: usize) -> Vec<u32> {
    let mut numbers = run.cluster.numbers();
    run.chance.shuffle(&mut numbers);
    let most = u32::try_from(most.min(numbers.len())).unwrap_or(1).max(1);
    numbers.truncate(usize::try_from(run.chance.between(1, most)).unwrap_or(1));
    numbers
}

async fn old_copy(run: &mut Run) -> anyhow::Result<()> {
    let victim = *some(run, 1).first().context("there is no machine")?;
    run.cluster.kill(victim, Kill::Process).await?;
    let copy = run.cluster.copy(victim)?;
    run.cluster.boot(victim).await?;
    sleep(run.chance.millis(3000, 8000)).await;
    kill_replaceable(&mut run.cluster, victim).await?;
    run.cluster.world.count("fault: old copy of a disk");
    run.cluster.restore(victim, copy)?;
    run.cluster.boot(victim).await
}

/// Gives some machines new addresses. At least one machine keeps its address. If all machines changed their
/// addresses, the nodes would need broadcasts to find each other, and the simulated network has no broadcasts.
async fn moved(run: &mut Run) -> anyhow::Result<()> {
    let most = run.cluster.numbers().len() - 1;
    let moving = some(run, most);
    let is_off = run.chance.percent(50);
    if is_off {
        let all: Vec<_> = moving.iter().map(|number| (*number, Kill::Power)).collect();
        run.cluster.kill_together(&all).await?;
        sleep(run.chance.millis(0, 5000)).await;
    }
    for number in moving {
        run.cluster.move_machine(number)?;
        if is_off {
            run.cluster.boot(number).await?;
        }
        sleep(run.chance.millis(0, 500)).await;
    }
    Ok(())
}

/// Keeps one machine or all machines off until their certificates have expired. Any machines that stay on renew
/// their certificates in time.
async fn off_for_a_season(run: &mut Run) -> anyhow::Result<()> {
    let numbers = run.cluster.numbers();
    let off = if run.chance.percent(50) { numbers.clone() } else { some(run, 1) };
    let all: Vec<_> = off.iter().map(|number| (*number, Kill::Power)).collect();
    run.cluster.kill_together(&all).await?;
    for days in [SEASON * 6 / 10, SEASON] {
        for number in &numbers {
            run.cluster.set_clock(*number, days * DAY_MS)?;
        }
        sleep(run.chance.millis(RENEWED_MS, RENEWED_MS + 1000)).await;
    }
    for number in off {
        run.cluster.world.count("fault: off until the certificate had expired");
        run.cluster.boot(number).await?;
        sleep(run.chance.millis(0, 500)).await;
    }
    Ok(())
}

async fn full_disks(run: &mut Run) -> anyhow::Result<()> {
    let most = run.cluster.numbers().len();
    let full = some(run, most);
    let all: Vec<_> = full.iter().map(|number| (*number, Kill::Power)).collect();
    run.cluster.kill_together(&all).await?;
    let mut waiting = Vec::new();
    for number in &full {
        let free = run.chance.between(0, LITTLE_ROOM);
        run.cluster.world.count("fault: started with a full disk");
        if !run.cluster.boot_without_room(*number, free.into()).await? {
            waiting.push(*number);
        }
    }
    sleep(run.chance.millis(1000, 10_000)).await;
    for number in full {
        run.cluster.disk(number)?.set_free(None);
    }
    for number in waiting {
        run.cluster.boot(number).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_incident_begins_one_in_twenty_runs_at_least() {
        for (incident, share) in Incident::SHARES {
            let drawn = (1..=1000).filter(|seed| Incident::draw(*seed) == incident).count();
            assert!(drawn >= 50, "{incident:?}: {drawn} of 1000 seeds, not {share} %");
        }
    }
}
