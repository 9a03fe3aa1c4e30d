//! Computes the CPU use of processes between two measurements, and limits the number of processes in an answer.

use std::cmp::Reverse;
use std::time::Duration;

use swarm_gate::remote::top::{Busy, TaskTop};
use swarm_model::ordering::OrderBy as _;
use swarm_runtime::ProcessSample;

/// Maximum number of processes per task.
const PROCESSES_MAX: usize = 1000;
/// Size limit for all processes in a response. The limit leaves room for error messages in the same frame.
const ANSWER_MAX: usize = 2 << 20;

/// The CPU use of a process since the previous measurement. `earlier` has the processes of that measurement, and
/// `window` is the time that has passed since then.
pub(super) fn busy(process: ProcessSample, earlier: &[ProcessSample], window: Duration) -> Busy {
    let window_us = u64::try_from(window.as_micros()).unwrap_or(u64::MAX).max(1);
    let before = earlier.binary_search_by_key(&process.pid, |it| it.pid).map(|at| &earlier[at]);
    let used_us = match before {
        Ok(before) => process.cpu_us.saturating_sub(before.cpu_us),
        // The process started after the previous measurement, so all of its CPU time counts.
        Err(_new) if process.age_ms.saturating_mul(1000) <= window_us => process.cpu_us,
        // The previous measurement did not see the process, so its recent CPU use is unknown.
        Err(_unseen) => 0,
    };
    Busy { cpu_milli: used_us.saturating_mul(1000) / window_us, process }
}

/// Trims the lists of processes to fit the size limit. Each task gets an equal share of the limit, and any unused
/// share goes to the other tasks. The busiest and largest processes of each task are kept.
pub(super) fn shorten(all: &mut [TaskTop]) {
    let mut by_need: Vec<&mut TaskTop> = all.iter_mut().collect();
    by_need.order_by_key(|top| top.processes.iter().map(weight).sum::<usize>());
    let (mut left, mut open) = (ANSWER_MAX, by_need.len());
    for top in by_need {
        let share = left / open;
        top.processes
            .order_by_key(|it| (Reverse((it.cpu_milli, it.process.memory)), it.process.pid));
        let mut taken = 0;
        let fits = |busy: &&Busy| {
            taken += weight(busy);
            taken <= share
        };
        let count = top.processes.iter().take(PROCESSES_MAX).take_while(fits).count();
        let more = top.processes.len() - count;
        if more > 0 {
            top.error = Some(format!("{more} more processes are not shown"));
        }
        top.processes.truncate(count);
        top.processes.order_by_key(|it| it.process.pid);
        left -= top.processes.iter().map(weight).sum::<usize>();
        open -= 1;
    }
}

/// Approximate size of a process in an answer.
fn weight(busy: &Busy) -> usize {
    size_of::<Busy>() + busy.process.command.len() + busy.process.user.len()
}

#[cfg(test)]
mod tests {
    use swarm_net::frame;

    use super::*;
    use swarm_model::id::TaskId;

    fn process(pid: u32, cpu_us: u64, age_ms: u64) -> ProcessSample {
        let (user, command) = ("web".to_owned(), "x".repeat(500));
        ProcessSample { pid, parent: 1, user, cpu_us, memory: 4096, age_ms, command }
    }

    #[test]
    fn cpu_use_counts_since_the_previous_measurement_or_the_start_of_the_process() {
        let window = Duration::from_millis(500);
        let milli = |earlier: &[ProcessSample], now| busy(now, earlier, window).cpu_milli;
        let before = [process(6, 0, 0), process(7, 1_000_000, 9_000), process(9, 0, 0)];
        assert_eq!(milli(&before, process(7, 1_250_000, 9_500)), 500);
        assert_eq!(milli(&before, process(8, 250_000, 300)), 500, "the process has just started");
        // The total CPU time must not be reported as recent use, even if the previous measurement failed.
        assert_eq!(milli(&[], process(7, 3_600_000_000, 86_400_000)), 0);
    }

    #[test]
    fn a_long_answer_is_shortened_for_each_task_with_the_number_of_omitted_processes() {
        let top = |task, count: u32| {
            let busy = |pid| Busy { cpu_milli: u64::from(pid), process: process(pid, 0, 0) };
            let (task, processes) = (TaskId::from_raw(task), (0..count).map(busy).collect());
            TaskTop { task, processes, error: None }
        };
        let mut all = vec![top(1, 5_000), top(2, 3), top(3, 2_000), top(4, 100_000), top(5, 0)];
        shorten(&mut all);
        assert!(frame::encode(&all).len() < 3 << 20, "the answer must fit into a frame");
        let [a, b, c, d, e] = &all[..] else { panic!("expected five tasks") };
        assert_eq!((b.processes.len(), b.error.as_deref()), (3, None));
        assert_eq!((e.processes.len(), e.error.as_deref()), (0, None));
        for (top, count) in [(a, 5_000), (c, 2_000), (d, 100_000)] {
            let shown = top.processes.len();
            assert!((500..=PROCESSES_MAX).contains(&shown), "{shown}");
            assert_eq!(top.error, Some(format!("{} more processes are not shown", count - shown)));
            assert!(top.processes.iter().all(|it| it.process.pid as usize >= count - shown));
            assert!(top.processes.is_sorted_by_key(|it| it.process.pid));
        }
    }
}
