//! `swarm bundle apply`: gives a site its bundle, waits for the releases, and writes the receipt.

use std::io::{self, Cursor, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use swarm_federation::bundle::{BundleCheck, Receipt};
use swarm_fleet::{FleetReport, Stage};
use swarm_manifest::duration;
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep};

use super::medium::{self, BUNDLE, Batch, RECEIPTS, mib};
use super::receipts::describe;
use crate::client::{Client, Source};
use crate::exit::{Exit, Failure};
use crate::output::progress::Progress;
use crate::output::{line, warning};

const ROUTE: &str = "/v1/bundles/apply";
/// Bytes per read.
const CHUNK: usize = 256 << 10;
/// Time limit for all releases to appear in the status, which may be too small for them.
const NOTICE_LIMIT: Duration = Duration::from_secs(15);
/// Time limit for a restored release to become healthy.
const RECOVERY_LIMIT: Duration = Duration::from_secs(120);
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// Apply this site's bundle from a USB stick, and write the receipt
///
/// The site verifies the whole bundle before it changes anything. The command then waits for the releases, except
/// for those that wait for their window. Repeat it at any time to write a newer receipt.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm bundle apply /media/usb")]
pub(crate) struct Apply {
    /// Directory on the medium
    dir: PathBuf,
    /// Do not wait for the releases
    #[arg(short, long)]
    detach: bool,
    /// Time limit for the releases, including their soak
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "30m")]
    timeout: Duration,
}

async fn receipt(client: &Client) -> Result<Receipt, Failure> {
    client.ask("/v1/bundles/receipt", &[], &()).await
}

/// Writes this site's receipt to the medium at `dir`.
pub(crate) async fn write_receipt(client: &Client, dir: &Path) -> Result<(), Failure> {
    let Receipt { site, file, .. } = receipt(client).await?;
    let mut batch = Batch::new(&medium::folder(dir, RECEIPTS)?)?;
    batch.write(&format!("{site}.receipt"), file.as_slice())?;
    batch.finish()
}

impl Apply {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let folder = medium::folder(&self.dir, BUNDLE)?;
        let site = receipt(client).await?.site;
        let path = folder.join(format!("{site}.index"));
        if !path.exists() {
            let others: Vec<_> = medium::files(&folder, "index")?
                .iter()
                .take(10)
                .map(|it| medium::stem(it))
                .collect();
            let others = if others.is_empty() {
                String::new()
            } else {
                format!(", only for {}", others.join(", "))
            };
            let message = format!("{} has no bundle for site {site}{others}", self.dir.display());
            return Err(Failure::new(Exit::NotFound, message));
        }
        let sent = Box::pin(send(client, &folder, &medium::read(&path)?)).await;
        // The hub needs a receipt to make a bundle that fits, and the user may interrupt the wait.
        if sent.as_ref().err().is_none_or(|it| it.exit == Exit::Conflict) {
            write_receipt(client, &self.dir).await.ok();
        }
        let check = sent.map_err(|it| match it.exit {
            Exit::Unreachable => it,
            exit => Failure::new(exit, format!("{it}; nothing was changed")),
        })?;
        line(&format!(
            "The bundle is verified and stored, with {} of new data.",
            mib(check.wanted.values().sum())
        ))?;
        let outcome = if self.detach { Ok(()) } else { self.wait(client, &check).await };
        match write_receipt(client, &self.dir).await {
            Ok(()) => line("The receipt is written. On the hub, run `swarm bundle receipts DIR`.")?,
            Err(why) => warning(&format!(
                "the receipt is not written: {why}; repeat the command to write it"
            )),
        }
        outcome
    }

    async fn wait(&self, client: &Client, check: &BundleCheck) -> Result<(), Failure> {
        let (start, progress) = (Instant::now(), Progress::new(false));
        let is_busy = |it: &&FleetReport| match it.stage {
            Stage::Downloading
            | Stage::Ready
            | Stage::Applying
            | Stage::Soaking
            | Stage::Restoring => true,
            Stage::Waiting | Stage::Done | Stage::Failed | Stage::Refused | Stage::Skipped => false,
        };
        let mut state = "the site has not reported yet".to_owned();
        let mut busy_at = start;
        let reports = loop {
            if start.elapsed() >= self.timeout {
                return Err(Failure::new(
                    Exit::TimedOut,
                    format!("{state}; the site continues by itself"),
                ));
            }
            sleep(LOOK_PAUSE).await;
            // An upgrade restarts the daemon.
            let Ok(Receipt { mut fleets, .. }) = receipt(client).await else { continue };
            fleets.retain(|it| check.releases.contains_key(&it.fleet.to_string()));
            let noticed =
                fleets.iter().filter(|it| it.number >= check.releases[&it.fleet.to_string()]);
            if noticed.count() < check.releases.len() && start.elapsed() < NOTICE_LIMIT {
                continue;
            }
            // The hub may show this status for weeks, so it should not be that of a rollback in progress.
            let recovers =
                |it: &FleetReport| it.stage == Stage::Failed && it.running.is_some() && !it.healthy;
            match fleets.iter().find(is_busy) {
                Some(report) => (state, busy_at) = (describe(report), Instant::now()),
                None if fleets.iter().any(recovers) && busy_at.elapsed() < RECOVERY_LIMIT => {}
                None => break fleets,
            }
            progress.show(&state);
        };
        drop(progress);
        reports.iter().try_for_each(|it| line(&describe(it)))?;
        match reports.iter().find(|it| matches!(it.stage, Stage::Failed | Stage::Refused)) {
            Some(it) => Err(Failure::failed(format!(
                "release {} of {} does not run on this site",
                it.number, it.fleet.name
            ))),
            None => Ok(()),
        }
    }
}

