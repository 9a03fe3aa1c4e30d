//! Opens clusters of released versions with containers, volumes and Kubernetes objects, and upgrades them node by
//! node from the released programs. The samples are in `chaos-tests/released/`.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use swarm_chaos::real::{swarm, wait_until};
use swarm_testing::Need;
use swarm_testing::needs::{self, RELEASED_0_6, RELEASED_0_12};

use self::sample::{NODES, STORE, Sample, V0_6, V0_12};
use crate::support::LONG;

mod sample;

const SAMPLE: Need = Need::All(&[
    needs::X86_64,
    needs::MACHINES,
    needs::NETWORKS,
    needs::KUBECTL,
    needs::DOCKER,
    Need::Program("zstd"),
    Need::File("/mnt"),
]);

#[test(needs(SAMPLE))]
async fn a_cluster_of_0_6_opens_whole() -> Result<()> {
    let sample = Sample::boot(&V0_6, &swarm()?).await?;
    let before = running_programs(&sample).await?;
    takes_changes(&sample, "new").await?;
    is_migrated_without_a_restart(&sample, &before).await
}

#[test(needs(SAMPLE, RELEASED_0_6))]
async fn a_cluster_of_0_6_is_upgraded_without_a_restart() -> Result<()> {
    let mut sample = Sample::boot(&V0_6, &RELEASED_0_6.path()).await?;
    let before = running_programs(&sample).await?;
    upgrade_cluster(&mut sample).await?;
    is_migrated_without_a_restart(&sample, &before).await
}

#[test(needs(SAMPLE, CURL))]
async fn a_hub_and_a_site_of_0_12_open_whole() -> Result<()> {
    Sample::boot(&V0_12, &swarm()?).await?.restores_volumes().await
}

#[test(needs(SAMPLE, CURL, RELEASED_0_12))]
async fn a_hub_of_0_12_and_then_its_site_are_upgraded_without_a_restart() -> Result<()> {
    let mut sample = Sample::boot(&V0_12, &RELEASED_0_12.path()).await?;
    let before = running_programs(&sample).await?;
    upgrade_cluster(&mut sample).await?;
    site_takes_a_fleet(&sample).await?;
    sample.upgrade(STORE).await?;
    is_migrated_without_a_restart(&sample, &before).await?;
    sample.restores_volumes().await
}

#[test(needs(SAMPLE, RELEASED_0_12))]
async fn a_wide_range_of_ports_waits_for_the_last_node_of_0_12() -> Result<()> {
    let mut sample = Sample::boot(&V0_12, &RELEASED_0_12.path()).await?;
    running_programs(&sample).await?;
    let create = |name, last| {
        let options = format!("--name {name} --stop-grace-period 0s -p 21000-{last}:21000-{last}");
        format!(
            "swarm service create {options} tiny:1 >&2 && swarm service rm {name} >&2 && echo true"
        )
    };
    sample.upgrade(0).await?;
    sample.answers(&create("narrow", 21009), &true.into()).await?;
    let refusal = sample.ask(&create("wide", 21099)).await.err().map(|it| it.to_string());
    ensure!(refusal.as_ref().is_some_and(|it| it.contains("upgrade")), "{refusal:?}");
    for number in 1..NODES {
        sample.upgrade(number).await?;
    }
    sample.answers(&create("wide", 21099), &true.into()).await
}

#[test(needs(SAMPLE, CURL, RELEASED_0_12))]
async fn a_site_of_0_12_is_upgraded_before_its_hub_without_a_restart() -> Result<()> {
    let mut sample = Sample::boot(&V0_12, &RELEASED_0_12.path()).await?;
    let before = running_programs(&sample).await?;
    sample.upgrade(STORE).await?;
    site_takes_a_fleet(&sample).await?;
    sample.is_whole().await?;
    still_runs(&sample, &before)
}

/// Waits until all containers run, and returns the process ids of their programs.
async fn running_programs(sample: &Sample) -> Result<BTreeSet<i32>> {
    for service in ["db", "web", "on-host", "shop_app", "by-docker", "front.till", "ledger.till"] {
        sample.cluster.converged(0, service, LONG).await?;
    }
    // The replica may still show a task as running from before the kill.
    wait_until("all containers run", LONG, async || {
        sample.programs().ok().filter(|all| all.len() >= sample.release.containers)
    })
    .await
}

/// Upgrades the leader first, so that it has to serve older nodes.
async fn upgrade_cluster(sample: &mut Sample) -> Result<()> {
    let leader = sample.cluster.leader().await?;
    for number in (0..NODES).map(|step| (leader + step) % NODES) {
        sample.upgrade(number).await?;
        takes_changes(sample, &format!("mixed-{number}")).await?;
    }
    Ok(())
}

/// Creates and removes workloads, and leaves a ConfigMap for the migration.
async fn takes_changes(sample: &Sample, name: &str) -> Result<()> {
    let options = "--mode global --stop-grace-period 0s --network back";
    sample.ask(&format!("swarm service create --name {name} {options} tiny:1")).await?;
    sample.ask(&format!("swarm service rm {name}")).await?;
    // The first write after the last upgrade migrates the Kubernetes objects.
    sample
        .ask(&format!("kubectl -n till create configmap {name} && echo {name} >>created"))
        .await?;
    sample.ask("kubectl -n till create deployment mixed --image tiny:1 --replicas 0").await?;
    sample.ask("kubectl -n till delete deployment mixed").await.map(drop)
}

/// Deploys a fleet with an image that the site has to download, and removes it.
async fn site_takes_a_fleet(sample: &Sample) -> Result<()> {
    let file = "services: {app: {image: 'tiny:2', stop_grace_period: 0s}}";
    std::fs::write(sample.cluster.scratch().join("mixed.yaml"), file)?;
    sample.ask("swarm fleet deploy mixed -f mixed.yaml --sites kind==store --detach").await?;
    sample.answers("swarm --site store-1 exec mixed_app /tiny cat /built", &"yes".into()).await?;
    sample.ask("swarm fleet rm mixed").await.map(drop)
}

async fn is_migrated_without_a_restart(sample: &Sample, before: &BTreeSet<i32>) -> Result<()> {
    let configs = sample.ask("swarm config ls").await?.to_string();
    ensure!(!configs.contains("kube."), "records are still configs: {configs}");
    let moved = sample.ask("swarm service inspect front.till --format json").await?;
    ensure!(moved["Spec"]["Namespace"] == "till", "{moved}");
    sample.ask("kubectl -n till delete configmap $(cat created)").await?;
    sample.is_whole().await?;
    // Translating the workloads again must give the templates that they run.
    let versions =
        "swarm service inspect front.till ledger.till migrate.till --format '{{.TemplateVersion}}'";
    let templates = sample.ask(versions).await?;
    sample.ask("kubectl -n till annotate deploy/front statefulset/ledger job/migrate secret/key round=two").await?;
    assert_eq!(sample.ask(versions).await?, templates);
    still_runs(sample, before)
}

fn still_runs(sample: &Sample, before: &BTreeSet<i32>) -> Result<()> {
    let after = sample.programs()?;
    ensure!(after.is_superset(before), "programs were restarted: {before:?}, then {after:?}");
    Ok(())
}
