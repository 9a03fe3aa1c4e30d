//! The agent's record of one task on disk. A restarted node uses the record to continue without the leader.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::assignment::Assignment;
use swarm_model::companion::CompanionSpec;
#[cfg(any(test, feature = "testing"))]
use swarm_model::fuzz::{Target, sample};
use swarm_model::id::TaskId;
use swarm_model::node_settings::Devices;
use swarm_model::pod::ContainerRole;
use swarm_model::port::{HostPort, Port};
use swarm_model::task::{Restarts, TaskStatus};

use swarm_model::task_template::OnChange;
use swarm_net::frame::{self, FrameError};
#[cfg(any(test, feature = "testing"))]
use swarm_net::fuzz::message;

use crate::launch::Configs;

/// One task of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The leader's last assignment.
    pub(crate) assignment: Assignment,
    /// The contents of the task's configs. With `OnChange::Signal`, these are the newest contents. Otherwise they
    /// are the contents at the time when the node accepted the task.
    pub(crate) configs: Configs,
    /// The task's final status. The status is stored until the leader removes the task, so that the task never
    /// runs again.
    pub(crate) ended: Option<TaskStatus>,
    /// The devices that are reserved for the task until it has ended.
    #[serde(default)]
    pub(crate) devices: Devices,
    /// All published ports of the task. Empty unless this node has chosen the number of at least one port.
    #[serde(default)]
    pub(crate) ports: Vec<Port>,
    /// The restarts in place. Each one is stored before it begins.
    #[serde(default)]
    pub(crate) restarts: Option<Restarts>,
}

impl Record {
    /// Applies a changed assignment, together with the contents of its configs. If the configs have not reached
    /// this node yet, the task keeps the old versions, and the assignment is returned so that it can be applied
    /// later.
    pub(crate) fn take(
        &mut self,
        mut assignment: Assignment,
        configs: Option<Configs>,
    ) -> Option<Assignment> {
        let mut late = None;
        // A task without `OnChange::Signal` keeps the config contents that it had when it was accepted.
        if assignment.template.on_change == OnChange::Signal {
            match configs {
                Some(configs) => self.configs = configs,
                None => {
                    late = Some(assignment.clone());
                    assignment.configs.clone_from(&self.assignment.configs);
                }
            }
        }
        self.assignment = assignment;
        late
    }

    /// The containers of a pod, followed by its ephemeral containers.
    pub(crate) fn containers(&self) -> Vec<CompanionSpec> {
        let mut all = self.assignment.template.containers();
        for mut guest in self.assignment.amendment.iter().flat_map(|it| it.guests.clone()) {
            guest.lifecycle.role = ContainerRole::Ephemeral;
            all.push(guest);
        }
        all
    }

    /// The images that replace those of a pod's template, by container.
    pub(crate) fn new_images(&self) -> BTreeMap<String, String> {
        self.assignment.amendment.as_ref().map(|it| it.images.clone()).unwrap_or_default()
    }

    /// The ids under which the runtime knows the containers of a pod.
    pub(crate) fn container_ids(&self) -> Vec<TaskId> {
        self.assignment.task.relatives().take(self.containers().len()).collect()
    }

    /// The record of a pod that has only `container`.
    pub(crate) fn only(&self, container: &CompanionSpec) -> Self {
        let (mut record, template) = (self.clone(), self.assignment.template.only(container));
        record
            .assignment
            .configs
            .retain(|id, _| template.runtime.program().uses().any(|it| it.id == *id));
        record.assignment.template = template.into();
        record
    }

    /// The published ports with their numbers.
    pub(crate) fn ports(&self) -> &[Port] {
        if self.ports.is_empty() { &self.assignment.template.ports } else { &self.ports }
    }

    /// The published ports whose numbers this node chose.
    pub(crate) fn chosen_ports(&self) -> impl Iterator<Item = HostPort> {
        let pairs = self.ports.iter().zip(&self.assignment.template.ports);
        pairs.filter(|(_port, wanted)| wanted.is_free()).map(|(port, _wanted)| port.host())
    }

    /// The stored form.
    pub(crate) fn encode(&self) -> Vec<u8> {
        frame::encode(self).to_vec()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// When the bytes are not exactly one record of a known format.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FrameError> {
        frame::decode(bytes)
    }
}

/// The stored form of a record, for fuzzing.
#[cfg(any(test, feature = "testing"))]
pub const RECORD: Target = Target::new("node.agent-record", message::<Record>, || {
    use swarm_model::{assignment::AssignmentMessage, id::ObjectId, task_state::ObservedState};
    let [_full, delta] = sample::assignments();
    let AssignmentMessage::Delta { changed, .. } = delta else { return Vec::new() };
    let record = |assignment| {
        let configs = Configs::from([(ObjectId::from_raw(4), vec![1, 2].into())]);
        let ended = Some(sample::status(ObservedState::Failed));
        let devices = Devices::from([("camera".to_owned(), vec!["/dev/video0".to_owned()])]);
        Record { assignment, configs, ended, devices, ports: Vec::new(), restarts: None }.encode()
    };
    changed.into_iter().map(record).collect()
});
