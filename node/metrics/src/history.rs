//! The history of one node and its slots, in memory. Times are Unix seconds.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};
use swarm_model::id::ServiceId;

use crate::ring::Run;
use crate::series::{Level, Point, Series, Tier};

/// The memory of all series. Beyond it, they keep fewer points.
pub const BYTES_MAX: usize = 8 << 20;
/// Maximum number of series. Beyond it, a new series replaces one that gets no samples.
const SERIES_MAX: usize = 4096;

/// What a series describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Key {
    /// The machine's CPU use in thousandths of a core, and its memory.
    Machine,
    /// The used bytes of the data directory's disk.
    Disk,
    /// The highest temperature in kelvins.
    Temperature,
    /// Received and transmitted bytes per second.
    Network,
    /// CPU use and memory of the slot with this number; 0 for a global service.
    Slot(ServiceId, u32),
}

/// The periods that a query asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    tier: Tier,
    /// The index of the first stored point.
    first: u32,
    /// The number of stored points for each point of the result.
    stride: u32,
    points: u32,
}

impl Window {
    /// Maximum number of points.
    pub const POINTS_MAX: u32 = 720;
    /// The longest range in seconds.
    pub const RANGE_MAX: u32 = 30 * 86_400;

    /// The last `range` seconds before `now`, in at most `points` periods.
    pub fn last(range: u32, points: u32, now: u32) -> Self {
        let tier = match range {
            ..=3600 => Tier::Samples,
            3601..=86_400 => Tier::Minutes,
            _ => Tier::Hours,
        };
        let stored = range.clamp(1, Self::RANGE_MAX).div_ceil(tier.seconds());
        let stride = stored.div_ceil(points.max(1));
        let points = stored.div_ceil(stride);
        // Some nodes have not taken the current sample yet, so its sum would be too low.
        let last = now.saturating_sub(Tier::Samples.seconds()) / tier.seconds() / stride;
        Self { tier, first: (last + 1).saturating_sub(points) * stride, stride, points }
    }

    /// The same periods on a clock that is ahead by `seconds`.
    #[must_use]
    pub fn shifted(self, seconds: i64) -> Self {
        let period = i64::from(self.tier.seconds());
        let first = i64::from(self.first) + (seconds + period / 2).div_euclid(period);
        Self { first: u32::try_from(first).unwrap_or(u32::MAX), ..self }
    }

    /// The beginning of the first period.
    pub fn start(self) -> u32 {
        self.first.saturating_mul(self.tier.seconds())
    }

    /// The length of a period in seconds.
    pub fn step(self) -> u32 {
        self.stride.saturating_mul(self.tier.seconds())
    }

    /// The number of periods.
    pub fn points(self) -> usize {
        self.points as usize
    }

    fn indices(self) -> Range<u32> {
        // A window may come from another node.
        let count = self.points.saturating_mul(self.stride).min(2 * Self::POINTS_MAX);
        self.first..self.first.saturating_add(count)
    }
}

/// The coarse points of one hour.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hour {
    pub(crate) index: u32,
    series: Vec<(Key, Point, Vec<Run<Point>>)>,
}

/// The samples of the last hour.
pub(crate) type Recent = Vec<(Key, Vec<Run<[Level; 2]>>)>;

/// All series of a node.
#[derive(Debug, Default)]
pub struct History {
    series: BTreeMap<Key, Series>,
    /// The time of the newest sample.
    time: Option<u32>,
}

impl History {
    /// Whether a sample at `time` is in another hour than the previous sample.
    pub fn ends_hour(&self, time: u32) -> bool {
        self.time.is_some_and(|last| last / 3600 != time / 3600)
    }

    /// Adds a sample of each series.
    pub fn record(&mut self, time: u32, samples: impl IntoIterator<Item = (Key, [f32; 2])>) {
        self.advance(time);
        for (key, values) in samples {
            if let Some(series) = self.open(key) {
                series.samples.put(time / Tier::Samples.seconds(), values.map(Level::of));
            }
        }
        let covered =
            self.series.get_mut(&Key::Machine).map_or([0; 2], |it| it.roll_up(time, [0; 2]));
        for series in self.series.values_mut().filter(|it| it.idle_hours == 0) {
            series.roll_up(time, covered);
        }
        self.fit();
    }

    fn advance(&mut self, time: u32) {
        if self.ends_hour(time) {
            self.series.retain(|_, it| it.age());
        }
        self.time = Some(time);
    }

