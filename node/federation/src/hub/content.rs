//! Opens sealed releases, and cuts them down to the part for one site.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use swarm_file::blocking::Blocking;
use swarm_fleet::render::{Content, Values};
use swarm_fleet::{FleetId, Release, Site};
use swarm_model::config::Data;
use swarm_model::name::Name;
use tokio::sync::Mutex;

use crate::error::Error;
use crate::federation::Federation;

/// How many opened releases a manager keeps.
const OPENED_MAX: usize = 8;
/// How many bytes of parts it keeps for each.
const PARTS_BYTES_MAX: usize = 1 << 20;

/// Renders a release for some sites in a process with limits. Blocks.
pub type Trial = fn(&Content, &[Values]) -> Result<(), String>;

struct Opened {
    key: String,
    whole: Content,
    /// The result of the trial for each combination of overrides. A new site may have one that no deploy has tried.
    trials: BTreeMap<String, Result<(), String>>,
    parts: BTreeMap<String, Data>,
    parts_bytes: usize,
}

impl Opened {
    fn part(&mut self, values: &Values, trial: Option<Trial>) -> Result<Data, String> {
        let variant = self.whole.variant(values);
        if let Some(part) = self.parts.get(&variant) {
            return Ok(part.clone());
        }
        if let Some(trial) = trial.filter(|_| !self.whole.overrides.is_empty()) {
            let overrides =
                Content { overrides: self.whole.overrides.clone(), ..Content::default() };
            let result = self.trials.entry(overrides.variant(values));
            result.or_insert_with(|| trial(&self.whole, std::slice::from_ref(values))).clone()?;
        }
        let part = Data::from(self.whole.for_site(values)?.encode());
        if self.parts_bytes < PARTS_BYTES_MAX {
            self.parts_bytes += variant.len() + part.as_slice().len();
            self.parts.insert(variant, part.clone());
        }
        Ok(part)
    }
}

/// Sets the check that protects the daemon from files that take too much time or memory.
pub fn limit_parsers(fed: &Federation, trial: Trial) {
    fed.part::<OnceLock<Trial>>().get_or_init(|| trial);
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

/// The whole content of a release, with the secrets of all sites.
///
/// # Errors
/// When the hub no longer has the content, or this node cannot read it.
pub async fn open(fed: &Federation, id: &FleetId, digest: &str) -> Result<Content, Error> {
    let sealed = fed.hub().content(id, digest).cloned();
    let sealed = sealed
        .ok_or_else(|| Error::NotFound(format!("this release of {} has no files", id.name)))?;
    let plain = fed.host().open(&Release::content_key(id, digest), &sealed).await?;
    Content::decode(plain.as_slice()).map_err(Error::Unavailable)
}

/// The encoded part of a release that a site reads.
///
/// # Errors
/// [`Error::Invalid`] if the site cannot render the release; [`Error::NotFound`] if it is not offered to the site.
pub async fn content(
    fed: &Federation,
    site: &Name,
    id: &FleetId,
    digest: &str,
) -> Result<Data, Error> {
    let values = {
        let hub = fed.hub();
        let is_offered = hub.offered(site).iter().any(|it| it.0 == id && it.1.digest == digest);
        hub.site(site).filter(|_| is_offered).map(|it| values(id, site, it))
    };
    let values = values
        .ok_or_else(|| Error::NotFound("the release is not in the site's target".to_owned()))?;
    // The lock is a turn: one thread parses, however many sites ask.
    let cache: Arc<Mutex<VecDeque<Opened>>> = fed.part();
    let (mut cache, key) = (cache.lock_owned().await, Release::content_key(id, digest));
    let known = cache.iter().position(|it| it.key == key);
    let mut opened = match known.and_then(|at| cache.remove(at)) {
        Some(opened) => opened,
        None => {
            let whole = open(fed, id, digest).await?;
            Opened { key, whole, trials: BTreeMap::new(), parts: BTreeMap::new(), parts_bytes: 0 }
        }
    };
    let trial = fed.part::<OnceLock<Trial>>().get().copied();
    let cut = move || {
        let part = opened.part(&values, trial);
        cache.push_front(opened);
        cache.truncate(OPENED_MAX);
        part
    };
    Blocking::Threads.run(cut).await.map_err(Error::Invalid)
}
