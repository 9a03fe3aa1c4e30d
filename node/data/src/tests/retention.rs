//! Which backups stay when a clock jumps.

use swarm_model::units::Timestamp;

use crate::retention::{Dated, kept};

/// The running hours of the backups that are left, after a prune behind each one. A backup has its hour on the
/// clock, and its running hour.
fn left(keep: &str, backups: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
    let mut all = Vec::new();
    for (clock, running) in backups {
        let now = Dated {
            time: Timestamp::from_millis(clock * 3_600_000),
            run_ms: Some(running * 3_600_000),
        };
        all.push(now);
        let mut stays = kept(keep.parse().unwrap(), &all, now).into_iter();
        all.retain(|_| stays.next().unwrap());
    }
    all.iter().map(|it| it.run_ms.unwrap() / 3_600_000).collect()
}

#[test]
fn a_jump_of_the_clock_removes_no_backup() {
    for wrong in [0, 148, 90_000] {
        let backups = [(100, 0), (101, 1), (wrong, 2), (wrong + 1, 3), (104, 4)];
        assert_eq!(left("hours=24", backups), [0, 1, 2, 3, 4], "{wrong}");
    }
}

#[test]
fn a_jump_that_lasts_keeps_no_more_backups_than_the_rule() {
    let backups = || (0..100).map(|hour| (if hour < 10 { hour } else { hour + 1000 }, hour));
    assert_eq!(left("hours=2", backups()), [97, 98, 99]);
    assert_eq!(left("last=1", backups().take(11)), [10]);
}
