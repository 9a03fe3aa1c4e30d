//! The links of all managers of a hub, as one manager knows them. They are never stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use serde::{Deserialize, Serialize};
use swarm_link::{Link, Stream};
use swarm_model::id::NodeId;
use swarm_model::name::Name;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use tokio::sync::{Notify, broadcast};

use crate::lock::lock;

/// Events that wait for a slow receiver.
const EVENTS_MAX: usize = 4096;

/// One link of a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    /// The manager that holds the link.
    pub node: NodeId,
    /// Distinguishes the links of a site.
    pub id: u64,
    /// The key that the site has proven.
    pub key: PublicKey,
    /// When the link began.
    pub since: Timestamp,
    /// The site's address at that time.
    pub address: String,
    /// The host name that the site's leader states.
    pub hostname: String,
    /// The version that it states.
    pub version: String,
    /// The round-trip time when the link began.
    pub rtt_ms: u64,
    /// Whether the link carries streams.
    pub admitted: bool,
}

/// A link that this manager holds.
pub(super) struct Held {
    pub(super) link: Link,
    /// The stream of the greeting. It carries one question at a time.
    pub(super) notices: tokio::sync::Mutex<Stream>,
    /// Makes the link's session judge the site again.
    pub(super) wake: Notify,
}

/// The sites whose links on this manager have changed since another manager was last told.
#[derive(Default)]
pub(super) struct Follower {
    pub(super) changed: Mutex<BTreeSet<Name>>,
    pub(super) wake: Notify,
}

type Entry = (Presence, Option<Arc<Held>>);

pub(super) struct Table {
    /// The link that has changed last is the last of its site.
    sites: Mutex<BTreeMap<Name, Vec<Entry>>>,
    followers: Mutex<Vec<Weak<Follower>>>,
    pub(super) events: broadcast::Sender<Name>,
}

impl Default for Table {
    fn default() -> Self {
        Self {
            sites: Mutex::default(),
            followers: Mutex::default(),
            events: broadcast::Sender::new(EVENTS_MAX),
        }
    }
}

fn admitted(entries: &[Entry]) -> Option<&Presence> {
    entries.iter().map(|it| &it.0).rfind(|it| it.admitted)
}

impl Table {
    pub(super) fn admitted(&self, site: &Name) -> Option<Presence> {
        admitted(lock(&self.sites).get(site)?).cloned()
    }

    pub(super) fn all(&self, site: &Name) -> Vec<Presence> {
        lock(&self.sites).get(site).into_iter().flatten().map(|it| it.0.clone()).collect()
    }

    pub(super) fn held(&self, site: &Name, id: u64) -> Option<Arc<Held>> {
        lock(&self.sites).get(site)?.iter().find(|it| it.0.id == id)?.1.clone()
    }

    /// The sites that have such a link.
    pub(super) fn names(&self, wanted: &dyn Fn(&Presence) -> bool) -> Vec<Name> {
        let sites = lock(&self.sites);
        sites
            .iter()
            .filter(|(_, all)| all.iter().any(|it| wanted(&it.0)))
            .map(|it| it.0.clone())
            .collect()
    }

    /// Wakes this manager's sessions of a site.
    pub(super) fn wake(&self, site: &Name) {
        let sites = lock(&self.sites);
        sites
            .get(site)
            .into_iter()
            .flatten()
            .flat_map(|it| &it.1)
            .for_each(|it| it.wake.notify_one());
    }

    /// Sets or removes one link of this manager. It goes by id, so the end of an old link leaves a new one alone.
    pub(super) fn set_held(&self, site: &Name, id: u64, link: Option<(Presence, Arc<Held>)>) {
        self.replace(
            site,
            &|it| it.id == id,
            link.into_iter().map(|it| (it.0, Some(it.1))).collect(),
        );
        lock(&self.followers).retain(|follower| {
            let Some(follower) = follower.upgrade() else { return false };
            lock(&follower.changed).insert(site.clone());
            follower.wake.notify_one();
            true
        });
    }

    /// Replaces the links that a site has to another manager.
    pub(super) fn set_remote(&self, site: &Name, node: NodeId, links: Vec<Presence>) {
        let is_rival = links.iter().any(|it| it.admitted);
        self.replace(site, &|it| it.node == node, links.into_iter().map(|it| (it, None)).collect());
        if is_rival {
            // Two managers may have admitted a link each, before they heard of the other.
            self.wake(site);
        }
    }

    /// A follower that has yet to hear of all links of this manager, which is `node`.
    pub(super) fn follow(&self, node: NodeId) -> Arc<Follower> {
        let follower = Arc::<Follower>::default();
        lock(&self.followers).push(Arc::downgrade(&follower));
        let all = self.names(&|it| it.node == node);
        lock(&follower.changed).extend(all);
        follower
    }

    fn replace(&self, site: &Name, is_old: &dyn Fn(&Presence) -> bool, new: Vec<Entry>) {
        let mut sites = lock(&self.sites);
        let entries = sites.entry(site.clone()).or_default();
        let before = admitted(entries).map(|it| it.id);
        entries.retain(|it| !is_old(&it.0));
        entries.reserve_exact(new.len());
        entries.extend(new);
        if admitted(entries).map(|it| it.id) != before {
            self.events.send(site.clone()).ok();
        }
        if entries.is_empty() {
            sites.remove(site);
        }
    }
}
