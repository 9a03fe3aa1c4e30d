//! An index over all nodes for the scheduler, in the order of their ids.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::id::NodeId;
use crate::node::Node;
use crate::ordering::IntoMap as _;
use crate::placement::NodeAttribute;
use crate::units::{Bytes, MilliCpu};

/// Maximum number of cached attributes. Real clusters use fewer; the limit exists only to bound memory use.
const ATTRIBUTES_MAX: usize = 256;

/// The scheduler's data about one node.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The node itself.
    pub node: Arc<Node>,
    /// Whether the node is reachable and accepts tasks.
    pub open: bool,
    /// The CPU that the node offers to tasks.
    pub cpu: MilliCpu,
    /// The memory that the node offers to tasks.
    pub memory: Bytes,
}

/// All nodes in the order of their ids.
#[derive(Debug, Default)]
pub struct NodeIndex {
    /// The ids are stored separately, so that a search reads little memory.
    ids: Vec<NodeId>,
    entries: Vec<Entry>,
    /// The values of an attribute, computed on first use.
    answers: Mutex<BTreeMap<NodeAttribute, Arc<Answers>>>,
}

impl NodeIndex {
    /// Builds the index. `nodes` must be in the order of their ids.
    pub(crate) fn new<'a>(nodes: impl Iterator<Item = &'a Arc<Node>>) -> Self {
        let entry = |node: &Arc<Node>| Entry {
            open: node.takes_tasks(),
            cpu: node.description.resources.cpu,
            memory: node.description.resources.memory,
            node: Arc::clone(node),
        };
        let entries: Vec<Entry> = nodes.map(entry).collect();
        let ids = entries.iter().map(|entry| entry.node.id).collect();
        Self { ids, entries, answers: Mutex::default() }
    }

    /// The ids, in order.
    pub fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    /// All nodes, in the order of their ids.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The value of `attribute` for each node.
    pub fn answers(&self, attribute: &NodeAttribute) -> Arc<Answers> {
        let mut known = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(answers) = known.get(attribute) {
            return Arc::clone(answers);
        }
        if known.len() >= ATTRIBUTES_MAX {
            known.clear();
        }
        let answers = Arc::new(Answers::new(attribute, &self.entries));
        known.insert(attribute.clone(), Arc::clone(&answers));
        answers
    }
}

/// The values of one attribute for all nodes. The distinct values are numbered in sorted order.
#[derive(Debug, PartialEq, Eq)]
pub struct Answers {
    /// The distinct values; `None` where a label is not set.
    different: Vec<Option<Box<str>>>,
    /// For each node, the index of its value in `different`.
    numbers: Vec<u32>,
}

impl Answers {
    fn new(attribute: &NodeAttribute, entries: &[Entry]) -> Self {
        let given: Vec<_> = entries.iter().map(|entry| attribute.of(&entry.node)).collect();
        let mut numbers: BTreeMap<_, u32> = given.iter().map(|answer| (answer, 0)).into_map();
        for (number, next) in numbers.values_mut().zip(0..) {
            *number = next;
        }
        let different = numbers.keys().map(|answer| answer.as_deref().map(Box::from)).collect();
        let numbers = given.iter().map(|answer| numbers[answer]).collect();
        Self { different, numbers }
    }

    /// The number that stands for the value of the node at index `at`.
    pub fn number(&self, at: usize) -> u32 {
        self.numbers[at]
    }

    /// The value of the node at `at`; `None` if a label is not set.
    pub fn text(&self, at: usize) -> Option<&str> {
        self.different[self.numbers[at] as usize].as_deref()
    }

    /// The distinct values, by number.
    pub fn different(&self) -> impl Iterator<Item = Option<&str>> {
        self.different.iter().map(Option::as_deref)
    }
}
