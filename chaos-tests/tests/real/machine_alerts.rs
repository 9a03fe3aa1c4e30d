//! What real nodes find on their machines. `node/alerts/tests` has the messages that follow.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use swarm_chaos::real::{Cluster, wait_until};
use swarm_gate::autolock::status::FileState;
use swarm_model::id::ClusterId;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;
use swarm_net::ca::{Root, certificate_pem};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::alerts::receiver::Receiver;
use crate::autolock;
use crate::federation::lab::Lab;
use crate::pages::run;
use crate::support::LONG;

/// Prints `none` once no current problem matches.
fn absent(word: &str) -> String {
    format!("swarm alert ls | grep -v Ended | grep '{word}' || echo none")
}

#[test]
async fn a_witness_reports_its_memory_and_knows_the_age_of_a_problem() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (token, first) = (cluster.token(Role::Witness).await?, cluster.nodes()[0].addr.to_string());
    let witness = cluster.add_place()?;
    let own = witness.addr.to_string();
    witness.spawn(&["join", "--foreground", "--listen-addr", &own, "--token", &token, &first])?;
    witness.serving().await?;
    let rule = "swarm alert settings --group 1s; swarm alert rule set memory-usage --threshold 1";
    run(&cluster.nodes()[0].dir, rule).await?;

    let list = "swarm alert ls --format '{{.State}} {{.Problem.Rule}} {{.Since}}' | grep memory";
    let mut before = String::new();
    wait_until("both problems keep their onset", LONG, async || {
        let shown = run(&cluster.nodes()[1].dir, list).await.ok()?;
        let is_stable = std::mem::replace(&mut before, shown.clone()) == shown;
        (is_stable && shown.matches("pending memory-usage 2").count() == 2).then_some(())
    })
    .await
}

