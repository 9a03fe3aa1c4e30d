//! Samples this machine and its tasks at a fixed interval, and keeps their history. Simulated nodes do not.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use swarm_gate::remote::metrics::{Sample, TaskUse, unix_seconds};
use swarm_metrics::{Archive, History, INTERVAL, Key, MachineMeter};
use swarm_model::alert::AlertRule;
use swarm_model::id::TaskId;
use swarm_model::units;
use tokio::time::{Instant, sleep};

use super::counters;
use super::meter::Meter;
use crate::disk;
use crate::metrics::part::Metrics;

/// The history's directory in the data directory.
const DIR: &str = "metrics";
/// Samples are taken this long after the start of their period, so that a timer's error skips no period.
const PHASE_MS: u64 = 1000;
/// The time from the first reading of the counters to the first sample.
const WARM_UP: Duration = Duration::from_millis(500);
/// The time between two writes of the history while the machine is in trouble.
const TROUBLED_PAUSE: Duration = Duration::from_secs(300);

/// The parts of sampling that block.
struct Recorder {
    metrics: Arc<Metrics>,
    machine: MachineMeter,
    archive: Archive,
    begun: Instant,
    is_failing: bool,
    /// When trouble has last caused a write.
    rescued: Option<Instant>,
}

/// Samples until the node stops.
pub(crate) async fn run(metrics: Arc<Metrics>) {
    let (stop, own, mut meter) = (metrics.tasks.token(), metrics.clone(), Meter::default());
    let mut recorder = metrics.work.run(move || Recorder::open(own)).await;
    counters::measure(&metrics, &mut meter, counters::subjects(&metrics)).await;
    let (mut pause, interval) = (WARM_UP, units::millis(INTERVAL));
    while stop.run_until_cancelled(sleep(pause)).await.is_some() {
        let used = counters::measure(&metrics, &mut meter, counters::subjects(&metrics)).await;
        recorder = metrics.work.run(move || recorder.record(used)).await;
        pause =
            Duration::from_millis(interval + PHASE_MS - metrics.clock.now().as_millis() % interval);
    }
    if !metrics.standing.dismissed.is_cancelled() {
        metrics.work.run(move || recorder.save(Archive::close)).await;
    }
}

impl Recorder {
    fn open(metrics: Arc<Metrics>) -> Self {
        let mut history = metrics.sampler.history();
        let (archive, stored, lost) = Archive::open(metrics.data_dir.join(DIR));
        *history = stored;
        drop(history);
        if lost > 0 {
            tracing::warn!(
                hours = lost,
                "a part of the metrics' history is unreadable, and is skipped"
            );
        }
        let mut machine = MachineMeter::default();
        let first = machine.read(&metrics.data_dir, Duration::ZERO);
        metrics.sampler.newest.send_modify(|it| it.machine = Some(first));
        Self { metrics, machine, archive, begun: Instant::now(), is_failing: false, rescued: None }
    }

    fn record(mut self, tasks: BTreeMap<TaskId, TaskUse>) -> Self {
        let metrics = self.metrics.clone();
        let (view, time) = (metrics.consensus.view(), unix_seconds(metrics.clock.now()));
        let machine = self.machine.read(&metrics.data_dir, self.begun.elapsed());
        let mut samples: BTreeMap<Key, [f32; 2]> = machine.samples().collect();
        for (task, used) in tasks.iter().filter_map(|(id, it)| Some((view.tasks.get(id)?, it))) {
            let [cpu, memory] =
                samples.entry(Key::Slot(task.service, task.slot.number())).or_default();
            *cpu += used.cpu_milli as f32;
            *memory += used.memory as f32;
        }
        metrics.sampler.newest.send_replace(Sample { machine: Some(machine), tasks });
        if metrics.sampler.history().ends_hour(time) {
            // A replica that has just started, or is being rebuilt, lacks services that exist.
            if self.begun.elapsed() > 6 * INTERVAL && metrics.standing.quarantine.borrow().is_none()
            {
                metrics.sampler.history().retain(|it| view.services.contains_key(&it));
            }
            self.save(Archive::save_hour);
        }
        metrics.sampler.history().record(time, samples);

        // A crash would take the hour that explains it.
        let mut reported = view.alerts.reports.get(&metrics.id).into_iter().flatten();
        let is_troubled =
            reported.any(|it| matches!(it.rule, AlertRule::MemoryUsage | AlertRule::KernelLimit));
        if is_troubled && self.rescued.is_none_or(|it| it.elapsed() >= TROUBLED_PAUSE) {
            self.rescued = Some(Instant::now());
            self.save(Archive::close);
        }
        self
    }

    fn save(&mut self, write: fn(&mut Archive, &History) -> io::Result<()>) {
        // The last free space belongs to the replica and the tasks.
        let saved = match disk::free_bytes(&self.metrics.data_dir) < 2 * disk::RESERVE_BYTES {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => write(&mut self.archive, &self.metrics.sampler.history()),
        };
        if let (Err(error), false) = (&saved, self.is_failing) {
            tracing::warn!(%error, "cannot store the metrics' history, which stays in memory");
        }
        self.is_failing = saved.is_err();
    }
}
