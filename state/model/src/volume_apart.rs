//! Services that name one volume, but can never run on one node. As in Docker, each uses its own node's directory.
//!
//! Slots with the same number otherwise share their data. A slot that is apart has a second number in the volume's
//! record, which depends on the name of its service.

use crate::encoding::Format;
use crate::fnv;
use crate::id::{NodeId, ObjectId};
use crate::name::Name;
use crate::node::Node;
use crate::service::{Service, ServiceSpec};
use crate::view::View;

/// The bit that marks the number of a slot that is apart. The next 15 bits stand for its service.
const APART: u32 = 1 << 31;
const SLOT: u32 = 0xffff;

/// The number under which the data of `slot` are recorded if `service` is apart.
pub fn number(service: &Name, slot: u32) -> u32 {
    let [.., low, high] = fnv::hash128(service.as_str().bytes()).to_le_bytes();
    APART | u32::from_le_bytes([0, 0, low, high]) | slot & SLOT
}

/// The slot that a `number` in a volume's record belongs to.
pub fn slot_of(number: u32) -> u32 {
    if number & APART == 0 { number } else { number & SLOT }
}

/// Whether the data of `volume` on the node `home` belong to another service, which can run on no node together
/// with `service`. This is never true for a service that may have used these data.
pub fn is_apart(view: &View, service: &Service, volume: ObjectId, home: NodeId) -> bool {
    let Some(node) = view.nodes.get(&home) else { return false };
    let may_use = |spec: &ServiceSpec| mounts(spec, volume) && allows(spec, node);
    let history = view.histories.get(&service.id).into_iter().flat_map(|it| it.records());
    let earlier = history.map(|it| &it.spec).chain(&service.previous_spec);
    if [&service.spec].into_iter().chain(earlier).any(|spec| may_use(spec))
        || view.tasks_of(service.id).any(|task| task.node == Some(home))
        // An older replica would not record the directory.
        || view.nodes.values().any(|it| it.description.predates(Format::Eighth))
    {
        return false;
    }
    let mut others = view.services.values().filter(|it| !it.removing && may_use(&it.spec));
    others.any(|other| never_meet(view, &service.spec, &other.spec))
}

/// Whether each of two services has a node that fits its constraints, but no node fits both.
pub fn never_meet(view: &View, one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let fits = |specs: &[&ServiceSpec]| {
        view.nodes.values().any(|node| specs.iter().all(|spec| allows(spec, node)))
    };
    !fits(&[one, other]) && fits(&[one]) && fits(&[other])
}

fn mounts(spec: &ServiceSpec, volume: ObjectId) -> bool {
    spec.task_template.runtime.program().volumes().any(|it| it.volume == Some(volume))
}

fn allows(spec: &ServiceSpec, node: &Node) -> bool {
    spec.task_template.placement.constraints.iter().all(|rule| rule.allows(node))
}
