//! The containers of a pod: their order, restarts, probes, handlers, limits and logs.

use anyhow::{Result, ensure};

use super::manifests::object;
use super::node::{Node, with_node};
use super::probe_server;

/// The end of a script that waits for the file `/crash`, or for its stop signal.
const WAIT: &str = "until test -e /crash; do sleep 0.3; done; exit 7";
const DATA: &str = "volumeMounts: [{name: data, mountPath: /data}]";
const FIRST: &str = "/status/containerStatuses/0";
const ALL: &str = "/status/containerStatuses/*";

fn container(name: &str, script: &str, fields: &str) -> String {
    format!("{{name: {name}, image: 'app:1', command: [sh, -c, '{script}'], {fields}}}, ")
}

/// A pod with the empty directory `data`.
fn pod(name: &str, inits: &str, containers: &str, fields: &str) -> String {
    let common = "terminationGracePeriodSeconds: 0, volumes: [{name: data, emptyDir: {}}]";
    object(
        "v1",
        "Pod",
        name,
        &format!(
            "spec: {{{common}, initContainers: [{inits}], containers: [{containers}], {fields}}}"
        ),
    )
}

fn exec(script: &str) -> String {
    format!("exec: {{command: [sh, -c, '{script}']}}")
}

#[test(needs(SITE, KUBECTL))]
fn containers_restart_in_their_pod() -> Result<()> {
    with_node(|node| {
        let init = container(
            "init",
            "busybox mkdir -p /data/sub; echo init >>/data/sub/runs; echo set >/data/file",
            DATA,
        );
        let parts = "volumeMounts: [{name: data, mountPath: /sub, subPath: sub}, {name: data, mountPath: /file, subPath: file}]";
        let script = format!(
            "echo a >>/sub/runs; echo `busybox cat /file /sub/runs`; echo -n bye >/dev/termination-log; {WAIT}"
        );
        node.apply(
            &pod(
                "kept",
                &init,
                &(container("a", &script, parts) + &container("b", "echo b; sleep 999", "")),
                "",
            ),
            "created",
        )?;
        node.shows("pods", "^kept 2/2 Running")?;
        let identity = "/metadata/uid /status/podIP";
        let (before, counts) =
            (node.field("pods/kept", identity)?, format!("{ALL}/restartCount {ALL}/ready"));
        node.stop()?;
        node.restart()?;
        node.soon_says("kubectl exec kept -c b -- sh -c 'echo in'", "^in$")?;
        let _crash = node.spawn("kubectl exec kept -c a -- sh -c ': >/crash'", "said")?;
        node.has("pods/kept", &counts, "1 0 true true")?;
        node.has(
            "pods/kept",
            &format!("{FIRST}/lastState/terminated/exitCode {FIRST}/lastState/terminated/message"),
            "7 bye",
        )?;
        node.soon_says("kubectl logs kept -c a | xargs", "^set init a a$")?;
        node.soon_says("kubectl logs kept -c a --previous | xargs", "^set init a$")?;
        node.refuses("kubectl logs kept -c b --previous", "previous terminated container")?;
        node.soon_says("swarm service logs --raw kept", r"^\[b\] b$")?;
        node.soon_says(
            "kubectl top pod kept --containers | xargs",
            "kept a [0-9]+m [0-9]+Mi kept b [0-9]+m ",
        )?;
        node.run("kubectl debug pod/kept --image app:2 -c guest --target b --profile baseline -- busybox ps")?;
        node.soon_says("kubectl logs kept -c guest", "sleep 999")?;

        // The sandbox ends while no daemon runs, as in a reboot.
        let task = node.run("swarm service ps -q --no-trunc kept")?;
        node.stop()?;
        node.run(&format!(
            "kill -9 $(grep -ao 'program....pid.:[0-9]*' n0/tasks/{task}/start | cut -d: -f3)"
        ))?;
        node.restart()?;
        node.has("pods/kept", &counts, "2 1 true true")?;
        node.soon_says("kubectl logs kept -c a | xargs", "^set init a a init a$")?;
        ensure!(node.field("pods/kept", identity)? == before, "the pod was replaced");
        node.delete("pod kept")?;
        a_new_image_restarts_only_its_container(node)?;
        a_native_pod_of_a_tenant_restarts_in_place(node)?;
        node.soon_says("ls n0/tasks | xargs", "^$")
    })
}

