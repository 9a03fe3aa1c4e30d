//! Encryption is turned on, rotated and turned off on real file systems that lose power or are full.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::{Client, Cluster, Disk, Stopwatch, Swarm, spec, wait_until};
use swarm_native::types::Written;
use swarm_node::autolock;
use swarm_node::autolock::unlock_key::UnlockKey;

use crate::encryption::{MARKER, OFF, ON, ROTATE, revealing, run, secrets_in};
use crate::support::SOON;

/// Creates configs, and collects the names of the acknowledged ones.
async fn write(mut client: Client, round: u32, names: &mut Vec<String>) -> Result<()> {
    for number in 0..10 {
        let name = format!("c-{round}-{number}");
        client
            .post::<Written>("/v1/configs/create", &spec::config(&name, MARKER.as_bytes())?)
            .await?;
        names.push(name);
    }
    Ok(())
}

fn first_map(dir: &Path) -> Option<std::ffi::OsString> {
    dir.join("store/kv").read_dir().ok()?.flatten().map(|it| it.file_name()).max()
}

#[test(needs(LONG, POWER_CUTS))]
async fn power_cuts_during_conversions_lose_nothing() -> Result<()> {
    cut_conversions(201).await
}

#[test(needs(POWER_CUTS))]
async fn a_power_cut_during_encryption_loses_nothing() -> Result<()> {
    cut_conversions(1).await
}

async fn cut_conversions(cuts: u32) -> Result<()> {
    let mut cluster = Cluster::start_on(1, 0, &[], |at| Disk::ext4(at, 256).map(Some)).await?;
    let (dir, mut names) = (cluster.nodes()[0].dir.clone(), Vec::new());
    let (secrets, mut old_key) = (secrets_in(&dir)?, String::new());
    for (round, line) in (0..cuts).zip([ON, ROTATE, OFF].into_iter().cycle()) {
        let (client, before, watch) = (cluster.client(0), first_map(&dir), Stopwatch::start());
        let (mut admin, new_key) = (cluster.client(0), UnlockKey::generate().text());
        let request = match line == OFF {
            true => json!({"Methods": "off"}),
            false => json!({"Methods": "key", "Attended": true, "UnlockKey": new_key}),
        };
        let work = async {
            let change = admin.post::<Value>("/v1/autolock/update", &request);
            let _any = tokio::join!(change, write(client, round, &mut names));
            std::future::pending::<()>().await;
        };
        // The first map is converted first. The cuts are spread over the time after that.
        let moment = async {
            while first_map(&dir) == before && watch.elapsed() < SOON {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::time::sleep(Duration::from_millis(1) * (round / 3)).await;
        };
        tokio::select! { () = work => {}, () = moment => {} }
        cluster.cut_power(&[0])?;
        autolock::forget(&dir);
        cluster.power_on(&[0])?;
        cluster.node(0).serving().await.with_context(|| format!("round {round}: {line}"))?;
        // A locked node accepts one of these keys, and a plain node refuses both.
        for key in [&new_key, &old_key] {
            Swarm::at(&dir, &["unlock"]).run_with(key.as_bytes()).await?;
        }
        // The command prints the valid key.
        old_key = wait_until(line, SOON, async || run(&dir, line).await.ok()).await?;
        if round % 10 == 0 {
            let found = revealing(&dir, &secrets)?;
            ensure!(found.is_empty() == (line != OFF), "round {round}: {line}: {found:?}");
        }
    }
    let listed = run(&dir, "config ls").await?;
    names.retain(|name| !listed.contains(name));
    ensure!(names.is_empty(), "lost: {names:?}");
    ensure!(!dir.join("store/agent.damaged").exists(), "a table was taken for damaged");
    Ok(())
}

#[test(needs(LONG, POWER_CUTS))]
async fn a_node_with_a_full_disk_is_converted() -> Result<()> {
    let disk = |at: &Path| at.ends_with("n1").then(|| Disk::small(at, 96)).transpose();
    let mut cluster = Cluster::start_on(1, 1, &[], disk).await?;
    let [manager, full] = [0, 1].map(|it| cluster.nodes()[it].dir.clone());
    let create = "service create --name web --mode global --monitor 0s --env A=% --runtime process sleep 1000";
    run(&manager, create).await?;
    let (secrets, filler) = (secrets_in(&full)?, cluster.disk(1).context("no disk")?.fill()?);
    for line in [ON, ROTATE, OFF, ON] {
        filler.grow()?;
        run(&manager, line).await?;
        let found = revealing(&full, &secrets)?;
        ensure!(found.is_empty() == (line != OFF), "{line}: {found:?}");
    }
    Ok(())
}
