//! The history on a virtual clock, its files, and the text of scrapes.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use swarm_metrics::{
    Archive, BYTES_MAX, DiskTrend, Exposition, Format, History, Key, Labels, Window,
};
use swarm_model::id::ServiceId;

const HOUR: u32 = 3600;
const DAY: u32 = 24 * HOUR;
const START: u32 = 20_000 * DAY;

fn slot(number: u32) -> Key {
    Key::Slot(ServiceId::from_raw(u128::MAX), number)
}

struct Node {
    archive: Archive,
    history: History,
    lost: usize,
}

impl Node {
    fn start(dir: &Path) -> Self {
        let (archive, history, lost) = Archive::open(dir.to_owned());
        Self { archive, history, lost }
    }

    /// Samples `slots` slots that each use `cpu`.
    fn run(&mut self, times: Range<u32>, step: u32, slots: u32, cpu: f32) {
        for time in times.step_by(step as usize) {
            if self.history.ends_hour(time) {
                self.archive.save_hour(&self.history).ok();
            }
            self.history.record(
                time,
                (0..slots).map(slot).chain([Key::Machine]).map(|it| (it, [cpu, 1e9])),
            );
        }
    }

    fn restart(mut self, dir: &Path) -> Self {
        self.archive.close(&self.history).unwrap();
        Self::start(dir)
    }

    /// Mean and maximum of the service's CPU use in each period.
    fn shown(&self, window: Window) -> String {
        let points = self.history.sum(slot(0)..=slot(u32::MAX), window).unwrap_or_default();
        let each = points.iter().map(|it| {
            it.map_or("-".to_owned(), |it| {
                format!("{:.0}/{:.0}", it.mean[0].value(), it.max[0].value())
            })
        });
        each.collect::<Vec<_>>().join(" ")
    }

    fn points(&self, range: u32, now: u32) -> usize {
        self.shown(Window::last(range, 720, now)).matches('/').count()
    }
}

#[test]
fn each_resolution_has_means_peaks_and_gaps_also_after_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(dir.path());
    node.run(START..START + 1800, 10, 2, 10.0);
    node = node.restart(dir.path());
    node.run(START + 1800..START + HOUR, 10, 2, 30.0);
    node.run(START + 2 * HOUR..START + 2 * HOUR + 900, 10, 1, 100.0);
    // The slot has moved to another node, which counts the rest of the hour.
    node.run(START + 2 * HOUR + 900..START + 3 * HOUR, 10, 0, 0.0);
    for _round in 0..2 {
        let shown = |range, points| node.shown(Window::last(range, points, START + 3 * HOUR));
        assert_eq!(shown(HOUR, 4), "100/100 - - -");
        assert_eq!(shown(3 * HOUR, 6), "20/20 60/60 - - 50/100 -");
        assert!(shown(2 * DAY, 48).ends_with("- 40/60 - 25/100"));
        node = node.restart(dir.path());
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    node.history.retain(|_| false);
    assert_eq!(node.points(DAY, START + 3 * HOUR), 0);
}

#[test]
fn full_rings_of_a_hundred_slots_keep_the_budgets() {
    let (dir, end) = (tempfile::tempdir().unwrap(), START + 31 * DAY);
    let mut node = Node::start(dir.path());
    node.run(START..end - DAY, HOUR, 100, 1.0);
    node.run(end - DAY..end - HOUR, 300, 100, 1.0);
    node.run(end - HOUR..end, 10, 100, 1.0);
    let sizes: Vec<_> =
        fs::read_dir(dir.path()).unwrap().map(|it| it.unwrap().metadata().unwrap().len()).collect();
    assert_eq!(sizes.len(), 720);
    assert!(24 * sizes.iter().max().unwrap().next_multiple_of(4096) < 1 << 19);
    node = node.restart(dir.path());
    assert_eq!([HOUR, DAY, 30 * DAY].map(|it| node.points(it, end)), [360, 288, 720]);
    assert!((900_000..1 << 20).contains(&node.history.bytes()), "{}", node.history.bytes());
    node.run(end..end + 31 * DAY, HOUR, 0, 1.0);
    assert_eq!(node.history.keys(slot(0)..=slot(99)).count(), 0);
}

