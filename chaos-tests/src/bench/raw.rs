//! The baseline for writes: the raw speed of the disk. Appends of the same size are committed in groups, with one
//! `fdatasync` per group.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::thread;

use anyhow::{Context as _, Result};
use tokio::sync::{mpsc, oneshot};

use super::load::Requester;

/// Capacity of the queue, larger than the number of clients in any load.
const QUEUE: usize = 1024;

type Append = (Vec<u8>, oneshot::Sender<()>);

/// A client of the thread that writes the file.
#[derive(Debug, Clone)]
pub(super) struct RawWriter {
    queue: mpsc::Sender<Append>,
}

impl RawWriter {
    /// Creates the file and starts the thread that writes it. The thread exits when its last client is dropped.
    pub(super) fn start(path: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(path)?;
        let (queue, appends) = mpsc::channel(QUEUE);
        thread::Builder::new().name("committer".to_owned()).spawn(move || {
            // Clients notice the error because the channel closes.
            if let Err(error) = commit(file, appends) {
                tracing::error!(%error, "could not write the baseline file");
            }
        })?;
        Ok(Self { queue })
    }
}

fn commit(mut file: File, mut appends: mpsc::Receiver<Append>) -> Result<()> {
    while let Some(first) = appends.blocking_recv() {
        let mut group = vec![first];
        while let Ok(more) = appends.try_recv() {
            group.push(more);
        }
        let bytes: Vec<u8> = group.iter().flat_map(|(bytes, _)| bytes).copied().collect();
        file.write_all(&bytes)?;
        file.sync_data()?;
        for (_, done) in group {
            // Fails if the client is gone, which does not matter.
            done.send(()).ok();
        }
    }
    Ok(())
}

impl Requester for RawWriter {
    async fn request(&mut self, key: String, value: Vec<u8>) -> Result<()> {
        let (done, is_done) = oneshot::channel();
        let bytes = [key.into_bytes(), value].concat();
        self.queue.send((bytes, done)).await.context("the committer is gone")?;
        is_done.await.context("the committer is gone")
    }
}
