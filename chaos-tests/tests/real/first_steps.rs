//! Runs the commands of `docs/install.md` on three nodes.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, busybox, processes};

use crate::pages::{commands, page, run};
use crate::support::IDLE;

/// The address of the first machine on the page.
const FIRST: &str = "10.0.0.1";
/// The token on the page.
const TOKEN: &str = "SWMTKN-1-...";

#[test(needs(CONTAINERS))]
async fn the_first_steps_after_the_installation_work() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let mut places = Vec::new();
    for _ in 0..3 {
        let place = cluster.add_place()?;
        places.push((place.dir.clone(), place.addr));
    }
    let done = first_steps(&cluster, &places).await;
    // Kill the daemons, which the page's commands have started in the background.
    processes::kill_all(cluster.scratch())?;
    done
}

async fn first_steps(cluster: &Cluster, places: &[(PathBuf, SocketAddr)]) -> Result<()> {
    let [(first, addr), (second, _), (third, _)] = places else {
        anyhow::bail!("expected three machines")
    };
    let install = page("docs/install.md")?.replace("sudo ", "");
    let steps = commands(&install, "Make a cluster of three machines")?;
    let [init, join, ls] = &steps[..] else { anyhow::bail!("unexpected commands: {steps:?}") };
    let said = run(first, &format!("{init} --advertise-addr {addr} --listen-addr {addr}")).await?;
    let (_, shown) = said.split_once("To add a manager").context("no command for managers")?;
    let shown = shown.lines().map(str::trim).find(|line| line.starts_with("swarm join"));
    let words: Vec<_> = shown.unwrap_or_default().split(' ').collect();
    let &["swarm", "join", "--token", token, at] = &words[..] else { anyhow::bail!("{said}") };
    let join = join.replace(TOKEN, token).replace(FIRST, at);
    for (dir, addr) in &places[1..] {
        run(dir, &format!("{join} --advertise-addr {addr} --listen-addr {addr}")).await?;
    }
    let nodes = run(third, ls).await?;
    ensure!(nodes.lines().count() == 4, "{nodes}");

    for version in ["1.27", "1.28"] {
        let files = busybox(
            cluster.scratch(),
            version,
            &format!("echo {version}; busybox httpd -p 80; {IDLE}"),
        )?;
        run(first, &format!("swarm image import {} nginx:{version}", files.display())).await?;
    }
    let steps = commands(&install, "Run a service")?;
    let [create, ps, logs, update, scale, rm] = &steps[..] else {
        anyhow::bail!("unexpected commands: {steps:?}")
    };
    // The image that stands in for nginx has no default command.
    run(second, &format!("{create} /bin/app")).await?;
    let tasks = run(third, ps).await?;
    ensure!(tasks.matches("Running").count() >= 3, "{tasks}");
    let said = run(third, logs).await?;
    ensure!(said.matches("1.27").count() >= 3, "{said}");
    run(second, update).await?;
    let said = run(first, logs).await?;
    ensure!(said.matches("1.28").count() >= 3, "{said}");
    run(second, scale).await?;
    run(second, rm).await?;

    let leave = commands(&install, "Remove a node")?;
    run(third, &leave[0]).await?;
    run(second, &leave[0]).await?;
    run(first, &format!("{} --force", leave[0])).await?;
    Ok(())
}
