//! The supervisor of a pod's sandbox: keeps the namespaces that the pod's containers join, and runs no program.

use std::io;
use std::time::Duration;

use super::shared_namespaces::SharedNamespaces;
use crate::process::children::{Children, Reach, Wake};
use crate::process::processes::{end_tree, now};
use crate::process::record::{End, RunDir, Stage};
use crate::process::report::{Report, StartError, Step};
use crate::process::supervised_task::{SupervisedTask, exit, record_start, tell, wall_clock};

/// How often a sandbox that has received SIGTERM checks whether its containers have ended.
const CHECK: Duration = Duration::from_millis(50);

/// Runs until the process with the namespaces is killed, and then kills the pod's containers. After SIGTERM, the
/// containers get their grace period first.
pub(in crate::process) fn run(
    dir: &RunDir,
    children: &Children,
    task: SupervisedTask,
) -> Result<io::Result<()>, StartError> {
    let SupervisedTask { mut launch, log, exit_file } = task;
    log.finish();
    launch.inside.iter_mut().for_each(|it| it.spec.mounts.clear());
    let shared = SharedNamespaces::make(&launch, None, None)?;
    let shared = shared.ok_or_else(|| Step::Isolate.failed(&io::ErrorKind::InvalidInput.into()))?;
    let (keeper, at) = (shared.keeper(), wall_clock());
    record_start(dir, keeper, at, Stage::Program).map_err(|error| Step::Record.failed(&error))?;
    tell(&Report::Started { pid: keeper.as_raw_pid().unsigned_abs(), at });
    let mut deadline = None;
    let status = loop {
        match children.next(deadline.map(|_| now() + CHECK)) {
            Wake::Ended(_keeper, status) => break Some(status),
            Wake::Terminated(reach) => {
                if reach == Reach::Everyone {
                    dir.note_shutdown().ok();
                }
                deadline.get_or_insert(now() + launch.stop.unwrap_or_default().grace());
            }
            Wake::Late
                if deadline > Some(now())
                    && launch.group.members().is_some_and(|it| !it.is_empty()) => {}
            Wake::Late | Wake::Childless => break None,
        }
    };
    drop(shared);
    end_tree(|| launch.group.kill());
    // If containers are still exiting, the daemon removes the groups later.
    launch.group.remove().ok();
    Ok(dir.write_end(exit_file, &End::Exited(exit(&launch, status, wall_clock()))))
}
