//! Kubernetes manifests: pods with several containers reach each other through Services.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};

use crate::networks::{prints, run};
use crate::support::{SOON, fails};

/// Two init containers write the page in order, and a sidecar with its own user and secret adds a second page.
const WEB: &str = r##"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      initContainers:
      - name: first
        image: app:1
        command: [/scripts/write.sh]
        envFrom: [{configMapRef: {name: settings}}]
        volumeMounts: [{name: www, mountPath: /out}, {name: scripts, mountPath: /scripts}]
      - name: second
        image: app:1
        command: [sh, -c, "echo $(cat /www/index.html) $(PASS) >/www/index.html"]
        env: [{name: PASS, valueFrom: {secretKeyRef: {name: keys, key: init}}}]
        volumeMounts: [{name: www, mountPath: /www}]
      containers:
      - name: main
        image: app:1
        command: [busybox, httpd, -f, -p, "8080", -h, /www]
        ports: [{name: http, containerPort: 8080}]
        env: [{name: PASS, valueFrom: {secretKeyRef: {name: keys, key: main}}}]
        readinessProbe: {httpGet: {port: http}, periodSeconds: 5, timeoutSeconds: 5}
        volumeMounts: [{name: www, mountPath: /www, readOnly: true}]
      - name: side
        image: app:1
        command: [sh, -c, "echo $(busybox id -u) $(cat /keys/side) >/out/side; exec sleep 86400"]
        securityContext: {runAsUser: 1234}
        volumeMounts: [{name: www, mountPath: /out}, {name: keys, mountPath: /keys}]
      volumes:
      - {name: www, emptyDir: {}}
      - {name: keys, secret: {secretName: keys}}
      - {name: scripts, configMap: {name: scripts, defaultMode: 0755}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: scripts, namespace: shop}
data: {write.sh: "#!/bin/sh\necho $GREETING >/out/index.html\n"}
"##;

const SETTINGS: &str = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {GREETING: hello}}
---
{apiVersion: v1, kind: Secret, metadata: {name: keys, namespace: shop}, stringData: {init: one, main: swordfish, side: three}}
";

/// The Service is applied after its pods.
const FRONT: &str = "
apiVersion: v1
kind: Service
metadata: {name: front, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}
";

const DB: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  serviceName: db
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {}}]
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 0
      securityContext: {runAsUser: 999}
      containers:
      - name: db
        image: app:1
        command: [sh, -c, "echo $(POD) >>/data/index.html; exec busybox httpd -f -p $(IP):5432 -h /data"]
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        volumeMounts: [{name: data, mountPath: /data}]
---
{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: db}}}
---
apiVersion: v1
kind: Pod
metadata: {name: client, namespace: shop}
spec: {terminationGracePeriodSeconds: 0, containers: [{name: client, image: "app:1", args: [sleep, "86400"]}]}
"#;

async fn serves(dir: &Path, url: &str, page: &str) -> Result<()> {
    prints(dir, &format!("exec client.shop busybox wget -qO- http://{url}"), page).await
}

/// Checks that the main container sees only its own variables and secrets. Also checks that no file in the node's
/// directory `dir` contains the secret, although the node stores a record of each running task there.
async fn secrets_stay_in_their_containers(dir: &Path) -> Result<()> {
    let env = run(dir, "exec web.shop.1 busybox env").await?;
    ensure!(env.contains("PASS=swordfish") && !env.contains("GREETING"), "{env}");
    let files = run(dir, "exec web.shop.1 busybox find /.swarm -type f").await?;
    ensure!(files.trim() == "/.swarm/values", "files of other containers are visible: {files}");
    let mut search = tokio::process::Command::new("grep");
    let found = search.args(["-rl", "-D", "skip", "swordfish"]).arg(dir).output().await?.stdout;
    ensure!(found.is_empty(), "{}", String::from_utf8_lossy(&found));
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS))]
async fn pods_reach_each_other_by_the_names_and_ports_of_services() -> Result<()> {
    let cluster = Cluster::start(1, 1).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let image = busybox(cluster.scratch(), "app", "")?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    let folder = cluster.scratch().join("k8s");
    fs::create_dir(&folder)?;
    let write = |name: &str, text: &str| fs::write(folder.join(name), text);
    write("web.yaml", WEB)?;
    write("settings.yaml", SETTINGS)?;
    write("db.yml", DB)?;
    let all = format!("apply -f {}", folder.display());
    let one = |name: &str| format!("{all}/{name}");

    let plan = run(&dir, &format!("{all} --dry-run")).await?;
    ensure!(plan.contains("service web.shop created"), "{plan}");
    ensure!(run(&dir, "service ls -q").await?.is_empty(), "the dry run created a service");
    run(&dir, &all).await?;
    write("front.yaml", FRONT)?;
    let later = run(&dir, &one("front.yaml")).await?;
    ensure!(later.contains("balancer front.shop created") && !later.contains("web"), "{later}");
    for name in ["front", "front.shop", "front.shop.svc.cluster.local"] {
        serves(&dir, name, "hello one").await?;
    }
    serves(&dir, "front/side", "1234 three").await?;
    serves(&dir, "db-0.db.default:5432", "db-0").await?;
    serves(&dir, "db-1.db.default.svc.cluster.local:5432", "db-1").await?;
    let other_port = ["exec", "client.shop", "busybox", "wget", "-qO-", "http://front:8080"];
    fails(&Swarm::at(&dir, &other_port).run().await?, 1, "refused")?;
    secrets_stay_in_their_containers(&dir).await?;
    let again = run(&dir, &all).await?;
    ensure!(again.lines().all(|line| line.ends_with("unchanged")), "{again}");

    write("settings.yaml", &SETTINGS.replace("one", "two"))?;
    let changed = run(&dir, &one("settings.yaml")).await?;
    ensure!(!changed.contains("service web.shop"), "{changed}");
    run(&dir, "service update --force --detach web.shop").await?;
    serves(&dir, "front", "hello two").await?;

    run(&dir, &format!("{all} --delete")).await?;
    for noun in ["service", "balancer", "config", "secret"] {
        wait_until(&format!("no {noun} is left"), SOON, async || {
            run(&dir, &format!("{noun} ls -q")).await.ok().filter(String::is_empty)
        })
        .await?;
    }
    ensure!(run(&dir, "volume ls --format {{.Name}}").await?.trim() == "db.data");
    Ok(())
}
