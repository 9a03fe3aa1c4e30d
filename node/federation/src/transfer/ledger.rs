//! A site's record of the releases that it downloads. It is not sealed, so that all nodes know what to keep.

use serde::{Deserialize, Serialize};
use swarm_fleet::agent::AgentState;
use swarm_fleet::{FleetId, store};
use swarm_model::view::View;

use super::payload::Payload;
use crate::error::Error;
use crate::federation::Federation;
use crate::site::records;

const KEY: &str = "downloads";

/// What a site has asked of its hub.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Ledger {
    /// The bytes of blobs that have arrived over the link.
    pub(super) bytes: u64,
    /// The oldest first.
    pub(super) releases: Vec<Entry>,
}

/// One release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Entry {
    pub(crate) fleet: FleetId,
    /// Identifies the release's content.
    pub(crate) digest: String,
    pub(crate) payload: Payload,
}

impl Entry {
    fn is_needed(&self, agent: &AgentState) -> bool {
        agent.needed().any(|(id, order)| *id == self.fleet && order.digest == self.digest)
    }
}

/// The bytes of images and programs that this site has downloaded from its hub.
pub(crate) fn downloaded(view: &View) -> u64 {
    Ledger::of(view).bytes
}

impl Ledger {
    pub(super) fn of(view: &View) -> Self {
        store::get(&view.records, KEY).unwrap_or_default()
    }

    /// The releases that run, or are about to run.
    pub(crate) fn current(view: &View) -> Vec<Entry> {
        let (mut releases, agent) = (Self::of(view).releases, records::load(view));
        releases.retain(|entry| {
            let running = agent.fleets.get(&entry.fleet).and_then(|it| it.running.as_ref());
            let orders = [agent.target.fleets.get(&entry.fleet), running.map(|it| &it.order)];
            orders.into_iter().flatten().any(|it| it.digest == entry.digest)
        });
        releases
    }

    /// Writes the record, if `change` alters it.
    pub(crate) async fn change(
        fed: &Federation,
        change: &(dyn Fn(&mut Self) + Sync),
    ) -> Result<(), Error> {
        loop {
            let view = fed.host().view();
            let before = Self::of(&view);
            let mut after = before.clone();
            change(&mut after);
            if after == before {
                return Ok(());
            }
            match fed.edit(vec![store::put(&view.records, KEY, &after)]).await {
                Err(error) if error.is_outdated() => {}
                done => return done,
            }
        }
    }

    /// Adds a release. Other labels may give it other images, and a restore needs the earlier ones.
    pub(crate) fn add(&mut self, entry: &Entry) {
        if !entry.payload.is_empty() && !self.releases.contains(entry) {
            self.releases.push(entry.clone());
        }
    }

    /// Keeps only the wanted, the running and the previous release of each fleet.
    pub(super) fn prune(&mut self, agent: &AgentState) {
        self.releases.retain(|it| it.is_needed(agent));
    }
}
