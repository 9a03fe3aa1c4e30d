//! Kubernetes objects as resources in namespaces, and their translation by the node.

use anyhow::Result;

use super::manifests::{object, workload};
use super::node::with_node;

#[test(needs(SITE, KUBECTL))]
fn objects_are_resources_of_their_namespace_that_the_node_translates() -> Result<()> {
    with_node(|node| {
        node.write("web.yaml", workload("Deployment", "web", "", "replicas: 0"))?;
        node.write("settings.yaml", object("v1", "ConfigMap", "settings", "data: {a: b}"))?;
        let create = "swarm service create -d --name web.shop --replicas 0 app:2";
        node.run(create)?;
        let apply = "swarm apply -n shop --set site --prune -f web.yaml";
        node.says(&format!("{apply} -f settings.yaml"), "ConfigMap/shop/settings +created")?;
        node.has_no_native("config")?;
        node.says("swarm namespace ls", "shop +1 +0")?;
        node.says_all(apply, &["ConfigMap/shop/settings +removed", "web.shop +unchanged"])?;

        // A name in `default` does not block that of another namespace, and wins without a namespace.
        let image = "swarm service inspect web.shop --format '{{.Spec.TaskTemplate.Runtime.Container.Image}}'";

        node.says(image, "^app:2")?;
        node.run("swarm service rm web.shop")?;
        node.says(image, "^app:1")?;
        node.refuses(create, "already exists")?;

        node.run("swarm service update -d web.shop --label-rm kubernetes.io/object")?;
        node.says("kubectl -n shop get deploy", "web")?;
        node.run("swarm service rm web.shop")?;
        node.refuses("kubectl get namespace shop", "NotFound")?;

        node.run("swarm apply --set site -f settings.yaml")?;
        node.run("kubectl label configmap settings swarm.set=other")?;
        node.says(
            "echo 'Services: []' | swarm apply --set other --prune -",
            "ConfigMap/default/settings +removed",
        )
    })
}
