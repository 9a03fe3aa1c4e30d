//! Restores from SeaweedFS behind a round trip of 50 ms, against restic with its defaults and an empty cache.
//!
//! Each program reads a repository that it has written. The times include the key and the index, but no sync.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use swarm_net::task::TaskGroup;
use swarm_repository::{Control, Description, Repository, S3, S3Settings};
use swarm_testing::Need;
use swarm_testing::needs::{CURL, RESTIC, SITE};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Handle, Runtime};

use super::backups::{PASSWORD, content};
use super::{Report, Row};
use crate::real::Stopwatch;
use crate::real::seaweed::{BUCKET, KEY, Seaweed};
use crate::real::site::Site;

const NEEDS: Need = Need::All(&[SITE, CURL, RESTIC, Need::Installed("edge")]);
const ROUND_TRIP: Duration = Duration::from_millis(50);
/// The name of the data, the files, the bytes of each, and the later backups with 1 % of the files changed.
type Case = (&'static str, u64, usize, u64);
const CASES: [Case; 3] = [
    ("1 GB in 10 files", 10, 100_000_000, 0),
    ("100 MB in 20,000 files", 20_000, 5000, 0),
    ("100 MB in 5,000 files, after 12 more backups", 5000, 20_000, 12),
];

pub(super) fn run(report: &mut Report) -> Result<()> {
    if let Some(missing) = NEEDS.missing() {
        report.note(&format!("restores: skipped, it needs {missing}"));
        return Ok(());
    }
    let site = Site::build(1)?;
    let inside = move || -> Result<Vec<Row>> {
        let network = File::open(format!("/run/netns/{}", site.network("0")))?;
        rustix::thread::move_into_link_name_space(network.as_fd(), None)?;
        let (runtime, tasks) = (Runtime::new()?, TaskGroup::new());
        let weed = runtime.block_on(Seaweed::start(&NEEDS.path(), &site, 0))?;
        let far = runtime.block_on(delayed(&weed.endpoint, &tasks))?;
        let rows = CASES.map(|case| compare(case, [&weed.endpoint, &far], runtime.handle()));
        rows.into_iter().collect()
    };
    for row in std::thread::spawn(inside).join().ok().context("the thread panicked")?? {
        report.add(row);
    }
    Ok(())
}

fn compare(
    (name, files, length, later): Case,
    [near, far]: [&str; 2],
    runtime: &Handle,
) -> Result<Row> {
    let (home, mut random) = (tempfile::tempdir()?, SmallRng::seed_from_u64(1));
    let [source, restored] = ["source", "ours"].map(|it| home.path().join(it));
    let write = |random: &mut SmallRng, file: u64| -> Result<()> {
        let dir = source.join((file / 100).to_string());
        fs::create_dir_all(&dir)?;
        Ok(fs::write(dir.join(file.to_string()), content(random, file, length)?)?)
    };
    let restic = |endpoint: &str, words: &str| {
        shell(home.path(), &format!("restic -r s3:{endpoint}/{BUCKET}/{files}/theirs {words}"))
    };
    let open = |endpoint: &str| {
        let [endpoint, region, bucket, prefix, access_key, secret_key] =
            [endpoint, "", BUCKET, &files.to_string(), KEY.0, KEY.1].map(str::to_owned);
        let settings = S3Settings { endpoint, region, bucket, prefix, access_key, secret_key };
        let bucket = S3::new(settings, runtime.clone(), Control::default())?;
        Repository::open_or_init(Arc::new(bucket), "ours", PASSWORD, Control::default())
    };
    let seconds = |work: &dyn Fn() -> Result<()>| {
        rustix::fs::syncfs(File::open(&source)?)?;
        let watch = Stopwatch::start();
        work().map(|()| watch.elapsed().as_secs_f64())
    };
    (0..files).try_for_each(|file| write(&mut random, file))?;
    restic(near, "--no-cache init")?;
    for time_ms in 0..=later {
        for _change in 0..files / 100 {
            let file = random.next_u64() % files;
            write(&mut random, file)?;
        }
        open(near)?.backup(&source, &Description { time_ms, ..Description::default() })?;
        restic(near, "--no-cache backup source")?;
    }
    fs::create_dir(&restored)?;

    let ours = seconds(&|| {
        let repository = open(far)?;
        let backup = repository.snapshots()?.pop().context("there is no backup")?;
        Ok(repository.restore(&backup, "", &restored, 0.into())?)
    })?;
    let theirs = seconds(&|| restic(far, "--cache-dir cache --no-lock restore latest -t theirs"))?;
    shell(home.path(), "diff -rq source ours; diff -rq source theirs/source")?;
    Ok(Row {
        what: format!("restore from S3, 50 ms away: {name}"),
        figure: format!("{ours:.1} s"),
        raw: format!("restic {theirs:.1} s"),
        ratio: format!("{:.2}", ours / theirs),
        target: "≤ 1 × restic".to_owned(),
        met: Some(ours <= theirs),
    })
}

fn shell(dir: &Path, script: &str) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(dir).env_clear().env("PATH", std::env::var("PATH")?);
    shell.env("AWS_ACCESS_KEY_ID", KEY.0).env("AWS_SECRET_ACCESS_KEY", KEY.1);
    let done = shell.env("RESTIC_PASSWORD", PASSWORD).output()?;
    ensure!(done.status.success(), "{script}: {done:?}");
    Ok(())
}

/// Starts a relay to `endpoint`, and returns its URL.
async fn delayed(endpoint: &str, tasks: &TaskGroup) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let (server, connections) = (endpoint.replace("http://", ""), tasks.clone());
    tasks.spawn("relay", async move {
        while let Ok((client, _address)) = listener.accept().await {
            let relayed = relay(client, server.clone());
            connections.spawn("connection", async move { drop(relayed.await) });
        }
    });
    Ok(url)
}

/// The handshake and each request wait for one round trip. The bandwidth has no limit.
async fn relay(mut client: TcpStream, server: String) -> std::io::Result<()> {
    tokio::time::sleep(ROUND_TRIP).await;
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    let ((mut requests, mut to_client), (answers, mut to_server)) =
        (client.split(), server.split());
    let forward = async {
        let mut request = Vec::with_capacity(64 << 10);
        while requests.read_buf(&mut request).await? > 0 {
            tokio::time::sleep(ROUND_TRIP).await;
            to_server.write_all(&request).await?;
            request.clear();
        }
        Ok(())
    };
    let mut answers = tokio::io::BufReader::with_capacity(256 << 10, answers);
    tokio::select! {
        ended = forward => ended,
        ended = tokio::io::copy_buf(&mut answers, &mut to_client) => ended.map(drop),
    }
}
