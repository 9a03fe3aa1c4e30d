//! The hub's end of one link: from the greeting to the decision whether the link may carry streams.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all, pending, ready};
use swarm_fleet::{Site, SiteAdmission, store};
use swarm_link::greeting::{Greeting, Notice, Reply};
use swarm_link::{Arrival, Kind, Stream};
use swarm_model::name::Name;
use swarm_model::public_key::PublicKey;
use swarm_model::units::millis;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::presence::{Held, Presence};
use super::records::printable;
use super::streams::{self, OnDrop};
use super::{enrolment, peers, rotation, unlocking};
use crate::error::Error;
use crate::federation::Federation;
use crate::lock::lock;

/// Links of one site at once: clones, and old links that have not timed out.
const LINKS_MAX: usize = 8;
/// A site can open 200 streams a second.
const PACE: Duration = Duration::from_millis(5);
/// The time in which a site must take a notice.
const DELIVERY: Duration = Duration::from_secs(5);
const WORD_MAX: usize = 64;
const NO_QUORUM: &str = "the hub has no quorum";

/// Handles a stream of an admitted site.
pub(crate) type Handler = fn(Federation, Name, Kind, Stream) -> BoxFuture<'static, ()>;

/// What the sessions of one manager share.
pub(super) struct Reception {
    pub(super) fed: Federation,
    pub(super) handler: Handler,
    /// The hub's addresses. `None` while this manager is cut off from the others, where sites are better served.
    pub(super) addresses: Mutex<Option<Vec<String>>>,
}

impl Reception {
    /// Serves a caller until its link ends.
    pub(super) async fn receive(&self, arrival: Arrival) -> io::Result<()> {
        let (link, key, greeting, stream) = arrival.greeting().boxed().await?;
        let held = Arc::new(Held { link, notices: stream.into(), wake: Notify::new() });
        let _close = OnDrop(|| held.link.close());
        let last = match greeting {
            Greeting::Lineage => return Ok(()),
            Greeting::Unlock { name, node } => {
                unlocking::notice(unlocking::half(&self.fed, &name, node, key).boxed().await)
            }
            Greeting::Enrolled { name, has_order } => unlocking::notice(
                super::succession::answer(&self.fed, &name, key, has_order).boxed().await,
            ),
            Greeting::Unlockable { name } => {
                let mut stream = held.notices.lock().await;
                let taken = unlocking::take_list(&self.fed, &name, key, &mut stream).boxed().await;
                unlocking::notice(taken)
            }
            Greeting::Join(request) if request.key != key => return Ok(()),
            Greeting::Join(request) => {
                match enrolment::enrol(&self.fed, &request, false).boxed().await {
                    Ok(()) => self.judge(&request.name, key),
                    Err(Error::Propose(_) | Error::Unavailable(_)) => {
                        Notice::Unavailable("the hub cannot store the site now".to_owned())
                    }
                    Err(error) => Notice::Refused(error.to_string()),
                }
            }
            Greeting::Link { name, hostname, version, wants_key } => {
                let presence = Presence {
                    node: self.fed.host().node_id(),
                    id: rand::random::<u64>() >> 16,
                    key,
                    since: self.fed.host().now(),
                    address: held.link.address().to_string(),
                    hostname: printable(&hostname, WORD_MAX),
                    version: printable(&version, WORD_MAX),
                    rtt_ms: millis(held.link.round_trip()),
                    admitted: false,
                };
                let rekeying = match wants_key {
                    true => rotation::rekey_site(&self.fed, &name, presence.id).boxed(),
                    false => pending().boxed(),
                };
                tokio::select! {
                    last = self.hold(&name, presence, &held) => last?,
                    () = rekeying => return Ok(()),
                }
            }
        };
        // Closing discards what is on its way, so the site gets time to close first.
        tell(&held, &last).await?;
        timeout(DELIVERY, held.link.accept()).await?.map(drop)
    }

    /// What the records say about a caller. A stranger does not learn which names exist.
    fn judge(&self, name: &Name, key: PublicKey) -> Notice {
        let Some(addresses) = lock(&self.addresses).clone() else {
            return Notice::Unavailable(NO_QUORUM.to_owned());
        };
        let waiting = |reason| {
            Notice::Waiting(format!("{reason}: run `swarm site approve {name}` on the hub"))
        };
        match self
            .fed
            .hub()
            .site(name)
            .filter(|it| it.key.as_slice() == key.as_bytes())
            .map(|it| it.admission)
        {
            Some(SiteAdmission::Approved) => Notice::Admitted { addresses },
            Some(SiteAdmission::Pending) => waiting("the site needs approval"),
            Some(SiteAdmission::Cloned) => {
                waiting("the site was cloned, and one copy must be picked")
            }
            None => Notice::Refused(format!(
                "the hub does not know this cluster as {name}: the site was removed, or another copy of it was \
                 picked. Join with a new token; for another name, run `swarm hub leave` first"
            )),
        }
    }

