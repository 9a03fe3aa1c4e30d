//! Replicas over sites.

use swarm_fleet::{Reconciler, Split};

use super::world::{World, pos, spec};

fn split(sizes: &[u32], total: u32, failover_ms: Option<u64>) -> World {
    let mut world = World::new(0);
    sizes.iter().for_each(|size| world.join(&format!("size={size}"), false));
    let mut spec = spec("all", "1");
    spec.split = Split {
        replicas: [("api".to_owned(), total)].into(),
        weight_label: Some("size".to_owned()),
        failover_ms,
    };
    world.deploy("one", spec);
    world.run(20);
    world
}

#[test]
fn replicas_follow_the_weights_and_move_only_if_they_must() {
    assert_eq!(split(&[1, 2, 4, 0], 12, None).replicas(&pos()), [2, 3, 7, 0]);
    let mut world = split(&[0, 1, 1], 2, None);
    world.relabel(0, "size=1");
    world.run(10);
    assert_eq!(world.replicas(&pos()), [0, 1, 1]);
}

#[test]
fn a_share_without_room_goes_elsewhere() {
    let mut world = split(&[1, 1, 1], 12, None);
    world.site(0).room = Some(1);
    world.site(1).room = Some(4);
    world.run(10);
    assert_eq!(world.replicas(&pos()), [1, 4, 7]);
}

#[test]
fn failover_is_opt_in_and_a_new_leader_waits_a_full_period() {
    for (failover_ms, expected) in [(None, [4, 4, 4]), (Some(30_000), [4, 6, 6])] {
        let mut world = split(&[1, 1, 1], 12, failover_ms);
        world.site(0).is_cut = true;
        world.run(25);
        world.leader = Reconciler::default();
        world.run(25);
        assert_eq!(world.replicas(&pos()), [4, 4, 4]);
        world.run(10);
        assert_eq!(world.replicas(&pos()), expected);
        world.site(0).is_cut = false;
        world.run(5);
        assert_eq!(world.replicas(&pos()), [4, 4, 4]);
    }
}

#[test]
fn failover_pauses_while_most_sites_are_silent() {
    let mut world = split(&[1, 1, 1], 12, Some(10_000));
    (0..2).for_each(|index| world.site(index).is_cut = true);
    world.run(60);
    assert_eq!(world.replicas(&pos()), [4, 4, 4]);
    world.site(1).is_cut = false;
    world.run(15);
    assert_eq!(world.replicas(&pos()), [4, 6, 6]);
}

#[test]
fn a_share_falls_only_with_its_wave_and_after_new_sites_run() {
    let mut world = split(&[1, 1], 12, None);
    world.join("size=2", false);
    world.site(2).is_cut = true;
    world.run(20);
    assert_eq!(world.replicas(&pos()), [6, 6, 0]);
    world.site(2).is_cut = false;
    world.run(15);
    let mut smaller = world.hub.fleet(&pos()).unwrap().spec.clone();
    smaller.split.replicas.insert("api".to_owned(), 4);
    for (release, expected) in [("sick", [3, 3, 6]), ("two", [1, 1, 2])] {
        world.deploy(release, smaller.clone());
        world.run(30);
        assert_eq!(world.replicas(&pos()), expected);
    }
}

#[test]
fn a_release_that_fits_nowhere_halts() {
    let mut world = split(&[1, 1], 4, None);
    (0..2).for_each(|index| world.site(index).room = Some(0));
    world.deploy("two", world.hub.fleet(&pos()).unwrap().spec.clone());
    world.run(40);
    assert!(world.status().reason.contains("no room"), "{:?}", world.status());
}
