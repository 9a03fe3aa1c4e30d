//! What a pod gets from its node: variables, files, users and paths.

use anyhow::{Result, ensure};

use super::api::JSON;
use super::manifests::object;
use super::node::{Node, with_node};

const PATCH: &str = "application/merge-patch+json";
const STATUS: &str = "/status/containerStatuses/0";

/// The pod `a` of `inputs.yaml` in a namespace.
struct Pod<'a>(&'a Node, &'a str);

impl Pod<'_> {
    fn path(&self, rest: &str) -> String {
        format!("/api/v1/namespaces/{}/{rest}", self.1)
    }

    /// Creates an object in a collection, or patches one.
    fn write(&self, rest: &str, body: &str) -> Result<()> {
        let (method, kind) = if rest.contains('/') { ("PATCH", PATCH) } else { ("POST", JSON) };
        let answer = self.0.send(method, &self.path(rest), kind, body.as_bytes())?;
        ensure!(!answer.contains("Failure"), "{answer}");
        Ok(())
    }

    fn secret(&self, name: &str, fields: &str) -> Result<()> {
        let head = r#""apiVersion": "v1", "kind": "Secret""#;
        self.write("secrets", &format!(r#"{{{head}, "metadata": {{"name": "{name}"}}, {fields}}}"#))
    }

    /// Waits until a script prints these words.
    fn prints(&self, script: &str, words: &str) -> Result<()> {
        self.0.soon_says(
            &format!("swarm -n {} exec a sh -ec '{script}' | xargs", self.1),
            &format!("^{words}$"),
        )
    }

    fn logs(&self, pattern: &str) -> Result<()> {
        self.0.soon_says(&format!("swarm -n {} service logs --raw a", self.1), pattern)
    }

    fn waits_and_starts(&self) -> Result<()> {
        let (node, pod) = (self.0, self.path("pods/a"));
        node.write("inputs.yaml", include_str!("inputs.yaml"))?;
        node.run(&format!("kubectl -n {} apply -f inputs.yaml", self.1))?;
        node.soon_says(
            &format!("kubectl -n {} get pod a -o yaml", self.1),
            r#"secret "keys" not found"#,
        )?;
        node.has(&pod, "/status/phase", "Pending")?;
        self.secret("keys", r#""stringData": {"pass": "swordfish"}, "data": {"bytes": "//4="}"#)?;
        self.logs(r"^old:swordfish:5432 \$\(WORD\) \$\(NONE\) a \{\{x\}\}$")?;
        node.has(&pod, "/status/phase", "Running")?;
        let fields =
            node.field(&pod, "/metadata/uid /spec/nodeName /status/podIP /status/hostIP")?;
        self.prints(
            "echo $ID $NODE $IP $HOST $KUBERNETES_PORT_443_TCP_PORT $MIB $CPUS $RAW",
            &format!("{fields} 443 32 [1-9][0-9]*"),
        )?;
        self.prints(
            "echo $MY_DB_SERVICE_HOST",
            &node.field(&self.path("services/my-db"), "/spec/clusterIP")?,
        )?;
        self.prints(
            "echo -n $BYTES | cat - /etc/app/RAW /etc/app/all/bytes | busybox xxd -p",
            "fffefffefffe",
        )?;
        self.prints(
            "/etc/app/run.sh; cat /memory/file /proc/sys/net/core/somaxconn",
            "ran kept 777",
        )?;
        self.prints(
            "cd /etc/app/all; test -s token; test -s ca.crt; busybox stat -Lc %g:%a bytes",
            "2000:440",
        )?;
        self.prints(
            ": >/own/x; : >/tmp/x; busybox stat -c %g /data/pods/a/x /tmp/x /memory/file",
            "2000 2000 2000",
        )?;
        self.prints(
            "busybox grep -c \" /etc/app tmpfs ro\\| /memory .*size=1024k\" /proc/mounts",
            "2",
        )
    }

    fn follows_changes(&self) -> Result<()> {
        let (node, pod) = (self.0, self.path("pods/a"));
        self.write(
            "configmaps/settings",
            r#"{"data": {"WORD": "new", "gone": null, "added": "y"}}"#,
        )?;
        self.write("secrets/keys", r#"{"stringData": {"pass": "goldfish"}}"#)?;
        self.write(
            "pods/a",
            r#"{"metadata": {"labels": {"b": "c"}, "annotations": {"note": "second"}}}"#,
        )?;
        self.secret("later", r#""stringData": {"LATE": "here"}"#)?;
        let files = "cd /etc/app; echo *; busybox grep -h . ..data/WORD all/deep/pass all/labels all/note /later/*";
        self.prints(files, "RAW WORD added all run.sh new goldfish app=a b=c second here")?;
        self.prints(
            "test -s /etc/app/all/token; echo $URL $LATE; cat /word",
            "old:swordfish:5432 old",
        )?;
        node.has(&pod, &format!("{STATUS}/restartCount"), "0")?;
        node.run(&format!("swarm -n {} exec a busybox killall sleep || true", self.1))?;
        self.logs("^new:goldfish:5432 ")?;
        self.prints("echo $LATE; cat /memory/file /word", "here kept new")?;
        node.send("DELETE", &self.path("configmaps/settings"), JSON, b"")?;
        node.send("DELETE", &self.path("secrets/later"), JSON, b"")?;
        self.prints("busybox ls /later; cat /etc/app/WORD", "new")
    }
}

#[test(needs(SITE, KUBECTL))]
fn files_change_in_place_and_new_containers_get_new_variables() -> Result<()> {
    with_node(|node| {
        node.run("swarm namespace create shop; swarm -n shop image import app.tar app:1")?;
        ["default", "shop"].iter().try_for_each(|it| Pod(node, it).waits_and_starts())?;
        node.stop()?;
        node.restart()?;
        ["default", "shop"].iter().try_for_each(|it| Pod(node, it).follows_changes())?;
        node.says("grep -rl -D skip goldfish n0 | grep -cv /logs/ || true", "^0$")?;
        node.delete("pods --all -A")?;
        let files = swarm_file::memory::memory_dir(&node.path("n0")).join("inputs");
        node.soon_says(&format!("ls {} | wc -l", files.display()), "^0$")
    })
}

fn pod(name: &str, script: &str, container: &str, fields: &str) -> String {
    let main = format!(
        "{{name: main, image: 'app:1', command: [sh, -c, '{script}; exec sleep 999'], {container}}}"
    );
    object(
        "v1",
        "Pod",
        name,
        &format!("spec: {{terminationGracePeriodSeconds: 0, containers: [{main}], {fields}}}"),
    )
}

#[test(needs(SITE, KUBECTL))]
fn a_pod_waits_for_what_its_spec_needs() -> Result<()> {
    with_node(|node| {
        const MOUNT: &str = "volumeMounts: [{name: v, mountPath: /v}]";
        let host = |name: &str, kind: &str| {
            pod(
                name,
                "echo in >>/v",
                MOUNT,
                &format!(
                    "volumes: [{{name: v, hostPath: {{path: {}, type: {kind}}}}}]",
                    node.path(name).display()
                ),
            )
        };
        let doubled = Vec::from_iter(
            (1..64).map(|it| format!("{{name: V{it}, value: '$(V{0})$(V{0})'}}", it - 1)),
        );
        let term = "requiredDuringSchedulingIgnoredDuringExecution: \
            [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}]";
        let escape = "env: [{name: UP, value: ..}], volumeMounts: [{name: v, mountPath: /v, subPathExpr: $(UP)}]";
        let all = [
            pod(
                "full",
                "cat /bin/busybox >/v/x",
                MOUNT,
                "volumes: [{name: v, emptyDir: {sizeLimit: 64Ki}}], restartPolicy: Never",
            ),
            pod("root", ":", "securityContext: {runAsNonRoot: true}", ""),
            pod(
                "key",
                ":",
                "env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: a}}}]",
                "",
            ),
            pod("huge", ":", &format!("env: [{{name: V0, value: x}}, {}]", doubled.join(", ")), ""),
            pod("escape", ":", escape, "volumes: [{name: v, emptyDir: {}}]"),
            pod("image", ":", "imagePullPolicy: Never", "").replace("app:1", "app:3"),
            pod("near", ":", "", &format!("affinity: {{podAffinity: {{{term}}}}}")),
            host("made", "FileOrCreate"),
            host("awaited", "File"),
        ];
        node.apply(&all.concat(), "created")?;
        for name in ["root", "key", "huge", "escape"] {
            node.shows("pods", &format!("^{name} 0/1 CreateContainerConfigError"))?;
        }
        for row in [
            "^image 0/1 (ErrImage|ImagePull)",
            "^near 0/1 Pending",
            "^awaited 0/1 ContainerCreating",
        ] {
            node.shows("pods", row)?;
        }
        node.file_has("made", "^in$")?;
        node.run("touch awaited; swarm image tag app:1 app:3; kubectl label pod made app=db")?;
        node.apply(&object("v1", "ConfigMap", "c", "data: {a: b}"), "created")?;
        for name in ["key", "image", "near", "awaited"] {
            node.shows("pods", &format!("^{name} 1/1 Running"))?;
        }
        node.has("pods/full", "/status/phase /status/reason", "Failed Evicted")
    })
}
