//! The site's end of transfers. The leader downloads for all nodes, one blob at a time, and they copy from it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use swarm_fleet::FleetId;
use swarm_fleet::agent::{AgentState, Fault};
use swarm_fleet::render::Content;
use swarm_images::{Chunks, Delta, Digest, SIGNATURES_BYTES_MAX, Upstream};
use swarm_link::{Kind, Stream};
use swarm_model::access::hub::HubTerms;
use swarm_model::backoff::Backoff;
use swarm_model::meta::Version;
use swarm_model::view::View;
use tokio::io::AsyncReadExt as _;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout};

use super::ledger::{Entry, Ledger};
use super::payload::{Item, Machines, Origin, Payload, machines, program_for};
use super::request::{DESCRIBE, MESSAGE_BYTES_MAX, Reply, Request, SILENCE, signatures_blob};
use super::stock::{DEBOUNCE, RETRY};
use crate::federation::Federation;
use crate::link::Links;
use crate::lock::lock;
use crate::site::{clock, records};
use crate::tenants::is_hub;

/// Bytes per read.
const PART: usize = 64 << 10;
/// A running transfer looks at the window this often.
const WINDOW_PAUSE: Duration = Duration::from_secs(1);

/// A blocked download returns to the agent after this many looks.
const BLOCKED_LOOKS: u32 = 60;

/// Stores and verifies all images and programs of a release on this node. Causes no traffic if they are here.
///
/// # Cancel safety
/// The next call continues at the same byte.
pub(crate) async fn download(
    fed: &Federation,
    fleet: &FleetId,
    digest: &str,
    content: &Content,
) -> Result<(), Fault> {
    let view = fed.host().view();
    let lacks =
        |it: &String| !content.programs.is_empty() && program_for(&content.programs, it).is_none();
    if let Some(machine) = machines(&view).into_iter().find(lacks) {
        return Err(Fault::Permanent(format!(
            "the upgrade has no program for {machine}: name the files for all architectures"
        )));
    }
    let terms =
        HubTerms::of(&view).ok_or(Fault::Transient("this cluster has no hub".to_owned()))?;
    let payload = Payload::of_content(&terms.namespace(&fleet.namespace), content);
    let entry = Entry { fleet: fleet.clone(), digest: digest.to_owned(), payload };
    Ledger::change(fed, &|it| it.add(&entry))
        .await
        .map_err(|it| Fault::Transient(it.to_string()))?;
    let fetched = fetch(fed, &entry).boxed().await;
    let downloads = &fed.memory().downloads;
    let was_blocked = lock(&downloads.blocked).remove(digest);
    if !matches!(fetched, Err(Fault::Transient(_))) || !is_blocked(fed) {
        return fetched;
    }
    // The agent already shows the reason, and would check the whole release again every few seconds.
    for _look in (0..BLOCKED_LOOKS).filter(|_| was_blocked) {
        sleep(WINDOW_PAUSE).await;
        if !is_blocked(fed) {
            return Err(Fault::Transient("the download continues".to_owned()));
        }
        if agent_version(&fed.host().view()) != agent_version(&view) {
            break;
        }
    }
    lock(&downloads.blocked).insert(digest.to_owned());
    fetched
}

/// Gets and checks the signatures that this site requires of a release. They precede the trial of its deploy,
/// which would ask the registry for them.
pub(crate) async fn verify(
    fed: &Federation,
    fleet: &FleetId,
    digest: &str,
    content: &Content,
) -> Result<(), Fault> {
    let view = fed.host().view();
    let Some(terms) = HubTerms::of(&view).filter(|_| !is_hub(&view)) else { return Ok(()) };
    let payload = Payload::of_content(&terms.namespace(&fleet.namespace), content);
    let (rules, machines) = (view.namespaces.trust(&payload.namespace).clone(), machines(&view));
    if rules.is_empty() {
        return Ok(());
    }
    let (store, items) = (payload.store(fed.host())?, payload.items(&machines));
    let entry = Entry { fleet: fleet.clone(), digest: digest.to_owned(), payload };
    for item in items {
        let (fed, entry, machines) = (fed.clone(), entry.clone(), machines.clone());
        let link =
            FromHub { fed, entry, machines, item: item.name.digest(), offers: Default::default() };
        let how = item.pull(&store, Origin::Hub(Arc::new(link))).await;
        item.verify(&store, &rules, how).await?;
    }
    Ok(())
}

