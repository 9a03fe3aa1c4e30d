//! What a site decides by itself.

use swarm_fleet::status::RolloutState::{Failed, Waiting};
use swarm_fleet::{DriftMode, ops};

use super::world::{WEEK, World, pos, spec};

#[test]
fn a_site_waits_for_its_window_and_then_asks_the_hub_once_more() {
    let mut world = World::running(3);
    let mut nightly = spec("all", "100%");
    nightly.rules.window = "02:00-05:00".parse().ok();
    world.deploy("two", nightly);
    world.run(10);
    assert_eq!(world.count(Waiting), 3);
    world.site(0).is_cut = true;
    world.site(1).skew = 12 * 3600;
    world.change(&[], ops::pause(&world.hub, &pos()).unwrap());
    world.now += 2 * 3600;
    world.run(10);
    assert_eq!(world.with("two"), 0);
    world.resume(&pos());
    world.run(10);
    assert_eq!((world.with("two"), world.count(Waiting)), (1, 1));
}

#[test]
fn a_reboot_at_any_step_still_ends_in_the_right_release() {
    for (digest, expected) in [("two", "two"), ("sick", "one"), ("late", "one"), ("cuts", "one")] {
        for second in 0..18 {
            let mut world = World::running(1);
            world.deploy(digest, spec("all", "100%"));
            world.run(second);
            let now = world.now;
            world.site(0).reboot(now);
            world.run(30);
            assert_eq!(
                (world.reached[digest].len(), world.with(expected)),
                (1, 1),
                "{digest} {second}"
            );
        }
    }
}

#[test]
fn a_release_that_keeps_rebooting_the_site_fails() {
    let mut world = World::running(1);
    world.deploy("two", spec("all", "100%"));
    for _ in 0..12 {
        let now = world.now;
        world.site(0).reboot(now);
        world.run(2);
    }
    assert_eq!((world.count(Failed), world.with("one")), (1, 1));
}

#[test]
fn drift_is_reverted_offline_after_a_hold_that_ends_despite_a_wrong_clock() {
    let mut world = World::running(1);
    let now = world.now;
    let site = world.site(0);
    (site.is_cut, site.skew) = (true, 500 * WEEK);
    site.hold(now, 60);
    site.skew = 0;
    site.disk.drifted.insert(pos());
    world.run(55);
    assert!(!world.site(0).disk.drifted.is_empty());
    world.run(10);
    assert!(world.site(0).disk.drifted.is_empty());
}

#[test]
fn drift_is_only_shown_on_request() {
    let mut world = World::new(1);
    let mut lenient = spec("all", "100%");
    lenient.rules.drift = DriftMode::Report;
    world.deploy("one", lenient);
    world.run(10);
    world.site(0).disk.drifted.insert(pos());
    world.run(90);
    assert!(world.status().sites[0].drifted);
}

#[test]
fn a_restored_site_gets_its_target_again() {
    let mut world = World::running(1);
    let backup = world.site(0).backup();
    world.deploy("two", spec("all", "100%"));
    world.run(10);
    let now = world.now;
    world.site(0).restore(backup, now);
    assert_eq!(world.with("two"), 0);
    world.run(10);
    assert_eq!(world.with("two"), 1);
}
