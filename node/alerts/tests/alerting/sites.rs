//! The messages and writes of a hub with 10,000 sites.

use std::time::Duration;

use swarm_alerts::Policy;
use swarm_alerts::federation::{Told, of_told, sites_offline};
use swarm_model::alert::{AlertEdit, HOUR};

use crate::site::Site;

const MINUTE: Duration = Duration::from_secs(60);

/// Evaluates once a minute, while `offline(minute)` sites have been silent for `age`. Returns the number of writes.
fn run(hub: &mut Site, minutes: usize, age: Duration, offline: fn(usize) -> usize) -> u64 {
    let before = hub.view().alerts.steps;
    for minute in 0..minutes {
        hub.skip(MINUTE);
        let (table, now) = (hub.view().alerts.clone(), hub.now());
        let problem = sites_offline(Policy(&table), vec![(age, "shop"); offline(minute)]);
        if let Some(step) = hub.leader.1.step(&table, problem.as_slice(), now, hub.uptime) {
            hub.edit(AlertEdit::Step(step));
        }
    }
    hub.view().alerts.steps - before
}

fn summaries(hub: &Site) -> Vec<&str> {
    hub.messages().iter().flat_map(|it| &it.alerts).map(|it| &*it.problem.summary).collect()
}

#[test]
fn silent_sites_share_one_message_and_flapping_sites_cause_no_write() {
    let mut hub = Site::new(1);
    assert_eq!(run(&mut hub, 120, 4 * MINUTE, |_| 10_000), 0, "each returns after a reboot");
    hub.change_leader();
    assert_eq!(run(&mut hub, 5, HOUR, |_| 10_000), 0, "a hub that was off waits for their calls");
    assert_eq!(run(&mut hub, 5, HOUR, |_| 10_000), 2);
    hub.change_leader();
    assert_eq!(run(&mut hub, 180, HOUR, |minute| minute % 3 * 5000), 0);
    assert_eq!(summaries(&hub), ["10000 sites are offline"]);
    run(&mut hub, 10, HOUR, |_| 0);
    assert_eq!(hub.told(), ["site-offline cluster", "-site-offline cluster"]);
}

#[test]
fn a_site_is_told_as_soon_as_it_has_been_offline_for_five_minutes() {
    let mut hub = Site::new(1);
    run(&mut hub, 60, HOUR, |_| 0);
    run(&mut hub, 2, 5 * MINUTE, |_| 1);
    assert_eq!(summaries(&hub), ["Site shop is offline"]);
}

#[test]
fn a_site_that_stays_offline_does_not_hide_a_wider_outage() {
    let mut hub = Site::new(1);
    run(&mut hub, 10, HOUR, |_| 1);
    run(&mut hub, 50, HOUR, |minute| 400 + minute);
    assert_eq!(summaries(&hub), ["Site shop is offline", "400 sites are offline"]);
    run(&mut hub, 200, HOUR, |_| 450);
    assert_eq!(summaries(&hub)[2..], ["450 sites are offline"]);
}

#[test]
fn the_problems_of_sites_are_grouped_by_cause() {
    let names = Vec::from_iter((0..1000).map(|it| format!("shop{it}")));
    let told = |site, group, is_critical| Told {
        site,
        is_online: true,
        group,
        is_critical,
        summary: group,
        cause: "",
    };
    let mut all = Vec::from_iter(names.iter().map(|it| told(it, "disk", false)));
    all.push(told("shop7", "till", true));
    let mut hub = Site::new(1);
    for problems in [of_told(&all), of_told(&all[..1000]), Vec::new()] {
        for _ in 0..10 {
            hub.skip(MINUTE);
            let (table, now) = (hub.view().alerts.clone(), hub.now());
            if let Some(step) = hub.leader.1.step(&table, &problems, now, hub.uptime) {
                hub.edit(AlertEdit::Step(step));
            }
        }
    }
    assert_eq!(summaries(&hub)[..2], ["Site shop7: till", "1000 sites, such as shop0: disk"]);
    assert_eq!(hub.told()[1..], ["-site-critical cluster", "-site-warning cluster"]);
    assert_eq!(hub.messages()[0].alerts[0].problem.command, "swarm --site shop7 alert ls");

    let hostile = Vec::from_iter(names.iter().map(|it| told("shop1", it, true)));
    assert_eq!(of_told(&hostile).len(), 100);
}
