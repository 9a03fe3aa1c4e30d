//! Which copies a restore takes.

use swarm_model::backup::BackupPlan;
use swarm_model::epoch::Epoch;
use swarm_model::id::ObjectId;
use swarm_model::transfer::{Transfer, TransferPart, TransferStep};
use swarm_model::view::View;

use super::{LOG, database, report};
use crate::choice::{Wish, choose, mismatch, review};
use crate::copies::{Ancestor, Position};
use crate::point::{LIVE_BACKUP, RestorePoint, RestorePoints};
use crate::repositories::repository;
use crate::sample::{VOLUME, minute, node, view};
use crate::tags::Tags;

fn at(revision: u64) -> Position {
    Position { epoch: 1, revision, run_ms: 0 }
}

/// The backup `bREVISION` of slot 1.
fn backup(
    view: &View,
    (volume, writer): (ObjectId, u128),
    revision: u64,
    time: u64,
) -> RestorePoint {
    RestorePoint {
        name: format!("{}{revision}", if volume == LOG { "l" } else { "b" }),
        time: minute(time),
        slots: vec![1],
        repository: repository(view, volume, node(writer)),
        position: Some(at(revision)),
        with: vec![if volume == LOG { VOLUME } else { LOG }],
        ..RestorePoint::default()
    }
}

/// Records that the data on a node were equal to `point` at `revision`.
fn descend(view: &mut View, number: u128, point: &RestorePoint, revision: u64) {
    let (copy, position) = (point.origin().to_string(), at(revision));
    let is_restored = point.position != Some(position);
    let (time, with) = (minute(revision), point.with.iter().copied().collect());
    let ancestor = Ancestor { copy, slots: vec![1], position, time, is_restored, with };
    report(view, VOLUME, number, |it| it.descend(ancestor));
}

/// The names of the chosen copies of `data`, and of `log` if there is a second list.
fn taken(view: &View, lists: &[&[RestorePoint]], wish: &Wish) -> Result<String, String> {
    let lists = lists.iter().map(|it| RestorePoints { points: it.to_vec(), ..Default::default() });
    let found = Vec::from_iter([VOLUME, LOG].into_iter().zip(lists));
    let parts = choose(view, &found, wish, minute(70))?.into_values().flatten();
    Ok(Vec::from_iter(parts.map(|(_, _, point)| point.name)).join(" "))
}

fn newest(view: &View, points: &[RestorePoint]) -> String {
    taken(view, &[points], &Wish::default()).unwrap_or_else(|why| why)
}

#[test]
fn no_clock_decides_which_backup_is_the_newest() {
    let view = view(&[(1, 1)]);
    for times in [[10, 20, 30], [30, 20, 10], [10, 9000, 30], [10, 20, 9000]] {
        let points = Vec::from_iter(
            (1..).zip(times).map(|(revision, time)| backup(&view, (VOLUME, 1), revision, time)),
        );
        assert_eq!(newest(&view, &points), "b3", "{times:?}");
    }
}

#[test]
fn data_that_a_restore_has_rejected_do_not_come_back() {
    let mut view = view(&[(1, 1)]);
    let points = [1, 2, 4].map(|it| backup(&view, (VOLUME, 1), it, it));
    descend(&mut view, 1, &points[1], 2);
    descend(&mut view, 1, &points[0], 3);
    assert_eq!(newest(&view, &points[..2]), "b1");
    assert_eq!(newest(&view, &points), "b4", "a later backup counts before it is recorded");
}

#[test]
fn the_other_target_stands_in_for_the_one_that_a_failover_has_read() {
    let mut view = view(&[(2, 1)]);
    let [older, read] = [1, 2].map(|it| backup(&view, (VOLUME, 1), it, it));
    let twin = RestorePoint { name: "twin".to_owned(), ..read.clone() };
    descend(&mut view, 1, &read, 2);
    assert_eq!(newest(&view, &[read.clone(), twin.clone()]), "b2");
    descend(&mut view, 2, &read, 3);
    assert_eq!(newest(&view, &[older.clone(), twin]), "twin");
    assert!(newest(&view, &[older]).contains("b1 is outdated"));
}

#[test]
fn backups_of_a_node_that_has_missed_a_failover_do_not_count() {
    let mut view = view(&[(2, 1)]);
    let points =
        [(1, 10), (2, 60)].map(|(revision, time)| backup(&view, (VOLUME, 1), revision, time));
    descend(&mut view, 2, &points[0], 3);
    assert_eq!(newest(&view, &points), "b1");
}

