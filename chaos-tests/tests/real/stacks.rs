//! Stacks: the services of Compose files, with networks, volumes, configs and secrets.

use std::fs;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox};

use crate::networks::{prints, run};
use crate::support::fails;

/// A server that copies the secret to the volume, and serves the directory that contains the config.
const SERVER: &str = "busybox cp /run/secrets/key /data/key; exec busybox httpd -f -p 80 -h /www";

const SHOP: &str = "
services:
  web:
    image: app:1
    command: /bin/app
    stop_grace_period: 1s
    networks: [front]
    volumes: [data:/data, './files:/files']
    configs: [{source: page, target: /www/index.html}]
    secrets: [key]
    healthcheck: {test: [CMD, busybox, test, -s, /data/key], interval: 1s}
  client:
    image: app:1
    command: sleep 86400
    stop_grace_period: 1s
    depends_on: [web]
    networks: [front, back]
    extra_hosts: ['node:host-gateway']
networks: {front: , back: }
volumes: {data: }
configs: {page: {file: page.html}}
secrets: {key: {file: key.txt}}
";

/// An override file for the last deployment, which removes the service `client`.
const REST: &str = "
services:
  web:
    networks: [front]
  client: !reset null
";

#[test(needs(CONTAINERS, NETWORKS))]
async fn a_stack_is_deployed_changed_pruned_and_removed() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", SERVER)?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    let folder = cluster.scratch().join("shop");
    fs::create_dir(&folder)?;
    let write = |name: &str, text: &str| fs::write(folder.join(name), text);
    write("compose.yaml", SHOP)?;
    write("rest.yaml", REST)?;
    write("page.html", "first")?;
    write("key.txt", "swordfish")?;
    let file = folder.join("compose.yaml").display().to_string();

    let deploy = format!("stack deploy -c {file} shop");
    let made = run(&dir, &deploy).await?;
    for object in ["service shop_web", "network shop_back", "volume shop_data", "secret shop_key"] {
        ensure!(made.contains(&format!("{object} created")), "{object}: {made}");
    }
    prints(&dir, "exec shop_client busybox wget -qO- http://web/", "first").await?;
    for name in ["tasks.web", "web.1", "shop_web"] {
        let line = format!("exec shop_client busybox wget -qO- http://{name}/");
        prints(&dir, &line, "first").await?;
    }
    prints(&dir, "exec shop_client busybox grep node /etc/hosts", "169.254.1.2 node").await?;
    prints(&dir, "exec shop_web busybox cat /data/key", "swordfish").await?;
    ensure!(folder.join("files").is_dir(), "the node did not create the missing directory");
    let again = run(&dir, &deploy).await?;
    ensure!(!again.contains("created") && !again.contains("updated"), "{again}");

    write("page.html", "second")?;
    let changed = run(&dir, &deploy).await?;
    let changes: Vec<&str> = changed.lines().filter(|line| !line.ends_with("unchanged")).collect();
    ensure!(changes == ["config shop_page updated", "service shop_web updated"], "{changed}");
    prints(&dir, "exec shop_client busybox wget -qO- http://web/", "second").await?;

    let rest = folder.join("rest.yaml").display().to_string();
    let pruned = run(&dir, &format!("stack deploy -c {file} -c {rest} --prune shop")).await?;
    ensure!(pruned.contains("service shop_client removed"), "{pruned}");
    let label = "--filter label=com.docker.stack.namespace=shop --format {{.Name}}";
    // A network is removed once the tasks in it have ended.
    ensure!(run(&dir, &format!("network ls {label}")).await?.trim() == "shop_front");

    run(&dir, "stack rm shop").await?;
    for noun in ["service", "network", "config", "secret"] {
        let left = run(&dir, &format!("{noun} ls {label}")).await?;
        ensure!(left.trim().is_empty(), "{noun}: {left}");
    }
    ensure!(run(&dir, "volume ls --format {{.Name}}").await?.trim() == "shop_data");
    fails(&Swarm::at(&dir, &["stack", "rm", "shop"]).run().await?, 3, "there is no stack shop")
}
