//! The plans that follow from defaults, and the node that "another node" stands for.

use std::sync::Arc;

use swarm_model::anchor::Folder;
use swarm_model::backup::{BackupPlan, BackupReport, BackupRuleSpec, BackupSubject, BackupTarget};
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::mount::BindSource;
use swarm_model::node::Reachability;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot_volume::SlotVolumeSpec;
use swarm_model::view::View;

use super::{LOG, database};
use crate::data_set::backup_group;
use crate::defaults::{Change, changes, id};
use crate::sample::{VOLUME, node};
use crate::{folders, targets};

/// The database with data in its folder, whose id is returned, and a default. Only `log` has a policy of its own.
fn covered() -> (View, ObjectId) {
    let mut view = database(&[]);
    let mut default = view.backups.remove(&VOLUME).unwrap();
    Arc::make_mut(&mut default).policy.subject =
        BackupSubject::Default { namespace: None, excluded: [].into() };
    view.backups.insert(id(None), default);
    let spec = view.services[&ServiceId::from_raw(1)].spec.clone();
    let [first, second] =
        [1, 2].map(|slot| Folder { path: "/srv/www", is_declared: true }.store(&spec, slot).id);
    for record in [first, second] {
        view.volume_data.insert(record, view.volume_data[&VOLUME].clone());
    }
    (view, first)
}

/// Applies the changes, and returns the ids of their plans.
fn settle(view: &mut View) -> Vec<ObjectId> {
    let due = changes(view);
    for (id, change) in due.clone() {
        match change {
            Change::Derive(policy, default) => {
                let plan =
                    BackupPlan { policy: *policy, ..BackupPlan::clone(&view.backups[&default]) };
                view.backups.insert(id, plan.into())
            }
            Change::Remove => view.backups.remove(&id),
        };
    }
    assert_eq!(changes(view), [].into());
    due.into_keys().collect()
}

fn edit(view: &mut View, change: impl FnOnce(&mut Service)) {
    let mut service = Service::clone(&view.services[&ServiceId::from_raw(1)]);
    change(&mut service);
    view.put_service(service);
}

#[test]
fn a_default_saves_each_folder_once_with_its_volumes_until_it_ends() {
    let (mut view, folder) = covered();
    assert_eq!(settle(&mut view), [VOLUME, folder]);
    assert_eq!(backup_group(&view, folder, node(1)), [VOLUME, LOG, folder]);
    assert_eq!(folders::records_on(&view, node(1)).count(), 2);
    for name in ["/srv/www/", "db.1:/srv/www"] {
        assert_eq!(folders::find(&view, name).unwrap().0, folder);
    }
    view.backups.remove(&id(None));
    settle(&mut view);
    assert!(view.backups.keys().eq([&LOG]));
}

#[test]
fn the_retention_of_a_file_outlasts_its_service() {
    let (mut view, _) = covered();
    let long = BackupRuleSpec { keep: Some("monthly=99".to_owned()), ..Default::default() };
    let rules = [
        ("data".to_owned(), long),
        ("*".to_owned(), BackupRuleSpec { is_off: true, ..Default::default() }),
    ];
    edit(&mut view, |it| Arc::make_mut(&mut it.spec).failover.backups = rules.into());
    assert_eq!(settle(&mut view), [VOLUME]);
    edit(&mut view, |it| it.removing = true);
    settle(&mut view);
    assert_eq!(view.backups[&VOLUME].policy.keep.to_string(), "monthly=99");
}

#[test]
fn a_drill_derives_no_plan_and_scratch_gets_none() {
    let (mut view, _) = covered();
    edit(&mut view, |it| Arc::make_mut(&mut it.spec).failover.scratch = vec!["/www".to_owned()]);
    assert!(changes(&view).keys().eq([&VOLUME]));
    Arc::make_mut(&mut view.backups[&id(None)]).is_read_only = true;
    assert_eq!(changes(&view), [].into());
}

#[test]
fn another_node_is_the_last_one_that_is_up_and_never_the_own() {
    let mut view = database(&[]);
    let mut policy = view.backups[&VOLUME].policy.clone();
    policy.target = BackupTarget::AnotherNode;
    let report = BackupReport { places: vec![BackupTarget::Node(node(3))], ..Default::default() };
    for expected in [Some(3), Some(2), None] {
        let chosen = targets::for_writing(&view, &policy, &policy.target, (node(1), &report));
        assert_eq!(chosen.ok(), expected.map(|it| BackupTarget::Node(node(it))));
        let mut lost = view.nodes.get(&node(expected.unwrap_or(1))).unwrap().clone();
        Arc::make_mut(&mut lost).status.reachability = Reachability::Down;
        view.nodes.insert(lost.id, lost);
    }
}

#[test]
fn a_worker_that_only_reports_a_folder_is_not_entrusted_with_its_keys() {
    let (mut view, folder) = covered();
    Arc::make_mut(&mut view.volume_data[&folder]).nodes = [(node(2), [].into())].into();
    assert!(settle(&mut view).contains(&folder));
    assert!(!crate::holders::is_entrusted(&view, folder, node(2)));
}

#[test]
fn directories_that_no_plan_can_save_are_listed() {
    let mut view = database(&[]);
    let mut service = Service::clone(&view.services[&ServiceId::from_raw(1)]);
    let mut check = |service: &Service, expect: &[&str]| {
        view.put_service(service.clone());
        let paths = Vec::from_iter(folders::unrecorded(&view).into_iter().map(|(_, path)| path));
        assert_eq!(paths, expect);
    };
    check(&service, &[]);

    let directory = Some(BindSource {
        path: "/pv".to_owned(),
        read_only: false,
        propagation: None,
        create: true,
    });
    let bound =
        SlotVolumeSpec { volume: "data".to_owned(), slot: 1, directory, ..Default::default() };
    Arc::make_mut(&mut service.spec).slot_volumes.push(bound);
    check(&service, &["/pv"]);

    let off = BackupRuleSpec { is_off: true, ..Default::default() };
    Arc::make_mut(&mut service.spec).failover.backups.insert("data".to_owned(), off);
    Arc::make_mut(&mut service.spec).mode = ServiceMode::Global {};
    check(&service, &["/srv/www"]);
}

#[test]
fn a_named_node_also_serves_as_another_node_if_there_is_no_third() {
    let mut view = database(&[]);
    let mut policy = view.backups[&VOLUME].policy.clone();
    policy.target = BackupTarget::Node(node(2));
    policy.second_target = Some(BackupTarget::AnotherNode);
    assert_eq!(targets::of_run(&view, &policy, node(1)).len(), 2);
    view.nodes.remove(&node(3));
    assert_eq!(targets::of_run(&view, &policy, node(1)), [&policy.target]);
    assert_eq!(targets::of_run(&view, &policy, node(2)).len(), 2);
}
