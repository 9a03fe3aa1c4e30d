//! Tests that the work of a node does not grow with the cluster, and the weak spots of fixed neighbours.

use super::world::{World, addr, node};
use super::{SECOND, knows, publish, up};
use crate::gossip::members::Liveness;
use crate::gossip::rings::Rings;

/// The other nodes, from the watcher of node 0 to its ward.
fn ring(size: usize) -> Vec<usize> {
    let mut rings = Rings::new(node(0));
    (1..size).for_each(|index| rings.set(node(index), true));
    rings.peers().filter_map(|id| (1..size).find(|index| node(*index) == id)).collect()
}

#[test]
fn a_node_of_a_large_cluster_has_few_peers_and_hears_everything() {
    const SIZE: usize = 64;
    let mut world = World::new(SIZE, 1);
    world.run(10 * SECOND);
    assert!(world.all_alive());
    world.links.clear();
    (world.sent, world.syncs) = (0, 0);
    world.run(20 * SECOND);
    assert!(world.sent < 2 * 20 * SIZE as u64, "{}", world.sent);
    assert_eq!(world.syncs, 0);
    world.sent = 0;
    (0..SIZE).for_each(|writer| publish(&mut world, writer, 1, b"running"));
    world.run(2 * SECOND);
    assert!((0..SIZE).all(|it| knows(&mut world, it, SIZE - 1 - it, 1).is_some()));
    assert!(world.sent < 50 * SIZE as u64, "{}", world.sent);
    assert!(world.links.len() <= 7 * SIZE, "{}", world.links.len());
    (0..6).for_each(|dead| world.kill(dead));
    let took = world.run_until(20 * SECOND, |world| world.downs.len() == 6 * (SIZE - 6));
    assert!(took < 8 * SECOND, "{took:?}");
    assert!(world.downs.iter().all(|(_, _, dead)| *dead < node(6)));
}

#[test]
fn a_new_member_of_a_crowd_is_not_dialed_before_it_runs_and_dials_only_neighbours() {
    const OLD: usize = 48;
    let mut world = World::new(OLD, 1);
    world.run(10 * SECOND);
    world.links.clear();
    let peers: Vec<_> = (0..=OLD).map(|it| (node(it), addr(it))).collect();
    (0..OLD).for_each(|it| world.step(node(it), |core, now| core.seed_peers(now, peers.clone())));
    world.run(SECOND / 2);
    assert!(world.links.iter().all(|(_, to)| *to != node(OLD)));

    // A busy machine answers late, so the new member announces itself in several rounds.
    (world.delay, world.sync_fails) = (SECOND / 4, true);
    world.start_alone(OLD);
    world.step(node(OLD), |core, now| core.seed_peers(now, peers));
    world.run(SECOND * 45 / 100);
    let dialed = Vec::from_iter(world.links.iter().filter(|(from, _)| *from == node(OLD)));
    let (rings, mut nearest) = (Rings::new(node(OLD)), Vec::from_iter((0..OLD).map(node)));
    nearest.sort_by_key(|it| rings.distance(*it));
    assert!(dialed.len() >= 3, "{dialed:?}");
    assert!(dialed.iter().all(|(_, to)| nearest[..4].contains(to)), "{dialed:?}");
    world.sync_fails = false;
    assert!(world.run_until(10 * SECOND, World::all_alive) < 10 * SECOND);
}

#[test]
fn a_late_answer_in_a_crowd_is_no_reason_for_a_suspicion() {
    let mut world = World::new(64, 1);
    world.run(10 * SECOND);
    (world.delay, world.drops_beats) = (SECOND / 4, true);
    for _ in 0..30 {
        world.run(SECOND / 10);
        assert!(world.all_alive());
    }
}