#[test]
async fn a_missing_program_an_unreachable_channel_and_a_mistyped_namespace_are_named() -> Result<()>
{
    let cluster = Cluster::start(1, 0).await?;
    let (dir, program) = (&cluster.nodes()[0].dir, cluster.scratch().join("sleep"));
    // It keeps its port, and refuses connections.
    let closed = tokio::net::TcpSocket::new_v4()?;
    closed.bind(([127, 0, 0, 1], 0).into())?;
    std::os::unix::fs::symlink("/bin/sleep", &program)?;
    let script = format!(
        "swarm alert settings --group 1s; swarm alert channel add hook webhook http://{}/hook
        swarm -n shop service create --name web --update-monitor 100ms --runtime process -- {} 9999
        swarm -n shop volume ls; test -z \"$(swarm -n sohp volume ls -q)\"
        for it in service stack volume secret; do
            swarm -n sohp $it ls; swarm -n sohp $it ls 2>&1 >/dev/null | grep 'namespace sohp not found'
        done",
        closed.local_addr()?,
        program.display()
    );
    run(dir, &script).await?;
    std::fs::remove_file(&program)?;
    for text in ["shop/web could not start again.*sleep no longer exists", "hook.*never worked"] {
        let list = format!("swarm alert ls -A --no-trunc | grep '{text}'");
        wait_until(text, LONG, async || run(dir, &list).await.ok()).await?;
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn firewalls_and_an_address_without_a_holder_are_problems_until_they_are_mended() -> Result<()>
{
    let lab = Lab::start(1, 1).await?;
    let site = &lab.hub;
    site.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    site.run(
        "swarm alert settings --group 1s; swarm address create 192.0.2.50
        swarm service create --name web --network ingress --publish 8081:8080 app:1 /bin/app",
    )
    .await?;

    let closed = "nft 'add table inet own
        add chain inet own in { type filter hook input priority 0; }; add rule inet own in udp dport 4789 drop'";
    for node in [0, 1] {
        site.output_on(node, closed).await?.ok()?;
    }
    let measured = "swarm network status || true; swarm alert ls";
    site.shows(measured, "The port for networks is blocked").await?;
    site.run("nft delete table inet own").await?;
    let closed = "nft 'flush chain inet own in
        add chain inet own pass { type filter hook forward priority 0; policy drop; }'";
    site.output_on(1, closed).await?.ok()?;
    site.shows("swarm alert ls", "inet own pass drops packets").await?;
    site.output_on(1, "nft delete table inet own").await?.ok()?;
    site.shows(&absent(r"path-blocked\|network-fault\|address-unheld"), "none").await?;

    let all = "for it in $(swarm node ls -q); do swarm node update $it --availability";
    site.run(&format!("{all} drain; done")).await?;
    site.shows("swarm alert ls", "No node holds the floating address 192.0.2.50").await?;
    site.run(&format!("{all} active; done")).await?;
    site.shows(&absent("address-unheld"), "none").await.map(drop)
}

#[test(needs(LONG, SITE, NFT))]
async fn a_lossy_link_and_a_deleted_volume_are_problems_until_they_are_mended() -> Result<()> {
    let lab = Lab::start(1, 1).await?;
    let site = &lab.hub;
    site.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    site.run(
        "swarm alert settings --group 5s
        swarm service create --name db --constraint node.role==manager --mount source=files,target=/a app:1 /bin/app",
    )
    .await?;

    let lossy =
        "nft 'add table inet own; add chain inet own in { type filter hook input priority 0; }
        add rule inet own in meta l4proto udp numgen random mod 10 < 4 drop'";
    site.output_on(1, lossy).await?.ok()?;
    site.shows("swarm alert ls", "The network between nodes loses packets").await?;
    site.output_on(1, "nft delete table inet own").await?.ok()?;
    site.shows(&absent("link-lossy"), "none").await?;

    let files =
        "files=$SWARM_DATA_DIR/volumes/$(swarm volume inspect files --format '{{.ID}}')/data;";
    site.run(&format!("{files} mv $files $files.away")).await?;
    site.shows("swarm alert ls", "Service db has lost its data").await?;
    site.run(&format!("{files} mv $files.away $files")).await?;
    site.shows(&absent("cannot-restart"), "none").await.map(drop)
}

#[test(needs(LONG, SITE, DOCKER))]
async fn a_container_that_has_used_up_its_restarts_is_a_problem_until_it_is_removed() -> Result<()>
{
    let lab = Lab::start(1, 0).await?;
    let site = &lab.hub;
    site.image("app:1", "exit 3", 0).await?;
    let docker = "docker --host unix://$SWARM_DATA_DIR/docker.sock";
    site.run(&format!(
        "swarm alert settings --group 1s; {docker} run -d --name once app:1 /bin/app
        {docker} run -d --name printer --restart on-failure:1 app:1 /bin/app"
    ))
    .await?;
    site.shows("swarm alert ls", "Container printer has failed for good").await?;
    site.run(&format!("! swarm alert ls | grep 'Container once'; {docker} rm printer")).await?;
    site.shows(&absent("job-failed"), "none").await.map(drop)
}

#[test]
async fn an_only_manager_tells_that_its_daemon_keeps_restarting() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    run(&dir, "swarm alert settings --group 1s; swarm alert rule set restarts --threshold 3")
        .await?;
    for count in 1..=3 {
        run(&dir, "! swarm alert ls | grep 'keeps restarting'").await?;
        cluster.node(0).kill()?;
        cluster.node(0).restart()?;
        let counted = format!(
            "test $(grep -o '\"2[^\"]*Z\"' {}/restarts.json | wc -l) = {count}",
            dir.display()
        );
        wait_until("the start is counted", LONG, async || {
            run(&dir, &format!("{counted}; swarm service ls")).await.ok()
        })
        .await?;
    }
    let list =
        "swarm alert ls --format '{{.State}} {{.Problem.Summary}}' | grep 'firing The daemon of'";
    wait_until("the alert fires", LONG, async || run(&dir, list).await.ok()).await.map(drop)
}

#[test]
async fn a_lone_daemon_that_always_ends_within_seconds_sends_a_message() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let receiver = Receiver::serve(&cluster, TcpListener::bind("127.0.0.1:0").await?)?;
    // By default, a daemon evaluates the rules every 5 s, and a message waits 30 s for more alerts.
    let script = format!(
        "swarm alert rule set restarts --threshold 2
        swarm alert channel add hook webhook {}/hook",
        receiver.url
    );
    run(&cluster.nodes()[0].dir, &script).await?;
    for _ in 0..20 {
        cluster.node(0).kill()?;
        cluster.node(0).restart()?;
        if let Ok(told) = timeout(Duration::from_secs(3), receiver.got("/hook", 200, 1)).await
            && told?.iter().any(|it| it.body.contains("keeps restarting"))
        {
            return Ok(());
        }
    }
    bail!("no message has come: {}", cluster.nodes()[0].log_end())
}

#[test]
async fn the_manager_learns_that_a_worker_is_locked() -> Result<()> {
    let cluster = &mut Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let key = autolock::run(cluster, 0, "update --autolock key --attended").await?;
    let worker = cluster.join(Role::Worker).await?;
    autolock::all(cluster, FileState::Encrypted, "").await?;
    autolock::reboot(cluster, worker).await?;
    let list = "swarm alert ls | grep 'node-down.* is locked'";
    wait_until("the cause is named", LONG, async || run(&dir, list).await.ok()).await?;

    autolock::swarm(cluster, worker, "unlock", &key).await?.ok()?;
    cluster.settled().await?;
    autolock::switch_off(cluster, worker)?;
    let list = "swarm alert ls | grep 'node-down.* is down'";
    wait_until("the old cause is gone", LONG, async || run(&dir, list).await.ok()).await.map(drop)
}