#[test]
fn an_older_backup_than_the_recorded_one_is_taken_only_by_name_or_time() {
    let mut view = view(&[(2, 1)]);
    let points = [backup(&view, (VOLUME, 1), 1, 10), backup(&view, (VOLUME, 2), 20, 20)];
    descend(&mut view, 2, &points[1], 20);
    assert!(newest(&view, &points[..1]).contains("b1 is outdated"));
    let by_name = Wish { name: Some("b1".to_owned()), ..Wish::default() };
    for wish in [by_name, Wish { at: Some(minute(15)), ..Wish::default() }] {
        assert_eq!(taken(&view, &[&points[..1]], &wish).unwrap(), "b1");
    }
}

#[test]
fn a_backup_of_an_earlier_version_is_placed_by_its_time() {
    let mut view = view(&[(1, 1)]);
    let placed = backup(&view, (VOLUME, 1), 20, 20);
    descend(&mut view, 1, &placed, 20);
    for (time, expected) in [(10, "b20"), (30, "b0")] {
        let old = RestorePoint { position: None, ..backup(&view, (VOLUME, 1), 0, time) };
        assert_eq!(newest(&view, &[placed.clone(), old]), expected);
    }
}

#[test]
fn the_volumes_of_a_task_come_from_one_run() {
    let view = database(&[]);
    let [data, log] = [VOLUME, LOG].map(|id| [1, 2, 3].map(|it| backup(&view, (id, 1), it, it)));
    assert_eq!(taken(&view, &[&data[..2], &log], &Wish::default()).unwrap(), "b2 l2");
    let named = |name: &str| Wish { name: Some(name.to_owned()), ..Wish::default() };
    assert_eq!(taken(&view, &[&data, &log], &named("l1")).unwrap(), "b1 l1");
    assert!(taken(&view, &[&data[..2], &log], &named("l3")).is_err());

    let parts = |run: usize| [(VOLUME, None, data[0].clone()), (LOG, None, log[run].clone())];
    assert_eq!(mismatch(&view, node(1), &parts(0)), None);
    assert!(mismatch(&view, node(1), &parts(1)).is_some());
    assert!(mismatch(&view, node(1), &parts(0)[..1]).is_some());
}

#[test]
fn volumes_that_are_saved_together_are_restored_apart_only_on_request() {
    let mut view = database(&[]);
    let parts = [(VOLUME, 1), (LOG, 2)].map(|(id, run)| {
        (id, None, RestorePoint { with: Vec::new(), ..backup(&view, (id, 1), run, run) })
    });
    let volumes = [VOLUME, LOG].map(|id| (id, RestorePoints::default()));
    let warnings = |view: &View, parts: &[_], at| {
        let wish = Wish { at, ..Wish::default() };
        review(view, &volumes, (Some(node(1)), parts), &wish).map(|it| it.len())
    };
    assert!(
        warnings(&view, &parts, None)
            .unwrap_err()
            .contains("`swarm volume restore data log --at TIME`")
    );
    assert_eq!(warnings(&view, &parts, Some(minute(9))), Ok(1));

    let old = parts.clone().map(|(id, slot, it)| (id, slot, RestorePoint { position: None, ..it }));
    assert_eq!(warnings(&view, &old, None), Ok(1), "earlier versions saved each volume alone");
    let mut plan = BackupPlan::clone(&view.backups[&LOG]);
    (plan.policy.time_zone, plan.policy.restore_after_ms) = ("Asia/Tokyo".to_owned(), None);
    view.backups.insert(LOG, plan.into());
    assert_eq!(warnings(&view, &parts, None), Ok(1), "the user has chosen two schedules");
}

#[test]
fn tags_are_read_as_they_were_written() {
    let (epoch, position) = (Some(Epoch::FIRST), Some(at(7)));
    let tags =
        Tags { slots: vec![1, 2], is_live: true, epoch, since_ms: 5, position, with: vec![LOG] };
    assert_eq!(Tags::read(&tags.write()), tags);
    let odd = ["position=1.2", "position=1.2.3.4", "position=1.-2.3", "with=", "epoch=."];
    assert_eq!(Tags::read(&odd.map(str::to_owned)), Tags::default());
}