#[test]
fn a_node_of_a_crowd_that_misses_the_first_news_of_a_death_still_learns_of_it() {
    const SIZE: usize = 48;
    let mut world = World::new(SIZE, 1);
    world.run(10 * SECOND);
    let deaf = ring(SIZE)[SIZE / 2];
    world.kill(0);
    world.run_until(10 * SECOND, |world| !world.downs.is_empty());
    (1..SIZE).for_each(|from| world.cut(from, deaf));
    world.run_until(SECOND, |world| world.downs.len() == SIZE - 2);
    assert_ne!(world.liveness(deaf, 0), Some(Liveness::Down));
    world.heal();
    world.run(SECOND);
    assert_eq!(world.liveness(deaf, 0), Some(Liveness::Down));
}

#[test]
fn a_starved_node_of_a_crowd_keeps_its_connections_for_longer() {
    for (size, seconds, suspensions) in [(8, 5, 1), (64, 5, 0), (64, 9, 1)] {
        let mut world = World::new(size, 1);
        world.run(10 * SECOND);
        world.freeze(0);
        world.run(seconds * SECOND);
        world.thaw(0);
        assert_eq!(world.suspensions, suspensions, "{size} nodes, {seconds} s");
    }
}

#[test]
fn a_row_of_dead_neighbours_is_found() {
    let mut world = up(30, 1);
    ring(30).into_iter().take(15).for_each(|dead| world.kill(dead));
    let took = world.run_until(60 * SECOND, |world| world.downs.len() == 15 * 15);
    assert!(took < 15 * SECOND, "{took:?}");
    assert!(world.all_alive());
}

#[test]
fn the_halves_of_a_large_cluster_find_each_other_again() {
    let (mut world, all) = (up(30, 1), Vec::from_iter(0..30));
    world.partition(&all[..15], &all[15..]);
    world.run(40 * SECOND);
    assert_eq!(world.downs.len(), 30 * 15);
    world.heal();
    world.run(6 * SECOND);
    assert!(world.all_alive());
    assert_eq!(world.downs.len(), 30 * 15);
}

#[test]
fn a_starved_watcher_does_not_hide_a_death() {
    let (mut world, ring) = (up(12, 1), ring(12));
    world.kill(0);
    for _ in 0..6 {
        world.freeze(ring[0]);
        world.run(SECOND * 7 / 10);
        world.thaw(ring[0]);
        world.run(SECOND / 10);
    }
    assert_eq!(world.liveness(ring[5], 0), Some(Liveness::Down));
}

#[test]
fn a_node_that_only_sends_is_down_and_takes_nobody_with_it() {
    for size in [3, 12] {
        let mut world = up(size, 1);
        (1..size).for_each(|from| world.cut(from, 0));
        world.run(6 * SECOND);
        assert_eq!(world.liveness(1, 0), Some(Liveness::Down));
        world.run(60 * SECOND);
        assert!(world.downs.iter().all(|(_, by, of)| *by == node(0) || *of == node(0)));
    }
}

#[test]
fn peers_that_send_no_beats_are_probed() {
    let mut world = up(12, 1);
    world.drops_beats = true;
    world.run(20 * SECOND);
    assert!(world.downs.is_empty(), "{:?}", world.downs);
    world.kill(0);
    assert!(world.run_until(9 * SECOND, |world| world.downs.len() == 11) < 5 * SECOND / 2);
}

#[test]
fn loss_and_a_cut_between_watcher_and_ward_take_nobody_down() {
    let mut world = up(30, 1);
    world.partition(&[0], &ring(30)[..1]);
    world.loss = 0.2;
    world.run(30 * SECOND);
    assert!(world.downs.is_empty(), "{:?}", world.downs);
    world.loss = 0.0;
    assert!(world.run_until(20 * SECOND, World::all_alive) < 3 * SECOND);
}

#[test]
fn verdicts_from_a_short_partition_stay_on_their_side() {
    for tenths in (15..40).step_by(2) {
        let (mut world, all) = (up(12, 1), Vec::from_iter(0..12));
        world.partition(&all[..5], &all[5..]);
        world.run(SECOND * tenths / 10);
        world.heal();
        world.run(8 * SECOND);
        world.downs.retain(|(_, by, of)| (*by < node(5)) == (*of < node(5)));
        assert!(world.downs.is_empty() && world.all_alive(), "{tenths}: {:?}", world.downs);
    }
}
