//! The CPU time of tasks, for autoscaling: both ends of [`Method::TaskLoad`].
//!
//! The response has one number per task: the task's CPU time since it started. The caller computes the
//! differences.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::remote::top::TASKS_MAX;
use swarm_model::id::{NodeId, TaskId};
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_runtime::Detail;

use super::counters;
use crate::worker::Worker;

/// CPU time of tasks since their start, in microseconds.
type CpuTimes = BTreeMap<TaskId, u64>;

/// Time limit for the other node.
const DEADLINE: Duration = Duration::from_secs(2);

/// Asks `node` for the CPU times of `tasks`. `node` may be this node. If `node` does not respond, or runs a
/// version without this call, its tasks are missing from the result.
pub(crate) async fn ask(worker: &Worker, node: NodeId, tasks: Vec<TaskId>) -> CpuTimes {
    if node == worker.id {
        return look(worker, tasks).await;
    }
    let body = frame::encode(&tasks);
    let answer = match worker.transport.call(node, Method::TaskLoad, body, DEADLINE).await {
        Ok(answer) => frame::decode(&answer).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    answer.unwrap_or_else(|error| {
        tracing::debug!(peer = %node, error, "cannot read the CPU time of the peer's tasks");
        CpuTimes::new()
    })
}

/// Answers another node.
pub(crate) async fn serve(worker: Arc<Worker>, body: Bytes) -> Result<Bytes, Refusal> {
    let malformed = |why: String| Refusal::new(RefusalCode::Malformed, why);
    let tasks: Vec<TaskId> = frame::decode(&body).map_err(|error| malformed(error.to_string()))?;
    if tasks.len() > TASKS_MAX {
        return Err(malformed(format!("{} tasks are over the limit of {TASKS_MAX}", tasks.len())));
    }
    Ok(frame::encode(&look(&worker, tasks).await))
}

/// Reads the counters now, because a service's window may be shorter than the interval of samples.
async fn look(worker: &Worker, tasks: Vec<TaskId>) -> CpuTimes {
    let all = counters::read(worker, tasks, Detail::Basic).await;
    all.into_iter().map(|(task, it)| (task, it.cpu_us)).collect()
}

/// The messages, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_net::fuzz::message;

    use super::*;

    /// The request.
    pub(crate) const ASK: Target = Target::new("node.load-ask", message::<Vec<TaskId>>, || {
        vec![frame::encode(&vec![TaskId::from_raw(3)]).to_vec()]
    });
    /// The answer.
    pub(crate) const ANSWER: Target = Target::new("node.load", message::<CpuTimes>, || {
        vec![frame::encode(&CpuTimes::from([(TaskId::from_raw(3), 1_000_000)])).to_vec()]
    });
}
