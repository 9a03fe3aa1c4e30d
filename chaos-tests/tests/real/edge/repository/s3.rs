//! Repositories on SeaweedFS.

use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_chaos::real::processes::signal;
use swarm_chaos::real::seaweed::{BUCKET, KEY, Seaweed};
use swarm_chaos::real::site::Site;
use swarm_repository::{Backend as _, Control, Error, Repository, S3, S3Settings};
use swarm_testing::needs::EDGE_TOOLS;

use super::rig::{PASSWORD, Rig, listing, refused, same};

#[test(needs(SITE, NFT, EDGE_TOOLS, CURL, RESTIC))]
fn a_bucket_holds_a_repository_and_its_faults_are_named() -> Result<()> {
    let tools = EDGE_TOOLS.path();
    let site = Site::build(1)?;
    let inside = move || {
        let network = std::fs::File::open(format!("/run/netns/{}", site.network("0")))?;
        rustix::thread::move_into_link_name_space(network.as_fd(), None)?;
        let runtime = tokio::runtime::Runtime::new()?;
        check(&runtime.block_on(Seaweed::start(&tools, &site, 0))?, runtime.handle())
    };
    std::thread::spawn(inside).join().expect("no panic")
}

fn check(weed: &Seaweed, runtime: &tokio::runtime::Handle) -> Result<()> {
    let connect = |bucket: &str, key: &str, control: &Control| {
        let [endpoint, region, bucket, prefix, access_key, secret_key] =
            [&weed.endpoint, "", bucket, "site 7&ü", KEY.0, key].map(str::to_owned);
        let settings = S3Settings { endpoint, region, bucket, prefix, access_key, secret_key };
        S3::new(settings, runtime.clone(), control.clone()).map(Arc::new)
    };
    let (mut rig, control) = (Rig::new()?, Control::default());
    let open = |bucket, key| {
        Repository::open(connect(bucket, key, &control)?, "r", PASSWORD, control.clone())
    };
    refused(open(BUCKET, "wrong"), "SignatureDoesNotMatch")?;
    refused(open("absent", KEY.1), "NoSuchBucket")?;
    ensure!(open(BUCKET, KEY.1).err() == Some(Error::Missing));
    let bucket = connect(BUCKET, KEY.1, &rig.control)?;
    rig.repository = Repository::open_or_init(bucket.clone(), "r", PASSWORD, rig.control.clone())?;
    rig.random("stays", 1000)?;
    rig.random("changes", 10_000)?;
    let first = rig.backup(1)?;
    rig.random("changes", 10_000)?;
    let second = rig.backup(2)?;
    ensure!(rig.repository.prune(&[first.id])? > 8_000_000);
    rig.sh(&format!(
        "set -a; . {:?}; RESTIC_REPOSITORY='s3:{}/{BUCKET}/site 7&ü/r'
        restic check --read-data; restic restore latest -t out; restic prune --max-unused 0",
        weed.credentials, weed.endpoint
    ))?;
    same(&listing(&rig.path("out/data"))?, &rig.source()?)?;
    rig.repository.check(0, 1)?;
    same(&rig.restored(&second)?, &rig.source()?)?;
    (0..1010).try_for_each(|it| bucket.write(&format!("many/a/{it}"), "x".into()))?;
    ensure!(
        [bucket.list("")?, bucket.list("many/a")?, bucket.list_below("many")?].map(|it| it.len())
            == [2, 1010, 1010]
    );
    ensure!(bucket.read("many/a/1", 1, 9)?.is_empty());

    let pid = weed.server.id().context("it runs")?.try_into()?;
    signal(pid, Signal::STOP)?;
    let guard = control.cancel_on_drop();
    runtime.spawn(async move {
        tokio::time::sleep(Duration::from_millis(300)).await;
        drop(guard);
    });
    ensure!(open(BUCKET, KEY.1).err() == Some(Error::Cancelled));
    refused(bucket.list(""), "within 20")?;
    signal(pid, Signal::KILL)?;
    refused(rig.backup(3), &format!("target cannot be used: {}", weed.endpoint))
}
