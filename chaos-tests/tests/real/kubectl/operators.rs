//! Long tests of custom resources with outside programs: an operator that is written with kopf, and OpenTofu.

use anyhow::Result;

use super::custom::mice;
use super::manifests::object;
use crate::kubectl::node::with_node;

const MOUSE: &str = "/apis/zoo.test/v1/namespaces/default/mice/a";

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, PERL))]
fn an_operator_keeps_finalizers_status_and_owned_objects() -> Result<()> {
    with_node(|node| {
        let mouse = |size| object("zoo.test/v1", "Mouse", "a", &format!("spec: {{size: {size}}}"));
        node.python_image("python:1")?;
        node.apply(&mice(), "created")?;
        node.apply(include_str!("operator.yaml"), "deployment.apps/keeper created")?;
        for size in [2, 3] {
            node.apply(&mouse(size), "created|configured")?;
            node.has(
                MOUSE,
                "/status/house/size /metadata/finalizers/0",
                &format!("{size} zoo.test/keeper"),
            )?;
            node.has(
                "configmaps/a",
                "/data/size /metadata/ownerReferences/0/kind",
                &format!("{size} Mouse"),
            )?;
        }
        node.soon_says("kubectl describe mouse a", "Housed +.*size 3")?;
        // The object waits for its operator.
        node.run("kubectl scale deployment keeper --replicas 0")?;
        node.has("pods", "/items/*/metadata/name", "")?;
        node.run("kubectl delete crd mice.zoo.test --wait=false")?;
        node.keeps(MOUSE, "/metadata/deletionGracePeriodSeconds", "0")?;
        node.run("kubectl scale deployment keeper --replicas 1")?;
        let noted = "kubectl get configmap a-left -o jsonpath={.data.pod}";
        node.soon_says(&format!("kubectl get pods -o name | grep -x pod/$({noted})"), "keeper")?;
        node.soon_says(
            "kubectl get crd/mice.zoo.test configmap/a --ignore-not-found | wc -l",
            "^0$",
        )
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn opentofu_manages_definitions_custom_objects_and_workloads() -> Result<()> {
    with_node(|node| {
        node.write("mice.json", mice())?;
        node.write("main.tf", include_str!("manifests.tf"))?;
        let tofu = |size, verb: &str| format!("TF_VAR_size={size} tofu {verb} -no-color");
        node.run(&tofu(0, "init -plugin-dir=$SWARM_KUBERNETES/mirror"))?;
        node.says(&tofu(1, "apply -auto-approve -target kubernetes_manifest.mice"), "1 added")?;
        for (size, summary) in [(1, "3 added"), (2, "2 changed")] {
            node.says(&tofu(size, "apply -auto-approve"), summary)?;
            node.says(&tofu(size, "plan -detailed-exitcode"), "No changes")?;
            node.has(MOUSE, "/spec/size", &size.to_string())?;
            node.has("deployments/web", "/status/readyReplicas", &size.to_string())?;
        }
        node.says(&tofu(2, "destroy -auto-approve"), "4 destroyed")?;
        node.has_no_native("service")
    })
}
