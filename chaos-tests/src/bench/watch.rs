//! Measures the time from the start of a write at the leader until a watcher has its event, here and in etcd. Both
//! watch a prefix of names. etcd's event has the value too. The systems take turns.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

use super::etcd::{Etcd, EtcdWatch};
use super::load::{Requester, VALUE, drive};
use super::report::{Report, Row};
use super::samples::{Samples, Span};
use crate::real::{Cluster, encode};

/// The watcher's node, its distance from the leader in the list of nodes, and the number of other writers.
const POINTS: [(&str, usize, usize); 4] =
    [("the leader", 0, 0), ("a follower", 1, 0), ("the leader", 0, 16), ("a follower", 1, 16)];
const PREFIX: &str = "watched";
const TIME: Duration = Duration::from_secs(1);
/// The pause between an event and the next watched write.
const PAUSE: Duration = Duration::from_millis(5);
const PATIENCE: Duration = Duration::from_secs(20);

enum Watcher {
    Ours(UnixStream),
    Theirs(EtcdWatch),
}

impl Watcher {
    async fn ours(socket: &Path) -> Result<Self> {
        let filters = encode(&format!(r#"{{"name":["{PREFIX}"]}}"#));
        let request = format!("GET /v1/events?filters={filters} HTTP/1.1\r\nHost: swarm\r\n\r\n");
        let mut stream = UnixStream::connect(socket).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut watcher = Self::Ours(stream);
        watcher.until("200 OK").await?;
        Ok(watcher)
    }

    /// The time at which `text` has arrived.
    async fn until(&mut self, text: &str) -> Result<Instant> {
        let mut seen = Vec::<u8>::with_capacity(4096);
        while !seen.windows(text.len()).any(|it| it == text.as_bytes()) {
            match self {
                Self::Ours(stream) => {
                    let count = timeout(PATIENCE, stream.read_buf(&mut seen)).await??;
                    ensure!(count > 0, "the watch has ended");
                }
                Self::Theirs(watch) => {
                    seen.extend_from_slice(&timeout(PATIENCE, watch.chunk()).await??)
                }
            }
        }
        Ok(Instant::now())
    }
}

/// Adds a row for each of [`POINTS`].
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    let Some(etcd) = Etcd::if_installed(cluster.scratch(), report).await? else { return Ok(()) };
    for (place, distance, others) in POINTS {
        let (mut ours, mut theirs) = (Samples::new(), Samples::new());
        for run in 0..runs {
            // The followers take turns, because one of them may be slower.
            let node = |leader: usize| (leader + distance * (1 + run % 2)) % 3;
            let (name, leader) = (format!("{distance}-{others}-{run}"), cluster.leader().await?);
            let watcher = Watcher::ours(&cluster.nodes()[node(leader)].socket()).await?;
            let writers = Vec::from_iter((0..=others).map(|_| cluster.client(leader)));
            ours.extend(turn(watcher, writers, &name).await?);
            let (leader, mut writers) = (etcd.leader().await?, Vec::new());
            for _ in 0..=others {
                writers.push(etcd.client(leader).await?);
            }
            let mut client = etcd.client(node(leader)).await?;
            theirs
                .extend(turn(Watcher::Theirs(client.watch(PREFIX).await?), writers, &name).await?);
        }
        let shown =
            |it: &Samples| format!("p50 {}, p99 {}", Span(it.median()), Span(it.percentile(99)));
        report.add(Row {
            what: format!("write → event at {place}, {others} other writers"),
            figure: shown(&ours),
            raw: format!("etcd {}", shown(&theirs)),
            ratio: format!("{:.2}×", ours.median().div_duration_f64(theirs.median())),
            target: "≤ 1×".to_owned(),
            met: Some(ours.median() <= theirs.median()),
        });
    }
    Ok(())
}

/// The first of `writers` writes watched names, while the others write other names at full speed.
async fn turn<W: Requester>(
    mut watcher: Watcher,
    mut writers: Vec<W>,
    name: &str,
) -> Result<Samples> {
    let mut writer = writers.swap_remove(0);
    let watched = async {
        let (mut samples, end) = (Samples::new(), Instant::now() + TIME);
        while Instant::now() < end {
            sleep(PAUSE).await;
            let (key, start) = (format!("{PREFIX}-{name}-{}", samples.len()), Instant::now());
            let write = writer.request(key.clone(), vec![b'v'; VALUE]);
            let (seen, ()) = tokio::try_join!(watcher.until(&key), write)?;
            samples.push(seen - start);
        }
        anyhow::Ok(samples)
    };
    Ok(tokio::try_join!(Box::pin(watched), drive(writers, name, TIME))?.0)
}
