//! What charts expect of a node: logs in `/var/log`, the effect of requests, metrics, runtime classes and hosts.

use anyhow::Result;

use super::manifests::{IDLE, SERVER, object, pod, workload};
use super::node::{Node, with_node};

fn collector(name: &str, path: &str) -> String {
    let mount = format!("volumeMounts: [{{name: logs, mountPath: {path}, readOnly: true}}]");
    let volume = format!("volumes: [{{name: logs, hostPath: {{path: {path}, type: Directory}}}}]");
    pod(name, &format!("{IDLE}, {mount}"), &volume)
}

#[test(needs(SITE, KUBECTL))]
fn the_logs_of_pods_are_in_var_log_while_a_collector_mounts_it() -> Result<()> {
    with_node(|node| {
        node.run("mkdir -p log elsewhere")?;
        node.restart_with_mount("log", "/var/log")?;
        node.apply(&workload("StatefulSet", "db", SERVER, ""), "created")?;
        node.rolled_out("statefulset/db")?;
        node.run("swarm namespace create shop --allow bind=/var/log:ro; swarm -n shop image import app.tar app:1")?;
        node.write("tenant.yaml", collector("spy", "/var/log"))?;
        node.run("swarm apply -n shop -f tenant.yaml")?;
        node.says(
            "kubectl exec -n shop spy -- busybox cat /proc/mounts | grep -c n0/logs || :",
            "^0$",
        )?;
        node.says("find log | xargs", "^log$")?;

        node.apply(&collector("first", "/var/log/pods"), "created")?;
        let uid = node.field("pods/db-0", "/metadata/uid")?;
        let read = |pod, files: &str| {
            format!("kubectl exec {pod} -- sh -c 'busybox cat /var/log/{files}'")
        };
        let (files, line) =
            (format!("pods/default_db-0_{uid}/main"), "^[-0-9]{10}T[:.0-9]+Z stdout F one$");
        node.soon_says(&read("first", &format!("{files}/0.log")), line)?;
        node.refuses(
            "kubectl exec first -- sh -c 'echo a >>$(echo /var/log/pods/*db-0*/main/0.log)'",
            "Read-only",
        )?;

        // Files of a kubelet stay, and a planted link is not followed.
        node.run(r"mkdir -p log/pods/a_b_c/d; touch log/pods/a_b_c/d/0.log; ln -s /a log/containers/a.log")?;
        node.run(
            r#"ln -s "$PWD/n0/logs/a" elsewhere/0.log; ln -s "$PWD/elsewhere" log/pods/planted"#,
        )?;
        node.apply(&collector("second", "/var/log"), "created")?;
        node.wait_for("Ready", "pod/second")?;
        node.delete("pod first")?;
        node.says(&read("second", "containers/db-0_default_main-*.log"), line)?;
        node.says("ls log/containers", "^db-0_default_main-[0-9a-f]{64}.log$")?;

        node.stop()?;
        node.restart()?;
        let twice = "args: [sh, -c, '[ -e /state/ran ] && echo again && exec sleep 999; echo >/state/ran'], \
                     volumeMounts: [{name: state, mountPath: /state}]";
        node.apply(&pod("twice", twice, "volumes: [{name: state, emptyDir: {}}]"), "created")?;
        node.soon_says(&read("second", "pods/default_twice_*/main/[01].log"), " stdout F again$")?;

        node.apply(&pod("short", "args: [sh, -c, echo over]", "restartPolicy: Never"), "created")?;
        node.has("pods/short", "/status/phase", "Succeeded")?;
        node.soon_says(&read("second", "containers/short_*.log"), " stdout F over$")?;

        node.delete("pod second")?;
        let left = "^elsewhere/0.log log/containers/a.log log/pods/a_b_c log/pods/planted$";
        node.soon_says("echo elsewhere/* log/*/*", left)
    })
}

#[test(needs(SITE, KUBECTL))]
fn a_pod_gets_what_its_requests_its_runtime_class_and_its_aliases_ask_for() -> Result<()> {
    with_node(|node| {
        requests_decide_who_gets_the_processor_and_who_is_killed(node)?;
        the_proxy_of_a_node_has_its_metrics_for_those_with_that_right(node)?;
        a_runtime_class_chooses_nodes_and_no_sandbox_is_pretended(node)?;
        let aliases = "hostAliases: [{ip: 192.0.2.7, hostnames: [a, b]}]";
        node.apply(&pod("aliased", IDLE, aliases), "created")?;
        let lines =
            "kubectl exec aliased -- busybox sed -n '1p;/^192.0.2.7/p' /etc/hosts | tr '\\t\\n' _";
        node.soon_says(lines, "^# Kubernetes-managed hosts file._192.0.2.7_a_b_$")
    })
}

