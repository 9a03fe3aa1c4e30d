//! The history of two values, such as CPU and memory, at three resolutions.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ring::Ring;

/// The time between two samples.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// A value from 0 to 2^63 in 16 bits, with an error of 0.05 %: a float with 10 bits of mantissa.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level([u8; 2]);

impl Level {
    const ONE: u32 = 1.0_f32.to_bits();
    const SHIFT: u32 = 13;

    pub(crate) fn of(value: f32) -> Self {
        let bits = (value.max(0.0) + 1.0).to_bits() - Self::ONE + (1 << (Self::SHIFT - 1));
        Self(u16::try_from(bits >> Self::SHIFT).unwrap_or(u16::MAX).to_be_bytes())
    }

    /// The value.
    pub fn value(self) -> f32 {
        f32::from_bits((u32::from(u16::from_be_bytes(self.0)) << Self::SHIFT) + Self::ONE) - 1.0
    }
}

/// The two values of a series during one period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// Their means.
    pub mean: [Level; 2],
    /// Their highest samples.
    pub max: [Level; 2],
}

impl Point {
    /// One point for consecutive ones. The node was sampling during `covered` of them, so a slot that has fewer
    /// used nothing in the others. A slot that moves then counts once in the sum of both nodes.
    pub(crate) fn merged(points: &[Option<Self>], covered: usize) -> Option<Self> {
        let (mut sums, mut max, mut count) = ([0.0_f32; 2], [Level::default(); 2], 0_usize);
        for point in points.iter().flatten() {
            sums = [sums[0] + point.mean[0].value(), sums[1] + point.mean[1].value()];
            max = [max[0].max(point.max[0]), max[1].max(point.max[1])];
            count += 1;
        }
        (count > 0)
            .then(|| Self { mean: sums.map(|it| Level::of(it / count.max(covered) as f32)), max })
    }
}

/// A resolution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Tier {
    Samples,
    Minutes,
    Hours,
}

impl Tier {
    /// The period of a point.
    pub(crate) fn seconds(self) -> u32 {
        match self {
            Self::Samples => 10,
            Self::Minutes => 300,
            Self::Hours => 3600,
        }
    }

    /// The indices of this tier within the period of `coarser` that contains `time`.
    pub(crate) fn within(self, coarser: Self, time: u32) -> Range<u32> {
        let (index, count) = (time / coarser.seconds(), coarser.seconds() / self.seconds());
        index * count..(index + 1) * count
    }
}

#[derive(Debug, Default)]
pub(crate) struct Series {
    pub(crate) samples: Ring<[Level; 2], 360>,
    pub(crate) minutes: Ring<Point, 288>,
    pub(crate) hours: Ring<Point, 720>,
    /// The number of hours that have ended since the last sample.
    pub(crate) idle_hours: usize,
}

impl Series {
    pub(crate) fn read(&self, tier: Tier, indices: Range<u32>) -> Vec<Option<Point>> {
        let point = |it| Point { mean: it, max: it };
        match tier {
            Tier::Samples => {
                self.samples.read(indices).into_iter().map(|it| it.map(point)).collect()
            }
            Tier::Minutes => self.minutes.read(indices),
            Tier::Hours => self.hours.read(indices),
        }
    }

    /// Updates the coarser points that contain `time`. `covered` has the numbers of the node's own finer points in
    /// both periods. Returns those of this series.
    pub(crate) fn roll_up(&mut self, time: u32, covered: [usize; 2]) -> [usize; 2] {
        let samples = self.read(Tier::Samples, Tier::Samples.within(Tier::Minutes, time));
        if let Some(point) = Point::merged(&samples, covered[0]) {
            self.minutes.put(time / Tier::Minutes.seconds(), point);
        }
        let minutes = self.minutes.read(Tier::Minutes.within(Tier::Hours, time));
        if let Some(point) = Point::merged(&minutes, covered[1]) {
            self.hours.put(time / Tier::Hours.seconds(), point);
        }
        [samples, minutes].map(|it| it.iter().flatten().count())
    }

    /// Counts the end of an hour, and frees the rings that have expired. Returns whether any is left.
    pub(crate) fn age(&mut self) -> bool {
        self.idle_hours += 1;
        if self.idle_hours > 1 {
            self.samples.keep(0);
        }
        if self.idle_hours > 24 {
            self.minutes.keep(0);
        }
        self.idle_hours <= 720
    }

    /// The memory of the series, with its place in a map that may be half empty.
    pub(crate) fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.samples.bytes() + self.minutes.bytes() + self.hours.bytes()
    }
}