    fn open(&mut self, key: Key) -> Option<&mut Series> {
        if self.series.len() >= SERIES_MAX && !self.series.contains_key(&key) {
            let idle = self.series.iter().filter(|(_, it)| it.idle_hours > 1);
            let oldest = *idle.max_by_key(|(_, it)| it.idle_hours)?.0;
            self.series.remove(&oldest);
        }
        let series = self.series.entry(key).or_default();
        series.idle_hours = 0;
        Some(series)
    }

    /// Shortens the longest rings of slots until all fit.
    fn fit(&mut self) {
        let mut points = Window::POINTS_MAX as usize;
        while self.bytes() > BYTES_MAX && points > 0 {
            points = points * 7 / 8;
            for (_, series) in self.series.iter_mut().filter(|it| matches!(it.0, Key::Slot(..))) {
                series.samples.keep(2 * points);
                series.minutes.keep(points);
                series.hours.keep(points);
            }
        }
    }

    /// The memory of all series.
    pub fn bytes(&self) -> usize {
        self.series.values().map(Series::bytes).sum()
    }

    /// Forgets the slots of the services that no longer exist.
    pub fn retain(&mut self, exists: impl Fn(ServiceId) -> bool) {
        self.series.retain(|key, _| !matches!(key, Key::Slot(service, _) if !exists(*service)));
    }

    /// The series among `keys` that exist.
    pub fn keys(&self, keys: RangeInclusive<Key>) -> impl Iterator<Item = Key> {
        self.series.range(keys).map(|(key, _)| *key)
    }

    /// The sum of the series `keys` in each period; `None` if all periods are empty.
    pub fn sum(&self, keys: RangeInclusive<Key>, window: Window) -> Option<Vec<Option<Point>>> {
        self.keys(keys.clone()).next()?;
        let read = |it: &Series| it.read(window.tier, window.indices());
        let mut sums = vec![None::<[[f32; 2]; 2]>; window.indices().len()];
        for (_, series) in self.series.range(keys) {
            for (sum, point) in sums.iter_mut().zip(read(series)) {
                let Some(Point { mean, max }) = point else { continue };
                let sum = sum.get_or_insert_default().as_flattened_mut().iter_mut();
                sum.zip([mean, max].as_flattened()).for_each(|(sum, it)| *sum += it.value());
            }
        }
        let point = |[mean, max]: [[f32; 2]; 2]| Point {
            mean: mean.map(Level::of),
            max: max.map(Level::of),
        };
        let sums: Vec<_> = sums.into_iter().map(|it| it.map(point)).collect();
        let own = self.series.get(&Key::Machine).map(read).unwrap_or_default();
        let stride = window.stride.max(1) as usize;
        let mut covered = own.chunks(stride).map(|it| it.iter().flatten().count());
        let merged = sums.chunks(stride).map(|it| Point::merged(it, covered.next().unwrap_or(0)));
        sums.iter().any(Option::is_some).then(|| merged.collect())
    }

    /// The hour of the newest sample.
    pub(crate) fn hour(&self) -> Option<Hour> {
        let (index, minutes) = (self.time? / 3600, Tier::Minutes.within(Tier::Hours, self.time?));
        let entry = |(key, it): (&Key, &Series)| {
            Some((*key, it.hours.read(index..index + 1)[0]?, it.minutes.export(minutes.clone())))
        };
        Some(Hour { index, series: self.series.iter().filter_map(entry).collect() })
    }

    pub(crate) fn restore_hour(&mut self, hour: Hour) {
        self.advance(hour.index.saturating_mul(3600));
        for (key, point, minutes) in hour.series {
            let Some(series) = self.open(key) else { continue };
            series.hours.put(hour.index, point);
            series.minutes.import(minutes);
        }
        self.fit();
    }

    pub(crate) fn recent(&self) -> Recent {
        let end = self.time.unwrap_or(0) / Tier::Samples.seconds() + 1;
        self.series
            .iter()
            .map(|(key, it)| (*key, it.samples.export(end.saturating_sub(360)..end)))
            .collect()
    }

    pub(crate) fn restore_recent(&mut self, recent: Recent) {
        for (key, runs) in recent {
            if let Some(series) = self.series.get_mut(&key) {
                series.samples.import(runs);
            }
        }
        self.fit();
    }
}
