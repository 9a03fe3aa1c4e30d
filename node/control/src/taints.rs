//! What the taints of a node mean for the tasks of a service.

use swarm_model::node::Node;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::taint::{Effect, Taint};
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::rootless::{has_node_with_root, lacks_root};

/// The strongest taint of `node` that `template` does not tolerate.
pub(crate) fn untolerated<'a>(template: &TaskTemplate, node: &'a Node) -> Option<Taint<'a>> {
    let tolerations = template.runtime.container().and_then(|it| it.tolerations.as_ref());
    node.spec
        .taints
        .iter()
        .filter(|taint| !tolerations.is_some_and(|it| it.cover(taint)))
        .max_by_key(|it| it.effect)
}

/// The effect of the taints of `node` on a task of `service` that is created from `template`.
///
/// Standalone containers ignore taints, because they belong to their node. A task of a global job is never
/// replaced because of a taint: its node leaves the run instead.
pub(crate) fn effect(service: &Service, template: &TaskTemplate, node: &Node) -> Option<Effect> {
    let taint = untolerated(template, node)?;
    let is_global_job = matches!(service.spec.mode, ServiceMode::GlobalJob {});
    (!is_global_job && template.standalone().is_none()).then_some(taint.effect)
}

/// Whether nodes can leave the run of a global job. Older members cannot read that decision.
pub(crate) fn can_narrow_runs(view: &View) -> bool {
    view.all_run("0.13.0")
}

/// The effect of the taints of `node` on a new task of `service`. A global job ignores taints while its runs
/// cannot be narrowed, because they would wait for the tainted nodes.
pub(crate) fn effect_on_new(view: &View, service: &Service, node: &Node) -> Option<Effect> {
    if service.spec.mode != (ServiceMode::GlobalJob {}) {
        return effect(service, &service.template, node);
    }
    untolerated(&service.template, node).filter(|_| can_narrow_runs(view)).map(|it| it.effect)
}

/// Whether the taints of `node` allow a new task of `service`.
/// A node outside of the namespace's fence counts as tainted, and so does one without root for a container.
pub fn admits(view: &View, service: &Service, node: &Node) -> bool {
    effect_on_new(view, service, node) < Some(Effect::NoSchedule)
        && view.namespaces.fence_of(service).check(node).is_ok()
        && !(lacks_root(service, node) && has_node_with_root(view, service))
}
