//! The scheduler: filters, scores and picks nodes for classes of identical tasks.
//!
//! A class consists of the tasks of one service that have the same template. Each node is filtered and scored once
//! per class, and a pick then costs one heap operation. A round is one call of `reconcile`. Each pick takes the
//! earlier picks of the round into account. Nodes are not examined until the first task needs a node.

mod balance;
mod class;
pub(crate) mod explain;
mod filter;
mod folder_colocation;
mod freed_resources;
mod neighbours;
mod node_info;
mod pending_reason;
mod port_swaps;
mod preempt;
mod preferences;
mod scale_down;
mod share;
mod tree;
mod volume_colocation;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swarm_model::anchor::slot_number;
use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::meta::Version;
use swarm_model::port::Port;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::node_names::NodeNames;
use crate::round_context::RoundContext;
use crate::volume_affinity::{self, Home};
pub(crate) use balance::{Balance, Gain, Pair};
use class::Class;
pub(crate) use class::REJECTIONS_MAX;
use filter::Refusal;
use folder_colocation::{FolderColocation, shareable};
pub(crate) use freed_resources::Fate;
use node_info::NodeSet;
use preempt::Preemption;
pub(crate) use preempt::PreemptionResult;
pub(crate) use scale_down::by_preference;
pub(crate) use share::is_rejection;
use volume_colocation::VolumeColocation;

/// A task's own requirement for its node, in addition to the requirements of its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Wish {
    /// Only this node is acceptable.
    pub(crate) only: Option<NodeId>,
    /// The node that has the task's data. No other node is acceptable.
    pub(crate) home: Home,
    /// Whether nodes that have rejected the version are left out, because the predecessor's node is untried.
    pub(crate) only_untried: bool,
    /// The task's slot number, if the task has volumes and no volume has data for that slot yet.
    without_data: Option<u32>,
    /// The task's slot number, if the task has a folder that it may share, and the slot has no data yet.
    without_folder: Option<u32>,
    /// The task's slot, if the task has data or volumes.
    slot: Option<Slot>,
}

impl Wish {
    /// Only `node` is acceptable.
    pub(crate) fn on(node: NodeId) -> Self {
        Self { only: Some(node), ..Self::default() }
    }

    /// Only the node with the data of `slot` is acceptable.
    pub(crate) fn at_home(view: &View, service: &Service, slot: Slot) -> Self {
        let home = volume_affinity::home(view, service, slot);
        let has_volumes =
            service.template.runtime.program().node_volumes().any(|it| it.volume.is_some());
        let number = slot_number(&service.template, slot).filter(|_| home == Home::Anywhere);
        let without_data = number.filter(|_| has_volumes);
        let without_folder = number.filter(|_| shareable(service).next().is_some());
        let slot = (has_volumes || !service.spec.slot_volumes.is_empty() || home != Home::Anywhere)
            .then_some(slot);
        Self { only: home.node(), home, only_untried: false, without_data, without_folder, slot }
    }

    /// Whether the task asks for no node, and has neither data nor volumes.
    pub(crate) fn is_open(self) -> bool {
        self.only.is_none() && self.slot.is_none()
    }

    /// Whether `node` is acceptable.
    pub(crate) fn allows(self, node: Option<NodeId>) -> bool {
        (self.only.is_none() || self.only == node)
            && (self.home == Home::Anywhere || self.home.node() == node)
    }

    /// Why the task's service or data allow no node at all.
    fn obstacle(self, view: &View, service: &Service) -> Option<String> {
        if service.spec.is_orphaned {
            return Some(
                "its workload was deleted: create it again, or remove the service".to_owned(),
            );
        }
        volume_affinity::obstacle(view, service, self.slot?, self.home)
    }

    /// Describes why the only acceptable node is not suitable.
    fn refused(self, view: &View, service: &Service, refusal: &Refusal<'_>) -> String {
        match self.slot.filter(|_| self.home != Home::Anywhere) {
            None => pending_reason::node_does_not_fit(refusal),
            Some(slot) => {
                let home = volume_affinity::tell(view, service, slot, self.home);
                format!("{home}, which does not fit ({refusal})")
            }
        }
    }
}

type ClassKey = (ServiceId, Version);

fn key(service: &Service) -> ClassKey {
    (service.id, service.template_version)
}

/// The first and the last possible key for `service`.
fn templates_of(service: &Service) -> (ClassKey, ClassKey) {
    ((service.id, Version(0)), (service.id, Version(u64::MAX)))
}

/// Whether some node is suitable for one more task of `service` and has not rejected a task with the service's
/// current template.
pub(crate) fn is_untried(facts: RoundContext<'_>, service: &Service) -> bool {
    let mut nodes = NodeSet::new(facts.view, &BTreeSet::new());
    Class::new(facts, &mut nodes, service, 1).has_untried(&nodes)
}

