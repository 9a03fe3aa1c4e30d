//! Runs clients at full speed for a while. Each client waits for a response before its next request.

use std::future::Future;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::samples::Samples;

/// Size of a value in bytes.
pub(super) const VALUE: usize = 256;
/// Time before the measurement in which connections and caches warm up.
const WARM_UP: Duration = Duration::from_millis(300);

/// A client of a store.
pub(super) trait Requester: Send + 'static {
    /// Writes `value` durably under a new key. A reader expects to find `value` instead.
    fn request(&mut self, key: String, value: Vec<u8>) -> impl Future<Output = Result<()>> + Send;
}

/// The results of a load.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// Writes per second.
    pub(super) rate: f64,
    /// The number of writes, with those of the warm-up.
    pub(super) writes: u32,
    /// Latencies of the writes.
    pub(super) latencies: Samples,
}

/// Lets all `writers` write for `time`, after a warm-up. Keys start with `prefix`. Returns the writers for the
/// next round, and the results.
pub(super) async fn drive<W: Requester>(
    writers: Vec<W>,
    prefix: &str,
    time: Duration,
) -> Result<(Vec<W>, Load)> {
    let from = Instant::now() + WARM_UP;
    let until = from + time;
    let mut running = JoinSet::new();
    for (number, writer) in writers.into_iter().enumerate() {
        running.spawn(one(writer, format!("{prefix}-{number}"), from, until));
    }
    let (mut writers, mut load) = (Vec::new(), Load::default());
    while let Some(ended) = running.join_next().await {
        let (writer, samples, writes) = ended.context("a writer panicked")??;
        writers.push(writer);
        load.writes += writes;
        load.latencies.extend(samples);
    }
    let count = u32::try_from(load.latencies.len())?;
    load.rate = f64::from(count) / time.as_secs_f64();
    Ok((writers, load))
}

async fn one<W: Requester>(
    mut writer: W,
    prefix: String,
    from: Instant,
    until: Instant,
) -> Result<(W, Samples, u32)> {
    let (mut samples, mut number) = (Samples::new(), 0);
    loop {
        let start = Instant::now();
        if start >= until {
            break;
        }
        writer.request(format!("{prefix}-{number}"), vec![b'v'; VALUE]).await?;
        let end = Instant::now();
        number += 1;
        if start >= from && end <= until {
            samples.push(end - start);
        }
    }
    Ok((writer, samples, number))
}
