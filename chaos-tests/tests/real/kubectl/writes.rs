//! The ways to write an object: server-side apply, patches, edits, and the generators of `kubectl create`.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::manifests::{IDLE, workload};
use super::node::{Node, with_node};

const WEB: &str = "deployments/web";

#[test(needs(SITE, KUBECTL))]
fn each_way_to_change_an_object_works_and_detects_conflicts() -> Result<()> {
    with_node(|node| {
        server_side_apply_tracks_the_managers_of_fields(node)?;
        patches_and_edits_change_fields(node)?;
        node.says("kubectl expose deploy web --port 8080 --target-port 80", "exposed")?;
        node.run("kubectl get svc web -o yaml >stale.yaml")?;
        node.says("sed 's/port: 8080/port: 8081/' stale.yaml | kubectl replace -f -", "replaced")?;
        node.has("services/web", "/spec/ports/0/port", "8081")?;
        node.refuses("kubectl replace -f stale.yaml", "Conflict.*the object has been modified")?;
        let run = "kubectl run single --image app:1 --restart Never --env A=ran -- sh -c 'echo $A'";
        node.says(run, "created")?;
        node.run("mkdir overlay")?;
        node.write(
            "overlay/kustomization.yaml",
            "{configMapGenerator: [{name: made, literals: [a=b]}]}",
        )?;
        node.says("kubectl apply -k overlay", "configmap/made-.* created")?;
        node.delete("-k overlay")?;
        node.soon_says("kubectl logs single", "^ran$")?;
        node.delete("pod/single")
    })
}

