//! The last summary of each site, in the memory of each manager.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use swarm_fleet::{Hub, Reports, Summary};
use swarm_model::name::Name;
use swarm_model::units::Timestamp;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

use super::memory::{Report, Table};
use crate::federation::Federation;
use crate::link::Links;

/// The summaries at one moment, and the current links.
pub struct Snapshot {
    pub(super) hub: Arc<Hub>,
    pub(super) table: Table,
    pub(super) links: Links,
    now: Timestamp,
}

impl Snapshot {
    fn report(&self, site: &Name) -> Option<&Report> {
        let joined = self.hub.site(site)?.joined;
        self.table.get(site).filter(|it| it.joined == joined)
    }

    /// When the site's summary was last known to be current.
    pub fn seen(&self, site: &Name) -> Option<Timestamp> {
        self.report(site).map(|it| if self.is_online(site) { self.now } else { it.seen })
    }

    /// The reports of the sites that still exist, with their last contact.
    pub(super) fn current(&self) -> Vec<(Name, Report)> {
        let current = |(site, report): (&Name, &Report)| {
            Some((site.clone(), Report { seen: self.seen(site)?, ..report.clone() }))
        };
        self.table.iter().filter_map(current).collect()
    }
}

impl Reports for Snapshot {
    fn is_online(&self, site: &Name) -> bool {
        self.links.presence(site).is_some()
    }

    fn summary(&self, site: &Name) -> Option<&Summary> {
        self.report(site).map(|it| &*it.summary)
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} summaries", self.table.len())
    }
}

/// What this manager knows of the sites.
pub fn reports(fed: &Federation) -> Snapshot {
    let table = fed.memory().hub.reports.borrow().clone();
    Snapshot { hub: fed.hub(), table, links: Links::of(fed), now: fed.host().now() }
}

/// Takes a summary from a site's link or receipt.
pub fn receive(fed: &Federation, site: &Name, summary: Summary) {
    let Some(joined) = fed.hub().site(site).map(|it| it.joined) else { return };
    let (summary, seen) = (Arc::new(summary.bounded()), fed.host().now());
    fed.memory().hub.reports.send_modify(|table| {
        let stamp = table.get(site).map_or(0, |it| it.stamp + 1).max(seen.as_millis());
        table.insert(site.clone(), Report { summary, joined, stamp, seen, is_own: true });
    });
}

/// Takes reports from another manager, or from the file.
pub(super) fn merge(fed: &Federation, reports: Vec<(Name, Report)>) {
    let (links, me) = (Links::of(fed), fed.host().node_id());
    fed.memory().hub.reports.send_modify(|table| {
        for (site, new) in reports {
            match table.get_mut(&site) {
                Some(old) if old.stamp >= new.stamp => old.seen = old.seen.max(new.seen),
                // The manager with the link has the newest summary, even if its clock is behind.
                Some(old)
                    if old.is_own
                        && links.presence(&site).is_some_and(|it| it.node == me)
                        && new.seen > fed.host().now() =>
                {
                    old.stamp = new.stamp + 1;
                }
                Some(_) | None => drop(table.insert(site, new)),
            }
        }
    });
}

/// Drops the reports of removed sites.
pub(super) fn prune(fed: &Federation) {
    let hub = fed.hub();
    fed.memory().hub.reports.send_modify(|table| {
        for site in table.clone().keys().filter(|it| hub.site(it).is_none()) {
            table.remove(site);
        }
    });
}

pub(super) fn watch(fed: &Federation) -> watch::Receiver<Table> {
    fed.memory().hub.reports.subscribe()
}

/// The reports that have arrived between two tables.
pub(super) fn arrived(old: &Table, new: &Table) -> Vec<(Name, Report)> {
    let arrived = old.diff(new).filter_map(|item| match item {
        DiffItem::Add(site, report) => Some((site, report)),
        DiffItem::Update { old, new } => (old.1.stamp != new.1.stamp).then_some(new),
        DiffItem::Remove(..) => None,
    });
    arrived.map(|(site, report)| (site.clone(), report.clone())).collect()
}

/// Notes the time at which each link ends.
pub(super) async fn follow_links(fed: &Federation) {
    let links = Links::of(fed);
    let mut events = links.events();
    let mut online = BTreeSet::from_iter(links.online());
    loop {
        let sites = match events.recv().await {
            Ok(site) => vec![site],
            Err(RecvError::Lagged(_)) => online.iter().cloned().chain(links.online()).collect(),
            Err(RecvError::Closed) => return,
        };
        for site in sites {
            if links.presence(&site).is_some() {
                online.insert(site);
            } else if online.remove(&site) {
                fed.memory().hub.reports.send_if_modified(|table| {
                    table.get_mut(&site).into_iter().for_each(|it| it.seen = fed.host().now());
                    false
                });
            }
        }
    }
}
