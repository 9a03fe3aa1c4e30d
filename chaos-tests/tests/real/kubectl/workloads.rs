//! Rollouts, StatefulSets and Jobs as Kubernetes documents them, and what operators do with pods and Nodes.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::api::JSON;
use super::manifests::{
    IDLE, JOB_TEMPLATE, SERVER, STORAGE, WORDS, object, pod, pod_spec, running, workload,
    workload_of,
};
use super::node::{Node, with_node};
use super::shell::matches;

const NAMES: &str = "/items/*/metadata/name";
const GATE: &str = "readinessGates: [{conditionType: example.com/open}]";
const STUBBORN: &str =
    "command: [sh, -c, 'trap : TERM; while :; do sleep 1; done'], env: [{name: WORD, value: one}]";

fn try_patch(node: &Node, target: &str, patch: &Value) -> Result<String> {
    node.send(
        "PATCH",
        target,
        "application/strategic-merge-patch+json",
        patch.to_string().as_bytes(),
    )
}

fn patch(node: &Node, target: &str, patch: &Value) -> Result<()> {
    let answer = try_patch(node, target, patch)?;
    ensure!(!answer.contains(r#""Failure""#), "{target}: {answer}");
    Ok(())
}

fn delete(node: &Node, target: &str) -> Result<()> {
    let answer = node.send("DELETE", target, JSON, b"")?;
    ensure!(!answer.contains(r#""Failure""#), "{target}: {answer}");
    Ok(())
}

fn second_version() -> Value {
    let container = json!({"name": "main", "env": [{"name": "WORD", "value": "two"}]});
    json!({"spec": {"template": {"spec": {"containers": [container]}}}})
}

fn open_gate(node: &Node, pod: &str) -> Result<()> {
    let conditions = json!([{"type": "example.com/open", "status": "True"}]);
    patch(node, &format!("pods/{pod}/status"), &json!({"status": {"conditions": conditions}}))
}

fn job(name: &str, script: &str, pod: &str, fields: &str) -> String {
    let pod = pod_spec(&format!("args: [sh, -c, '{script}']"), pod);
    object("batch/v1", "Job", name, &format!("spec: {{template: {{{pod}}}, {fields}}}"))
}

#[test(needs(SITE, KUBECTL))]
fn rollouts_follow_their_strategy_and_operators_change_running_pods() -> Result<()> {
    with_node(|node| {
        let limits = "strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}";
        let web = format!("replicas: 2, minReadySeconds: 1, progressDeadlineSeconds: 2, {limits}");
        let db = format!(
            "replicas: 2, ordinals: {{start: 3}}, updateStrategy: {{type: OnDelete}}, \
             volumeClaimTemplates: [{{metadata: {{name: data}}, {STORAGE}}}], \
             persistentVolumeClaimRetentionPolicy: {{whenDeleted: Delete}}"
        );
        let mounting = format!("{SERVER}, volumeMounts: [{{name: data, mountPath: /data}}]");
        let slow = workload("Deployment", "solo", STUBBORN, "strategy: {type: Recreate}")
            + &pod("bare", STUBBORN, "");
        let all = [
            workload_of("Deployment", "web", &pod_spec(SERVER, GATE), &web),
            workload_of("StatefulSet", "db", &pod_spec(&mounting, GATE), &db),
            slow.replace("Seconds: 0", "Seconds: 600"),
            object(
                "v1",
                "Service",
                "primary",
                "spec: {selector: {role: primary}, ports: [{port: 8080}]}",
            ),
        ];
        node.apply(&all.concat(), "created")?;
        a_stateful_set_starts_in_order_and_updates_on_delete(node)?;
        a_rollout_stalls_within_its_limits(node)?;
        recreate_waits_for_the_end_of_the_old_pod(node)?;
        a_label_moves_a_service_and_a_finalizer_keeps_a_pod(node)?;
        a_bare_pod_is_debugged_and_ends_gracefully(node)?;
        node.has("persistentvolumeclaims", NAMES, "data-db-3 data-db-4")?;
        delete(node, "statefulsets/db")?;
        node.has_no_native("volume")?;
        a_guest_passes_the_policy_of_a_tenant(node)?;
        patch(
            node,
            "/api/v1/nodes/one",
            &json!({"metadata": {"annotations": {"a": "b"}, "labels": {"c": "d"}}}),
        )?;
        node.has("/api/v1/nodes/one", "/metadata/annotations/a /metadata/labels/c", "b d")
    })
}

fn a_stateful_set_starts_in_order_and_updates_on_delete(node: &Node) -> Result<()> {
    node.has("pods/db-3", "/status/conditions/2/reason", "ReadinessGatesNotReady")?;
    ensure!(node.pods_of("db")? == "db-3", "a pod has started before its predecessor was ready");
    open_gate(node, "db-3")?;
    node.has(&running("db"), NAMES, "db-3 db-4")?;
    open_gate(node, "db-4")?;
    patch(node, "statefulsets/db", &second_version())?;
    delete(node, "pods/db-3")?;
    node.has(&running("db"), WORDS, "two one")?;
    open_gate(node, "db-3")?;
    node.has(
        "statefulsets/db",
        "/status/readyReplicas /status/updatedReplicas /status/currentReplicas",
        "2 1 1",
    )?;
    let revision = node.field("statefulsets/db", "/status/updateRevision")?;
    node.has("pods/db-3", "/metadata/labels/controller-revision-hash", &revision)
}

fn a_rollout_stalls_within_its_limits(node: &Node) -> Result<()> {
    let state = "/status/replicas /status/updatedReplicas /status/availableReplicas /status/conditions/1/reason";
    node.has("deployments/web", state, "2 2 ProgressDeadlineExceeded")?;
    node.pods_of("web")?.split(' ').try_for_each(|it| open_gate(node, it))?;
    node.has("deployments/web", state, "2 2 2 NewReplicaSetAvailable")?;
    patch(node, "deployments/web", &second_version())?;
    node.has("deployments/web", state, "3 2 1 ProgressDeadlineExceeded")?;
    node.has("pods?labelSelector=app=web", "/items/*/status/phase", "Running Running Running")?;
    node.pods_of("web")?.split(' ').try_for_each(|it| open_gate(node, it))?;
    node.has("deployments/web", state, "2 2 2 NewReplicaSetAvailable")
}

fn recreate_waits_for_the_end_of_the_old_pod(node: &Node) -> Result<()> {
    node.has(&running("solo"), WORDS, "one")?;
    let (old, mut change) = (node.pods_of("solo")?, second_version());
    change["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 0.into();
    patch(node, "deployments/solo", &change)?;
    let fields = format!("{NAMES} /items/*/metadata/deletionGracePeriodSeconds");
    node.keeps("pods?labelSelector=app=solo", &fields, &format!("{old} 600"))?;
    delete(node, &format!("pods/{old}?gracePeriodSeconds=1"))?;
    node.has(&running("solo"), WORDS, "two")
}

fn a_label_moves_a_service_and_a_finalizer_keeps_a_pod(node: &Node) -> Result<()> {
    for (from, to, word) in [("db-4", "db-3", "^two$"), ("db-3", "db-4", "^one$")] {
        patch(node, &format!("pods/{from}"), &json!({"metadata": {"labels": {"role": null}}}))?;
        patch(node, &format!("pods/{to}"), &json!({"metadata": {"labels": {"role": "primary"}}}))?;
        node.has("endpoints/primary", "/subsets/0/addresses/*/targetRef/name", to)?;
        node.soon_says("swarm exec bare.1 wget -qO- primary:8080", word)?;
    }
    let foreign = json!({"metadata": {"labels": {"io.kubernetes.pod.namespace": "other"}}});
    matches(&try_patch(node, "pods/db-4", &foreign)?, "Forbidden")?;
    patch(node, "pods/db-4", &json!({"metadata": {"finalizers": ["example.com/keep"]}}))?;
    delete(node, "pods/db-4")?;
    node.has("pods/db-4", "/status/phase /metadata/finalizers/0", "Failed example.com/keep")?;
    patch(node, "pods/db-4", &json!({"metadata": {"finalizers": null}}))?;
    node.has(&running("db"), WORDS, "two two")
}

fn a_bare_pod_is_debugged_and_ends_gracefully(node: &Node) -> Result<()> {
    let id = "/status/containerStatuses/0/containerID";
    node.shows("pods", "^bare 1/1")?;
    let before = node.field("pods/bare", id)?;
    let debug = "echo 'echo $((40 + 2))' | kubectl debug bare -i -c guest --image app:1 --profile general \
        -- sh -c 'read a; eval $a'";
    node.says(debug, "^42$")?;
    node.has("pods/bare", "/status/ephemeralContainerStatuses/0/state/terminated/exitCode", "0")?;
    matches(&node.send("GET", "pods/bare/log?container=guest", JSON, b"")?, "^42$")?;
    let removal = json!({"spec": {"ephemeralContainers": null}});
    matches(
        &try_patch(node, "pods/bare/ephemeralcontainers", &removal)?,
        "may not be changed or removed",
    )?;
    let tolerant = json!({"tolerations": [{"key": "a", "operator": "Exists"}]});
    patch(
        node,
        "pods/bare",
        &json!({"metadata": {"labels": {"role": "primary"}}, "spec": tolerant}),
    )?;
    node.has("endpoints/primary", "/subsets/0/addresses/*/targetRef/name", "bare")?;
    node.has("pods/bare", &format!("/spec/tolerations/0/key {id}"), &format!("a {before}"))?;
    delete(node, "pods/bare")?;
    node.shows("pods", "^bare ./1 Terminating")?;
    node.has("pods/bare", id, &before)?;
    delete(node, "pods/bare?gracePeriodSeconds=1")?;
    node.has("pods?fieldSelector=metadata.name=bare", "/items", "[]")
}

fn a_guest_passes_the_policy_of_a_tenant(node: &Node) -> Result<()> {
    node.run("swarm namespace create shop; swarm -n shop image import app.tar app:1")?;
    node.apply(&pod("own, namespace: shop", IDLE, ""), "created")?;
    let own = "/api/v1/namespaces/shop/pods/own";
    node.has(own, "/status/phase", "Running")?;
    for (is_privileged, answer) in [(true, "shop does not permit"), (false, r#""kind":"Pod""#)] {
        let context = json!({"privileged": is_privileged});
        let guest =
            json!({"name": "guest", "image": "app:1", "args": ["app"], "securityContext": context});
        let change = json!({"spec": {"ephemeralContainers": [guest]}});
        matches(&try_patch(node, &format!("{own}/ephemeralcontainers"), &change)?, answer)?;
    }
    node.has(own, "/status/ephemeralContainerStatuses/0/started", "true")
}

/// Jobs that end in every way. One of them and a Deployment have the name `long`.
fn ending_jobs(long: &str) -> String {
    let (never, indexed) =
        ("restartPolicy: Never", "completionMode: Indexed, completions: 3, parallelism: 3");
    let fatal = "podFailurePolicy: {rules: [{action: FailJob, \
            onExitCodes: {containerName: main, operator: In, values: [42]}}]}";
    let second =
        "containers: [{name: other, image: 'app:1', args: [sh, -c, 'sleep 1; echo other']}, ";
    let cron = |name, fields| {
        object(
            "batch/v1",
            "CronJob",
            name,
            &format!("spec: {{{fields}, jobTemplate: {{spec: {{{JOB_TEMPLATE}}}}}}}"),
        )
    };
    let all = [
        workload("Deployment", long, IDLE, ""),
        job(long, "echo main", never, "").replace("containers: [", second),
        job("limit", "exit 1", never, "backoffLimit: 1, completions: 5, parallelism: 2"),
        job("in-place", "echo ran; exit 1", "restartPolicy: OnFailure", "backoffLimit: 1"),
        job("fatal", "exit 42", never, fatal),
        job(
            "partial",
            "exit $((JOB_COMPLETION_INDEX % 2))",
            never,
            &format!("{indexed}, backoffLimitPerIndex: 0"),
        ),
        job(
            "leader",
            "sleep ${JOB_COMPLETION_INDEX}000",
            never,
            &format!("{indexed}, successPolicy: {{rules: [{{succeededIndexes: '0'}}]}}"),
        ),
        job("late", "sleep 1000", never, "activeDeadlineSeconds: 1"),
        job(
            "late-pod",
            "sleep 1000",
            &format!("{never}, activeDeadlineSeconds: 1"),
            "backoffLimit: 0",
        ),
        job("brief", "true", never, "ttlSecondsAfterFinished: 0"),
        cron("steps", "schedule: '5/15 0 29 2 *'"),
        cron(
            "period",
            "schedule: '@every 2s', concurrencyPolicy: Forbid, successfulJobsHistoryLimit: 0",
        ),
    ];
    all.concat()
}

#[test(needs(SITE, KUBECTL))]
fn jobs_end_by_their_rules() -> Result<()> {
    with_node(|node| {
        let long = format!("{}-job", "release-of-a-chart-".repeat(3));
        node.apply(&ending_jobs(&long), "created")?;
        for (name, fields, expected) in [
            (&*long, "/status/succeeded", "CompletionsReached 1"),
            ("limit", "/status/failed", "BackoffLimitExceeded 2"),
            ("in-place", "/status/active", "BackoffLimitExceeded"),
            ("fatal", "/status/failed", "PodFailurePolicy 1"),
            ("partial", "/status/completedIndexes /status/failedIndexes", "FailedIndexes 0,2 1"),
            ("leader", "/status/completedIndexes", "SuccessPolicy 0"),
            ("late", "/status/active", "DeadlineExceeded"),
            ("late-pod", "/status/failed", "BackoffLimitExceeded 1"),
        ] {
            node.has(
                &format!("jobs/{name}"),
                &format!("/status/conditions/1/reason {fields}"),
                expected,
            )?;
        }
        node.shows("pods", "^late-pod-[a-z0-9]+ 0/1 DeadlineExceeded")?;
        node.shows("pods", "^in-place-[a-z0-9]+ 0/1 Error 1 ")?;
        node.says("kubectl logs job/in-place --previous", "^ran$")?;
        node.says_all(
            &format!("kubectl logs job/{long} --all-containers"),
            &["^main$", "^other$"],
        )?;
        node.has("jobs?fieldSelector=metadata.name=brief", "/items", "[]")?;
        node.soon_says("swarm service runs period", "complete")?;
        node.has("jobs?fieldSelector=metadata.name=period-1", "/items", "[]")?;
        node.says("swarm service inspect steps", "5-59/15 0 29 2")?;
        matches(
            &try_patch(node, "jobs/fatal", &second_version())?,
            "spec.template: field is immutable",
        )?;
        delete(node, &format!("jobs/{long}?propagationPolicy=Background"))?;
        node.has(&format!("deployments/{long}"), "/status/readyReplicas", "1")
    })
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS))]
fn nodes_with_one_host_name_have_distinct_names() -> Result<()> {
    with_node(|node| {
        node.add_worker_named("one")?;
        node.shows("/api/v1/nodes", "^one-[a-z0-9]+ Ready")?;
        let name = node.field("/api/v1/nodes", "/items/1/metadata/name")?;
        node.says(&format!("kubectl label node {name} a=b"), "labeled")?;
        node.has("/api/v1/nodes?labelSelector=a=b", NAMES, &name)?;
        let pods =
            pod("first", IDLE, "nodeName: one") + &pod("second", IDLE, "nodeSelector: {a: b}");
        node.apply(&pods, "created")?;
        node.has("pods", "/items/*/spec/nodeName", &format!("one {name}"))
    })
}
