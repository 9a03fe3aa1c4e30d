//! Changes that must not replace a pod, and the status of pods.

use anyhow::{Result, ensure};

use super::api::select;
use super::manifests::{IDLE, SERVER, object, pod, pod_spec, workload, workload_of};
use super::node::{Node, with_node};

fn service(name: &str, selector: &str) -> String {
    let spec = format!("spec: {{selector: {{{selector}}}, ports: [{{port: 80}}]}}");
    object("v1", "Service", name, &spec)
}

/// The task templates of the native services. Each change of them would replace pods.
fn templates(node: &Node) -> Result<Vec<String>> {
    let services = serde_json::from_str(&node.run("swarm service inspect web bare")?)?;
    let templates = select(&services, "/*/Spec/TaskTemplate");
    ensure!(templates.len() == 2, "{services}");
    Ok(templates)
}

#[test(needs(SITE, KUBECTL))]
fn unchanged_objects_and_new_labels_replace_no_pod() -> Result<()> {
    with_node(|node| {
        let objects = [
            workload("Deployment", "web", SERVER, "replicas: 2"),
            pod("bare, labels: {a: b}", IDLE, ""),
            service("canary", "track: canary"),
        ];
        node.apply(&objects.concat(), "created")?;
        node.rolled_out("deploy/web")?;
        node.run("swarm service update --stop-grace-period 1s web")?;
        node.rolled_out("deploy/web")?;
        node.wait_for("ready", "pod/bare")?;
        node.has("pods", "/items/*/status/phase", "Running Running Running")?;
        let before = templates(node)?;
        for verb in ["replace", "apply", "apply --server-side", "replace"] {
            let own = "--field-selector metadata.name!=kubernetes";
            let send_back =
                format!("kubectl get pods,deploy,svc {own} -o yaml | kubectl {verb} -f -");
            node.soon_says(&send_back, "^pod/bare ")?;
            ensure!(templates(node)? == before, "kubectl {verb} replaces pods");
        }

        one_pod_of_a_workload_has_its_own_metadata(node)?;
        node.says("kubectl label pod bare a- tier=back", "labeled|modified")?;
        node.says("kubectl annotate pod bare note=mine", "annotated")?;
        node.says("kubectl get pods -l 'tier=back,!a' -o name", "^pod/bare$")?;
        ensure!(templates(node)? == before, "a label or an annotation replaces pods");
        let join = "kubectl label pod bare track=canary";
        node.says(join, "labeled")?;
        ensure!(templates(node)? == before, "a label that a Service selects replaces the pod");
        node.has("endpoints/canary", "/subsets/0/addresses/0/targetRef/name", "bare")?;
        node.says("kubectl scale deploy/web --replicas 3", "scaled")?;
        node.delete("deploy/web pod/bare svc/canary svc/late")
    })
}

fn one_pod_of_a_workload_has_its_own_metadata(node: &Node) -> Result<()> {
    let name = node.field("pods?labelSelector=app=web", "/items/0/metadata/name")?;
    let one = format!("pods/{name}");
    let label = |words| format!("kubectl label {one} {words}");
    let metadata = "/metadata/labels/debug /metadata/annotations/note";
    let _watch = node.spawn("kubectl get pods -l debug -w -o name", "watched")?;
    node.says(&label("debug=yes"), "labeled")?;
    node.says(&format!("kubectl annotate {one} note=mine"), "annotated")?;
    node.has(&one, metadata, "yes mine")?;
    node.says("kubectl get pods -l debug=yes -o name | xargs", &format!("^pod/{name}$"))?;
    node.file_has("watched", &format!("^pod/{name}$"))?;
    node.run(&format!("kubectl get {one} -o yaml >stale.yaml"))?;
    node.says(&label("debug=dry --overwrite --dry-run=server"), "server dry run")?;
    node.has(&one, metadata, "yes mine")?;
    node.says(&label("debug=no --overwrite"), "labeled")?;
    node.refuses("kubectl replace -f stale.yaml", "Conflict")?;
    let advice = "has app from its workload.*kubectl edit -n default deployment/web";
    node.refuses(&label("app-"), advice)?;
    let deadline = format!("kubectl patch {one} -p 'spec: {{activeDeadlineSeconds: 9}}'");
    node.refuses(&deadline, "only its metadata and images can change")?;
    node.says(&format!("kubectl set image {one} main=app:2"), "updated")?;
    let fields =
        ["image", "restartCount", "ready"].map(|it| format!("/status/containerStatuses/0/{it}"));
    node.has(&one, &fields.join(" "), "app:2 1 true")?;
    node.apply(&service("late", "debug: 'no'"), "created")?;
    node.has("endpoints/late", "/subsets/0/addresses/*/targetRef/name", &name)?;
    node.says(&label("debug-"), "unlabeled")?;
    node.has(&one, metadata, "mine")
}

