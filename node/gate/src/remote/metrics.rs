//! What nodes ask each other about their resource use. The encoding has no field names: add variants, not fields.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_metrics::{Exposition, Gauges, Key, Point, Window};
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::units::Timestamp;
use swarm_runtime::TaskCounters;

/// Maximum number of points in an answer, which has to fit into a frame.
pub const POINTS_MAX: usize = 300_000;

/// A question to a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Question {
    /// Its counters at this moment.
    Scrape {
        /// The tasks.
        tasks: Vec<TaskId>,
        /// Whether to add the series of the node itself.
        with_node: bool,
        /// Whether those include the series of node_exporter.
        with_machine: bool,
    },
    /// Its newest sample.
    Sample,
    /// A part of its history.
    History {
        /// The series.
        subjects: Subjects,
        /// The periods.
        window: Window,
        /// The time on the asking node in Unix seconds.
        now: u32,
    },
}

/// The series that a question about the history asks for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Subjects {
    /// Those of the node itself.
    Node,
    /// The sum of the slots of each service.
    Services(Vec<ServiceId>),
    /// Each slot of these services.
    Slots(Vec<ServiceId>),
}

/// A series with a point for each period.
pub type Curve = (Key, Vec<Option<Point>>);

/// The answer to the [`Question`] of the same name.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The series of the node, and the counters of its tasks.
    Scrape(Exposition, TaskCounters),
    /// The newest sample.
    Sample(Sample),
    /// The series that have points.
    History(Vec<Curve>),
}

/// What a node and its tasks used during one interval.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Sample {
    /// The machine; `None` on a simulated node.
    pub machine: Option<Gauges>,
    /// The running tasks, and the containers of the pods that run more than one.
    pub tasks: BTreeMap<TaskId, TaskUse>,
}

/// What a task used during one interval.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TaskUse {
    /// CPU use in thousandths of a core.
    pub cpu_milli: u64,
    /// The working set in bytes.
    pub memory: u64,
}

/// A time as the history counts it.
pub fn unix_seconds(time: Timestamp) -> u32 {
    u32::try_from(time.as_millis() / 1000).unwrap_or(u32::MAX)
}
