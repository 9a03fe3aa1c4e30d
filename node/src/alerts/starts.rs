//! Remembers this daemon's recent restarts on the disk, because an only manager has no other witness of them.

use super::part::Alerts;
use crate::config;

const FILE: &str = "restarts.json";

/// Counts this start, and returns the number of restarts in the last hour. A lost file only delays an alert.
pub(super) async fn count(alerts: &Alerts) -> usize {
    let (boot, path) = (alerts.incarnation.boot(), alerts.data_dir.join(FILE));
    if boot == 1 {
        return 0;
    }
    let stored = path.clone();
    let earlier = alerts.work.run(move || config::load(&stored).ok().flatten()).await;
    let (own, now) = ((alerts.id, boot), alerts.clock.now());
    let times = alerts.problem_source.starts().begin(own, earlier.unwrap_or_default(), now);
    let count = times.len();
    if let Err(error) = alerts.work.run(move || config::save(&path, &times)).await {
        tracing::debug!(%error, "cannot store the time of this start");
    }
    count
}
