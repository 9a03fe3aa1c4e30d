//! Maps the name of a pod to the pod's task and containers.

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_model::id::TaskId;
use swarm_model::ordering::IntoMap as _;
use swarm_model::resource::ResourceKey;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::show::{self, Pod};
use crate::snapshot::Snapshot;

/// A pod that has a task.
#[derive(Debug)]
pub(crate) struct Located {
    /// The pod as clients see it.
    pub(crate) object: Value,
    pub(crate) task: Task,
    /// The newest task that has ended in the same slot.
    pub(crate) previous: Option<TaskId>,
    /// Whether the pod is an object of its own, and not made from a workload.
    pub(crate) is_bare: bool,
}

/// A container of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Container {
    /// The task's own program.
    First,
    /// Runs beside the first container.
    Sidecar(String),
    /// Ends before the first container starts.
    Init(String),
}

/// The task of each pod, by namespace and name.
pub(crate) fn tasks(snapshot: &Snapshot) -> BTreeMap<(String, String), TaskId> {
    let entry = |it: Pod<'_>| ((it.record.namespace().to_owned(), it.name), it.task.task.id);
    Pod::all(snapshot).into_iter().map(entry).into_map()
}

/// Whether the Pod `key` has a container that may still run. Its deletion then waits.
pub(crate) fn lingers(view: &View, key: &ResourceKey) -> bool {
    let mut tasks = view.services_owned_by(Some(key)).flat_map(|it| view.tasks_of(it.id));
    key.kind == "Pod" && tasks.any(|it| it.holds_node())
}

impl Located {
    /// Finds the pod that a path names; `None` if the pod does not exist, or has no task.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn read(node: &Node, target: &Target) -> Result<Option<Self>, Error> {
        let snapshot = Snapshot::about(node, &http::Method::GET, target).await?.0;
        let is_meant =
            |it: &Pod<'_>| it.name == target.name && it.record.namespace() == target.namespace;
        let pod = Pod::all(&snapshot).into_iter().find(is_meant);
        Ok(pod.zip(show::find(&snapshot, target)).map(|(pod, object)| Self {
            object,
            task: pod.task.task.clone(),
            is_bare: pod.record.kind() == "Pod",
            previous: pod.earlier.first().map(|it| it.task.id),
        }))
    }

    /// Like [`Self::read`], for requests that need a task.
    ///
    /// # Errors
    /// When the pod does not exist, or has no task yet.
    pub(crate) async fn require(node: &Node, target: &Target) -> Result<Self, Error> {
        if let Some(pod) = Self::read(node, target).await? {
            return Ok(pod);
        }
        let (snapshot, name) =
            (Snapshot::about(node, &http::Method::GET, target).await?.0, &target.name);
        Err(match show::find(&snapshot, target) {
            Some(_) => {
                Error::bad(format!("pod {name} is waiting to start: see `kubectl describe pod`"))
            }
            None => target.not_found(),
        })
    }

    fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// The name of the pod's first container.
    pub(crate) fn first_name(&self) -> &str {
        self.object["spec"]["containers"][0]["name"].as_str().unwrap_or_default()
    }

    /// The spec of `container`.
    pub(crate) fn spec_of(&self, container: &Container) -> &Value {
        let (name, spec) = (container.name().unwrap_or(self.first_name()), &self.object["spec"]);
        let lists = ["containers", "initContainers", "ephemeralContainers"].into_iter();
        lists
            .filter_map(|it| spec[it].as_array())
            .flatten()
            .find(|it| it["name"] == name)
            .unwrap_or_default()
    }

    /// The pod's containers other than the first.
    pub(crate) fn others(&self) -> Vec<Container> {
        let runtime = &self.task.template.runtime;
        let companions = runtime.container().into_iter().flat_map(|it| &it.companions);
        let guests = self.task.amendment.iter().flat_map(|it| &it.guests);
        let companions = companions.chain(guests).map(|it| match it.runs_first {
            true => Container::Init(it.name.to_string()),
            false => Container::Sidecar(it.name.to_string()),
        });
        let sidecars = runtime.program().sidecars.iter();
        companions.chain(sidecars.map(|it| Container::Sidecar(it.name.to_string()))).collect()
    }

    /// The container with this name. An empty name means the first one.
    ///
    /// # Errors
    /// When the pod has no such container.
    pub(crate) fn container(&self, name: &str) -> Result<Container, Error> {
        if name.is_empty() || name == self.first_name() {
            return Ok(Container::First);
        }
        let found = self.others().into_iter().find(|it| it.name() == Some(name));
        found.ok_or_else(|| {
            Error::bad(format!("container {name} is not valid for pod {}", self.name()))
        })
    }

    /// The pod's task, if it is starting or running.
    ///
    /// # Errors
    /// When the task is in any other state.
    pub(crate) fn running(&self) -> Result<TaskId, Error> {
        match self.task.status.state {
            ObservedState::Starting | ObservedState::Running => Ok(self.task.id),
            state => Err(Error::bad(format!("pod {} is not running: it is {state}", self.name()))),
        }
    }
}

impl Container {
    /// The name of a sidecar or init container; `None` for the first container, which is the task's own program.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::First => None,
            Self::Sidecar(name) | Self::Init(name) => Some(name),
        }
    }
}
