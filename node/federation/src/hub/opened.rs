//! A release in plain text, and its parts for the kinds of sites.

use std::collections::BTreeMap;

use swarm_fleet::render::{Content, Values};
use swarm_fleet::{FleetId, Hub, Site};
use swarm_model::config::Data;
use swarm_model::name::Name;

use super::trials::{Trial, Trials};

/// How many bytes of parts a manager keeps for each release.
const PARTS_BYTES_MAX: usize = 1 << 20;

pub(super) struct Opened {
    pub(super) key: String,
    whole: Content,
    trials: Trials,
    parts: BTreeMap<String, Result<Data, String>>,
    parts_bytes: usize,
}

impl Opened {
    pub(super) fn new(key: String, whole: Content) -> Self {
        Self { key, whole, trials: Trials::default(), parts: BTreeMap::new(), parts_bytes: 0 }
    }

    pub(super) fn part(
        &mut self,
        hub: &Hub,
        trial: Option<Trial>,
        id: &FleetId,
        site: &Values,
    ) -> Result<Data, String> {
        let variant = self.whole.variant(site);
        if let Some(part) = self.parts.get(&variant) {
            return part.clone();
        }
        if let Some(trial) = trial {
            let mut all =
                hub.sites().filter(|it| hub.selects(id, it.0)).map(|it| values(id, it.0, it.1));
            self.trials.check(trial, &self.whole, site, &mut all)?;
        }
        let part = self.whole.for_site(site).map(|it| Data::from(it.encode()));
        if self.parts_bytes < PARTS_BYTES_MAX {
            self.parts_bytes +=
                variant.len() + part.as_ref().map_or_else(String::len, |it| it.as_slice().len());
            self.parts.insert(variant, part.clone());
        }
        part
    }
}

/// What the files of a fleet can read of a site, without its shares.
pub fn values(id: &FleetId, name: &Name, site: &Site) -> Values {
    Values {
        namespace: id.namespace.to_string(),
        fleet: id.name.to_string(),
        site: name.to_string(),
        labels: site.labels.clone(),
        ..Values::default()
    }
}
