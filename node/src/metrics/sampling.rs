//! Samples this machine and its tasks at a fixed interval, and keeps their history. Simulated nodes do not.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use swarm_gate::remote::metrics::{Sample, TaskUse, unix_seconds};
use swarm_metrics::{Archive, History, INTERVAL, Key, MachineMeter};
use swarm_model::id::TaskId;
use swarm_model::units;
use tokio::time::{Instant, sleep};

use super::counters;
use super::meter::Meter;
use crate::core::Core;
use crate::disk;

/// The history's directory in the data directory.
const DIR: &str = "metrics";
/// Samples are taken this long after the start of their period, so that a timer's error skips no period.
const PHASE_MS: u64 = 1000;
/// The time from the first reading of the counters to the first sample.
const WARM_UP: Duration = Duration::from_millis(500);

/// The parts of sampling that block.
struct Recorder {
    core: Arc<Core>,
    machine: MachineMeter,
    archive: Archive,
    begun: Instant,
    is_failing: bool,
}

/// Samples until the node stops.
pub(crate) async fn run(core: Arc<Core>) {
    let (stop, own, mut meter) = (core.tasks.token(), core.clone(), Meter::default());
    let mut recorder = core.work.run(move || Recorder::open(own)).await;
    counters::measure(&core, &mut meter, counters::subjects(&core)).await;
    let (mut pause, interval) = (WARM_UP, units::millis(INTERVAL));
    while stop.run_until_cancelled(sleep(pause)).await.is_some() {
        let used = counters::measure(&core, &mut meter, counters::subjects(&core)).await;
        recorder = core.work.run(move || recorder.record(used)).await;
        pause =
            Duration::from_millis(interval + PHASE_MS - core.clock.now().as_millis() % interval);
    }
    if !core.dismissed.is_cancelled() {
        core.work.run(move || recorder.save(Archive::close)).await;
    }
}

impl Recorder {
    fn open(core: Arc<Core>) -> Self {
        let mut history = core.sampler.history();
        let (archive, stored, lost) = Archive::open(core.data_dir.join(DIR));
        *history = stored;
        drop(history);
        if lost > 0 {
            tracing::warn!(
                hours = lost,
                "a part of the metrics' history is unreadable, and is skipped"
            );
        }
        let mut machine = MachineMeter::default();
        let first = machine.read(&core.data_dir, Duration::ZERO);
        core.sampler.newest.send_modify(|it| it.machine = Some(first));
        Self { core, machine, archive, begun: Instant::now(), is_failing: false }
    }

    fn record(mut self, tasks: BTreeMap<TaskId, TaskUse>) -> Self {
        let core = self.core.clone();
        let (view, time) = (core.consensus.view(), unix_seconds(core.clock.now()));
        let machine = self.machine.read(&core.data_dir, self.begun.elapsed());
        let mut samples: BTreeMap<Key, [f32; 2]> = machine.samples().collect();
        for (task, used) in tasks.iter().filter_map(|(id, it)| Some((view.tasks.get(id)?, it))) {
            let [cpu, memory] =
                samples.entry(Key::Slot(task.service, task.slot.number())).or_default();
            *cpu += used.cpu_milli as f32;
            *memory += used.memory as f32;
        }
        core.sampler.newest.send_replace(Sample { machine: Some(machine), tasks });
        if core.sampler.history().ends_hour(time) {
            // A replica that has just started, or is being rebuilt, lacks services that exist.
            if self.begun.elapsed() > 6 * INTERVAL && core.quarantine.borrow().is_none() {
                core.sampler.history().retain(|it| view.services.contains_key(&it));
            }
            self.save(Archive::save_hour);
        }
        core.sampler.history().record(time, samples);
        self
    }

    fn save(&mut self, write: fn(&mut Archive, &History) -> io::Result<()>) {
        // The last free space belongs to the replica and the tasks.
        let saved = match disk::free_bytes(&self.core.data_dir) < 2 * disk::RESERVE_BYTES {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => write(&mut self.archive, &self.core.sampler.history()),
        };
        if let (Err(error), false) = (&saved, self.is_failing) {
            tracing::warn!(%error, "cannot store the metrics' history, which stays in memory");
        }
        self.is_failing = saved.is_err();
    }
}