#[test]
async fn doctor_shows_the_verdict_of_the_list_about_its_own_disk() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = &cluster.nodes()[0].dir;
    run(dir, "swarm alert settings --group 1s; swarm alert rule set disk-usage --threshold 1")
        .await?;
    let list = "swarm alert ls | grep disk-usage";
    wait_until("the problem is listed", LONG, async || run(dir, list).await.ok()).await?;
    let rows =
        "swarm doctor --format '{{.Check}}: {{.Found}}' | grep '^disk room\\|^disk-usage' || true";
    let shown = run(dir, rows).await?;
    ensure!(shown.lines().count() == 1 && shown.starts_with("disk room: Node "), "{shown}");
    Ok(())
}

#[test(needs(LONG, SITE, KUBECTL))]
async fn objects_that_lack_something_are_problems_until_they_have_it() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let site = &lab.hub;
    site.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    let expired = Root::create(ClusterId::from_raw(1), Timestamp::from_millis(1 << 32))?;
    let expired = certificate_pem(expired.cert_der());
    let apply = |objects: &str| {
        format!(
            "swarm kubeconfig >kube; kubectl --kubeconfig kube apply -f - <<'END'\n{objects}\nEND"
        )
    };
    let first = format!("{OBJECTS}stringData: {{tls.key: a, tls.crt: {expired:?}}}");
    site.run("swarm alert settings --group 1s; swarm update --oidc-issuer https://127.0.0.1:9 --oidc-client a").await?;
    site.run(&format!("swarm secret create unused - <<'END'\n{expired}END")).await?;
    site.run(&apply(&first)).await?;

    let list = "swarm alert ls -A --format '{{.State}} {{.Problem.Summary}}: {{.Problem.Cause}}' | grep '^[pf]'";
    let expected = [
        "Pod shop/files waits, and starts nothing new: it names what does not exist: PersistentVolumeClaim gone",
        "Service second cannot serve its clients: it is pending: port 8085",
        "Service typo cannot serve its clients: Service typo selects no workload",
        "Ingress front cannot serve its clients: Service back does not exist",
        "HorizontalPodAutoscaler load scales nothing: Deployment wbe does not exist",
        "The certificate in secret tls has expired",
        "Logins through https://127.0.0.1:9 fail",
    ];
    for text in expected {
        site.shows(list, text).await?;
    }
    site.shows(&format!("{list} | grep 'is down'"), "container a cannot start").await?;
    let own = r"cannot serve\|waits,\|scales\|in secret\|Logins";
    let count = format!("echo found $({list} | grep -c '{own}')");
    site.shows(&count, &format!("found {}", expected.len())).await?;

    site.run("swarm update --oidc-issuer off").await?;
    site.run(
        "export KUBECONFIG=kube; kubectl -n shop delete pod files; kubectl delete svc first typo
        kubectl delete hpa load; kubectl delete secret tls; kubectl create service clusterip back --tcp 80",
    )
    .await?;
    site.shows(list, "Ingress front cannot serve its clients: Service back selects no workload")
        .await?;
    site.shows(&count, "found 1").await.map(drop)
}

const OBJECTS: &str = "---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 0, selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: a, image: 'app:1', command: [/bin/app]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: first},
  spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 8085}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: second},
  spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 8085}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: typo},
  spec: {type: NodePort, selector: {app: wbe}, ports: [{port: 80}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: front},
  spec: {tls: [{secretName: tls}], defaultBackend: {service: {name: back, port: {number: 80}}}}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: load},
  spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: wbe}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: db, namespace: shop},
  spec: {selector: {matchLabels: {app: db}},
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: a, image: 'app:1', command: [/bin/app],
    envFrom: [{configMapRef: {name: settings}}]}]}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: files, namespace: shop},
  spec: {containers: [{name: a, image: 'app:1', volumeMounts: [{name: a, mountPath: /a}]}],
    volumes: [{name: a, persistentVolumeClaim: {claimName: gone}}]}}
---
apiVersion: v1
kind: Secret
metadata: {name: tls}
type: kubernetes.io/tls
";

#[test]
async fn a_node_that_runs_short_of_memory_stores_its_history_before_it_crashes() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = &cluster.nodes()[0].dir;
    run(dir, "swarm alert settings --group 1s; swarm alert rule set memory-usage --threshold 1")
        .await?;
    let stored = dir.join("metrics/recent");
    wait_until("the history is stored", LONG, async || stored.exists().then_some(())).await
}
