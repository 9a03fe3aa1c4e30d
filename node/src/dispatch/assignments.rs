//! The assignments of one node in a view, and their changes since the previous view. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_model::address::Holder;
use swarm_model::assignment::{Assignment, AssignmentMessage, Generation, SecretContent};
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_model::labels::Labelled as _;
use swarm_model::meta::{Term, Version};
use swarm_model::task::Task;
use swarm_model::view::View;

use super::interest;

/// Approximate size of the assignments in one message: well below the frame limit.
const MESSAGE_BYTES: usize = 1 << 20;
/// Size of an assignment, not counting its strings.
const BASE_BYTES: usize = 512;

/// The assignments that were last sent to one node. They are remembered so that only differences have to be sent.
#[derive(Debug)]
pub struct AssignmentSet {
    node: NodeId,
    sent: BTreeMap<TaskId, Assignment>,
    /// The view that `sent` reflects.
    seen: Option<Arc<View>>,
    generation: Generation,
}

impl AssignmentSet {
    /// Starts without assignments; messages are numbered within `term`.
    pub fn new(node: NodeId, term: Term) -> Self {
        Self {
            node,
            sent: BTreeMap::new(),
            seen: None,
            generation: Generation { term, sequence: 0 },
        }
    }

    fn next_generation(&mut self) -> Generation {
        self.generation.sequence += 1;
        self.generation
    }

    /// The first message of a session: the ids of the node's tasks. The assignments themselves follow in the first
    /// incremental update.
    pub fn full(&mut self, view: &View) -> AssignmentMessage {
        self.sent.clear();
        self.seen = None;
        let tasks = view.tasks_on(self.node).map(|it| it.id).collect();
        AssignmentMessage::Full { generation: self.next_generation(), tasks }
    }

    /// The messages that send the secrets in `contents` to the node, and tell the node to drop the secrets in
    /// `forgotten`. Send these messages before the assignments that need the secrets.
    pub fn secrets(
        &mut self,
        contents: Vec<SecretContent>,
        mut forgotten: Vec<(ObjectId, Version)>,
    ) -> Vec<AssignmentMessage> {
        let weight = |content: &SecretContent| content.data.as_slice().len() + BASE_BYTES;
        let mut parts = cut(contents, weight);
        if parts.is_empty() && !forgotten.is_empty() {
            parts.push(Vec::new());
        }
        let parts = parts.into_iter().map(|contents| AssignmentMessage::Secrets {
            generation: self.next_generation(),
            contents,
            forgotten: std::mem::take(&mut forgotten),
        });
        parts.collect()
    }

    /// The changes since the last message; may be empty.
    pub fn difference(&mut self, view: &View) -> Vec<AssignmentMessage> {
        let due = self.seen.as_ref().and_then(|old| interest::affected(old, view, self.node));
        let all =
            || view.tasks_on(self.node).map(|it| it.id).chain(self.sent.keys().copied()).collect();
        let due: BTreeSet<TaskId> = due.unwrap_or_else(all);
        let (mut changed, mut removed) = (Vec::new(), Vec::new());
        for id in due {
            let task = view.tasks.get(&id).filter(|it| it.node == Some(self.node));
            match task.and_then(|it| assignment(view, self.node, it)) {
                Some(new) if self.sent.get(&id) == Some(&new) => {}
                Some(new) => {
                    self.sent.insert(id, new.clone());
                    changed.push(new);
                }
                None => removed.extend(self.sent.remove(&id).map(|_| id)),
            }
        }
        self.seen = Some(Arc::new(view.clone()));
        self.messages(changed, removed)
    }

    /// Moves on to a `view` with the same assignments, so that the previous view can be freed.
    pub(super) fn skip_to(&mut self, view: Arc<View>) {
        self.seen = Some(view);
    }

    fn messages(
        &mut self,
        changed: Vec<Assignment>,
        removed: Vec<TaskId>,
    ) -> Vec<AssignmentMessage> {
        let mut parts = cut(changed, weight);
        if parts.is_empty() && !removed.is_empty() {
            parts.push(Vec::new());
        }
        let mut removed = Some(removed);
        parts
            .into_iter()
            .map(|changed| AssignmentMessage::Delta {
                generation: self.next_generation(),
                changed,
                removed: removed.take().unwrap_or_default(),
            })
            .collect()
    }
}