#[test]
fn too_many_slots_shorten_the_history() {
    let (dir, end) = (tempfile::tempdir().unwrap(), START + 60 * HOUR);
    let mut node = Node::start(dir.path());
    node.run(START..end, HOUR, 4000, 1.0);
    assert!(node.history.bytes() <= BYTES_MAX);
    assert!((12..60).contains(&node.points(30 * DAY, end)));
}

#[test]
fn a_wrong_clock_erases_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(dir.path());
    node.run(START..START + 2 * HOUR, 10, 1, 5.0);
    for wrong in [0, u32::MAX - 60, START + 400 * DAY] {
        node.run(wrong..wrong + 60, 10, 1, 900.0);
        node = node.restart(dir.path());
    }
    let right = Window::last(60, 1, START + 60);
    assert_eq!(node.shown(right.shifted((400 * DAY).into())), "900/900");
    // The clock goes back, and repeats an hour.
    node.run(START + HOUR..START + 3 * HOUR, 10, 1, 7.0);
    node = node.restart(dir.path());
    assert_eq!(node.shown(Window::last(3 * HOUR, 3, START + 3 * HOUR)), "5/5 7/7 7/7");
}

#[test]
fn damage_and_a_full_disk_cost_only_their_hours() {
    let (dir, window) = (tempfile::tempdir().unwrap(), Window::last(5 * HOUR, 5, START + 5 * HOUR));
    let mut node = Node::start(dir.path());
    node.run(START..START + 4 * HOUR, 300, 1, 5.0);
    // No file can be written while this is in the way.
    fs::create_dir(dir.path().join("new")).unwrap();
    node.run(START + 4 * HOUR..START + 5 * HOUR, 300, 1, 5.0);
    assert_eq!(node.shown(window), "5/5 5/5 5/5 5/5 5/5");
    fs::remove_dir(dir.path().join("new")).unwrap();
    assert_eq!(node.restart(dir.path()).shown(window), "5/5 5/5 5/5 - 5/5");
    let whole = fs::read(dir.path().join("2")).unwrap();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped[..], &whole[..at]] {
            fs::write(dir.path().join("2"), damaged).unwrap();
            let node = Node::start(dir.path());
            assert_eq!((node.lost, &*node.shown(window)), (1, "5/5 - 5/5 - 5/5"));
        }
    }
}

#[test]
fn only_steady_growth_predicts_a_full_disk() {
    let hours = |used: fn(u64) -> u64| {
        let (mut trend, mut left) = (DiskTrend::default(), None);
        for minute in 0..=120 {
            left = trend.observe(Duration::from_secs(60 * minute), (720 - used(minute)) * 60_000);
        }
        left.map(|it| it.as_secs() / 3600)
    };
    assert_eq!(hours(|minute| minute), Some(10));
    assert_eq!(hours(|minute| if minute > 100 { 500 } else { 0 }), None);
    assert_eq!(hours(|minute| minute % 30), None);
}

#[test]
fn any_label_stays_one_short_line() {
    let text = |value: &str, format| {
        let mut out = Exposition::default();
        out.add("a_total", "A.", &Labels::default().with("name", value), 1);
        out.render(format)
    };
    assert_eq!(
        text("<b>\"} 1\nup\\\x1b", Format::OpenMetrics),
        "# HELP a A.\n# TYPE a counter\na_total{name=\"<b>\\\"} 1\\nup\\\\\u{fffd}\"} 1\n# EOF\n"
    );
    let long = text(&"\"".repeat(1 << 20), Format::Classic);
    assert!(long.len() < 2000 && long.contains("TYPE a_total") && long.ends_with("\\\"\"} 1\n"));
}

#[test]
fn a_node_reports_only_its_own_series() {
    let (mut out, [own, other]) =
        (Exposition::default(), ["a", "ab"].map(|it| Labels::default().with("node", it)));
    out.add("node_load1", "L.", &own, "1\nkube_node_info 1");
    out.add("node_load1", "L.", &other, 2);
    out.add("node_load5", "L.\nkube_node_info 1", &own, 3);
    out.add("kube_node_info", "K.", &own, 4);
    out.restrict(&["node_"], &own);
    assert_eq!(
        out.render(Format::Classic),
        "# HELP node_load1 L.\n# TYPE node_load1 gauge\nnode_load1{node=\"a\"} 1\n"
    );
}
