//! Applies a bundle on a site: verifies the index and all blobs, stores the images, and only then the target.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use futures::FutureExt as _;
use serde::{Deserialize, Serialize};
use swarm_file::blocking::Blocking;
use swarm_fleet::agent::Fault;
use swarm_fleet::render::{Content, Format};
use swarm_images::{BlobSizes, Held, Upstream};
use swarm_model::access::hub::HubTerms;

use super::envelope::{Envelope, FILE_BYTES_MAX, too_new};
use super::index::{Delivered, Delivery, Index, KIND};
use super::receipt::membership;
use super::staging::{Staging, incomplete};
use crate::error::Error;
use crate::federation::Federation;
use crate::link::Links;
use crate::transfer::ledger::{Entry, Ledger};
use crate::transfer::payload::{Origin, Payload, family, machines};

/// What a site finds in a valid bundle.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct BundleCheck {
    /// The sizes of the blobs that the site lacks, by digest.
    #[cfg_attr(feature = "schema", schema(value_type = BTreeMap<String, u64>))]
    pub wanted: BlobSizes,
    /// The number of each fleet's release, by `NAMESPACE/NAME`.
    pub releases: BTreeMap<String, u64>,
}

/// Applies the bundle in `body`: the length of the index in four bytes, the index, and the wanted blobs, each
/// after its digest in hexadecimal. A dry run needs only the index.
///
/// # Errors
/// When the bundle is damaged, incomplete, foreign or old, or the disk is full. The target then stays as it is.
pub async fn apply(
    fed: &Federation,
    mut body: Box<dyn Read + Send>,
    is_dry: bool,
) -> Result<BundleCheck, Error> {
    let _turn = fed.memory().bundle.lock().await;
    let (file, mut body) = Blocking::Threads.run(move || (read_index(&mut body), body)).await;
    let (offered, delivery) = open(fed, &file?).await?;
    let mut wanted = BlobSizes::new();
    for release in &delivery.releases {
        wanted.extend(lacking(fed, release).boxed().await);
    }
    if wanted.keys().any(|it| !offered.contains_key(it)) {
        let why = "the bundle leaves out images that this site no longer has: create it again, with `--full`";
        return Err(Error::Conflict(why.to_owned()));
    }
    let releases =
        delivery.target.fleets.iter().map(|(id, it)| (id.to_string(), it.number)).collect();
    let check = BundleCheck { wanted: wanted.clone(), releases };
    if !is_dry {
        let path = fed.host().data_dir().join("bundle.tmp");
        let mut staging = Blocking::Threads
            .run(move || Staging::read(&path, &mut body, &offered, &wanted))
            .await?;
        staging.deltas = delivery.releases.iter().flat_map(|it| it.deltas.clone()).collect();
        store(fed, &delivery, Arc::new(staging)).boxed().await?;
        let contents = delivery.releases.into_iter().map(|it| (it.fleet, it.content)).collect();
        crate::site::accept(fed, delivery.target, contents).boxed().await?;
    }
    Ok(check)
}

fn read_index(body: &mut dyn Read) -> Result<Vec<u8>, Error> {
    let (mut length, mut file) = ([0; 4], Vec::new());
    body.read_exact(&mut length).map_err(incomplete)?;
    let length = u64::from(u32::from_be_bytes(length)).min(FILE_BYTES_MAX as u64);
    body.take(length).read_to_end(&mut file).map_err(incomplete)?;
    Ok(file)
}

