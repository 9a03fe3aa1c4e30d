//! A snapshot of all processes on the machine. The snapshot is used to find the processes of a task that has no
//! cgroup.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fs;

use rustix::process::getpid;
use swarm_model::id::TaskId;

use super::processes::{Stat, running};
use super::record::StartRecord;

/// The environment variable with the task's id. Every process of a task inherits it.
const MARK: &str = "SWARM_TASK_ID=";

/// Reads the processes when first needed, and only once for all tasks.
#[derive(Debug, Default)]
pub(super) struct ProcessTable {
    all: OnceCell<Vec<Resident>>,
}

#[derive(Debug)]
struct Resident {
    stat: Stat,
    /// The task ids in the process's environment; read on first use.
    marks: OnceCell<Vec<String>>,
}

impl ProcessTable {
    /// The processes of a task. A process counts if it is in the session of the task's main program
    /// (`start.program`), or if it has the task's id in its environment.
    pub(super) fn related_processes(&self, start: &StartRecord, task: TaskId) -> BTreeSet<i32> {
        let (own, task) = (getpid().as_raw_pid(), task.to_string());
        let resident = |stat| Resident { stat, marks: OnceCell::new() };
        let all = self.all.get_or_init(|| running().into_iter().map(resident).collect());
        all.iter()
            .filter(|it| it.stat.pid != own)
            // Other programs of the task may have started before the main program, but not before the supervisor.
            .filter(|it| it.stat.start_ticks >= start.supervisor.start_ticks)
            .filter(|it| it.stat.session == start.program.pid || it.marks().contains(&task))
            .map(|it| it.stat.pid)
            .collect()
    }
}

impl Resident {
    fn marks(&self) -> &[String] {
        self.marks.get_or_init(|| {
            let environment = fs::read(format!("/proc/{}/environ", self.stat.pid));
            let environment = environment.unwrap_or_default();
            let entries = environment.split(|byte| *byte == 0);
            let values = entries.filter_map(|entry| entry.strip_prefix(MARK.as_bytes()));
            values.map(|value| String::from_utf8_lossy(value).into_owned()).collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;
    use crate::process::processes::ProcessRef;

    #[test]
    fn a_process_belongs_to_a_task_by_its_environment_in_any_session() {
        let task = TaskId::from_raw(u128::from(getpid().as_raw_pid().unsigned_abs()) << 64 | 7);
        let mut child = Command::new("sleep")
            .arg("1000")
            .env("SWARM_TASK_ID", task.to_string())
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        // Builds the start record of a task whose supervisor started at `start_ticks`. The child process is not in
        // the session of that task's program.
        let since = |start_ticks| {
            let supervisor = ProcessRef { pid: i32::MAX, start_ticks };
            let (boot_id, at) = (String::new(), Default::default());
            let (program, stage) = (supervisor, Default::default());
            StartRecord { supervisor, program, boot_id, at, stage }
        };
        let census = ProcessTable::default();
        let found = census.related_processes(&since(0), task);
        let others = census.related_processes(&since(0), TaskId::from_raw(8));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(found, BTreeSet::from([pid]));
        assert_eq!(others, BTreeSet::new());
        assert_eq!(
            census.related_processes(&since(u64::MAX), task),
            BTreeSet::new(),
            "a process that started before the supervisor was counted"
        );
    }
}