#[test]
fn a_restore_takes_the_newest_backup_of_the_same_data() {
    let check = |holders: &[(u128, u32)], wish: Wish| {
        let view = view(holders);
        let points =
            [(1, 1, 10), (2, 1, 20), (1, 1, 30), (9, 2, 40), (8, 1, 50), (7, 1, 60), (3, 3, 99)]
                .map(|(writer, slot, time)| RestorePoint {
                    name: format!("b{time}"),
                    time: minute(time),
                    slots: vec![slot],
                    epoch: Some(if writer == 7 { Epoch::FIRST.next(7) } else { Epoch::FIRST }),
                    repository: repository(&view, VOLUME, node(writer)),
                    ..RestorePoint::default()
                });
        let found = RestorePoints { points: points.into(), ..Default::default() };
        let chosen = choose(&view, &[(VOLUME, found)], &wish, minute(70));
        chosen.map_or_else(|why| why, |it| it.into_values().flatten().map(|it| it.2.name).collect())
    };
    let at = |time| Wish { at: Some(minute(time)), ..Wish::default() };
    assert_eq!(check(&[(1, 1)], Wish::default()), "b30");
    assert_eq!(check(&[(1, 1)], at(29)), "b20");
    assert!(check(&[(1, 1)], at(9)).contains("or earlier"));
    assert_eq!(check(&[(2, 1)], Wish::default()), "b20", "node 1 was cut off");
    assert_eq!(check(&[(2, 1)], Wish { name: Some("b30".to_owned()), ..Wish::default() }), "b30");
    assert_eq!(check(&[(1, 1), (9, 2)], Wish::default()), "b40", "only the lost data");
    assert!(check(&[(1, 1), (2, 2)], Wish::default()).contains("--slot"));
    assert!(check(&[(3, 3)], Wish::default()).contains("in the future"));
    let lost = |epoch| Wish { from: Some(node(6)), epoch, ..Wish::default() };
    assert_eq!(check(&[(6, 1)], lost(None)), "b20");
    assert_eq!(check(&[(6, 1)], lost(Some(Epoch::FIRST))), "b50", "b60 is of a drill");
}

#[test]
fn unreported_backups_of_the_last_writer_are_not_passed_over_silently() {
    let view = view(&[(2, 1)]);
    let points = [10, 30].map(|time| RestorePoint {
        time: minute(time),
        repository: repository(&view, VOLUME, node(1)),
        ..RestorePoint::default()
    });
    let chosen = taken(&view, &[&points], &Wish::default());
    assert!(chosen.unwrap_err().contains("cut off"));
}

type Change = fn(&mut Transfer, &mut RestorePoint);

/// The choice after a move from node 1, whose backup `b2` is neither reported nor recorded.
fn after_move(wish: &Wish, change: Change) -> Result<String, String> {
    let mut view = view(&[(2, 1)]);
    let mut points =
        [(1, 10), (2, 30)].map(|(revision, time)| backup(&view, (VOLUME, 1), revision, time));
    descend(&mut view, 1, &points[0], 1);
    let mut transfer = Transfer {
        id: ObjectId::from_raw(1),
        from: Some(node(1)),
        to: node(2),
        parts: vec![TransferPart::new(VOLUME, [].into(), String::new())],
        step: TransferStep::Switched { pending: Vec::new() },
        since: minute(40),
        stopped: Vec::new(),
    };
    change(&mut transfer, &mut points[1]);
    view.transfers.insert(transfer.id, transfer.into());
    taken(&view, &[&points], wish)
}

#[test]
fn an_unreported_backup_counts_only_if_a_move_has_outrun_it() {
    let outrun: [Change; 3] = [
        |_, _| {},
        |_, point| point.kind = LIVE_BACKUP.to_owned(),
        |transfer, _| transfer.parts[0].slots = [(1, "1".to_owned())].into(),
    ];
    let doubtful: [Change; 7] = [
        |transfer, _| transfer.parts[0].origin = "a backup".to_owned(),
        |transfer, _| transfer.parts[0].volume = LOG,
        |transfer, _| transfer.from = Some(node(3)),
        |transfer, _| transfer.since = minute(20),
        |transfer, _| transfer.step = TransferStep::Failed("no room".to_owned()),
        |_, point| point.position = None,
        |transfer, point| {
            transfer.parts[0].slots = [(1, "1".to_owned())].into();
            point.kind = LIVE_BACKUP.to_owned();
        },
    ];
    for wish in [Wish::default(), Wish { at: Some(minute(35)), ..Wish::default() }] {
        for (case, change) in outrun.into_iter().enumerate() {
            assert_eq!(after_move(&wish, change).as_deref(), Ok("b2"), "case {case}");
        }
        for (case, change) in doubtful.into_iter().enumerate() {
            let taken = after_move(&wish, change);
            assert!(taken.as_ref().is_err_and(|it| it.contains("cut off")), "{case}: {taken:?}");
        }
    }
}
