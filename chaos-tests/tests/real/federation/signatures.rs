//! The signatures of loaded images, on their way from a hub to the nodes of a site. These tests need no cosign.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use swarm_images::Digest;
use swarm_signature::PrivateKey;
use swarm_signature::image::{BUNDLE_TYPE, sign_bundle};

use super::lab::Lab;
use super::layered::release;
use crate::support::fails;

const DEPLOY: &str = "swarm fleet deploy nav -f compose.yaml --sites all --detach";

/// Signs an image of the hub, by loading an archive that has only the signature.
async fn sign(lab: &Lab, name: &str, key: &PrivateKey) -> Result<()> {
    let id = lab.hub.run(&format!("swarm image inspect --format '{{{{.ID}}}}' {name}")).await?;
    let blob = |kind: &str, bytes: &[u8]| -> Result<Value> {
        lab.file(&format!("signed/blobs/sha256/{}", Digest::of(bytes).hex()), bytes)?;
        Ok(json!({"mediaType": kind, "digest": Digest::of(bytes), "size": bytes.len()}))
    };
    let layer = blob(BUNDLE_TYPE, &sign_bundle(key, id.trim()))?;
    let mut entry = blob("", json!({"layers": [layer]}).to_string().as_bytes())?;
    entry["annotations"] =
        json!({"org.opencontainers.image.ref.name": id.trim().replace(':', "-")});
    lab.file("signed/index.json", json!({"schemaVersion": 2, "manifests": [entry]}).to_string())?;
    lab.hub.run("tar cf signed.tar -C signed .; swarm image load -i signed.tar").await.map(drop)
}

#[test(needs(SITE, NFT))]
async fn signatures_reach_the_nodes_of_a_site_by_link_and_by_stick() -> Result<()> {
    let (lab, keys) = (Lab::start(1, 0).await?, [PrivateKey::generate(), PrivateKey::generate()]);
    let (hub, ship) = (&lab.hub, lab.cluster("aurora", 1, 1).await?);
    lab.join(&ship, "kind=ship", "--rights admin").await?;
    lab.file("hub.pub", keys[0].public().to_pem())?;
    lab.file("ship.pub", keys[1].public().to_pem())?;
    lab.file("both.pub", keys[0].public().to_pem() + &keys[1].public().to_pem())?;
    for line in ["swarm trust add both.pub --images nav", "swarm trust rm both.pub"] {
        fails(&hub.output(line).await?, 2, "has several keys")?;
    }
    hub.run("swarm trust add hub.pub --images nav").await?;
    ship.run("swarm trust add hub.pub --images nav").await?;
    hub.run("swarm namespace create shop --sites all; swarm trust add hub.pub --images 'shop/*' -n shop").await?;
    ship.shows("swarm trust ls -n shop", "docker.io/shop/*").await?;

    release(&lab, hub, "nav:1", 0).await?;
    fails(&hub.output(DEPLOY).await?, 1, "it is unsigned")?;
    fails(&hub.output("swarm service create -d --name web nav:1").await?, 1, "it is unsigned")?;
    sign(&lab, "nav:1", &keys[0]).await?;
    hub.run(DEPLOY).await?;
    let runs = |name| format!("echo =$(swarm service logs nav_app | grep -c 'runs {name}')");
    ship.shows(&runs("nav:1"), "=2").await?;
    hub.shows("swarm fleet ls", "complete").await?;

    // No task stops with its key, but a node starts no new one.
    let tasks = ship.run("swarm service ps -q nav_app").await?;
    let replaced =
        ship.output("swarm trust add ship.pub --images nav; swarm trust rm hub.pub").await?;
    fails(&replaced, 0, "service nav_app keeps running, but cannot start again")?;
    ensure!(ship.run("swarm service ps -q nav_app").await? == tasks);
    let worker = "$(swarm node ls -q --filter role=worker)";
    ship.run(&format!("swarm node update --availability drain {worker}")).await?;
    ship.shows("swarm service ls", "1/1").await?;
    ship.run(&format!("swarm node update --availability active {worker}")).await?;
    ship.shows("swarm service ps --no-trunc nav_app", "made by another key").await?;

    // A stick brings the second signature, and the task that waits starts.
    ship.cut()?;
    sign(&lab, "nav:1", &keys[1]).await?;
    hub.run("mkdir usb; swarm bundle create --sites all -o usb").await?;
    ship.run("swarm bundle apply usb").await?;
    ship.shows("swarm service ls", "2/2").await.map(drop)
}