fn requests_decide_who_gets_the_processor_and_who_is_killed(node: &Node) -> Result<()> {
    let requests =
        format!("{IDLE}, resources: {{requests: {{cpu: 500m}}, limits: {{memory: 64Mi}}}}");
    node.apply(&(pod("db", &requests, "") + &pod("batch", IDLE, "")), "created")?;
    node.wait_for("Ready", "pod/db pod/batch")?;
    // Some machines let nobody lower a score.
    node.says("kubectl exec db -- busybox cat /proc/1/oom_score_adj", "^(0|-[0-9]+)$")?;
    node.says("kubectl exec batch -- busybox cat /proc/1/oom_score_adj", "^100$")?;
    for (name, weights) in [("db", "^(600|6144)$"), ("batch", "^(100|1024)$")] {
        let files = format!(
            "-path \"*/$(swarm service ps -q --no-trunc {name})/cpu.[sw][he][ai]*\" ! -name '*.nice'"
        );
        node.says(
            &format!("{{ find /sys/fs/cgroup {files} -exec cat {{}} + || :; }} 2>/dev/null"),
            weights,
        )?;
    }
    Ok(())
}

fn the_proxy_of_a_node_has_its_metrics_for_those_with_that_right(node: &Node) -> Result<()> {
    node.run(
        "swarm update --api-listen on; kubectl create serviceaccount scraper
         kubectl create clusterrole scraper --verb get --resource nodes/proxy
         kubectl create rolebinding scraper --clusterrole scraper --serviceaccount default:scraper",
    )?;
    let get = |path| {
        format!(
            r#"curl -sSk -H "Authorization: Bearer $(kubectl create token scraper)" \
               https://127.0.0.1:2377/api/v1/nodes/one/proxy/{path}"#
        )
    };
    node.soon_says(&get("metrics/cadvisor"), "Forbidden")?;
    node.run("kubectl create clusterrolebinding scraper --clusterrole scraper --serviceaccount default:scraper")?;
    let series = r#"^container_cpu_usage_seconds_total\{.*pod="db""#;
    node.says_all(&get("metrics/cadvisor"), &[series, "^machine_cpu_cores"])?;
    node.says(&get("metrics/resource"), series)?;
    node.says(&(get("metrics") + " | cut -d_ -f1 | grep -v '#' | uniq | xargs"), "^swarm$")?;
    node.says(&get("exec/default/db/main"), "serves only metrics")
}

fn a_runtime_class_chooses_nodes_and_no_sandbox_is_pretended(node: &Node) -> Result<()> {
    let class = |name, fields| object("node.k8s.io/v1", "RuntimeClass", name, fields);
    let classes = class("sandbox", "handler: runsc")
        + &class("gpu", "handler: nvidia, scheduling: {nodeSelector: {card: big}}");
    let user = |class: &str| pod(class, IDLE, &format!("runtimeClassName: {class}"));
    node.write("classes.yaml", classes + &user("gpu") + &user("nvidia"))?;
    node.run("swarm apply --detach -f classes.yaml")?;
    node.wait_for("Ready", "pod/nvidia")?;
    node.has(
        "pods/gpu",
        "/spec/nodeSelector/card /status/conditions/0/reason",
        "big Unschedulable",
    )?;
    node.run("kubectl label node one card=big")?;
    node.wait_for("Ready", "pod/gpu")?;

    let conflict = pod("a", IDLE, "runtimeClassName: gpu, nodeSelector: {card: small}");
    for (pod, why) in [
        (user("sandbox"), "no runtime \"runsc\""),
        (user("other"), "not found"),
        (conflict, "conflict"),
    ] {
        node.write("refused.yaml", pod)?;
        node.refuses("kubectl create -f refused.yaml", &format!("Forbidden.*{why}"))?;
        node.refuses("swarm apply -f refused.yaml", why)?;
    }
    // Neither the same manifest nor the loss of its class ends a pod.
    let uid = node.field("pods/gpu", "/metadata/uid")?;
    node.run("swarm apply --detach -f classes.yaml; kubectl delete runtimeclass gpu; kubectl set image pod/gpu main=app:2")?;
    node.keeps("pods/gpu", "/metadata/uid /status/phase", &format!("{uid} Running"))
}
