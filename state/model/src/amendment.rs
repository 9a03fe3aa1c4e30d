//! Amendments: the parts of a task that can change while it runs. Its template never does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::companion::CompanionSpec;
use crate::encoding::{Format, encode};
use crate::id::{NodeId, ServiceId, TaskId};
use crate::meta::Version;
use crate::slot::Slot;
use crate::slot_volume::SlotVolumeSpec;

/// Size limit for the amendment of a task, and for the notes of a node, in bytes.
pub const AMENDMENT_BYTES_MAX: usize = 256 * 1024;
/// Stands for the number of a task's slot, counted from 0, in a value of [`TaskMetadata`].
pub const INDEX: &str = "{{.Task.Index}}";
/// Stands for the number of a task's run in a value of [`TaskMetadata`].
pub const RUN: &str = "{{.Task.Run}}";

/// Values that replace those of the template. `None` removes a key.
pub type Overrides = BTreeMap<String, Option<String>>;

/// The labels, annotations and images that a service gives to its current tasks. A change replaces no task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskMetadata {
    /// Labels, by which balancers select. `null` removes a label of the template.
    pub labels: BTreeMap<String, Option<String>>,
    /// Annotations, which the task can read.
    pub annotations: BTreeMap<String, Option<String>>,
    /// Images that replace those of a pod's template, by container. A change restarts that container in place.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, String>,
}

impl TaskMetadata {
    /// Whether it changes nothing.
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty() && self.images.is_empty()
    }

    /// The estimated size in bytes.
    pub(crate) fn weight(&self) -> usize {
        let all = self.labels.iter().chain(&self.annotations);
        all.map(|(key, value)| 48 + key.len() + value.as_ref().map_or(0, String::len))
            .sum::<usize>()
            + crate::labels::weight(&self.images)
    }
}

/// What was changed in one task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct Amendment {
    /// Labels, by which balancers select. `null` removes a label of the template.
    pub labels: BTreeMap<String, Option<String>>,
    /// Annotations, which the task can read.
    pub annotations: BTreeMap<String, Option<String>>,
    /// Whether a task with a gated template may be ready.
    pub gate_is_open: bool,
    /// Replaces the stop grace period of the template.
    pub stop_grace_ms: Option<u64>,
    /// Whether the task's record stays after its end.
    pub is_pinned: bool,
    /// Data of the API that made the change. The cluster does not read them.
    pub notes: String,
    /// Containers that were added to the running task. Each runs once.
    pub guests: Vec<CompanionSpec>,
    /// The storage that the task's slot had when the task got its node.
    pub volumes: Vec<SlotVolumeSpec>,
    /// Images that replace those of a pod's template, by container.
    pub images: BTreeMap<String, String>,
}

impl Amendment {
    /// The stored size in bytes. Replicas of all versions must agree on it, so unused newer fields do not count.
    pub fn size(&self) -> usize {
        encode(0, Format::Eleventh, self).map_or(0, |it| it.len())
    }

    /// Follows a change of the service's metadata. Keys that are the same in `old` and `new` keep their values.
    pub fn follow(&mut self, old: &TaskMetadata, new: &TaskMetadata, slot: Slot) {
        let index = slot.number().saturating_sub(1).to_string();
        let run = slot.run().unwrap_or_default().to_string();
        if old.images != new.images {
            self.images.clone_from(&new.images);
        }
        for (own, old, new) in [
            (&mut self.labels, &old.labels, &new.labels),
            (&mut self.annotations, &old.annotations, &new.annotations),
        ] {
            own.retain(|key, _| new.contains_key(key) || !old.contains_key(key));
            for (key, value) in new.iter().filter(|(key, value)| old.get(*key) != Some(value)) {
                let value = value.as_ref().map(|it| it.replace(INDEX, &index).replace(RUN, &run));
                own.insert(key.clone(), value);
            }
        }
    }
}

/// A user's change of something that the cluster has created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Amend {
    /// Replaces the amendment of a task.
    Task {
        /// The task.
        id: TaskId,
        /// The version on which the change is based.
        version: Version,
        /// The new amendment.
        amendment: Amendment,
    },
    /// Replaces the notes of a node.
    Node {
        /// The node.
        id: NodeId,
        /// The version on which the change is based.
        version: Version,
        /// The new notes.
        notes: String,
    },
    /// Stops a run, and removes it with its tasks.
    DismissRun {
        /// The job.
        service: ServiceId,
        /// The run's number.
        run: u64,
    },
    /// Counts the run that an earlier edit of the same command has started as complete, so that it gets no task.
    SettleRun {
        /// The job.
        service: ServiceId,
    },
    /// Lets the following edits take the ports of a service. One of them must update that service.
    ReleasePorts {
        /// The service.
        service: ServiceId,
    },
}
