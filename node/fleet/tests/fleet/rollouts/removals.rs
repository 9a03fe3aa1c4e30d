//! Only a confirmed record removes a fleet from a site.

use swarm_fleet::{Site, SiteAdmission, Target, ops, store};

use super::world::{WEEK, World, labels, name, pos, spec};

#[test]
fn an_empty_target_a_removed_site_and_a_clone_lose_nothing() {
    let mut world = World::running(3);
    let empty = Target { serial: world.hub.serial(), ..Target::default() };
    assert!(world.site(0).insert(empty));
    world.change(&[], ops::remove_site(&world.hub, &name(1)).unwrap());
    let clone =
        Site { admission: SiteAdmission::Cloned, ..world.hub.site(&name(2)).unwrap().clone() };
    world.change(&[], ops::update_site(&world.hub, &name(2), &clone).unwrap());
    world.run(30);
    assert_eq!(world.with("one"), 3);
    assert!(world.hub.target(&name(2)).is_none() && world.hub.offered(&name(2)).is_empty());
}

#[test]
fn a_narrower_selector_needs_the_number_of_emptied_sites_and_waits_for_the_waves() {
    let mut world = World::running(4);
    let narrow = spec("name==s00000", "1");
    let change = world.plan(&pos(), "two", narrow.clone()).unwrap();
    for wrong in [None, Some(2), Some(4)] {
        let message = change.clone().confirmed(wrong).unwrap_err().to_string();
        assert!(message.contains("3 sites (s00001, s00002, s00003)"), "{message}");
    }
    assert!(change.confirmed(Some(3)).is_ok());
    world.deploy("sick", narrow.clone());
    world.run(30);
    assert_eq!(world.with("one"), 4);
    world.deploy("two", narrow);
    world.run(30);
    assert_eq!((world.with("one"), world.status().completed), (0, Some(3)));
}

#[test]
fn a_removal_is_kept_until_the_site_confirms_it_or_is_selected_again() {
    let mut world = World::running(2);
    assert!(
        ops::relabel(&world.hub, &name(0), labels("kind=dc")).unwrap().confirmed(None).is_err()
    );
    for index in 0..2 {
        world.site(index).is_cut = true;
        world.relabel(index, "kind=dc");
    }
    world.now += 9 * WEEK;
    world.run(10);
    world.relabel(1, "kind=store");
    (0..2).for_each(|index| world.site(index).is_cut = false);
    world.run(5);
    assert_eq!(world.reached[""], [name(0)].into());
    assert_eq!(store::under(world.hub.records(), "removal/").count(), 0);
    world.relabel(0, "kind=store");
    world.run(5);
    assert_eq!(world.with("one"), 2);
}

#[test]
fn a_fleet_is_removed_in_waves_and_leaves_only_its_number() {
    let mut world = World::running(6);
    world.site(0).is_cut = true;
    world.run(10);
    world.remove(&pos());
    world.run(2);
    assert_eq!(world.with("one"), 5);
    world.run(30);
    assert_eq!((world.with("one"), world.hub.fleets().count()), (1, 1));
    world.site(0).is_cut = false;
    world.run(5);
    assert_eq!((world.with("one"), world.hub.records().len()), (0, 6 + 1));
    assert_eq!(world.plan(&pos(), "one", spec("all", "1")).unwrap().number, 3);
}

#[test]
fn a_removal_in_a_backup_needs_a_new_confirmation() {
    let mut world = World::running(2);
    world.remove(&pos());
    let backup = world.hub.clone();
    world.deploy("two", spec("all", "100%"));
    world.run(10);
    world.restore(&backup);
    world.run(5);
    let change = ops::resume(&world.hub, &world.heard, &pos(), "", super::world::THEN).unwrap();
    assert!(change.clone().confirmed(None).is_err() && change.confirmed(Some(2)).is_ok());
}
