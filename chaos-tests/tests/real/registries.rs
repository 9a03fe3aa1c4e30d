//! What a deploy asks of a registry, and what happens if the registry refuses.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use swarm_chaos::real::{Cluster, Outage, Registry, Swarm, busybox};

use crate::networks::{prints, run};
use crate::support::{IDLE, fails};

#[test(needs(CONTAINERS))]
async fn a_deploy_spares_the_pull_limit_and_fails_if_the_registry_refuses() -> Result<()> {
    let (cluster, registry) = (Cluster::start(1, 1).await?, Registry::start()?);
    let dir = cluster.nodes()[0].dir.clone();
    let run = async |line: &str| Swarm::at(&dir, &line.split(' ').collect::<Vec<_>>()).run().await;
    let publish = |version: &str| -> Result<String> {
        let files = fs::read(busybox(cluster.scratch(), version, IDLE)?)?;
        Ok(registry.tag(&registry.image(vec![files]), "stable"))
    };
    let image = publish("one")?;
    run(&format!("service create --name web --mode global {image}")).await?.ok()?;
    assert_eq!(registry.take_manifest_gets(), 2, "the index and one manifest, for both nodes");
    let update = format!("service update -d --image {image} web");
    run(&update).await?.ok()?;
    assert_eq!(registry.take_manifest_gets(), 0);

    // The wait for a silent registry is longer than the deadline of a write.
    for outage in [Outage::Closed, Outage::Silent] {
        registry.set(outage);
        let offline = run(&update).await?;
        ensure!(offline.stderr.contains("keeps the image that it runs"), "{}", offline.stderr);
        offline.ok()?;
    }

    registry.set(Outage::Denied);
    let refused = run(&update).await?;
    fails(&refused, 1, "requires a login")?;
    fails(&refused, 1, &format!("name it {image}@sha256:"))?;

    registry.set(Outage::Limited);
    run(&update).await?.ok()?;
    publish("two")?;
    for _again in 0..3 {
        fails(&run(&update).await?, 5, "is rate-limiting requests")?;
    }
    assert_eq!(registry.take_manifest_gets(), 1, "the node pauses after the first refusal");
    Ok(())
}

#[test(needs(CONTAINERS))]
async fn a_pod_pulls_by_its_policy_and_with_its_own_login() -> Result<()> {
    let (cluster, registry) = (Cluster::start(1, 0).await?, Registry::start()?);
    let (dir, file) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("pods.json"));
    let publish = |version: &str| -> Result<String> {
        let files = fs::read(busybox(cluster.scratch(), version, IDLE)?)?;
        Ok(registry.tag(&registry.image(vec![files]), "stable"))
    };
    let image = publish("one")?.replace("/app:", "/private:");
    let login = json!({"auths": {registry.address().to_string(): {"auth": "bWU6c3dvcmRmaXNo"}}})
        .to_string();
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"},
        "stringData": {".dockerconfigjson": login},
    });
    let pod = |name: &str, policy: &str| {
        let spec = json!({
            "hostNetwork": true, "terminationGracePeriodSeconds": 0, "imagePullSecrets": [{"name": "login"}],
            "containers": [{"name": "main", "image": image, "imagePullPolicy": policy}],
        });
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    };
    let items = [secret, pod("present", "IfNotPresent"), pod("always", "Always")];
    fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    run(&dir, &format!("apply -f {}", file.display())).await?;
    prints(&dir, "exec always cat /version", "one").await?;
    publish("two")?;
    for (name, version) in [("present", "one"), ("always", "two")] {
        run(&dir, &format!("service update --force {name}")).await?;
        prints(&dir, &format!("exec {name} cat /version"), version).await?;
    }
    Ok(())
}