/// Splits a list into parts that each fit into one message.
fn cut<T>(list: Vec<T>, weight: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut room = 0;
    for one in list {
        let weight = weight(&one);
        match parts.last_mut() {
            Some(part) if weight <= room => part.push(one),
            _ => {
                parts.push(vec![one]);
                room = MESSAGE_BYTES;
            }
        }
        room = room.saturating_sub(weight);
    }
    parts
}

fn weight(assignment: &Assignment) -> usize {
    let process = assignment.template.runtime.program();
    let pairs = process
        .env
        .iter()
        .chain(&assignment.service_labels)
        .chain(&assignment.node_labels)
        .map(|(key, value)| key.len() + value.len());
    assignment.amendment.as_ref().map_or(0, |it| it.size())
        + BASE_BYTES * (1 + assignment.trust.len())
        + process.command.iter().map(String::len).sum::<usize>()
        + pairs.sum::<usize>()
}

fn assignment(view: &View, node: NodeId, task: &Task) -> Option<Assignment> {
    if task.status.state.is_terminal() {
        return None;
    }
    let service = view.services.get(&task.service);
    let uses = task.template.runtime.program().uses();
    let of_inputs = view.input_secrets(task).into_iter().map(|it| (it.id, it.meta.version));
    let configs = of_inputs.chain(uses.filter_map(|it| Some((it.id, view.used(&it)?.0)))).collect();
    Some(Assignment {
        task: task.id,
        service: task.service,
        service_name: service.map(|s| s.spec.name.to_string()).unwrap_or_default(),
        service_labels: service.map(|s| s.spec.all_labels().into_owned()).unwrap_or_default(),
        slot: task.slot,
        template: task.mounted(),
        desired: task.desired,
        amendment: task.amendment.clone(),
        node_labels: view
            .nodes
            .get(&node)
            .map(|n| n.spec.all_labels().into_owned())
            .unwrap_or_default(),
        configs,
        confinement: service.and_then(|it| view.namespaces.confinement(&it.spec.namespace)),
        trust: service
            .map(|it| view.namespaces.trust(&it.spec.namespace).clone())
            .unwrap_or_default(),
        addresses: {
            let networks = task.template.runtime.program().networks.iter().map(|it| it.network);
            view.addresses_of(Holder::Task(task.id), networks).collect()
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::assigned::{NODE, task};
    use swarm_model::task_state::{DesiredState, ObservedState};

    fn named(messages: &[AssignmentMessage]) -> (Vec<u128>, Vec<u128>) {
        let (mut changed, mut removed) = (Vec::new(), Vec::new());
        for message in messages {
            if let AssignmentMessage::Delta { changed: c, removed: r, .. } = message {
                changed.extend(c.iter().map(|a| a.task.raw()));
                removed.extend(r.iter().map(|id| id.raw()));
            }
        }
        (changed, removed)
    }

    #[test]
    fn only_differences_follow_the_first_message() {
        let mut view = View::default();
        view.put_task(task(1, "a"));
        view.put_task(task(2, "a"));
        let mut set = AssignmentSet::new(NODE, Term(3));
        set.full(&view);
        assert_eq!(named(&set.difference(&view)), (vec![1, 2], vec![]));
        assert!(set.difference(&view).is_empty());
        let mut stopping = task(2, "a");
        stopping.desired = DesiredState::Shutdown;
        view.put_task(stopping);
        view.remove_task(TaskId::from_raw(1));
        assert_eq!(named(&set.difference(&view)), (vec![2], vec![1]));
    }

    #[test]
    fn ended_tasks_leave_the_set() {
        let mut view = View::default();
        view.put_task(task(1, "a"));
        let mut set = AssignmentSet::new(NODE, Term(3));
        set.full(&view);
        set.difference(&view);
        let mut ended = task(1, "a");
        ended.status.state = ObservedState::Failed;
        view.put_task(ended);
        assert_eq!(named(&set.difference(&view)), (vec![], vec![1]));
    }

    #[test]
    fn large_sets_are_cut_into_messages_numbered_without_gap() {
        let mut view = View::default();
        for id in 0..10 {
            view.put_task(task(id, &"x".repeat(300_000)));
        }
        let mut set = AssignmentSet::new(NODE, Term(3));
        let mut messages = vec![set.full(&view)];
        messages.extend(set.difference(&view));
        assert_eq!(messages.len(), 1 + 4, "each message holds three assignments of 300 kB");
        for (index, message) in messages.iter().enumerate() {
            assert_eq!(message.generation().sequence, index as u64 + 1);
        }
        assert_eq!(named(&messages).0.len(), 10);
    }
}
