//! `swarm registry serve`, with a node of another cluster as its client.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

use crate::builds::Site;
use crate::support::{LONG, fails};

const PASSWORD: &str = "a-password-of-the-test";

/// Starts a registry on a free port, and returns its process and its address.
async fn serve(cluster: &Cluster, options: &[&str]) -> Result<(Child, String)> {
    let file = cluster.scratch().join("password");
    fs::write(&file, format!("{PASSWORD}\r\n"))?;
    let words = [
        "registry",
        "serve",
        "--listen",
        "127.0.0.1:0",
        "--password-file",
        &file.to_string_lossy(),
    ];
    let mut child = Swarm::at(&cluster.nodes()[0].dir, &[&words, options].concat()).start()?;
    let mut lines = BufReader::new(child.stdout.as_mut().context("no stdout")?).lines();
    let line = timeout(LONG, lines.next_line()).await??.context("the registry has exited")?;
    Ok((child, line.trim_start_matches("listening on ").to_owned()))
}

#[test(needs(CONTAINERS))]
async fn pushed_images_run_in_the_cluster_and_need_the_password() -> Result<()> {
    let (served, other) = tokio::try_join!(Cluster::start(1, 0), Cluster::start(1, 0))?;
    let site = Site::of(&other).await?;
    let run = async |cluster: &Cluster, line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        Swarm::at(&cluster.nodes()[0].dir, &words).run_with(PASSWORD.as_bytes()).await
    };
    fails(&run(&served, "registry serve --listen 0.0.0.0:0").await?, 2, "has no TLS")?;
    let ((_open, host), (_closed, read_only)) =
        (serve(&served, &[]).await?, serve(&served, &["--read-only"]).await?);
    let [name, same] = [&host, &read_only].map(|host| format!("{host}/team/app:1"));
    let id =
        site.build("FROM base:1\nCMD [\"/bin/app\"]", &["-t", &name, "-t", &same]).await?.ok()?;
    fails(&run(&other, &format!("image push {name}")).await?, 1, "login")?;
    for host in [&host, &read_only] {
        run(&other, &format!("registry login -u me --password-stdin {host}")).await?.ok()?;
    }
    let refused = run(&other, &format!("image push {same}")).await?;
    ensure!(
        refused.code != 0 && run(&served, "image ls -q").await?.ok()?.is_empty(),
        "{refused:?}"
    );

    run(&other, &format!("image push {name}")).await?.ok()?;
    assert_eq!(run(&served, "image inspect --format {{.ID}} team/app:1").await?.ok()?, id);
    run(&served, &format!("service create --name web {name}")).await?.ok()?;
    assert_eq!(run(&served, "exec web.1 cat /version").await?.ok()?, "base");
    run(&other, "image prune -a").await?.ok()?;
    run(&other, &format!("image pull {same}")).await?.ok()?;
    assert_eq!(run(&other, &format!("image inspect --format {{{{.ID}}}} {same}")).await?.ok()?, id);
    fails(&run(&other, &format!("image pull {host}/team/none:1")).await?, 3, "has no image")
}