/// Lets the node check the index, and then sends it with the blobs that the site lacks.
async fn send(client: &Client, folder: &Path, index: &[u8]) -> Result<BundleCheck, Failure> {
    let head =
        [&u32::try_from(index.len()).expect("an index is limited").to_be_bytes(), index].concat();
    let upload = async |is_dry, source| {
        client.upload::<BundleCheck>(ROUTE, &[("dry-run", is_dry)], source, drop).await
    };
    let check = upload("true", Source::of("the bundle", Cursor::new(head.clone()))).await?;
    let (mut sender, receiver) = tokio::io::duplex(CHUNK);
    let read = async {
        let (progress, all, mut done) = (Progress::new(false), mib(check.wanted.values().sum()), 0);
        pass(&mut sender, &head).await;
        for (digest, size) in &check.wanted {
            pass(&mut sender, digest.hex().as_bytes()).await;
            for (path, size) in medium::parts(folder, *digest, *size) {
                progress.show(&format!("verifying: {} of {all}", mib(done)));
                if let Err(error) = send_part(&path, size, &mut sender).await {
                    let why = medium::unreadable(&path, &error);
                    return Failure::failed(format!(
                        "the bundle is incomplete, or the medium was pulled: {why}"
                    ));
                }
                done += size;
            }
        }
        drop(sender);
        std::future::pending().await
    };
    tokio::select! {
        failure = read => Err(failure),
        done = upload("false", Source::of("the bundle", receiver)) => done,
    }
}

async fn send_part(path: &Path, size: u64, to: &mut DuplexStream) -> io::Result<()> {
    let (mut file, mut chunk) = (medium::open(path)?.take(size), vec![0; CHUNK]);
    while file.limit() > 0 {
        match file.read(&mut chunk)? {
            0 => return Err(io::Error::other("it ends early")),
            count => pass(to, &chunk[..count]).await,
        }
    }
    Ok(())
}

/// Never returns once the upload has ended, since its answer says why.
async fn pass(to: &mut DuplexStream, bytes: &[u8]) {
    if to.write_all(bytes).await.is_err() {
        std::future::pending::<()>().await;
    }
}
