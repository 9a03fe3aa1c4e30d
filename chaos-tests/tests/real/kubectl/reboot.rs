//! A pod on a worker that has lost its manager. The pod has mounts inside read-only volumes.

use anyhow::{Result, ensure};
use serde_json::json;

use super::api::JSON;
use super::node::with_node;
use super::shell::matches;

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

#[test(needs(SITE, KUBECTL))]
fn a_pod_needs_no_manager_to_restart_or_to_return_after_a_reboot() -> Result<()> {
    with_node(|node| {
        node.add_worker()?;
        node.run("mkdir out; echo new >app/mark; tar -C app -cf new.tar .; swarm image import new.tar app:new")?;
        let out = node.path("out").display().to_string();
        node.apply(&include_str!("reboot.yaml").replace("OUT", &out), "alone created")?;
        node.file_has("out/runs", "^i plain swordfish$")?;
        node.run("kubectl set image pod/alone main=app:new")?;
        node.shows("pods", "^alone 1/1 Running 1 ")?;
        node.file_has("out/runs", "^i plain swordfish new$")?;
        let (task, address) =
            (node.run("swarm service ps -q alone")?, node.field("pods/alone", "/status/podIP")?);

        node.stop()?;
        node.reboot(1)?;
        node.file_has("out/runs", "^ii plain swordfish new$")?;
        node.write("out/crash", "")?;
        node.soon_says("grep -c ^ii out/runs", "^2$")?;

        node.restart()?;
        node.shows("pods", &format!("^alone 1/1 Running 3 .* {address} "))?;
        ensure!(node.run("swarm service ps -q alone")? == task, "the pod was replaced");
        let read = format!("swarm exec alone cat {ACCOUNT}/token");
        node.soon_says(&read, "^ey")?;
        let review = json!({"spec": {"token": node.run(&read)?}}).to_string();
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";
        matches(
            &node.send("POST", path, JSON, review.as_bytes())?,
            "serviceaccount:default:default",
        )
    })
}
