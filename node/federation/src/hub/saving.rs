//! Keeps the summaries in a file, so that a restarted hub still knows the status and age of offline sites.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_file::blocking::Blocking;

use super::reports::{self, Snapshot};
use crate::federation::Federation;

const FILE: &str = "site-summaries.json";
const PERIOD: Duration = Duration::from_secs(300);

/// Saves once more when the daemon stops.
struct LastSave<'a>(&'a Federation, PathBuf);

impl Drop for LastSave<'_> {
    fn drop(&mut self) {
        if self.0.host().is_manager() {
            save(&self.1, &reports::reports(self.0));
        } else {
            swarm_file::vault::remove(&self.1).ok();
        }
    }
}

pub(super) async fn run(fed: &Federation) {
    let path = fed.host().data_dir().join(FILE);
    let file = path.clone();
    let load = move || io::Result::Ok(serde_json::from_slice(&swarm_file::vault::read(&file)?)?);
    match Blocking::Threads.run(load).await {
        Ok(saved) => reports::merge(fed, saved),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%error, "cannot read the saved summaries of sites"),
    }
    let _last = LastSave(fed, path.clone());
    loop {
        tokio::time::sleep(PERIOD).await;
        reports::prune(fed);
        let (file, snapshot) = (path.clone(), reports::reports(fed));
        Blocking::Threads.run(move || save(&file, &snapshot)).await;
    }
}

fn save(path: &Path, snapshot: &Snapshot) {
    let text = serde_json::to_vec(&snapshot.current()).expect("the maps have text keys");
    if let Err(error) = swarm_file::vault::write(path, &text) {
        tracing::warn!(%error, "cannot save the summaries of sites");
    }
}
