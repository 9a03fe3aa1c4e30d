//! Opens sealed releases, and cuts them down to the part for one site.

use swarm_file::blocking::Blocking;
use swarm_fleet::render::Content;
use swarm_fleet::{FleetId, Release};
use swarm_model::config::Data;
use swarm_model::name::Name;

use super::opened::{Opened, values};
use super::trials::Trial;
use crate::error::Error;
use crate::federation::Federation;

/// How many opened releases a manager keeps.
const OPENED_MAX: usize = 8;

/// Sets the check that protects the daemon from files that take too much time or memory.
pub fn limit_parsers(fed: &Federation, trial: Trial) {
    fed.memory().hub.trial.get_or_init(|| trial);
}

/// The whole content of a release, with the secrets of all sites.
///
/// # Errors
/// When the hub no longer has the content, or this node cannot read it.
pub async fn open(fed: &Federation, id: &FleetId, digest: &str) -> Result<Content, Error> {
    let plain = super::pieces::read(fed, id, digest).await?;
    let plain = plain
        .ok_or_else(|| Error::NotFound(format!("this release of {} has no files", id.name)))?;
    Blocking::Threads.run(move || Content::decode_whole(&plain)).await.map_err(Error::Unavailable)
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
    let cache = fed.memory().hub.opened.clone();
    let (mut cache, key) = (cache.lock_owned().await, Release::content_key(id, digest));
    let known = cache.iter().position(|it| it.key == key);
    let mut opened = match known.and_then(|at| cache.remove(at)) {
        Some(opened) => opened,
        None => Opened::new(key, open(fed, id, digest).await?),
    };
    let (fed, id) = (fed.clone(), id.clone());
    let cut = move || {
        let part = opened.part(&fed.hub(), fed.memory().hub.trial.get().copied(), &id, &values);
        cache.push_front(opened);
        cache.truncate(OPENED_MAX);
        part
    };
    Blocking::Threads.run(cut).await.map_err(Error::Invalid)
}