fn server_side_apply_tracks_the_managers_of_fields(node: &Node) -> Result<()> {
    let apply = "kubectl apply --server-side -f web.yaml";
    let container =
        format!("{IDLE}, ports: [{{containerPort: 80}}], resources: {{limits: {{cpu: 1}}}}");
    let plain = workload("Deployment", "web", &container, "replicas: 1");
    let full = plain.replace("name: web", "name: web, labels: {old: one}");
    let full = full.replace("ports:", "env: [{name: OLD, value: '1'}], ports:");
    node.apply(&full, "created")?;
    node.write("web.yaml", full.replace("app:1", "app:2"))?;
    node.says(apply, "serverside-applied")?;
    let managers =
        r#"jsonpath={range .metadata.managedFields[*]}{.manager}:{.operation}{"\n"}{end}"#;
    let get = format!("kubectl get deploy web --show-managed-fields -o '{managers}'");
    node.says(&get, "^kubectl:Apply")?;
    node.write("web.yaml", plain.replace("app:1", "app:2"))?;
    node.says(apply, "serverside-applied")?;
    node.has(WEB, "/metadata/labels /spec/template/spec/containers/0/env", "")?;

    // During a rollout, the status can change between the two requests of a diff.
    node.rolled_out(WEB)?;
    let generation = node.field(WEB, "/metadata/generation")?;
    node.run("kubectl diff --server-side -f web.yaml")?;
    node.says(apply, "serverside-applied")?;
    node.has(WEB, "/metadata/generation", &generation)?;

    node.says("kubectl set image deploy/web main=app:1", "image updated")?;
    let image = r#".spec.template.spec.containers\[name="main"\].image"#;
    let conflict = format!(r#"1 conflict: conflict with "kubectl-set" using apps/v1: {image}"#);
    node.refuses(apply, &conflict)?;
    node.says("kubectl scale deploy/web --replicas 2", "scaled")?;
    node.refuses(apply, r#"conflicts with "kubectl.*" with subresource "scale" using apps/v1"#)?;
    node.says(&format!("{apply} --force-conflicts"), "serverside-applied")?;
    node.has(WEB, "/spec/replicas /spec/template/spec/containers/0/image", "1 app:2")
}

fn patches_and_edits_change_fields(node: &Node) -> Result<()> {
    let copy = json!([
        {"op": "test", "path": "/spec/strategy/type", "value": "RollingUpdate"},
        {"op": "copy", "from": "/spec/replicas", "path": "/spec/minReadySeconds"},
    ]);
    node.patch("deploy web --type json", &copy.to_string())?;
    node.has(WEB, "/spec/minReadySeconds", "1")?;
    let wrong = json!([{"op": "test", "path": "/spec/replicas", "value": 9}]);
    let patch = format!("kubectl patch deploy web --type json -p '{wrong}'");
    node.refuses(&patch, "test fails at /spec/replicas")?;
    node.says(
        "KUBE_EDITOR='sed -i /^..minReadySeconds:/s/1/2/' kubectl edit deploy web",
        "edited",
    )?;
    node.has(WEB, "/spec/minReadySeconds", "2")?;
    node.says("kubectl label deploy web tier=front", "labeled")?;
    node.says("kubectl annotate deploy web note=one", "annotated")?;
    node.has(WEB, "/metadata/labels/tier /metadata/annotations/note", "front one")?;
    node.says("kubectl label namespace default team=all", "labeled")
}

/// kubectl sends these objects in protobuf since version 1.32.
const GENERATORS: [&str; 17] = [
    "create deployment typed --image app:1 --replicas 0 --port 80 -- sleep 5",
    "create job typed-job --image app:1 -- sh -c 'echo typed'",
    "create cronjob typed-cron --image app:1 --schedule '0 0 1 1 *' -- sleep 1",
    "create service clusterip typed --tcp 80:8080",
    "create service clusterip headless --clusterip None",
    "create service nodeport typed-node --tcp 80:8080 --node-port 30081",
    "create service loadbalancer typed-public --tcp 8088:8080",
    "create ingress typed --rule 'shop.example/a*=typed:80,tls=cert'",
    "create serviceaccount typed",
    "create role typed --verb get,list --resource pods,deployments.apps",
    "create rolebinding typed --role typed --serviceaccount default:typed --user someone",
    "create clusterrole typed --verb get --non-resource-url /version",
    "create clusterrolebinding typed --clusterrole typed --group all",
    "create pdb typed --selector app=web --min-available 50%",
    "create quota typed --hard cpu=1,memory=1Gi --scopes NotBestEffort",
    "create priorityclass typed --value=-5",
    "autoscale deploy web --min 1 --max 3 --cpu-percent 70",
];

/// Whether `stored` has each scalar of `wanted`.
fn includes(stored: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Null => true,
        Value::Object(fields) => fields.iter().all(|(key, it)| includes(&stored[key], it)),
        Value::Array(all) => all.iter().enumerate().all(|(at, it)| includes(&stored[at], it)),
        scalar => stored == scalar,
    }
}

fn path_of(object: &Value) -> Option<String> {
    let (version, kind) = (object["apiVersion"].as_str()?, object["kind"].as_str()?.to_lowercase());
    let root = if version == "v1" { "api" } else { "apis" };
    let is_global = kind.starts_with("cluster") || kind == "priorityclass";
    let scope = if is_global { "" } else { "/namespaces/default" };
    let plural = if kind.ends_with('s') { "es" } else { "s" };
    let name = object["metadata"]["name"].as_str()?;
    Some(format!("/{root}/{version}{scope}/{kind}{plural}/{name}"))
}

#[test(needs(SITE, KUBECTL))]
fn generated_objects_are_stored_as_kubectl_prints_them() -> Result<()> {
    with_node(|node| {
        let container = format!("{IDLE}, resources: {{limits: {{cpu: 1}}}}");
        node.apply(&workload("Deployment", "web", &container, ""), "created")?;
        for words in GENERATORS {
            let dry_run = words.replacen(' ', " --dry-run=client -o=json ", 1);
            let printed = node.run(&format!("kubectl {dry_run} 2>/dev/null"))?;
            let mut wanted: Value = serde_json::from_str(&printed)?;
            wanted["status"] = Value::Null;
            node.says(&format!("kubectl {words}"), "created|autoscaled")?;
            let stored = node.object(&path_of(&wanted).context(printed)?)?;
            ensure!(includes(&stored, &wanted), "{stored} differs from {wanted}");
        }
        for (version, field) in [
            ("v1", "/spec/targetCPUUtilizationPercentage"),
            ("v2", "/spec/metrics/0/resource/target/averageUtilization"),
        ] {
            let namespace = format!("/apis/autoscaling/{version}/namespaces/default");
            node.has(&format!("{namespace}/horizontalpodautoscalers/web"), field, "70")?;
        }
        node.says("kubectl get hpa/web -o yaml", "averageUtilization: 70")?;
        node.soon_says("kubectl logs job/typed-job", "^typed$")?;
        let external = "kubectl create service externalname away --external-name shop.example";
        node.says(external, "created")?;
        let ingress = "kubectl create ingress front --class edge --rule shop.example/=front:80,tls";
        node.says(ingress, "created")?;
        node.says("kubectl get ingress", "^front +edge +shop.example +<none> +80, 443 ")?;
        node.delete(
            "--all hpa,pdb,deploy,job,cronjob,svc,ingress,sa,role,rolebinding,clusterrole,\
             clusterrolebinding,quota,priorityclass",
        )
    })
}
