//! Configs of running services: a service keeps its version of a config until the service is updated, and a
//! rollback restores the earlier version.

use anyhow::{Result, ensure};
use rustix::process::Signal;
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Output, Swarm, processes, wait_until};

use crate::support::{SOON, fails};

/// A program that exits unless the config contains the word `good`.
const PICKY: &str = "read it <$SWARM_CONFIGS_DIR/m; echo read $it
    [ $it = good ] && exec sleep 86400; exit 7";

#[test]
async fn a_rollback_brings_the_config_back_and_a_restart_keeps_it() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let run = async |line: &str, input: &str| -> Result<Output> {
        let words: Vec<&str> = line.split(' ').collect();
        Swarm::at(&cluster.nodes()[0].dir, &words).run_with(input.as_bytes()).await
    };
    run("config create m -", "good\n").await?.ok()?;
    let line = "service create --name web --monitor 1s --config m --runtime process -- /bin/sh -c";
    let words: Vec<&str> = line.split(' ').chain([PICKY]).collect();
    Swarm::at(&cluster.nodes()[0].dir, &words).run().await?.ok()?;

    let updated = run("config update m -", "bad\n").await?;
    ensure!(updated.code == 0, "{updated:?}");
    let offer = "service web keeps the earlier version of this config: `swarm service update \
                 --force web`";
    ensure!(updated.stderr.contains(offer), "{updated:?}");
    fails(&run("service update --force web", "").await?, 1, "was rolled back")?;
    // The diff shows that the failed version of the service uses a different version of the config.
    let shown = run("service diff web", "").await?.ok()?;
    let differs = |sign: &str| {
        shown
            .lines()
            .any(|it| it.starts_with(sign) && it.contains(".Configs") && it.contains("Version"))
    };
    ensure!(differs("- ") && differs("+ "), "service diff shows {shown}");

    let before = programs(&cluster, "web")?;
    ensure!(before.len() == 1, "{before:?}");
    processes::signal(before[0].pid, Signal::KILL)?;
    wait_until("another task runs", SOON, async || {
        let now = programs(&cluster, "web").ok()?;
        (now.len() == 1 && now[0].task != before[0].task).then_some(())
    })
    .await?;
    let mut said = String::new();
    let same = wait_until("the new task reads the same config", SOON, async || {
        said = run("service logs --raw web", "").await.ok()?.ok().ok()?;
        (said.lines().filter(|it| *it == "read good").count() == 2).then_some(())
    });
    same.await.map_err(|error| error.context(said.clone()))?;
    ensure!(said.contains("read bad") && said.ends_with("read good\n"), "the tasks say {said}");
    cluster.converged(0, "web", SOON).await
}

#[test]
async fn a_service_that_went_back_to_a_removed_config_can_be_updated() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let run = async |line: &str, input: &str| -> Result<String> {
        let words: Vec<&str> = line.split(' ').collect();
        Swarm::at(&cluster.nodes()[0].dir, &words).run_with(input.as_bytes()).await?.ok()
    };
    run("config create old -", "1").await?;
    run("config create new -", "2").await?;
    let command = "--runtime process -- /bin/sleep 86400";
    run(&format!("service create --name web --config old {command}"), "").await?;
    run("service update --config-rm old --config-add new web", "").await?;
    run("config rm old", "").await?;
    run("service rollback web", "").await?;
    for change in ["--force", "--env-add A=1", "--env-add B=1 --force"] {
        run(&format!("service update {change} web"), "").await?;
    }
    let content = run("exec web.1 sh -c cat<$SWARM_CONFIGS_DIR/old", "").await?;
    ensure!(content == "1", "{content}");
    Ok(())
}