/// Places tasks for one round.
#[derive(Debug)]
pub(crate) struct Scheduler<'a> {
    facts: RoundContext<'a>,
    nodes: Option<NodeSet<'a>>,
    /// Keyed by service and template version, so a service in an update has two classes.
    classes: BTreeMap<ClassKey, Class<'a>>,
    /// How many tasks of each service the round places.
    demand: BTreeMap<ServiceId, usize>,
    /// Waiting tasks for which no room is reserved any more, because the plan removes them or because they wait
    /// for other services.
    gone: BTreeSet<TaskId>,
    preemption: Preemption,
    /// Computed only when the message of a waiting task has to name the node on which room is being made for it.
    node_names: OnceCell<NodeNames<'a>>,
    /// The nodes on which tasks are about to create the data of volumes. Computed only when a task has a volume
    /// without data.
    first_uses: Option<VolumeColocation>,
    /// The same for folders.
    folder_uses: Option<FolderColocation>,
    placed: neighbours::Placed<'a>,
}

impl<'a> Scheduler<'a> {
    /// A scheduler for the nodes of the view. `demand` says how many tasks of each service the round places. No
    /// room is reserved for the tasks in `gone`.
    pub(crate) fn new(
        facts: RoundContext<'a>,
        demand: BTreeMap<ServiceId, usize>,
        gone: BTreeSet<TaskId>,
    ) -> Self {
        let preemption = Preemption::new(demand.len());
        let (nodes, classes, node_names, first_uses, folder_uses) = Default::default();
        Self {
            facts,
            nodes,
            classes,
            demand,
            gone,
            preemption,
            node_names,
            first_uses,
            folder_uses,
            placed: Default::default(),
        }
    }