#[test(needs(SITE, KUBECTL))]
fn the_status_of_a_pod_says_why_it_is_not_ready() -> Result<()> {
    with_node(|node| {
        let init = |script| {
            format!("initContainers: [{{name: init, image: 'app:1', args: [sh, -c, '{script}']}}]")
        };
        let probe = "ports: [{containerPort: 80}], readinessProbe: {httpGet: {port: 80}}";
        let pods = [
            pod("waiting", IDLE, &init("exec sleep 86400")),
            pod("unprepared", IDLE, &init("exit 3")),
            pod("unready", &format!("{IDLE}, {probe}"), &init("exit 0")),
            pod("crashing", "args: [sh, -c, exit 2]", ""),
        ];
        node.apply(&pods.concat(), "created")?;
        node.shows("pods", "^waiting 0/1 Init:0/1")?;
        node.shows("pods", "^unprepared 0/1 Init:(Error|CrashLoopBackOff)")?;
        node.shows("pods", "^unready 0/1 Running")?;
        node.wait_for("Initialized", "pod/unready")?;
        node.says_all(
            "kubectl describe pod unready",
            &[
                "Port: +80/TCP",
                "timeout=1s period=10s #?success(Threshold)?=1 #?failure(Threshold)?=3",
                "^Node: .*/127.0.0.1",
            ],
        )?;
        let exit_code = "/status/containerStatuses/0/lastState/terminated/exitCode";
        node.has("pods/crashing", exit_code, "2")?;
        node.delete("pods --all")?;
        the_pods_of_a_deleted_workload_are_shown_until_they_end(node)
    })
}

fn the_pods_of_a_deleted_workload_are_shown_until_they_end(node: &Node) -> Result<()> {
    let stubborn = "command: [sh, -c, 'trap : TERM; until test -e /gate/open; do sleep 0.3; done'], \
        volumeMounts: [{name: gate, mountPath: /gate, readOnly: true}]";
    node.run("mkdir gate")?;
    let gate =
        format!("volumes: [{{name: gate, hostPath: {{path: {}}}}}]", node.path("gate").display());
    let slow = workload_of("StatefulSet", "slow", &pod_spec(stubborn, &gate), "")
        .replace("Seconds: 0", "Seconds: 600");
    node.apply(&slow, "created")?;
    let labels = "statefulset.kubernetes.io/pod-name=slow-0,apps.kubernetes.io/pod-index=0";
    node.shows(&format!("pods?labelSelector={labels}"), "^slow-0 1/1")?;
    node.says("kubectl expose pod slow-0 --port 80", "exposed")?;
    node.shows("endpoints", r"^slow-0 10\.[0-9.]+:80 ")?;
    node.delete("svc slow-0")?;
    node.delete("sts slow")?;
    node.shows("pods?labelSelector=app=slow", "^slow-0 ./1 Terminating")?;
    node.write("gate/open", "")?;
    node.run("kubectl wait --for delete pod/slow-0 --timeout 60s")?;
    node.soon_says("kubectl get pods", "No resources found")
}
