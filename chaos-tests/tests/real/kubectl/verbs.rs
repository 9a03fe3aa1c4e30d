//! Uses each everyday command of kubectl once. The other modules check the details.

use anyhow::Result;

use super::manifests::{IDLE, object, pod, workload};
use super::node::{Node, with_node};

#[test(needs(SITE, KUBECTL, CURL))]
fn the_everyday_commands_read_objects_and_work_in_pods() -> Result<()> {
    with_node(|node| {
        discover(node)?;
        create(node)?;
        node.says("kubectl -n shpo create configmap a", "Warning: the namespace shpo is new")?;
        let low = "kubectl create service nodeport low --tcp 80 --node-port 22 --dry-run=server";
        node.says(low, "Warning: .*nodePort: is outside 30000-32767")?;
        read(node)?;
        work_in_pods(node)
    })
}

#[test(needs(SITE, KUBECTL))]
fn the_everyday_commands_change_workloads_and_nodes() -> Result<()> {
    with_node(|node| {
        create(node)?;
        change(node)?;
        roll_out(node)?;
        taint(node)?;
        drain(node)
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, CURL))]
fn the_python_client_and_a_terminal_work() -> Result<()> {
    with_node(|node| {
        create(node)?;
        work_in_pods(node)?;
        change(node)?;
        roll_out(node)?;
        node.run(r#"python3 "$SCRIPTS/kubectl-streams.py" terminal"#)?;
        node.run(r#"python3 "$SCRIPTS/kubectl-client.py""#).map(drop)
    })
}

fn discover(node: &Node) -> Result<()> {
    node.says("kubectl version", "Server Version: v1")?;
    let deployments = "^deployments +deploy +apps/v1 +true +Deployment .*patch.* all$";
    node.says("kubectl api-resources -o wide", deployments)?;
    node.says("kubectl api-versions", "^batch/v1$")?;
    node.says("kubectl get --raw /readyz", "^ok$")?;
    node.says("kubectl explain deployment.spec", "replicas")?;
    node.says("kubectl auth can-i create pods", "^yes$")?;
    node.says("kubectl auth can-i create deployments", "^yes$")?;
    node.says("kubectl auth can-i --list", r"^\*\.\* ")?;
    node.says("kubectl auth whoami", "^Username +admin")?;
    node.says("kubectl config current-context", "^swarm$")
}

fn front(fields: &str) -> String {
    let word = "{name: WORD, valueFrom: {configMapKeyRef: {name: words, key: first}}}";
    workload("Deployment", "front", &format!("args: [app], env: [{word}]"), fields)
}

fn create(node: &Node) -> Result<()> {
    let claim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";
    let budget = "spec: {minAvailable: 1, selector: {matchLabels: {app: front}}}";
    let rest = [
        object("v1", "ConfigMap", "words", "data: {first: hello}"),
        object("v1", "PersistentVolumeClaim", "data", claim),
        pod(
            "box",
            "command: [cat], stdin: true, volumeMounts: [{name: data, mountPath: /data}]",
            "volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]",
        ),
        workload("StatefulSet", "db", IDLE, ""),
        workload("DaemonSet", "agent", IDLE, ""),
        workload("ReplicaSet", "plain", IDLE, ""),
        object("policy/v1", "PodDisruptionBudget", "front", budget),
    ];
    node.write("rest.yaml", rest.concat())?;
    node.says("kubectl create -f rest.yaml", "pod/box created")?;
    node.apply(&front("replicas: 1"), "front created")?;
    for words in [
        "namespace shop",
        "configmap a -n shop --from-literal a=b",
        "secret generic a -n shop --from-literal a=b",
        "job once --image app:1 -- sh -c 'echo done'",
        "cronjob yearly --image app:1 --schedule '0 0 29 2 *' -- sleep 1",
    ] {
        node.says(&format!("kubectl create {words}"), "created")?;
    }
    node.says("kubectl expose deploy front --port 80 --target-port 8080", "exposed")?;
    for workload in ["deploy/front", "sts/db", "ds/agent"] {
        node.rolled_out(workload)?;
    }
    node.wait_for("ready", "pod/box")?;
    node.wait_for("complete", "job/once")
}

fn read(node: &Node) -> Result<()> {
    node.says("kubectl get pods -o wide", r"^box +1/1 +Running +0 .* 10\.[0-9.]+ +one$")?;
    node.soon_says("kubectl get all", "^replicaset.apps/plain +1 +1 +1 ")?;
    node.says("kubectl get deploy front -o yaml", "^kind: Deployment$")?;
    node.says("kubectl get deploy front -o json", r#""kind": "Deployment""#)?;
    node.says("kubectl describe deploy front", "NewReplicaSet: +front-")?;
    node.says("kubectl describe pvc data", "Used By: +box")?;
    node.says("kubectl describe pod box", "Normal +Started")?;
    node.says("kubectl get pdb", "^front +1 +<none> +0 ")?;
    let typo = "kubectl delete pods --field-selector status.phse!=Running";
    node.refuses(typo, "field label not supported: status.phse")?;
    node.refuses("kubectl delete configmaps -l 'app!=a app!=b'", "invalid label selector")?;
    let by_name = "kubectl get namespaces -l kubernetes.io/metadata.name=default -o name";
    node.says(by_name, "^namespace/default$")?;
    node.soon_says("kubectl top pods", "^box +[0-9]+m ")?;
    node.says("kubectl top nodes", "^one +[0-9]+m ")
}

fn work_in_pods(node: &Node) -> Result<()> {
    let _logs = node.spawn("kubectl logs -f deploy/front", "followed")?;
    node.file_has("followed", "^hello$")?;
    node.run("kubectl exec deploy/front -- sh -c 'echo later >/proc/1/fd/1'")?;
    node.file_has("followed", "^later$")?;
    node.refuses("kubectl exec box -- sh -c 'exit 7'", "exit code 7")?;
    node.run("kubectl cp rest.yaml box:/data/copy; kubectl cp box:data/copy back")?;
    node.run("cmp rest.yaml back")?;
    let _attach = node.spawn("kubectl attach -q -i box <<<typed", "attached")?;
    node.file_has("attached", "^typed$")?;
    let piped = "kubectl run piped -q -i --rm --restart Never --image app:1 -- cat <<<piped";
    node.says(piped, "^piped$")?;
    let _forward = node.spawn("kubectl port-forward svc/front 8080:80", "forwarding")?;
    node.file_has("forwarding", "Forwarding")?;
    node.says("curl -sS http://127.0.0.1:8080/", "^hello$")
}

fn change(node: &Node) -> Result<()> {
    let _watch = node.spawn("kubectl get deploy front -w", "watched")?;
    node.file_has("watched", "^front +1/1")?;
    node.says("kubectl scale deploy/front --replicas 2", "scaled")?;
    node.file_has("watched", "^front +2/2")?;
    node.says("kubectl get pdb", "^front +1 +<none> +1 ")?;
    node.write("front.yaml", front("replicas: 2, revisionHistoryLimit: 3"))?;
    node.refuses("kubectl diff -f front.yaml", r"^\+ +revisionHistoryLimit: 3")?;
    node.says("kubectl apply -f front.yaml", "configured")?;
    node.says("kubectl apply --server-side -f front.yaml", "serverside-applied")?;
    let edit = "KUBE_EDITOR='sed -i /^..revisionHistoryLimit:/s/3/4/' kubectl edit deploy front";
    node.says(edit, "edited")?;
    node.patch("deploy front", r#"{"spec": {"revisionHistoryLimit": 5}}"#)?;
    node.patch("deploy front --type merge", r#"{"spec": {"revisionHistoryLimit": 6}}"#)?;
    let replace = r#"[{"op": "replace", "path": "/spec/revisionHistoryLimit", "value": 7}]"#;
    node.patch("deploy front --type json", replace)?;
    node.says("kubectl label deploy front a=b", "labeled")?;
    node.says("kubectl annotate deploy front c=d", "annotated")?;
    let fields = "{.spec.revisionHistoryLimit} {.metadata.labels.a} {.metadata.annotations.c}";
    node.says(&format!("kubectl get deploy front -o 'jsonpath={fields}'"), "^7 b d$")?;
    let words = object("v1", "ConfigMap", "words", "data: {first: hello, second: bye}");
    node.write("words.yaml", words)?;
    node.says("kubectl replace -f words.yaml", "replaced")
}

fn roll_out(node: &Node) -> Result<()> {
    node.says("kubectl rollout restart sts/db", "restarted")?;
    node.says("kubectl set image deploy/front main=app:2", "image updated")?;
    node.rolled_out("deploy/front")?;
    node.says("kubectl rollout undo deploy/front", "rolled back")?;
    node.rolled_out("deploy/front")?;
    node.has("deployments/front", "/spec/template/spec/containers/0/image", "app:1")?;
    node.says("kubectl rollout history deploy/front", "^3 ")?;
    node.rolled_out("sts/db")?;
    node.says("kubectl autoscale deploy front --min 2 --max 3", "autoscaled")?;
    node.soon_says("kubectl get hpa", "^front +deployment/front +cpu: 80% +2 +3 +2 ")?;
    node.says("kubectl describe hpa front", "pods: +2 current / 2 desired")
}

/// Only the pod with a toleration starts on the tainted node.
fn taint(node: &Node) -> Result<()> {
    node.says("kubectl taint node one busy:NoSchedule", "tainted")?;
    let bold = pod("bold", IDLE, "tolerations: [{key: busy, operator: Exists}]");
    node.apply(&(pod("shy", IDLE, "") + &bold), "created")?;
    node.wait_for("ready", "pod/bold")?;
    node.says("kubectl get pod shy", "^shy +0/1 +Pending")?;
    node.says("kubectl taint node one busy-", "untainted")?;
    node.wait_for("ready", "pod/shy")
}

fn drain(node: &Node) -> Result<()> {
    // An update of a StatefulSet has to stop its only pod, but an eviction may not.
    node.says("kubectl create pdb db --selector app=db --max-unavailable 0", "created")?;
    let evict = "kubectl drain one --pod-selector app=db --timeout 1s";
    node.refuses(evict, "violate the pod's disruption budget")?;
    node.says("kubectl get pdb", "^db +<none> +0 +0 ")?;
    node.delete("pod/shy pod/bold pod/box hpa/front pdb/front pdb/db")?;
    node.says("kubectl cordon one", " cordoned")?;
    node.says("kubectl drain one --ignore-daemonsets --timeout 60s", "node/one drained")?;
    node.shows("deployments", "^front 0/2")?;
    node.says("kubectl uncordon one", "uncordoned")?;
    node.shows("deployments", "^front 2/2")
}
