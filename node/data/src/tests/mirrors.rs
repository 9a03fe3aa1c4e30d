//! When a copy may take over, and what a node does with a copy that the state does not list.

use swarm_model::mirror::record::Standing::{Behind, Current};
use swarm_model::mirror::{Mirror, MirrorSpec};
use swarm_model::namespace::Namespace;
use swarm_model::node::{NO_MIRRORS_LABEL, Reachability};

use super::*;
use crate::copies::SnapshotKind::Diverged;
use crate::guard::{Departure, Step, judge, judge_departure};
use crate::mirror_duty::{Duty, Local, LocalCopy};
use crate::mirrors::{check_cluster, problem, succession};
use crate::sample::{SET, mirror};

fn change(view: &mut View, edit: impl FnOnce(&mut Mirror)) {
    edit(Arc::make_mut(view.mirrors.get_mut(&VOLUME).unwrap()));
}

fn turn_off(view: &mut View, number: u128) {
    let mut gone = (*view.nodes[&node(number)]).clone();
    gone.status.reachability = Reachability::Down;
    view.nodes.insert(gone.id, Arc::new(gone));
}

#[test]
fn a_node_takes_over_only_with_current_copies_of_all_that_the_users_need() {
    let refusal = |view: &View| succession(view, VOLUME, node(2)).unwrap_err();
    let mut view = database(&[]);
    mirror(&mut view, VOLUME, &[(2, Current)]);
    assert!(refusal(&view).contains("also need volume log"));
    assert!(problem(&view, VOLUME).unwrap().contains("cannot fail over"));
    mirror(&mut view, LOG, &[(2, Behind), (3, Current)]);
    assert!(refusal(&view).contains("volume log has no current copy"));
    mirror(&mut view, LOG, &[(2, Current)]);
    assert_eq!(succession(&view, VOLUME, node(2)), Ok(vec![VOLUME, LOG]));

    let pinned = View { mirrors: view.mirrors, ..database(&["node.labels.disk==ssd"]) };
    assert!(refusal(&pinned).contains("the constraints of db"));
}

#[test]
fn a_node_does_not_leave_with_the_last_current_copy_that_is_up() {
    let mut view = view(&[(1, 1)]);
    view.backups.clear();
    mirror(&mut view, VOLUME, &[(2, Current), (3, Behind)]);
    let leave = |view: &View, number| judge_departure(view, node(number), Departure::Leave, true);
    assert_eq!(leave(&view, 2), Ok(()));
    turn_off(&mut view, 1);
    assert!(leave(&view, 2).unwrap_err().contains("no other one is up"));
    assert_eq!(leave(&view, 3), Ok(()));
}

#[test]
fn a_machine_without_fuse_is_named() {
    let mut view = view(&[]);
    let mut bare = (*view.nodes[&node(1)]).clone();
    bare.description.labels.insert(NO_MIRRORS_LABEL.into(), "FUSE: run `modprobe fuse`".into());
    view.nodes.insert(bare.id, Arc::new(bare));
    let spec = MirrorSpec { copies: 3, ..MirrorSpec::default() };
    let check =
        |names_nodes| check_cluster(&view, &Namespace::default(), spec, names_nodes).unwrap_err();
    assert!(check(true).contains("lacks FUSE") && !check(false).contains("FUSE"));
}

#[test]
fn a_copy_is_deleted_only_if_the_state_calls_it_spare_and_the_primary_works() {
    let copy = LocalCopy { set: SET, is_registered: true };
    let duty = |view: &View| {
        Duty::of(
            view,
            VOLUME,
            node(3),
            Local { copy: Some(copy), has_plain: false, converted: None },
        )
    };
    let may_delete = |view: &View| judge(view, VOLUME, node(3), Step::Release(copy, false)).is_ok();
    let mut view = view(&[(1, 1)]);
    assert_eq!((duty(&view), may_delete(&view)), (Duty::SetAside(Diverged), false));
    mirror(&mut view, VOLUME, &[(3, Behind)]);
    assert_eq!((duty(&view), may_delete(&view)), (Duty::Keep(copy), false));

    mirror(&mut view, VOLUME, &[(2, Current)]);
    change(&mut view, |it| _ = it.spare.insert(node(3), LOG));
    assert_eq!((duty(&view), may_delete(&view)), (Duty::SetAside(Diverged), false));
    change(&mut view, |it| _ = it.spare.insert(node(3), SET));
    assert_eq!((duty(&view), may_delete(&view)), (Duty::Delete(copy), true));
    let mut failed = view.clone();
    change(&mut failed, |it| it.reports.entry(node(1)).or_default().problem.push('!'));
    turn_off(&mut view, 1);
    assert!(!may_delete(&view) && !may_delete(&failed));
}

#[test]
fn a_conversion_continues_after_a_crash_at_each_step() {
    let [new, known] = [false, true].map(|is_registered| LocalCopy { set: SET, is_registered });
    let duty = |view: &View, copy, has_plain| {
        Duty::of(view, VOLUME, node(1), Local { copy, has_plain, converted: None })
    };
    let mut view = view(&[(1, 1)]);
    assert_eq!(duty(&view, Some(new), true), Duty::Delete(new));

    mirror(&mut view, VOLUME, &[]);
    assert_eq!(duty(&view, Some(new), true), Duty::Keep(new));
    let converted = Local { copy: None, has_plain: true, converted: Some(SET) };
    assert_eq!(Duty::of(&view, VOLUME, node(1), converted), Duty::End(SET));
    assert_eq!(duty(&view, None, true), Duty::Create(SET), "any other directory ends no set");

    change(&mut view, |it| it.set = None);
    assert_eq!(duty(&view, None, true), Duty::Convert);
    assert_eq!(duty(&view, None, false), Duty::Wait, "a directory that has vanished stays missing");
    assert_eq!(duty(&view, Some(new), true), Duty::Register(new));
    assert_eq!(duty(&view, Some(known), false), Duty::SetAside(Diverged));

    change(&mut view, |it| it.heir = Some(node(1)));
    assert_eq!(duty(&view, Some(known), false), Duty::Succeed);
    assert_eq!(duty(&view, Some(new), false), Duty::Register(new));
}

#[test]
fn a_volume_whose_copies_were_all_set_aside_is_not_called_converting() {
    let mut view = database(&[]);
    mirror(&mut view, VOLUME, &[]);
    change(&mut view, |it| it.set = None);
    assert!(problem(&view, VOLUME).unwrap().contains("is converting it"));
    view.nodes.remove(&node(1));
    assert!(problem(&view, VOLUME).unwrap().contains("no copy is known to be current"));
}

#[test]
fn nobody_is_told_to_start_a_removed_primary() {
    let mut view = view(&[(1, 1)]);
    mirror(&mut view, VOLUME, &[(2, Behind)]);
    view.nodes.remove(&node(1));
    let said = problem(&view, VOLUME).unwrap();
    assert!(said.contains("volume move --force") && !said.contains("start"), "{said}");
}