fn is_blocked(fed: &Federation) -> bool {
    check_window(fed).is_err() || !Links::of(fed).state().borrow().is_up()
}

fn agent_version(view: &View) -> Option<Version> {
    view.records.get(AgentState::KEY).map(|it| it.version)
}

async fn fetch(fed: &Federation, entry: &Entry) -> Result<(), Fault> {
    let view = fed.host().view();
    let (machines, is_local) = (machines(&view), is_hub(&view));
    drop(view);
    let origin = |item: &Item| {
        let (fed, entry, machines) = (fed.clone(), entry.clone(), machines.clone());
        let link =
            FromHub { fed, entry, machines, item: item.name.digest(), offers: Default::default() };
        if is_local { Origin::Registry } else { Origin::Hub(Arc::new(link)) }
    };
    let fetched = entry.payload.fetch(fed.host(), &machines, &origin).await;
    let downloads = &fed.memory().downloads;
    let bytes = downloads.uncounted.swap(0, Ordering::Relaxed);
    if Ledger::change(fed, &|it| it.bytes += bytes).await.is_err() {
        downloads.uncounted.fetch_add(bytes, Ordering::Relaxed);
    }
    fetched.map(drop)
}

/// Runs on a site's leader. Forgets old releases. Fetches the others again for a new leader or a new architecture,
/// since the node that had them may be gone. New trust rules may need other signatures.
pub(crate) async fn keep(fed: Federation) {
    let pruning = async {
        let (mut views, mut seen) = (fed.host().views(), None);
        while views.wait_for(|it| agent_version(it) != seen).await.is_ok() {
            seen = agent_version(&fed.host().view());
            // After a failure, the next change of the agent's state prunes.
            Ledger::change(&fed, &|it| it.prune(&records::load(&fed.host().view()))).await.ok();
            sleep(DEBOUNCE).await;
        }
    };
    let fetching = async {
        let (mut views, mut served, mut retry) =
            (fed.host().views(), None, Backoff::new(RETRY, fed.host().node_id().raw()));
        let needs = |view: &View| Some((machines(view), view.namespaces.all_trust()));
        let is_site = |view: &View| view.records.contains_key(HubTerms::KEY);
        while views.wait_for(|it| is_site(it) && needs(it) != served).await.is_ok() {
            // A new leader first has to hear the nodes that it can copy from.
            sleep(retry.pause()).await;
            let (wanted, mut is_complete) = (needs(&fed.host().view()), true);
            let needed = Ledger::current(&fed.host().view());
            for entry in needed {
                is_complete &=
                    !matches!(fetch(&fed, &entry).boxed().await, Err(Fault::Transient(_)));
            }

            if is_complete {
                served = wanted;
                retry.reset();
            }
        }
    };
    futures::future::join(pruning, fetching).await;
}

/// The hub as the source of one image or program.
#[derive(Debug)]
struct FromHub {
    fed: Federation,
    entry: Entry,
    machines: Machines,
    item: Option<Digest>,
    /// The target and the base of each delta that the hub has described.
    offers: std::sync::Mutex<BTreeMap<Digest, (Digest, Digest)>>,
}