    /// Holds a link, and returns the notice with which a link that has no streams ends.
    async fn hold(&self, name: &Name, presence: Presence, held: &Arc<Held>) -> io::Result<Notice> {
        let (table, Presence { id, key, .. }) = (&self.fed.memory().links.table, presence.clone());
        // The site may just have joined through another manager.
        if matches!(self.judge(name, key), Notice::Refused(_))
            && self.fed.host().backend().read_barrier().await.is_err()
        {
            return Ok(Notice::Unavailable(NO_QUORUM.to_owned()));
        }
        if let last @ (Notice::Refused(_) | Notice::Unavailable(_)) = self.judge(name, key) {
            return Ok(last);
        }
        if table.all(name).len() >= LINKS_MAX {
            return Ok(Notice::Unavailable(format!(
                "site {name} already has {LINKS_MAX} links: was it cloned?"
            )));
        }
        table.set_held(name, id, Some((presence.clone(), held.clone())));
        let _remove = OnDrop(|| table.set_held(name, id, None));
        let is_admitted = AtomicBool::new(false);
        let handle = |kind, stream| match is_admitted.load(Ordering::Relaxed) {
            true => (self.handler)(self.fed.clone(), name.clone(), kind, stream),
            false => ready(()).boxed(),
        };
        tokio::select! {
            biased;
            last = self.supervise(name, presence, held, &is_admitted) => last,
            error = streams::serve(&held.link, PACE, &handle) => Err(error),
        }
    }

    async fn supervise(
        &self,
        name: &Name,
        mut presence: Presence,
        held: &Arc<Held>,
        is_admitted: &AtomicBool,
    ) -> io::Result<Notice> {
        let mut told = None;
        loop {
            let mut notice = self.judge(name, presence.key);
            if matches!(notice, Notice::Admitted { .. }) {
                self.detect_clone(name, &presence).boxed().await?;
                notice = self.judge(name, presence.key);
            }
            match (&notice, presence.admitted) {
                (Notice::Admitted { .. }, true) | (Notice::Waiting(_), false) => {}
                (Notice::Admitted { .. }, false) => {
                    presence.admitted = true;
                    is_admitted.store(true, Ordering::Relaxed);
                    held.link.admit();
                    self.fed.memory().links.table.set_held(
                        name,
                        presence.id,
                        Some((presence.clone(), held.clone())),
                    );
                }
                // All streams must end now. The site learns the reason when it dials again.
                (_, true) => return Err(io::ErrorKind::PermissionDenied.into()),
                (_, false) => return Ok(notice),
            }
            if told.as_ref() != Some(&notice) {
                tell(held, &notice).boxed().await?;
                told = Some(notice);
            }
            held.wake.notified().await;
        }
    }

    /// Closes the site's dead links, and records a clone if another one is alive.
    ///
    /// A leader has one link at a time, and confirms a probe with a majority. Both links exist before either is
    /// probed, so within one cluster only the later leadership can confirm.
    async fn detect_clone(&self, name: &Name, own: &Presence) -> io::Result<()> {
        let mut rivals = self.fed.memory().links.table.all(name);
        rivals.retain(|it| it.id != own.id && it.key == own.key);
        let probes: Vec<_> =
            rivals.iter().map(|it| peers::ask(&self.fed, name, it, Notice::Probe)).collect();
        if !join_all(probes).await.contains(&Some(Reply::Leading)) {
            return Ok(());
        }
        peers::ask(&self.fed, name, own, Notice::Probe).await.ok_or(io::ErrorKind::TimedOut)?;
        let hub = self.fed.hub();
        let site = hub.site(name).filter(|it| it.key.as_slice() == own.key.as_bytes());
        if let Some(site) = site.filter(|it| it.admission == SiteAdmission::Approved) {
            tracing::warn!(site = %name, "two clusters use the key of one site");
            let cloned = Site { admission: SiteAdmission::Cloned, ..site.clone() };
            self.fed
                .edit(vec![store::put(hub.records(), &Site::key(name), &cloned)])
                .await
                .map_err(io::Error::other)?;
        }
        Ok(())
    }
}

async fn tell(held: &Held, notice: &Notice) -> io::Result<()> {
    let mut notices = held.notices.lock().await;
    timeout(DELIVERY, notices.send(notice)).await?
}
