//! `swarm bundle receipts`: gives the hub what sites have written to a medium.

use std::io::Cursor;
use std::path::{Path, PathBuf};

use clap::Args;
use swarm_federation::bundle::ReceiptResult;
use swarm_fleet::{FleetReport, Stage};

use super::medium::{self, RECEIPTS};
use crate::client::{Client, Source};
use crate::exit::{Exit, Failure};
use crate::output::line;

/// Read the receipts of sites, and their requests to join; run this on the hub
///
/// The hub then shows the status of these sites, and the next bundle leaves out the layers that they have.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm bundle receipts /media/usb")]
pub(crate) struct Receipts {
    /// Directory on the medium
    dir: PathBuf,
}

impl Receipts {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let folder = medium::folder(&self.dir, RECEIPTS)?;
        let paths = [medium::files(&folder, "join")?, medium::files(&folder, "receipt")?].concat();
        if paths.is_empty() {
            let message = format!(
                "{} has no receipts: `swarm bundle apply` writes one on each site",
                self.dir.display()
            );
            return Err(Failure::new(Exit::NotFound, message));
        }
        let mut failed: Option<Failure> = None;
        for path in paths {
            let Err(failure) = send(client, &path).await else { continue };
            let message = format!("{}: {failure}", path.display());
            match &mut failed {
                Some(first) => first.others.push(message),
                None => failed = Some(Failure::new(failure.exit, message)),
            }
        }
        failed.map_or(Ok(()), Err)
    }
}

async fn send(client: &Client, path: &Path) -> Result<(), Failure> {
    let is_join = path.extension().is_some_and(|it| it == "join");
    let source = Source::of("the receipt", Cursor::new(medium::read(path)?));
    let ReceiptResult { site, approved, outdated, fleets } = client
        .upload("/v1/bundles/receipts", &[("join", &is_join.to_string())], source, drop)
        .await?;
    if is_join {
        // A request that stays on a read-only medium does no harm.
        std::fs::remove_file(path).ok();
        let rest = if approved {
            String::new()
        } else {
            format!(", and waits for `swarm site approve {site}`")
        };
        return line(&format!("{site}: has joined{rest}"));
    }
    if outdated {
        return line(&format!("{site}: ignored, because the hub has a newer status"));
    }
    if fleets.is_empty() {
        return line(&format!("{site}: no releases"));
    }
    fleets.iter().try_for_each(|it| line(&format!("{site}: {}", describe(it))))
}

/// The status of a fleet on a site, in one line.
pub(super) fn describe(report: &FleetReport) -> String {
    let state = match report.stage {
        Stage::Downloading | Stage::Ready => "is being prepared",
        Stage::Waiting => "waits for its window, or for the end of a hold",
        Stage::Applying => "is being applied",
        Stage::Soaking => "is in its soak",
        Stage::Done if report.running.is_none() => {
            return format!("{} is removed; its volumes stay", report.fleet.name);
        }
        Stage::Done => "runs",
        Stage::Restoring | Stage::Failed => "has failed",
        Stage::Refused => "is refused",
        Stage::Skipped => "is not meant for this site",
    };
    let colon = if report.message.is_empty() { "" } else { ": " };
    let back = report.running.filter(|_| report.stage == Stage::Failed && report.healthy);
    let back = back.map(|it| format!("; release {it} runs again")).unwrap_or_default();
    format!("{} {} {state}{colon}{}{back}", report.fleet.name, report.number, report.message)
}
