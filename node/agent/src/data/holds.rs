//! Keeps the tasks of this node away from some volumes for a while. This needs no leader.
//!
//! The agent stops the users of a held volume, and starts them again in place when the hold ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use swarm_model::id::ObjectId;
use tokio::sync::watch;

#[derive(Debug, Default)]
struct State {
    last_key: u64,
    /// The held volumes, with the reason.
    holds: BTreeMap<u64, (Vec<ObjectId>, String)>,
    /// The volumes of the runs that may have a process.
    users: BTreeMap<u64, Vec<ObjectId>>,
    /// The mirrored volumes that are mounted, and have their lease.
    served: BTreeSet<ObjectId>,
    is_confirmed: bool,
}

impl State {
    fn reason(&self, volumes: &[ObjectId]) -> Option<&String> {
        self.holds.values().find(|(held, _)| overlap(held, volumes)).map(|(_, why)| why)
    }

    fn is_unused(&self, volumes: &[ObjectId]) -> bool {
        !self.users.values().any(|used| overlap(used, volumes))
    }
}

fn overlap(some: &[ObjectId], others: &[ObjectId]) -> bool {
    some.iter().any(|it| others.contains(it))
}

/// The holds of one node. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Holds(watch::Sender<State>);

impl Holds {
    fn new_key(&self) -> u64 {
        let mut key = 0;
        self.0.send_if_modified(|state| {
            state.last_key += 1;
            key = state.last_key;
            false
        });
        key
    }

    /// Tells the users of `volumes` to stop. They show `why` while they wait.
    pub fn hold(&self, volumes: Vec<ObjectId>, why: String) -> Hold {
        let key = self.new_key();
        self.0.send_modify(|state| drop(state.holds.insert(key, (volumes.clone(), why))));
        Hold { holds: self.clone(), key, volumes }
    }

    /// The user for one run of a task.
    pub(crate) fn user(&self, volumes: Vec<ObjectId>) -> User {
        User { holds: self.clone(), key: self.new_key(), volumes, is_told: false.into() }
    }

    /// Notes whether tasks may start with a mirrored volume.
    pub fn set_served(&self, volume: ObjectId, is_served: bool) {
        self.0.send_if_modified(|State { served, .. }| {
            if is_served { served.insert(volume) } else { served.remove(&volume) }
        });
    }

    /// Waits until tasks may start with a mirrored volume.
    ///
    /// # Cancel safety
    /// Safe.
    pub async fn served(&self, volume: ObjectId) {
        drop(self.0.subscribe().wait_for(|state| state.served.contains(&volume)).await);
    }

    /// Notes that the cluster has confirmed this process's replica.
    pub fn confirm(&self) {
        self.0.send_if_modified(|state| !std::mem::replace(&mut state.is_confirmed, true));
    }

    /// Until then, the node cannot know whether its volumes were restored elsewhere while it was down.
    pub fn is_confirmed(&self) -> bool {
        self.0.borrow().is_confirmed
    }
}

/// Lasts until it is dropped, or the daemon ends.
#[derive(Debug)]
pub struct Hold {
    holds: Holds,
    key: u64,
    /// The volumes that are held.
    pub volumes: Vec<ObjectId>,
}

impl Hold {
    /// Whether no task uses the volumes.
    pub fn is_quiet(&self) -> bool {
        self.holds.0.borrow().is_unused(&self.volumes)
    }

    /// Waits until all users have ended that the agent has started or adopted.
    ///
    /// # Cancel safety
    /// Safe.
    pub async fn quiet(&self) {
        drop(self.holds.0.subscribe().wait_for(|state| state.is_unused(&self.volumes)).await);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.holds.0.send_modify(|state| drop(state.holds.remove(&self.key)));
    }
}

/// One run of a task. It counts from [`User::enter`] or [`User::adopt`] until it is dropped.
#[derive(Debug)]
pub(crate) struct User {
    pub(crate) holds: Holds,
    key: u64,
    volumes: Vec<ObjectId>,
    is_told: AtomicBool,
}

impl User {
    /// Why the run cannot start now.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.holds.0.borrow().reason(&self.volumes).cloned()
    }

    /// Counts a run that is about to start, or returns why it has to wait.
    pub(crate) fn enter(&self) -> Result<(), String> {
        let mut obstacle = None;
        self.holds.0.send_if_modified(|state| {
            obstacle = state.reason(&self.volumes).cloned();
            if obstacle.is_none() {
                state.users.insert(self.key, self.volumes.clone());
            }
            false
        });
        obstacle.map_or(Ok(()), Err)
    }

    /// Counts a run that an earlier daemon has started.
    pub(crate) fn adopt(&self) {
        self.holds.0.send_if_modified(|state| {
            state.users.insert(self.key, self.volumes.clone());
            !state.holds.is_empty()
        });
    }

    /// Waits until the run has to stop.
    ///
    /// # Cancel safety
    /// Safe.
    pub(crate) async fn told(&self) {
        let must_stop = |state: &State| {
            state.users.contains_key(&self.key) && state.reason(&self.volumes).is_some()
        };
        drop(self.holds.0.subscribe().wait_for(must_stop).await);
        self.tell();
    }

    /// Continues a stop that an earlier daemon has begun.
    pub(crate) fn tell(&self) {
        self.is_told.store(true, Ordering::Relaxed);
    }

    /// Whether the run has to stop.
    pub(crate) fn is_told(&self) -> bool {
        self.is_told.load(Ordering::Relaxed)
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.holds.0.send_if_modified(|state| {
            state.users.remove(&self.key).is_some() && !state.holds.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_hold_stops_the_started_users_of_its_volumes_and_admits_no_others() {
        let (holds, [held, free]) = (Holds::default(), [1, 2].map(ObjectId::from_raw));
        let [started, waiting, other] = [held, held, free].map(|it| holds.user(vec![it]));
        assert_eq!((started.enter(), other.enter()), (Ok(()), Ok(())));

        let hold = holds.hold(vec![held], "why".to_owned());
        assert_eq!(waiting.enter(), Err("why".to_owned()));
        let told = [&started, &waiting, &other].map(|it| it.told().now_or_never().is_some());
        assert_eq!((told, hold.is_quiet()), ([true, false, false], false));

        drop(started);
        assert!(hold.is_quiet());
        drop(hold);
        assert_eq!(waiting.enter(), Ok(()));
    }
}