    /// The inputs of the round, such as the view and the time.
    pub(crate) fn facts(&self) -> RoundContext<'a> {
        self.facts
    }

    /// The time of the round.
    pub(crate) fn now(&self) -> Timestamp {
        self.facts.now
    }

    /// Chooses a node for one task of `service`, and reserves its resources.
    ///
    /// # Errors
    /// Why no node is suitable.
    pub(crate) fn place(&mut self, service: &'a Service, wish: &Wish) -> Result<NodeId, Rc<str>> {
        let (view, wish) = (self.facts.view, self.with_first_use(service, wish));
        if let Some(why) = wish.obstacle(view, service) {
            return Err(why.into());
        }
        let (nodes, class) = self.class(service);
        let placed = match wish.only {
            Some(node) => {
                class.place_on(nodes, node, &|refusal| wish.refused(view, service, refusal))
            }
            None => class.place_anywhere(nodes, wish.only_untried),
        }?;
        self.tell_of(service, placed);
        self.note_first_use(service, &wish, placed);
        Ok(placed)
    }

    /// Restricts `wish` to one node if another service is about to create the slot's data on that node.
    fn with_first_use(&mut self, service: &Service, wish: &Wish) -> Wish {
        let (view, mut wish) = (self.facts.view, *wish);
        if let Some(number) = wish.without_data {
            let uses = self.first_uses.get_or_insert_default();
            uses.load(view, service);
            wish.home = uses.home(view, service, number);
        }
        if let Some(number) = wish.without_folder {
            let uses = self.folder_uses.get_or_insert_default();
            uses.load(view, service);
            if wish.home == Home::Anywhere {
                wish.home = uses.home(view, service, number);
            }
            // Only the slot's number is needed to name the folder.
            wish.slot = wish.slot.or(Some(Slot::Replica(number)));
        }
        Wish { only: wish.home.node().or(wish.only), ..wish }
    }

    fn note_first_use(&mut self, service: &Service, wish: &Wish, node: NodeId) {
        if let Some((uses, number)) = self.first_uses.as_mut().zip(wish.without_data) {
            uses.add(service.id, &service.template, number, node);
        }
        if let Some((uses, number)) = self.folder_uses.as_mut().zip(wish.without_folder) {
            uses.add(service.id, number, node);
        }
    }

    /// Records that a task of `service` was placed on the node `taken`. During an update, the service has a second
    /// class for its other template, and this function updates that class.
    fn tell_of(&mut self, service: &'a Service, taken: NodeId) {
        let Some(at) = self.nodes.as_ref().and_then(|nodes| nodes.position(taken)) else { return };
        self.placed.add(service, at);
        let (first, last) = templates_of(service);
        for (other, class) in self.classes.range_mut(first..=last) {
            if *other != key(service) {
                class.note_taken(at, service);
            }
        }
    }

    /// Chooses a node for the waiting `task`. If room was made for the task on a node, that node is preferred.
    ///
    /// # Errors
    /// Why no node is suitable.
    pub(crate) fn place_waiting(
        &mut self,
        task: &Task,
        service: &'a Service,
        wish: &Wish,
    ) -> Result<NodeId, Rc<str>> {
        let wish = &self.with_first_use(service, wish);
        let (nodes, class) = self.class(service);
        if let Some((at, _)) = nodes.held_for(task.id) {
            let fits = preempt::fits_by_itself(nodes, class, task, at);
            if fits && wish.only.is_none_or(|node| node == nodes.at(at).node.id) {
                nodes.release(task.id);
                let placed = class.take_held(nodes, at);
                self.tell_of(service, placed);
                self.note_first_use(service, wish, placed);
                return Ok(placed);
            }
        }
        let placed = self.place(service, wish)?;
        if let Some(nodes) = &mut self.nodes
            && nodes.held_for(task.id).is_some()
        {
            nodes.release(task.id);
            self.classes.values_mut().for_each(Class::look_anew);
        }
        Ok(placed)
    }

    /// Finds tasks of lower priority that must be stopped to make room for `task`, a waiting task that found no
    /// node. `fate` tells whether the plan so far stops or changes a given task.
    pub(crate) fn make_room(
        &mut self,
        task: &Task,
        service: &'a Service,
        wish: &Wish,
        fate: &dyn Fn(&Task) -> Fate,
    ) -> PreemptionResult<'a> {
        let (facts, wish) = (self.facts, self.with_first_use(service, wish));
        let nodes = self.nodes.get_or_insert_with(|| NodeSet::new(facts.view, &self.gone));
        let Some(class) = self.classes.get_mut(&key(service)) else {
            return PreemptionResult::None;
        };
        self.preemption.make_room(facts, nodes, class, task, wish.only, fate)
    }

    /// Whether room is reserved for the waiting `task`.
    pub(crate) fn keeps_room(&self, task: &Task) -> bool {
        self.nodes.as_ref().is_some_and(|nodes| nodes.held_for(task.id).is_some())
    }

    /// Whether `service` has no suitable node because the service's ports are taken on all nodes. Ports are a
    /// special case: other resources become free after a while, but a port usually stays in use.
    pub(crate) fn lacks_ports(
        &mut self,
        service: &'a Service,
        fate: &dyn Fn(&Task) -> Fate,
    ) -> bool {
        if !service.template.ports.iter().any(Port::is_counted) {
            return false;
        }
        let (nodes, class) = self.class(service);
        class.lacks_ports(nodes, fate)
    }

    /// Transfers reserved room from the task `before`, which the plan removes, to that task's successor. The
    /// successor is a task of `service` that found no node. Has no effect if another task has taken the room.
    pub(crate) fn pass_on(
        &mut self,
        before: &Task,
        service: &'a Service,
        fate: &dyn Fn(&Task) -> Fate,
    ) {
        let Some(nodes) = &mut self.nodes else { return };
        let Some(class) = self.classes.get(&key(service)) else { return };
        preempt::pass_on(self.facts, nodes, class, before, fate);
    }

    /// The reason why `task` has no node after all placements of the round.
    pub(crate) fn refusal(&mut self, task: &Task, service: &Service, wish: &Wish) -> Rc<str> {
        let wish = self.with_first_use(service, wish);
        if let Some(why) = wish.obstacle(self.facts.view, service) {
            return why.into();
        }
        let Some(nodes) = &self.nodes else { return "".into() };
        if let Some((at, ending)) = nodes.held_for(task.id) {
            let node_names = self.node_names.get_or_init(|| NodeNames::of(self.facts.view));
            return pending_reason::room_is_made(&node_names.get(nodes.at(at).node.id), ending)
                .into();
        }
        let class = self.classes.get_mut(&key(service));
        let view = self.facts.view;
        let say = |refusal: &Refusal<'_>| wish.refused(view, service, refusal);
        class.map_or_else(|| "".into(), |class| class.refusal(nodes, wish.only, &say))
    }

    /// Whether a task of `service` would fit on the node of `old` if `old` were stopped.
    pub(crate) fn fits_in_place(&self, service: &Service, old: &Task) -> bool {
        let class = self.classes.get(&key(service));
        class.zip(self.nodes.as_ref()).is_some_and(|(class, nodes)| class.fits_in_place(nodes, old))
    }

    /// Reserves the node of `old` for its successor, a task of `service` for which [`Self::fits_in_place`] holds.
    /// `None` while room is being made on that node: the second reservation would take that room away.
    pub(crate) fn place_in_place(&mut self, service: &'a Service, old: &Task) -> Option<NodeId> {
        let (nodes, class) = self.class(service);
        let at = nodes.position(old.node?).filter(|at| !nodes.has_holds(*at))?;
        let placed = class.take_held(nodes, at);
        self.tell_of(service, placed);
        Some(placed)
    }

    fn class(&mut self, service: &'a Service) -> (&mut NodeSet<'a>, &mut Class<'a>) {
        let facts = self.facts;
        let nodes = self.nodes.get_or_insert_with(|| NodeSet::new(facts.view, &self.gone));
        let demand = self.demand.get(&service.id).copied().unwrap_or(1);
        if !self.classes.contains_key(&key(service)) {
            let mut class = Class::new(facts, nodes, service, demand);
            let (first, last) = templates_of(service);
            let other = self.classes.range(first..=last).next();
            other.into_iter().for_each(|(_, other)| class.catch_up(other));
            self.classes.insert(key(service), class);
        }
        let class = self.classes.get_mut(&key(service)).expect("the class was added above");
        class.follow(nodes, &self.placed);
        (nodes, class)
    }
}