fn a_new_image_restarts_only_its_container(node: &Node) -> Result<()> {
    node.run("echo new >app/mark; tar -C app -cf new.tar .; swarm image import new.tar app:new")?;
    let first = container("a", "cat /mark; exec sleep 999", "imagePullPolicy: Never")
        .replace("app:1", "app:typo");
    node.apply(
        &pod("swap", "", &(first + &container("b", "sleep 999", "")), "restartPolicy: Never"),
        "created",
    )?;
    node.shows("pods", "^swap 0/2 (ErrImage|ImagePull)")?;
    let fields =
        format!("{FIRST}/image {ALL}/restartCount {ALL}/ready {FIRST}/state/waiting/reason");
    for (image, state) in [
        ("app:1", "0 0 true true"),
        ("app:none", "0 0 false true ImagePullBackOff"),
        ("app:new", "1 0 true true"),
    ] {
        node.says(&format!("kubectl set image pod/swap a={image}"), "updated")?;
        node.has("pods/swap", &fields, &format!("{image} {state}"))?;
    }
    node.soon_says("kubectl logs swap -c a", "^new$")?;
    node.delete("pod swap")
}

fn a_native_pod_of_a_tenant_restarts_in_place(node: &Node) -> Result<()> {
    node.run("swarm namespace create shop; swarm -n shop image import app.tar app:1")?;
    let options = "--pod -v /data --pre 'echo pre >>/data/runs' --post-start ': >/begun' --sidecar 'side=sleep 999'";
    let script = "until test -e /begun; do sleep 0.1; done; echo run >>/data/runs; echo `busybox cat /data/runs`; \
        busybox mkdir /data/once 2>&- || exec sleep 999";
    node.run(&format!("swarm -n shop service create -d --name own --stop-grace-period 0s {options} app:1 sh -c '{script}'"))?;
    node.soon_says(
        "swarm --namespace shop service logs --raw --container main own.1 | xargs",
        "^pre run run$",
    )?;
    node.soon_says("swarm -n shop exec -c side own.1 busybox cat /proc/self/uid_map", " 65536$")?;
    // A rollback needs a version that the leader has seen running.
    node.soon_says("swarm -n shop service ls", " 1/1")?;
    node.refuses("swarm -n shop service update --entrypoint /missing own", "roll")?;
    for (settings, reason) in [
        ("Processes: host", "the node's processes"),
        ("HostIPC: true", "IPC namespace"),
        ("Lifecycle: {AppArmorProfile: unconfined}", "other profiles"),
        (
            "Lifecycle: {PreStop: {Run: {Request: {Host: 127.0.0.2, Port: 18444, Path: /}}}}",
            "a host in probes",
        ),
    ] {
        let runtime = format!("Runtime: {{Container: {{Image: 'app:1', Pod: {{{settings}}}}}}}");
        node.write(
            "pod.yaml",
            format!(
                "Services: [{{Name: wide, Mode: {{Global: {{}}}}, TaskTemplate: {{{runtime}}}}}]"
            ),
        )?;
        node.refuses("swarm -n shop apply pod.yaml", reason)?;
    }
    let service = |lifecycle: &str| {
        let sidecar =
            format!("{{Name: side, Command: [sleep, '999'], Lifecycle: {{{lifecycle}}}}}");
        let container = format!(
            "Image: 'app:1', Pod: {{}}, Program: {{Command: [app], Sidecars: [{sidecar}]}}"
        );
        let template = format!("StopGraceMs: 0, Runtime: {{Container: {{{container}}}}}");
        node.write(
            "pod.yaml",
            format!(
                "Services: [{{Name: able, Mode: {{Global: {{}}}}, TaskTemplate: {{{template}}}}}]"
            ),
        )
    };
    service("AppArmorProfile: unconfined")?;
    node.refuses("swarm -n shop apply pod.yaml", "other profiles")?;
    service("PostStart: {Run: {Command: [sh, -c, 'echo begun >/note']}}")?;
    node.run("swarm -n shop apply pod.yaml")?;
    node.soon_says("swarm -n shop exec -c side able cat /note", "^begun$")?;
    node.run("swarm -n shop service rm own able").map(drop)
}

