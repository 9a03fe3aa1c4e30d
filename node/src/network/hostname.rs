//! The host names that services give their tasks, as other nodes see them. Pure.

use swarm_model::labels::Labelled as _;
use swarm_model::task::Task;
use swarm_model::template::{Context, expand};
use swarm_model::view::View;

/// The host name of a task; `None` if its service does not set one.
pub(super) fn of(view: &View, task: &Task) -> Option<String> {
    let text = task.template.runtime.program().hostname.as_ref()?;
    let service = &view.services.get(&task.service)?.spec;
    let node = view.nodes.get(&task.node?)?;
    let context = Context {
        service_labels: service.all_labels().into_owned(),
        node_id: node.id.to_string(),
        node_hostname: node.description.hostname.clone(),
        node_labels: node.spec.all_labels().into_owned(),
        ..Context::of(task.service, service.name.as_str(), task.id, task.slot)
    };
    expand(text, &context).ok()
}
