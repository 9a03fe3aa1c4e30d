//! Samples of this machine: rates from two readings of its counters, and the trend of its disk.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::history::Key;
use crate::machine::{self, Space};

/// One sample of a machine. A value is `None` if the kernel lacks it, or if it needs an earlier sample.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Gauges {
    /// CPU use in thousandths of a core.
    pub cpu_milli: Option<u64>,
    /// The number of cores.
    pub cores: Option<u64>,
    /// The memory.
    pub memory: Option<Space>,
    /// The disk of the data directory.
    pub disk: Option<Space>,
    /// When that disk will be full, if it has been filling during the last hour.
    pub disk_full_in: Option<Duration>,
    /// Processes that were killed for lack of memory since the machine booted.
    pub oom_kills: Option<u64>,
    /// The highest temperature.
    pub celsius: Option<f32>,
    /// Received and transmitted bytes per second.
    pub traffic: Option<[u64; 2]>,
}

impl Gauges {
    /// Zero degrees Celsius in kelvins.
    pub const KELVINS: f32 = 273.15;

    /// The values for the history.
    pub fn samples(&self) -> impl Iterator<Item = (Key, [f32; 2])> + use<> {
        let all = [
            self.cpu_milli
                .zip(self.memory)
                .map(|(cpu, it)| (Key::Machine, [cpu as f32, it.used() as f32])),
            self.disk.map(|it| (Key::Disk, [it.used() as f32, 0.0])),
            self.celsius.map(|it| (Key::Temperature, [it + Self::KELVINS, 0.0])),
            self.traffic.map(|both| (Key::Network, both.map(|it| it as f32))),
        ];
        all.into_iter().flatten()
    }
}

/// The previous counters of this machine.
#[derive(Debug, Default)]
pub struct MachineMeter {
    at: Duration,
    cpu_ms: Option<u64>,
    traffic: Option<[u64; 2]>,
    trend: DiskTrend,
}

impl MachineMeter {
    /// Takes a sample. `at` is the time on a monotonic clock. Blocking.
    pub fn read(&mut self, data_dir: &Path, at: Duration) -> Gauges {
        let ((cpu_ms, cores), traffic, disk) =
            (machine::cpu().unzip(), machine::traffic(), machine::disk(data_dir));
        let span_ms = swarm_model::units::millis(at.saturating_sub(self.at));
        let rate =
            |old: u64, new: u64| new.checked_sub(old)?.saturating_mul(1000).checked_div(span_ms);
        let gauges = Gauges {
            cpu_milli: self.cpu_ms.zip(cpu_ms).and_then(|(old, new)| rate(old, new)),
            cores,
            memory: machine::memory(),
            disk,
            disk_full_in: disk.and_then(|it| self.trend.observe(at, it.available)),
            oom_kills: machine::oom_kills(),
            celsius: machine::temperatures().into_iter().map(|it| it.1).reduce(f32::max),
            traffic: self
                .traffic
                .zip(traffic)
                .and_then(|(old, new)| Some([rate(old[0], new[0])?, rate(old[1], new[1])?])),
        };
        (self.at, self.cpu_ms, self.traffic) = (at, cpu_ms, traffic);
        gauges
    }
}

/// The available space of a disk during the last hour.
#[derive(Debug, Default)]
pub struct DiskTrend(VecDeque<(Duration, u64)>);

impl DiskTrend {
    const STEP: Duration = Duration::from_secs(300);
    const STEPS: usize = 12;

    /// Notes the available bytes, and returns when the disk will be full. The growth is the lower of median and
    /// mean, so neither a single download nor rotating logs count.
    pub fn observe(&mut self, at: Duration, available: u64) -> Option<Duration> {
        if self.0.back().is_none_or(|last| at >= last.0 + Self::STEP) {
            self.0.push_back((at, available));
            self.0.drain(..self.0.len().saturating_sub(Self::STEPS + 1));
        }
        let growth = |old: &(Duration, u64), new: &(Duration, u64)| {
            old.1.saturating_sub(new.1) / (new.0 - old.0).as_secs()
        };
        let mean = growth(self.0.front()?, self.0.get(Self::STEPS)?);
        let mut steps: Vec<_> =
            self.0.iter().zip(self.0.iter().skip(1)).map(|(old, new)| growth(old, new)).collect();
        steps.sort_unstable();
        available.checked_div(steps[Self::STEPS / 2 - 1].min(mean)).map(Duration::from_secs)
    }
}