impl FromHub {
    /// Sends a request, and waits until the hub has the blob.
    async fn ask(
        &self,
        blob: Digest,
        bases: &[Digest],
        offset: u64,
    ) -> io::Result<(Reply, Stream)> {
        check_window(&self.fed)?;
        let (fleet, content) = (self.entry.fleet.clone(), self.entry.digest.clone());
        let (item, machines) = (self.item, self.machines.clone());
        let request = Request { fleet, content, item, machines, blob, offset };
        let mut stream = Links::of(&self.fed).open_hub(Kind::Transfer).await?;
        patiently(stream.send(&(request, bases))).await?;
        loop {
            match patiently(stream.receive(MESSAGE_BYTES_MAX)).await? {
                Reply::Wait => {}
                Reply::Refused(why) => return Err(io::Error::other(format!("on the hub: {why}"))),
                reply @ (Reply::Bytes(_) | Reply::Delta(_)) => return Ok((reply, stream)),
            }
        }
    }
}

impl Upstream for FromHub {
    fn has_deltas(&self) -> bool {
        true
    }

    fn delta(
        &self,
        target: Digest,
        bases: Vec<Digest>,
    ) -> BoxFuture<'_, io::Result<Option<Delta>>> {
        Box::pin(async move {
            if !bases.is_empty()
                && let (Reply::Delta(Some(delta)), _) = self.ask(target, &bases, DESCRIBE).await?
                && bases.contains(&delta.base)
            {
                lock(&self.offers).insert(delta.digest, (target, delta.base));
                return Ok(Some(delta));
            }
            Ok(None)
        })
    }

    fn signatures(&self, _image: Digest, is_fresh: bool) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        Box::pin(async move {
            let (mut chunks, mut document) =
                (self.read(signatures_blob(is_fresh), 0).await?, Vec::new());
            while document.len() <= SIGNATURES_BYTES_MAX
                && let Some(part) = chunks.next().await
            {
                document.extend_from_slice(&part?);
            }
            Ok(document)
        })
    }

    fn read(&self, blob: Digest, offset: u64) -> BoxFuture<'_, io::Result<Chunks>> {
        Box::pin(async move {
            let fed = self.fed.clone();
            let turn = fed.memory().downloads.turn.clone().lock_owned().await;
            let (target, base) = lock(&self.offers).get(&blob).copied().unzip();
            let answer = self.ask(target.unwrap_or(blob), base.as_slice(), offset).await?;
            let (Reply::Bytes(left), stream) = answer else {
                return Err(cut("the hub sends no bytes"));
            };
            let transfer = Transfer { fed, stream, left, checked: Instant::now(), _turn: turn };
            Ok(stream::try_unfold(transfer, Transfer::next).boxed())
        })
    }
}

/// A blob that is arriving.
struct Transfer {
    fed: Federation,
    stream: Stream,
    left: u64,
    /// When the window was last found open.
    checked: Instant,
    _turn: OwnedMutexGuard<()>,
}

impl Transfer {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        if self.left == 0 {
            return Ok(None);
        }
        if self.checked.elapsed() >= WINDOW_PAUSE {
            check_window(&self.fed)?;
            self.checked = Instant::now();
        }
        let mut part = BytesMut::with_capacity(PART);
        let count = patiently((&mut self.stream).take(self.left).read_buf(&mut part)).await? as u64;
        if count == 0 {
            return Err(cut("the hub has ended it"));
        }
        self.left -= count;
        self.fed.memory().downloads.uncounted.fetch_add(count, Ordering::Relaxed);
        Ok(Some((part.freeze(), self)))
    }
}

async fn patiently<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let done = timeout(SILENCE, step).await.map_err(|_late| cut("the hub does not answer"))?;
    done.map_err(|error| cut(&error.to_string()))
}

fn cut(why: &str) -> io::Error {
    io::Error::other(format!("the download was interrupted ({why}), and continues later"))
}

fn check_window(fed: &Federation) -> io::Result<()> {
    match records::load(&fed.host().view()).target.transfer.window {
        Some(window) if !window.contains(clock::minute(fed.host().now())) => {
            Err(io::Error::other(format!("the download waits for the transfer window {window}")))
        }
        Some(_) | None => Ok(()),
    }
}
