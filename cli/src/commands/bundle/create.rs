//! `swarm bundle create`: writes the targets of sites to a medium, with their images and programs.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use swarm_federation::bundle::{BundleBlob, NewBundle, blobs_of};
use swarm_federation::hub::SiteEntry;
use swarm_images::Hasher;
use swarm_model::ordering::IntoMap as _;
use tokio::io::AsyncReadExt as _;

use super::medium::{self, BUNDLE, Batch, mib, unwritable};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::progress::Progress;
use crate::output::{line, warning};

/// Time limit for the hub to fetch one site's images from their registries.
const FETCH_LIMIT: Duration = Duration::from_secs(6 * 3600);
/// The time that the hub needs to open a wave after a deploy or a receipt.
const WAVE_PAUSE: Duration = Duration::from_secs(3);
/// Bytes per write.
const CHUNK: usize = 256 << 10;

/// Write the releases of sites to a USB stick; run this on the hub
///
/// The bundle is signed, and only its site can decrypt files and secrets. Images are not encrypted. Layers that a
/// site's last receipt lists are left out. Bundles for other sites stay on the medium.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm bundle create --sites kind==ship -o /media/usb")]
pub(crate) struct Create {
    /// The sites, like kind==ship
    #[arg(long, value_name = "SELECTOR")]
    sites: String,
    /// Directory on the medium
    #[arg(short, long, value_name = "DIR")]
    output: PathBuf,
    /// Also write the layers that the sites already have
    #[arg(long)]
    full: bool,
}

impl Create {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let folder = medium::folder(&self.output, BUNDLE)?;
        let progress = Progress::new(false);
        let mut bundles = self.ask(client, &progress).await?;
        if bundles.iter().any(|it| !it.1.warnings.is_empty()) {
            tokio::time::sleep(WAVE_PAUSE).await;
            bundles = self.ask(client, &progress).await?;
        }
        let blobs = bundles.iter().flat_map(|it| &it.1.blobs).map(|it| (it.digest, it)).into_map();
        let size = mib(blobs.values().map(|it| it.size).sum());
        let write = async {
            let mut batch = Batch::new(&folder)?;
            remove(medium::files(&folder, "new")?)?;
            let mut done = 0;
            for blob in blobs.values() {
                progress.show(&format!("writing: {} of {size}", mib(done)));
                if !has(&folder, blob) {
                    copy(client, blob, &folder, &mut batch).await?;
                }
                done += blob.size;
            }
            for (site, bundle) in &bundles {
                batch.write(&format!("{site}.index"), bundle.index.as_slice())?;
            }
            batch.finish()
        };
        write.await.map_err(|it| {
            Failure::new(it.exit, format!("{it}; the bundle of {size} was not written"))
        })?;
        sweep(&folder)?;
        drop(progress);
        for (site, NewBundle { releases, omitted_bytes, warnings, .. }) in &bundles {
            warnings.iter().for_each(|it| warning(it));
            let releases =
                if releases.is_empty() { "no releases".to_owned() } else { releases.join(", ") };
            let omitted = (*omitted_bytes > 0)
                .then(|| format!(" (without {} that it has)", mib(*omitted_bytes)));
            line(&format!("{site}: {releases}{}", omitted.unwrap_or_default()))?;
        }
        line(&format!(
            "Wrote {size} to {}. On each site, run `swarm bundle apply DIR`.",
            self.output.display()
        ))
    }

    async fn ask(
        &self,
        client: &Client,
        progress: &Progress,
    ) -> Result<Vec<(String, NewBundle)>, Failure> {
        let sites: Vec<SiteEntry> = client.get("/v1/sites", &[("sites", &self.sites)]).await?;
        let (mut bundles, full) = (Vec::new(), self.full.to_string());
        for site in sites.iter().map(|it| it.name.to_string()).filter(|it| it != "local") {
            progress.show(&format!("{site}: fetching images"));
            let query = [("site", site.as_str()), ("full", &full)];
            match client.post_within("/v1/bundles/create", &query, &(), FETCH_LIMIT).await {
                Err(unapproved) if unapproved.exit == Exit::Conflict => {
                    warning(&unapproved.message)
                }
                bundle => bundles.push((site, bundle?)),
            }
        }
        if bundles.is_empty() {
            let message = format!("no approved site matches {}: see `swarm site ls`", self.sites);
            return Err(Failure::new(Exit::NotFound, message));
        }
        Ok(bundles)
    }
}

/// Whether the medium has the blob, intact.
fn has(folder: &Path, blob: &BundleBlob) -> bool {
    let mut hasher = Hasher::new();
    let is_whole = medium::parts(folder, blob.digest, blob.size).all(|(path, size)| {
        medium::open(&path)
            .and_then(|mut file| io::copy(&mut file, &mut hasher))
            .is_ok_and(|it| it == size)
    });
    is_whole && hasher.finish() == blob.digest
}

async fn copy(
    client: &Client,
    blob: &BundleBlob,
    folder: &Path,
    batch: &mut Batch,
) -> Result<(), Failure> {
    let (client, route) =
        (client.clone().within(Some(&blob.namespace)), format!("/v1/images/blobs/{}", blob.digest));
    let (mut sender, mut receiver) = tokio::io::duplex(CHUNK);
    let download = async move { client.download(&route, &[], &mut sender).await };
    let write = async move {
        let (mut hasher, mut chunk) = (Hasher::new(), Vec::with_capacity(CHUNK));
        for (path, size) in medium::parts(folder, blob.digest, blob.size) {
            let failed = |error| unwritable(&path, &error);
            let (mut file, mut part) =
                (batch.create(&path).map_err(failed)?, (&mut receiver).take(size));
            while part.read_buf(&mut chunk).await? > 0 {
                hasher.update(&chunk);
                file.write_all(&chunk).map_err(failed)?;
                chunk.clear();
            }
            file.sync_all().map_err(failed)?;
        }
        match hasher.finish() == blob.digest {
            true => Ok(()),
            false => Err(Failure::failed(format!(
                "the hub's copy of {} is damaged, and `--full` fetches it again",
                blob.digest
            ))),
        }
    };
    futures::future::try_join(download, write).await.map(drop)
}

/// Removes the parts that no index needs. Removes nothing if an index cannot be read.
fn sweep(folder: &Path) -> Result<(), Failure> {
    let mut needed = BTreeSet::new();
    for path in medium::files(folder, "index")? {
        match medium::read(&path).ok().and_then(|it| blobs_of(&it).ok()) {
            Some(blobs) => needed.extend(blobs.keys().map(|it| it.hex())),
            None => {
                warning(&format!(
                    "{} cannot be read, so old layers stay on the medium",
                    path.display()
                ));
                return Ok(());
            }
        }
    }
    let mut parts = medium::files(folder, "part")?;
    parts.retain(|it| medium::stem(it).split_once('.').is_some_and(|it| !needed.contains(it.0)));
    remove(parts)?;
    medium::sync(folder)
}

fn remove(paths: Vec<PathBuf>) -> Result<(), Failure> {
    paths
        .into_iter()
        .try_for_each(|it| std::fs::remove_file(&it).map_err(|error| unwritable(&it, &error)))
}
