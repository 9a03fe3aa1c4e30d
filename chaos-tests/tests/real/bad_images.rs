//! Tests images that cannot run on this machine, and registries that fail. `service ps` shows the reason, and no
//! data is left behind.

use std::fs;
use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Outage, Registry, Swarm, architecture, busybox, wait_until};

use crate::support::{IDLE, LONG, SOON, fails};

/// A digest that no image has.
const NOTHING: &str = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
/// More layers than the kernel can stack.
const TOO_MANY: usize = 501;

#[test(needs(CONTAINERS))]
async fn service_ps_shows_each_problem_with_an_image() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |words: &[&str]| Swarm::at(&dir, words).run().await?.ok();
    let archive = busybox(cluster.scratch(), "one", IDLE)?;
    run(&["image", "import", &archive.to_string_lossy(), "app:1"]).await?;

    let images = Registry::start()?;
    let registry = images.address();
    let cut = images.hollow_image(architecture(), 1);
    let other = images.hollow_image("s390x", 0);
    let many = images.hollow_image(architecture(), TOO_MANY);
    let nobody = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let silent = Registry::start()?;
    silent.set(Outage::Silent);
    let cases = [
        (format!("{registry}/gone@{NOTHING}"), "has no image"),
        (format!("{registry}/private@{NOTHING}"), "requires a login"),
        (format!("{registry}/lying@{NOTHING}"), "sent a manifest that is not"),
        (cut, "only 0 of 1000 bytes of layer"),
        (other, "is for linux/s390x"),
        (many, "501 layers, and the kernel supports at most 500"),
        (format!("{nobody}/app@{NOTHING}"), "cannot be reached: Connection refused"),
        ("app:1 nowhere".to_owned(), "program nowhere is not in the image"),
        ("--user nobody-here app:1 sleep 9".to_owned(), "its image has no user nobody-here"),
        ("--mount type=bind,source=/no/such,target=/x app:1 sleep 9".to_owned(), "/no/such does"),
        // This case takes the longest to fail, so it comes last.
        (format!("{}/app@{NOTHING}", silent.address()), "cannot be reached: no answer within"),
    ];
    for (at, (what, _word)) in cases.iter().enumerate() {
        let line = format!("service create -d --restart-condition none --name bad{at} {what}");
        run(&line.split(' ').collect::<Vec<_>>()).await?;
    }
    for (at, (what, word)) in cases.iter().enumerate() {
        let (name, mut last) = (format!("bad{at}"), String::new());
        let told = wait_until(word, LONG, async || {
            last = run(&["service", "ps", "--no-trunc", &name]).await.ok()?;
            // The node waits for a registry that may deliver later.
            let waits = word.starts_with("cannot be reached") || word.starts_with("only 0");
            let state = if waits { "Preparing" } else { "Rejected" };
            (last.contains(word) && last.contains(state)).then_some(())
        });
        told.await.with_context(|| format!("{what}: {last}"))?;
        run(&["service", "rm", &name]).await?;
    }
    let node = cluster.node(0);
    wait_until("nothing of the tasks is left", SOON, async || {
        let (left, tasks) = (node.task_processes().ok()?, fs::read_dir(dir.join("tasks")).ok()?);
        (left.is_empty() && tasks.count() == 0).then_some(())
    })
    .await?;
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    ensure!(!mounts.contains(&*dir.to_string_lossy()), "{mounts}");
    ensure!(
        run(&["image", "ls", "-q"]).await?.lines().count() == 1,
        "an incomplete image is listed"
    );
    node.kill()
}

#[test(needs(CONTAINERS))]
async fn images_that_cannot_be_used_are_refused_before_a_task_exists() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |line: &str| Swarm::at(&dir, &line.split(' ').collect::<Vec<_>>()).run().await;
    let registry = Registry::start()?.address();
    let archive = busybox(cluster.scratch(), "one", IDLE)?;
    run(&format!("image import {} app:1", archive.display())).await?.ok()?;
    run("service create --name db -v data:/data app:1").await.map(drop)?;
    let large = cluster.scratch().join("large");
    fs::write(&large, vec![b'x'; (500 << 10) + 1])?;
    for (line, code, word) in [
        (format!("service create {registry}/gone:1"), 3, "has no image"),
        (format!("service create {registry}/private:1"), 1, "requires a login"),
        ("service create App:1".to_owned(), 2, "is not a valid image name"),
        ("volume rm data".to_owned(), 4, "service db"),
        (format!("secret create key {}", large.display()), 2, "500 KiB"),
    ] {
        fails(&run(&line).await?, code, word).with_context(|| line)?;
    }
    ensure!(run("service ls -q").await?.ok()?.lines().count() == 1, "a service was created");
    Ok(())
}
