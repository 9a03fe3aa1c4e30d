//! Invariant O: at most one task runs per slot. The check counts processes and does not rely on the state of the
//! cluster.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use crate::real::{Cluster, processes};

/// The program of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// The index of the node that runs the program.
    pub node: usize,
    /// The process id.
    pub pid: i32,
    /// The id of the task.
    pub task: String,
    /// The slot.
    pub slot: String,
}

/// The programs of a service's tasks on all nodes, without their child processes and sidecars.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn programs(cluster: &Cluster, service: &str) -> Result<Vec<Program>> {
    let mut all = every_program(cluster)?;
    all.retain(|(name, _)| name == service);
    Ok(all.into_iter().map(|(_, program)| program).collect())
}

/// The sidecars of a service's tasks on all nodes.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn sidecars(cluster: &Cluster, service: &str) -> Result<Vec<Program>> {
    let mut all = find(cluster, true)?;
    all.retain(|(name, _)| name == service);
    Ok(all.into_iter().map(|(_, program)| program).collect())
}

/// The programs of all tasks on all nodes, with the names of their services.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn every_program(cluster: &Cluster) -> Result<Vec<(String, Program)>> {
    find(cluster, false)
}

/// The processes that supervisors have started: the sidecars if `sidecars` is set, or else the main programs.
fn find(cluster: &Cluster, sidecars: bool) -> Result<Vec<(String, Program)>> {
    let mut found = Vec::new();
    for (number, node) in cluster.nodes().iter().enumerate() {
        let all = node.task_processes()?;
        let supervisors: Vec<_> = all.iter().filter(|it| it.supervisor).map(|it| it.pid).collect();
        for process in all.iter().filter(|it| supervisors.contains(&it.parent)) {
            let variable = |name| processes::variable(process.pid, name);
            if variable("SWARM_SIDECAR").is_some() != sidecars {
                continue;
            }
            // A process that is between fork and exec does not have these variables yet. It is skipped, because it
            // does not run the program yet.
            if let (Some(name), Some(task), Some(slot)) = (
                variable("SWARM_SERVICE_NAME"),
                variable("SWARM_TASK_ID"),
                variable("SWARM_TASK_SLOT"),
            ) {
                found.push((name, Program { node: number, pid: process.pid, task, slot }));
            }
        }
    }
    Ok(found)
}

/// Checks that no slot of the service has two programs.
///
/// # Errors
/// When a slot has two programs. The error names both.
pub fn at_most_one_task_a_slot(cluster: &Cluster, service: &str) -> Result<()> {
    let mut slots: BTreeMap<String, Program> = BTreeMap::new();
    for program in programs(cluster, service)? {
        if let Some(other) = slots.insert(program.slot.clone(), program.clone()) {
            bail!("slot {} of {service} runs twice: {other:?} and {program:?}", program.slot);
        }
    }
    Ok(())
}