/// Verifies and decrypts an index. Also returns the blobs that come with it.
async fn open(fed: &Federation, file: &[u8]) -> Result<(BlobSizes, Delivery), Error> {
    let (member, envelope) = (membership(fed)?, Envelope::read(KIND, file)?);
    let Index { site, lineage, blobs, sealed } = envelope.body()?;
    let hub = swarm_link::lineage::follow(lineage.as_slice(), member.hub);
    if !envelope.is_signed_by(&hub) {
        return Err(Error::Invalid("the bundle is not signed by this site's hub".to_owned()));
    }
    member.pin(fed, hub).await?;
    if site != member.name {
        return Err(Error::Invalid(format!(
            "the bundle is for site {site}, and this is {}",
            member.name
        )));
    }
    let plain = Links::of(fed).site_key().await?.secret().open(KIND, sealed.as_slice());
    let plain = plain.map_err(|_wrong_key| {
        Error::Invalid(format!("the bundle is for another cluster that has joined as {site}"))
    })?;
    let delivery: Delivery = serde_json::from_slice(&plain).map_err(|_unknown| too_new(KIND))?;
    let view = fed.host().view();
    if crate::site::check(fed, &delivery.target).is_err() {
        return Err(Error::Conflict(
            "the bundle is older than what this site has from its hub".to_owned(),
        ));
    }
    let has_blobs = delivery.releases.iter().any(|it| !it.blobs.is_empty());
    let lacks =
        |own: &String| has_blobs && delivery.machines.iter().all(|it| family(it) != family(own));
    if let Some(machine) = machines(&view).into_iter().find(lacks) {
        return Err(Error::Conflict(format!(
            "the bundle was not made for {machine} nodes: run `swarm bundle receipts` on the hub, \
             and create it again"
        )));
    }
    Ok((blobs, delivery))
}

/// `None` for a release that the agent is going to refuse.
fn payload(fed: &Federation, release: &Delivered) -> Option<Payload> {
    let view = fed.host().view();
    let (terms, content) =
        (HubTerms::of(&view)?, Content::decode(release.content.as_slice()).ok()?);
    if content.format == Format::Programs {
        crate::transfer::may_install(&view, terms.required_key.is_some()).ok()?;
    }
    Some(Payload::of_content(&terms.namespace(&release.fleet.namespace), &content))
}

/// The blobs of a release that no reachable node has.
async fn lacking(fed: &Federation, release: &Delivered) -> BlobSizes {
    let mut lacking = release.blobs.clone();
    let Some(payload) = payload(fed, release) else { return BlobSizes::new() };
    let item = payload.items(&machines(&fed.host().view())).pop();
    let (Ok(store), Some(item)) = (payload.store(fed.host()), item) else { return lacking };
    lacking.retain(|digest, _| store.here().blob_size(*digest).is_none());
    for source in item.pull(&store, Origin::Nowhere).await.sources {
        for digest in lacking.clone().into_keys() {
            match source.has(digest).await {
                Some(Held::Whole) => drop(lacking.remove(&digest)),
                Some(Held::Part | Held::Nothing) => {}
                None => break,
            }
        }
    }
    let deltas = release.deltas.clone();
    let smallest = move |(blob, size)| {
        let delta = deltas.get(&blob).filter(|it| store.here().open_base(it.base).is_some());
        delta.map_or((blob, size), |it| (it.digest, it.size))
    };
    Blocking::Threads.run(move || lacking.into_iter().map(smallest).collect()).await
}

/// Moves the blobs into the image stores. Leaves it to the agent to report a release that the site refuses.
async fn store(
    fed: &Federation,
    delivery: &Delivery,
    staging: Arc<dyn Upstream>,
) -> Result<(), Error> {
    let host = fed.host();
    for release in &delivery.releases {
        let Some(payload) = payload(fed, release).filter(|it| !it.is_empty()) else { continue };
        if crate::tenants::prepare(host, &release.fleet.namespace).boxed().await.is_err()
            && let Some(tenancy) = &delivery.target.tenancy
        {
            // A tenant's images need its store.
            crate::tenants::accept(host, tenancy).boxed().await;
        }
        if crate::tenants::prepare(host, &release.fleet.namespace).boxed().await.is_err() {
            continue;
        }
        let entry = Entry { fleet: release.fleet.clone(), digest: release.digest.clone(), payload };
        Ledger::change(fed, &|it| it.add(&entry)).await?;
        let machines = machines(&host.view());
        let fetched = entry.payload.fetch(host, &machines, &|_| Origin::Hub(staging.clone())).await;
        let signed = entry.payload.add_signatures(host, &release.signatures).await;
        if let Err(Fault::Transient(why)) = fetched.and(signed) {
            return Err(Error::Unavailable(why));
        }
    }
    Ok(())
}
