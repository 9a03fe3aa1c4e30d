//! Services that name one volume, but can never run on one node. As in Docker, each uses its own node's directory.
//!
//! Slots with the same number otherwise share their data. A slot that is apart has a second number in the volume's
//! record, which depends on the name of its service.

use crate::encoding::Format;
use crate::feature::Feature;
use crate::fnv;
use crate::id::{NodeId, ObjectId};
use crate::name::Name;
use crate::node::Node;
use crate::service::{Service, ServiceSpec};
use crate::task::Task;
use crate::task_template::TaskTemplate;
use crate::view::View;

/// The bit that marks the number of a slot that is apart. The next 20 bits stand for its service.
const APART: u32 = 1 << 31;
const SLOT: u32 = 0x7ff;

/// The number under which the data of `slot` are recorded if `service` is apart.
pub fn number(service: &Name, slot: u32) -> u32 {
    // The last byte of a name changes few bits of the hash, so all bits are folded in.
    let hash = fnv::hash32(service.as_str().bytes());
    APART | (hash ^ hash >> 20) << SLOT.count_ones() | slot & SLOT
}

/// The slot that a `number` in a volume's record belongs to.
pub fn slot_of(number: u32) -> u32 {
    if number & APART == 0 { number } else { number & SLOT }
}

/// Whether the data of `volume` on the node `home` belong to another service, which can run on no node together
/// with `service`. This is never true for a service that may have used these data.
pub fn is_apart(view: &View, service: &Service, volume: ObjectId, home: NodeId) -> bool {
    let Some(node) = view.nodes.get(&home) else { return false };
    let may_use = |spec: &ServiceSpec| mounts(spec, volume) && allows(&spec.task_template, node);
    if may_use(&service.spec)
        || !is_recorded_by_all(view)
        || view.tasks_of(service.id).any(|task| task.node == Some(home))
    {
        return false;
    }
    // Labels of nodes change, so a spec that has run may have used the data whatever it allows today.
    let first = number(&service.spec.name, 1);
    let is_known = view.volume_data.get(&volume).is_some_and(|it| it.recorded(first).is_some());
    let mut history = view.histories.get(&service.id).into_iter().flat_map(|it| it.records());
    if !is_known && history.any(|it| may_use(&it.spec) || it.proven && mounts(&it.spec, volume)) {
        return false;
    }
    let is_owner = |other: &Service| {
        !other.removing && other.template.standalone().is_none() && may_use(&other.spec)
    };
    view.services_with(Feature::Uses(volume))
        .any(|it| is_owner(it) && never_meet(view, &service.spec, &it.spec))
}

/// A node that suits `service`, and on which `slot` of another service has used `volume`. Services that are both
/// apart from a third one share their data. A removed node may have suited, so it comes last.
pub(crate) fn other_home(
    view: &View,
    service: &Service,
    volume: ObjectId,
    slot: u32,
) -> Option<NodeId> {
    let nodes = view.volume_data.get(&volume)?.nodes.iter();
    let used = nodes.filter(|(_, numbers)| numbers.iter().any(|it| slot_of(*it) == slot));
    let suits = |id: &NodeId| view.nodes.get(id).is_none_or(|it| allows(&service.template, it));
    used.map(|(id, _)| *id).filter(suits).min_by_key(|id| !view.nodes.contains_key(id))
}

/// Whether `task` was placed apart from the data on the node `home`. The other service may be gone by now.
pub fn runs_apart(view: &View, task: &Task, home: NodeId) -> bool {
    let is_excluded = view.nodes.get(&home).is_some_and(|it| !allows(&task.template, it));
    task.node != Some(home) && is_excluded && is_recorded_by_all(view)
}

/// Whether all replicas record the directory of a slot that is apart.
fn is_recorded_by_all(view: &View) -> bool {
    !view.nodes.values().any(|it| it.description.predates(Format::Eighth))
}

/// Whether each of two services has a node that fits its constraints, but no node fits both.
pub fn never_meet(view: &View, one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let fits = |specs: &[&ServiceSpec]| {
        view.nodes.values().any(|node| specs.iter().all(|spec| allows(&spec.task_template, node)))
    };
    !fits(&[one, other]) && fits(&[one]) && fits(&[other])
}

fn mounts(spec: &ServiceSpec, volume: ObjectId) -> bool {
    spec.task_template.runtime.program().volumes().any(|it| it.volume == Some(volume))
}

fn allows(template: &TaskTemplate, node: &Node) -> bool {
    template.placement.constraints.iter().all(|rule| rule.allows(node))
}
