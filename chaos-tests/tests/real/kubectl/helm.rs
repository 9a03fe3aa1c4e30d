//! A release of the unchanged chart of `helm create`.

use anyhow::{Result, ensure};

use super::node::with_node;
use super::shell::matches;

#[test(needs(SITE, KUBECTL, HELM))]
fn a_chart_is_installed_upgraded_rolled_back_tested_and_uninstalled() -> Result<()> {
    with_node(|node| {
        node.stand_in("site:1")?;
        node.stand_in("site:2")?;
        node.run("helm create site")?;
        let release = |words: &str, pattern| {
            node.says(&format!("helm {words} -n store --wait --timeout 80s"), pattern)
        };
        let serves = |page| node.soon_says("swarm exec shop-site.store.1 cat /index.html", page);
        let deployment = "/apis/apps/v1/namespaces/store/deployments/shop-site";

        let install =
            "install shop site --create-namespace --set image.repository=site,image.tag=1";
        release(install, "STATUS: deployed")?;
        node.says("kubectl -n store get deploy shop-site", " 1/1 ")?;
        serves("I am site:1")?;
        node.says("helm status shop -n store", "STATUS: deployed")?;
        let values = "image.tag=2,replicaCount=2,podLabels.new=one";
        release(&format!("upgrade shop site --reuse-values --set {values}"), "REVISION: 2")?;
        node.shows(deployment, "shop-site 2/2 2")?;
        serves("I am site:2")?;
        release("rollback shop 1", "Rollback was a success")?;
        serves("I am site:1")?;
        matches(&node.field(deployment, "/spec/template/metadata")?, r#"^\{"labels""#)?;
        let shown = node.run("kubectl -n store get deploy shop-site -o yaml")?;
        ensure!(!shown.contains("new: one"), "the rollback has kept a label: {shown}");
        node.says("helm history shop -n store", r"^3\s.*deployed.*Rollback to 1")?;
        node.says("helm list -A", r"^shop\s+store\s+3\s")?;
        node.says("helm get manifest shop -n store", "kind: Deployment")?;

        // The pod of the test has the labels that the Service selects, but not its port. The second test replaces
        // the pod.
        node.run("swarm image tag app:1 busybox:latest")?;
        for _ in 0..2 {
            node.soon_says("helm test shop -n store --logs --timeout 60s", "Phase: +Succeeded")?;
        }
        node.says("kubectl -n store logs shop-site-test-connection", "index.html.* saved")?;
        release("uninstall shop", "uninstalled")?;
        let left = "kubectl -n store get deploy,svc,sa,secrets -o name | xargs";
        node.soon_says(left, "^serviceaccount/default$")?;
        node.delete("namespace/store")
    })
}
