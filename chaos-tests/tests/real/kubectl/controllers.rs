//! The controllers that count time or load, and garbage collection across a change of the leader.

use anyhow::Result;

use super::manifests::{IDLE, object, pod, pod_spec, workload, workload_of};
use super::node::Node;
use crate::kubectl::node::with_node;

const NAMES: &str = "/items/*/metadata/name";

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn a_new_leader_finishes_the_deletions_of_the_old_one() -> Result<()> {
    let mut node = Node::on_three_machines()?;
    node.soon_says("swarm node ls | grep -cE 'Leader|Reachable'", "^3$")?;
    node.says("swarm node ls", "one .*Leader")?;
    node.run("umask 077; on 1 swarm --data-dir n1 kubeconfig >two")?;
    let mut all = object("v1", "Namespace", "shop", "");
    for (owner, count, more) in
        [("back", 300, ""), ("orphan", 100, ""), ("front", 1, "finalizers: [a.example/hold]")]
    {
        let uid =
            node.run(&format!("kubectl create configmap {owner} -o jsonpath={{.metadata.uid}}"))?;
        let reference = format!(
            "{{apiVersion: v1, kind: ConfigMap, name: {owner}, uid: '{uid}', blockOwnerDeletion: true}}"
        );
        for number in 0..count {
            all += &object(
                "v1",
                "ConfigMap",
                &format!("{owner}-{number}, ownerReferences: [{reference}], {more}"),
                "",
            );
        }
    }
    all += &object("v1", "ConfigMap", "held, namespace: shop, finalizers: [a.example/hold]", "");
    node.write("all.yaml", all)?;
    node.run(
        "swarm apply -f all.yaml; d='kubectl delete --wait=false'; $d namespace shop
        $d configmap front --cascade=foreground; $d configmap orphan --cascade=orphan & $d configmap back; wait",
    )?;
    node.stop_daemon(0)?;

    let kubectl = "on 1 kubectl --kubeconfig two";
    let counts =
        format!(r"{kubectl} get configmaps -o name | sed 's,.*/,,; s/[0-9]*$//' | uniq -c | xargs");
    node.soon_says(&counts, "^1 front 1 front- 1 kube-root-ca.crt 100 orphan-$")?;
    node.soon_says(&format!("{kubectl} get namespace shop -o json"), "a.example/hold in 1")?;
    for held in ["front-0", "-n shop held"] {
        node.run(&format!("{kubectl} patch configmap {held} -p 'metadata: {{finalizers: null}}'"))?;
    }
    node.soon_says(&counts, "^1 kube-root-ca.crt 100 orphan-$")?;
    node.restart()?;
    node.has("/api/v1/namespaces?fieldSelector=metadata.name=shop", NAMES, "")?;
    node.has("configmaps", "/items/*/metadata/ownerReferences", "")
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn a_follower_signs_a_first_token_and_removes_the_service_of_the_last_orphan() -> Result<()> {
    let node = Node::on_three_machines()?;
    node.web_image()?;
    node.run("swarm image tag web:1 app:1")?;
    node.says("swarm node ls", "one .*Leader")?;
    node.run("umask 077; swarm namespace create shop; on 1 swarm --data-dir n1 kubeconfig >two")?;
    let kubectl = "on 1 kubectl --kubeconfig two";
    node.says(&format!("{kubectl} -n shop create token default"), r"^eyJ[^.]+[.][^.]+[.][^.]+$")?;

    let names = ["a", "b", "c", "d", "e", "f"];
    node.deploy(&names.map(|it| workload("Deployment", it, "command: [serve, a]", "")).concat())?;
    for name in names {
        node.rolled_out(&format!("deployment/{name}"))?;
        node.run(&format!(
            "{kubectl} delete deployment {name} --cascade=orphan
            {kubectl} delete pod -l app={name} --grace-period 1"
        ))?;
    }
    node.has_no_native("service")
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn pods_are_evicted_when_their_tolerations_end() -> Result<()> {
    with_node(|node| {
        let tolerating = |seconds: u32| {
            format!(
                "tolerations: [{{key: ill, operator: Exists, effect: NoExecute, tolerationSeconds: {seconds}}}]"
            )
        };
        let web = workload_of("Deployment", "web", &pod_spec(IDLE, &tolerating(3)), "");
        node.apply(
            &[pod("brief", IDLE, &tolerating(3)), pod("long", IDLE, &tolerating(900)), web]
                .concat(),
            "created",
        )?;
        node.has("pods", "/items/*/status/phase", "Running Running Running")?;
        let begun = node.run("kubectl cordon one >/dev/null; date +%s")?;
        node.run("kubectl taint node one ill:NoExecute")?;
        node.has("pods?fieldSelector=status.phase=Running", NAMES, "long")?;
        node.run(&format!("test $(date +%s) -ge $(({begun} + 3))")).map(drop)
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn an_autoscaler_follows_memory_at_the_pace_of_its_policies() -> Result<()> {
    with_node(|node| {
        let scaler = |target: &str| {
            let spec = format!(
                "spec: {{scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: web}}, maxReplicas: 9,
                metrics: [{{type: Resource, resource: {{name: memory, target: {{type: {target}}}}}}}],
                behavior: {{scaleUp: {{policies: [{{type: Pods, value: 2, periodSeconds: 900}}]}},
                scaleDown: {{stabilizationWindowSeconds: 0}}}}}}"
            );
            object("autoscaling/v2", "HorizontalPodAutoscaler", "web", &spec)
        };
        let web = workload(
            "Deployment",
            "web",
            &format!("{IDLE}, resources: {{requests: {{memory: 200Mi}}}}"),
            "",
        );
        node.apply(&(web + &scaler("AverageValue, averageValue: 1Ki")), "created")?;
        node.has("deployments/web", "/status/readyReplicas", "3")?;
        node.keeps("deployments/web", "/spec/replicas", "3")?;
        node.says("kubectl get hpa", "memory: 1Ki")?;
        node.apply(&scaler("Utilization, averageUtilization: 80"), "configured")?;
        node.has("deployments/web", "/spec/replicas", "1")
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn a_new_ingress_gets_the_default_class() -> Result<()> {
    with_node(|node| {
        node.run("kubectl create ingress early --rule a/=web:80")?;
        let name = "edge, annotations: {ingressclass.kubernetes.io/is-default-class: 'true'}";
        node.apply(
            &object(
                "networking.k8s.io/v1",
                "IngressClass",
                name,
                "spec: {controller: a.example/b}",
            ),
            "created",
        )?;
        node.run("kubectl create ingress late --rule b/=web:80; kubectl label ingress early a=b")?;
        node.says("kubectl get ingress -o 'jsonpath={.items[*].spec.ingressClassName}'", "^edge$")
    })
}
