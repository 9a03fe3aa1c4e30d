//! Tests three properties of secrets: only the task can see them, each version of a service keeps its own version
//! of a secret, and a node that boots without other nodes still has its secrets.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Output, Swarm, wait_until};

use crate::reboots::booted;
use crate::support::{LONG, SOON, fails};

const FIRST: &str = "swordfish-4711";
const SECOND: &str = "goldfish-0815";
const WORKER: usize = 1;

/// Runs a command on the manager.
async fn swarm(cluster: &Cluster, command: &str, input: &str) -> Result<Output> {
    let words: Vec<&str> = command.split(' ').collect();
    Swarm::at(&cluster.nodes()[0].dir, &words).run_with(input.as_bytes()).await
}

/// The content of a secret's file, as the program of `web` sees it.
fn seen(cluster: &Cluster, file: &str) -> Result<String> {
    let all = programs(cluster, "web")?;
    let program = all.first().context("no program runs")?;
    let environment = fs::read_to_string(format!("/proc/{}/environ", program.pid))?;
    let dir = environment.split('\0').find_map(|it| it.strip_prefix("SWARM_SECRETS_DIR="));
    let dir = dir.context("the task has no secrets")?;
    Ok(fs::read_to_string(format!("/proc/{}/root{dir}/{file}", program.pid))?)
}

async fn sees(cluster: &Cluster, file: &str, expect: &str) -> Result<()> {
    let mut last = String::new();
    let seen = wait_until("the task has the secret", LONG, async || {
        last = seen(cluster, file).unwrap_or_else(|error| error.to_string());
        (last == expect).then_some(())
    });
    seen.await.map_err(|error| error.context(last))
}

/// The forms in which a secret could be stored: plain, in base64, and as a list of numbers.
fn forms(secret: &str) -> [String; 4] {
    let numbers =
        |between| secret.bytes().map(|it| it.to_string()).collect::<Vec<_>>().join(between);
    let base64 = STANDARD_NO_PAD.encode(secret);
    [secret.to_owned(), base64, numbers(","), numbers(", ")]
}

/// Whether a file below `dir` contains one of the secrets.
fn shows(dir: &Path) -> Result<bool> {
    let forms = [FIRST, SECOND].map(forms).concat();
    for entry in fs::read_dir(dir)? {
        let (entry, path) = entry.map(|entry| (entry.file_type(), entry.path()))?;
        let found = if entry?.is_dir() {
            shows(&path)?
        } else {
            // Read errors are ignored, because files may disappear at any time and some files are sockets.
            let bytes = fs::read(path).unwrap_or_default();
            let text = String::from_utf8_lossy(&bytes);
            forms.iter().any(|form| text.contains(form))
        };
        if found {
            return Ok(true);
        }
    }
    Ok(false)
}

#[test(needs(ROOT))]
async fn only_the_task_sees_its_secret_in_the_version_of_its_service() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    swarm(&cluster, "secret create key -", FIRST).await?.ok()?;
    let inspected = swarm(&cluster, "secret inspect key", "").await?.ok()?;
    ensure!(!inspected.contains("Data"), "{inspected}");
    let create = "service create --name web --runtime process --constraint node.role==worker \
                  --secret key --on-change restart -- /bin/sleep 86400";
    swarm(&cluster, create, "").await?.ok()?;
    sees(&cluster, "key", FIRST).await?;
    fails(&swarm(&cluster, "secret rm key", "").await?, 4, "service web")?;

    swarm(&cluster, "secret update key -", SECOND).await?.ok()?;
    sees(&cluster, "key", SECOND).await?;
    wait_until("the update is over", SOON, async || {
        swarm(&cluster, "service rollback web", "").await.ok()?.ok().ok()
    })
    .await?;
    sees(&cluster, "key", FIRST).await?;
    for node in cluster.nodes() {
        ensure!(!shows(&node.dir)?, "{} has an unencrypted secret", node.dir.display());
    }

    // The site's power fails, and only the worker comes back.
    for number in 0..2 {
        cluster.node(number).lose_machine()?;
    }
    let id = cluster.scratch().join("boot_id");
    fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000003\n")?;
    cluster.node(WORKER).wrap(booted(&id.display().to_string()));
    cluster.node(WORKER).restart()?;
    sees(&cluster, "key", FIRST).await?;
    ensure!(!shows(&cluster.nodes()[WORKER].dir)?, "the worker has an unencrypted secret");
    Ok(())
}

#[test(needs(ROOT))]
async fn a_running_task_gets_all_new_versions_even_after_an_absence_of_its_node() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    swarm(&cluster, "secret create key -", FIRST).await?.ok()?;
    // The reload signal is SIGCONT, because that signal has no effect on this program. With `--reschedule never`,
    // the task waits for its node, however long the node is away.
    let create = "service create --name web --runtime process --constraint node.role==worker \
                  --reschedule never --secret key --on-change signal --reload-signal SIGCONT \
                  -- /bin/sleep 86400";
    swarm(&cluster, create, "").await?.ok()?;
    sees(&cluster, "key", FIRST).await?;
    let program = |cluster: &Cluster| anyhow::Ok(programs(cluster, "web")?[0].pid);
    let before = program(&cluster)?;
    swarm(&cluster, "secret update key -", SECOND).await?.ok()?;
    sees(&cluster, "key", SECOND).await?;

    cluster.node(WORKER).kill()?;
    swarm(&cluster, "secret update key -", FIRST).await?.ok()?;
    cluster.node(WORKER).restart()?;
    sees(&cluster, "key", FIRST).await?;
    ensure!(program(&cluster)? == before, "the task was replaced");
    Ok(())
}

#[test(needs(ROOT))]
async fn a_demoted_manager_gets_no_new_keys() -> Result<()> {
    let cluster = Cluster::start(3, 0).await?;
    swarm(&cluster, "secret create one -", FIRST).await?.ok()?;
    let key = async |cluster: &Cluster| -> Option<String> {
        let all: serde_json::Value = cluster.client(0).get("/v1/cluster").await.ok()?;
        let key = all.get("SealingKey")?;
        let outdated = key.get("Outdated")?.as_bool()?;
        (!outdated).then(|| key["ID"].to_string())
    };
    let before = key(&cluster).await.context("no key")?;
    let leader = cluster.leader().await?;
    let other = (leader + 1) % 3;
    let id = cluster.nodes()[other].info().await?.node_id.to_string();
    let keys = cluster.nodes()[other].dir.join("sealing-keys");
    ensure!(keys.exists(), "a manager lacks the key");
    swarm(&cluster, &format!("node demote {id}"), "").await?.ok()?;
    wait_until("the key was replaced", SOON, async || {
        (key(&cluster).await? != before).then_some(())
    })
    .await?;
    wait_until("the demoted manager has removed its keys", SOON, async || {
        (!keys.exists()).then_some(())
    })
    .await?;

    // The other managers can still decrypt earlier secrets.
    let create = "service create --name web --runtime process --secret one -- /bin/sleep 86400";
    swarm(&cluster, create, "").await?.ok()?;
    sees(&cluster, "one", FIRST).await
}