#[test(needs(SITE, KUBECTL))]
fn each_container_has_its_own_probes_handlers_and_limits() -> Result<()> {
    with_node(|node| {
        let _servers = probe_server::start(node)?;
        let never = "restartPolicy: Never";
        let limit = "resources: {limits: {memory: 16Mi}}";
        let ends = [
            container("a", "exec busybox dd if=/dev/zero of=/dev/null bs=64M count=1", limit),
            container("b", "sleep 1; exec busybox dd if=/dev/zero of=/dev/null bs=64M count=1", ""),
            container(
                "c",
                "echo -n why; exit 3",
                "terminationMessagePolicy: FallbackToLogsOnError",
            ),
            container(
                "d",
                "sleep 999",
                &format!("lifecycle: {{postStart: {{{}}}}}", exec("exit 1")),
            ),
            container("e", "sleep 999", "livenessProbe: {tcpSocket: {port: 1}, periodSeconds: 1}"),
            container("f", "sleep 999", "startupProbe: {httpGet: {port: 1}, periodSeconds: 1}"),
        ];
        let link = container("init", "busybox ln -s .. /data/out", DATA);
        let through_link =
            container("a", ":", "volumeMounts: [{name: data, mountPath: /out, subPath: out}]");
        let sees = container("a", "exec sleep 987", "")
            + &container("b", "until busybox killall sleep; do busybox usleep 100000; done", "");
        let pods = [
            pod("ends", "", &ends.concat(), never),
            pod("link", &link, &through_link, ""),
            pod("shared", "", &sees, &format!("{never}, shareProcessNamespace: true")),
            probed(),
            ordered(node)?,
        ];
        node.apply(&pods.concat(), "created")?;
        let codes = format!("/status/phase {ALL}/state/terminated/exitCode");
        node.has("pods/ends", &codes, "Failed 137 0 3 137 137 137")?;
        node.has(
            "pods/ends",
            &format!("{FIRST}/state/terminated/reason {ALL}/state/terminated/message"),
            "OOMKilled why\n",
        )?;
        node.has("pods/link", &format!("{FIRST}/lastState/terminated/reason"), "StartError")?;
        node.has("pods/shared", &codes, "Failed 143 0")?;
        node.keeps("pods/probed", &format!("{ALL}/ready"), "true false true false")?;
        node.shows("pods", "^ordered 3/3 Running")?;
        node.delete("pods --all")?;
        node.soon_says(
            "xargs <data/order",
            "^one init two main post-start pre-stop -main -two -one$",
        )
    })
}

/// A pod whose first and third container become ready.
fn probed() -> String {
    let probe =
        |check: &str| format!("readinessProbe: {{{check}, periodSeconds: 1, timeoutSeconds: 9}}");
    let https = |headers| {
        probe(&format!(
            "httpGet: {{scheme: HTTPS, host: 127.0.0.2, port: 18444, httpHeaders: [{headers}]}}"
        ))
    };
    let all = [
        container("a", "sleep 999", &https("{name: Host, value: well}")),
        container("b", "sleep 999", &https("")),
        container(
            "c",
            "busybox nc -ll -p 9000 -e busybox nc 127.0.0.2 18445",
            &probe("grpc: {port: 9000, service: well}"),
        ),
        container("d", "sleep 999", &probe("grpc: {port: 9000}")),
    ];
    pod("probed", "", &all.concat(), "hostNetwork: true")
}

/// A pod whose containers note their starts and stops in the file `data/order`.
fn ordered(node: &Node) -> Result<String> {
    node.run("mkdir data")?;
    let script = |name: &str| {
        format!(
            "trap \"echo -{name} >>/data/order; exit\" TERM; echo {name} >>/data/order; : >/up; {WAIT}"
        )
    };
    let started = format!("startupProbe: {{{}, timeoutSeconds: 9}}", exec("test -e /up"));
    let sidecar =
        |name| container(name, &script(name), &format!("restartPolicy: Always, {started}, {DATA}"));
    let inits =
        [sidecar("one"), container("init", "echo init >>/data/order", DATA), sidecar("two")];
    let after = exec("until test -e /up; do sleep 0.1; done; echo post-start >>/data/order");
    let hooks = format!(
        "lifecycle: {{postStart: {{{after}}}, preStop: {{{}}}}}, {DATA}",
        exec("echo pre-stop >>/data/order")
    );
    let pod = pod("ordered", &inits.concat(), &container("main", &script("main"), &hooks), "");
    Ok(pod
        .replace("Seconds: 0", "Seconds: 50")
        .replace("emptyDir: {}", &format!("hostPath: {{path: {}}}", node.path("data").display())))
}
