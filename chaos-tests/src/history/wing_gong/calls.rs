//! Two data structures for the Wing-Gong search, which checks whether a history of operations is linearizable. The
//! first is a list of requests and answers in time order, which can remove and restore an operation in constant
//! time. The second is the set of operations that have taken effect.

use crate::history::Operation;

/// The doubly linked list of requests and answers. The first and the last position are sentinels.
#[derive(Debug)]
pub(super) struct Calls {
    moments: Vec<Moment>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The positions of each operation's request and answer.
    places: Vec<(usize, usize)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    Invocation(usize),
    Answer(usize),
    Edge,
}

impl Calls {
    /// The list for these operations.
    pub(super) fn new(operations: &[&Operation]) -> Self {
        let begin = operations.iter().enumerate().map(|(at, operation)| {
            // Within the same microsecond, requests come before answers, so that the operations count as
            // concurrent.
            (operation.invoked, Moment::Invocation(at))
        });
        let end = operations.iter().enumerate();
        let end = end.map(|(at, operation)| (operation.ended(), Moment::Answer(at)));
        let mut timed: Vec<(u64, Moment)> = begin.chain(end).collect();
        timed.sort_unstable();
        let edge = std::iter::once(Moment::Edge);
        let moments: Vec<Moment> =
            edge.clone().chain(timed.into_iter().map(|(_, moment)| moment)).chain(edge).collect();
        let mut places = vec![(0, 0); operations.len()];
        for (place, moment) in moments.iter().enumerate() {
            match *moment {
                Moment::Invocation(operation) => places[operation].0 = place,
                Moment::Answer(operation) => places[operation].1 = place,
                Moment::Edge => {}
            }
        }
        let last = moments.len() - 1;
        let next = (1..=last).chain([last]).collect();
        let previous = std::iter::once(0).chain(0..last).collect();
        Self { moments, next, previous, places }
    }

    /// The first position in the list.
    pub(super) fn first(&self) -> usize {
        self.next[0]
    }

    /// The position after `at`.
    pub(super) fn next(&self, at: usize) -> usize {
        self.next[at]
    }

    /// The operation whose request is at `at`, if there is one.
    pub(super) fn invoked(&self, at: usize) -> Option<usize> {
        match self.moments[at] {
            Moment::Invocation(operation) => Some(operation),
            Moment::Answer(_) | Moment::Edge => None,
        }
    }

    /// The operation whose answer is at `at`, if there is one.
    pub(super) fn answered(&self, at: usize) -> Option<usize> {
        match self.moments[at] {
            Moment::Answer(operation) => Some(operation),
            Moment::Invocation(_) | Moment::Edge => None,
        }
    }

    /// The position after the request of `operation`.
    pub(super) fn after_invocation(&self, operation: usize) -> usize {
        self.next[self.places[operation].0]
    }

    /// Removes an operation.
    pub(super) fn lift(&mut self, operation: usize) {
        let (begin, end) = self.places[operation];
        self.unlink(begin);
        self.unlink(end);
    }

    /// Restores an operation. Operations have to be restored in the reverse order of their removal.
    pub(super) fn put_back(&mut self, operation: usize) {
        let (begin, end) = self.places[operation];
        self.link(end);
        self.link(begin);
    }

    fn unlink(&mut self, at: usize) {
        let (before, after) = (self.previous[at], self.next[at]);
        self.next[before] = after;
        self.previous[after] = before;
    }

    fn link(&mut self, at: usize) {
        let (before, after) = (self.previous[at], self.next[at]);
        self.next[before] = at;
        self.previous[after] = at;
    }
}

/// The set of operations that have taken effect, with a bit for each.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Done(Box<[u64]>);

impl Done {
    /// An empty set for this number of operations.
    pub(super) fn new(operations: usize) -> Self {
        Self(vec![0; operations.div_ceil(64)].into())
    }

    /// Adds or removes an operation.
    pub(super) fn set(&mut self, operation: usize, done: bool) {
        let (word, bit) = (&mut self.0[operation / 64], 1_u64 << (operation % 64));
        if done { *word |= bit } else { *word &= !bit }
    }
}
