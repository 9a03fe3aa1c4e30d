//! What a site does with releases: checks, rollbacks, drift, holds and signatures.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt as _;
use futures::future::try_join_all;
use tokio::time::sleep;

use super::lab::{Lab, Place};
use crate::pages::{commands, page};
use crate::support::fails;

const APP: &str = "echo \"says $WORD\"; exec busybox sleep 9999";
const COMPOSE: &str =
    "services:\n  web:\n    image: app:1\n    command: [/bin/app]\n    stop_grace_period: 0s\n";
const MANIFESTS: &str = "
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: word}, stringData: {WORD: '${site.name}'}}
---
{apiVersion: a.example/v1, kind: Note, metadata: {name: site}, text: '${site.name}'}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: default}
spec:
  replicas: 1
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - {name: shop, image: 'app:1', command: [/bin/app], envFrom: [{secretRef: {name: word}}],
         volumeMounts: [{name: data, mountPath: /data}]}
";
/// A custom kind, which editors may write.
const NOTES: &str = "
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: notes.a.example},
 spec: {group: a.example, scope: Namespaced, names: {plural: notes, kind: Note}, versions: [{name: v1,
  served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {text: {type: string}}}}}]}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole,
 metadata: {name: notes, labels: {rbac.authorization.k8s.io/aggregate-to-edit: 'true'}},
 rules: [{apiGroups: [a.example], resources: [notes], verbs: ['*']}]}
";
const SLEEP: &str = "exec sleep 9999";
/// Longer than the agent's pause between two looks.
const LOOK: Duration = Duration::from_secs(7);

/// An item of `Services` in a native file.
fn process(name: &str, script: &str) -> String {
    format!(
        "- Name: {name}\n  Mode: {{Replicated: {{Replicas: 1}}}}\n  TaskTemplate:\n    \
         Runtime: {{Process: {{Command: [sh, -c, '{script}']}}}}\n"
    )
}

/// Starts a release on the site `plant`.
async fn deploy(lab: &Lab, fleet: &str, services: &str, options: &str) -> Result<()> {
    lab.file(&format!("{fleet}.yaml"), format!("Services:\n{services}"))?;
    let line =
        format!("swarm fleet deploy {fleet} -d -f {fleet}.yaml --sites name==plant {options}");
    lab.hub.run(&line).await.map(drop)
}

/// Waits for a part of the fleet's row in `hub status`.
async fn reaches(site: &Place, fleet: &str, expected: &str) -> Result<String> {
    site.shows(&format!("swarm hub status | grep '^{fleet} ' | tr -s ' '"), expected).await
}

async fn has(site: &Place, service: &str) -> Result<bool> {
    Ok(site.run("swarm service ls").await?.split_whitespace().any(|it| it == service))
}

async fn has_replicas(site: &Place, service: &str, count: u32) -> Result<()> {
    site.shows(
        &format!(
            "swarm service inspect {service} --format '={{{{.Spec.Mode.Replicated.Replicas}}}}='"
        ),
        &format!("={count}="),
    )
    .await
    .map(drop)
}

#[test(needs(SITE, NFT, OPENSSL))]
async fn sites_check_apply_and_undo_releases() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let (plant, store) = (lab.site("plant", "").await?, lab.cluster("berlin-7", 1, 0).await?);
    lab.join(&store, "kind=store region=de", "--rights tenants").await?;
    lab.hub.image("app:1", APP, 0).await?;
    lab.file("compose.yaml", COMPOSE)?;
    try_join_all([
        the_example_runs_and_follows_labels(&lab, &store).boxed_local(),
        manifests_keep_their_claims(&lab, &store).boxed_local(),
        a_failed_soak_restores_the_whole_release(&lab, &plant).boxed_local(),
        local_objects_and_small_sites_refuse(&lab, &plant).boxed_local(),
        only_signed_releases_run_and_go(&lab).boxed_local(),
    ])
    .await?;
    let said = store
        .run(&commands(&page("docs/reference/fleet-files.md")?, "Local work")?.join("\n"))
        .await?;
    ensure!(said.contains("Hold:") && said.contains("continue"), "{said}");
    plant.run("swarm hub leave").await?;
    fails(&plant.output("swarm hub status").await?, 3, "has no hub")?;
    ensure!(has(&plant, "till").await?);
    Ok(())
}

async fn the_example_runs_and_follows_labels(lab: &Lab, site: &Place) -> Result<()> {
    lab.file("de.yaml", "services: {web: {environment: {WORD: '${site.labels.word:-hallo}'}}}")?;
    let said = lab
        .hub
        .run(&commands(&page("docs/reference/fleet-files.md")?, "Overrides and values")?.join("\n"))
        .await?;
    ensure!(said.contains("says hallo"), "{said}");
    lab.hub.run("swarm site update berlin-7 --label-add word=moin").await?;
    site.shows("swarm -n hub service logs pos", "says moin").await?;
    site.shows("swarm audit | grep pos_web", "create").await?;
    ensure!(
        !site.run("swarm audit | grep pos_default").await?.contains("update"),
        "drift without a cause"
    );
    lab.file("root.yaml", format!("{COMPOSE}    volumes: ['/srv:/srv:ro']"))?;
    lab.hub.run("swarm fleet deploy root -d -f root.yaml --sites kind==store").await?;
    lab.hub.shows("swarm fleet status root", "/srv").await?;
    Ok(())
}

async fn manifests_keep_their_claims(lab: &Lab, site: &Place) -> Result<()> {
    lab.file("shop.yaml", MANIFESTS)?;
    lab.file("notes.yaml", NOTES)?;
    site.run("swarm apply -f notes.yaml").await?;
    site.shows("swarm role ls", "system:aggregate-to-edit").await?;
    lab.hub.run("swarm fleet deploy shop -f shop.yaml --sites kind==store").await?;
    site.shows("swarm -n hub service logs shop", "says berlin-7").await?;
    fails(&site.output("swarm -n hub service scale -d shop=0").await?, 0, "swarm hub hold")?;
    has_replicas(site, "-n hub shop", 1).await?;
    reaches(site, "shop", "1 healthy 1 done").await?;
    lab.file("shop.yaml", MANIFESTS.replace("text:", "other:"))?;
    lab.hub.run("swarm fleet deploy shop -d -f shop.yaml --sites kind==store").await?;
    lab.hub.shows("swarm fleet status shop", "unknown field").await?;
    lab.hub.run("swarm fleet rm shop").await?;
    site.shows("swarm -n hub service ls | grep -c shop", "0").await?;
    ensure!(site.run("swarm -n hub volume ls").await?.contains("data"));
    Ok(())
}

async fn a_failed_soak_restores_the_whole_release(lab: &Lab, site: &Place) -> Result<()> {
    deploy(lab, "till", &(process("till", SLEEP) + &process("old", SLEEP)), "").await?;
    reaches(site, "till", "1 healthy 1 done").await?;
    let alive = lab.file("alive", "")?;
    let script = format!("while test -e {}; do sleep 0.3; done; exit 3", alive.display());
    deploy(lab, "till", &(process("till", &script) + &process("new", SLEEP)), "--soak 1h").await?;
    reaches(site, "till", "2 soaking").await?;
    ensure!(has(site, "new").await? && !has(site, "old").await?);
    std::fs::remove_file(alive)?;
    reaches(site, "till", "1 healthy 2 failed failed during the soak").await?;
    ensure!(has(site, "old").await? && !has(site, "new").await?);
    Ok(())
}

async fn local_objects_and_small_sites_refuse(lab: &Lab, site: &Place) -> Result<()> {
    lab.file("local.yaml", format!("Services:\n{}", process("member", SLEEP)))?;
    lab.file("single.yaml", format!("Services:\n{}", process("single", SLEEP)))?;
    site.run("swarm apply -d --set twin local.yaml; swarm apply -d single.yaml").await?;
    deploy(lab, "twin", &process("other", SLEEP), "").await?;
    lab.hub.shows("swarm fleet status twin", "the site has its own set twin").await?;
    deploy(lab, "clash", &process("single", SLEEP), "").await?;
    lab.hub.shows("swarm fleet status clash", "the site has its own service single").await?;
    lab.hub.run("swarm fleet rm twin; swarm fleet rm clash").await?;
    ensure!(has(site, "member").await? && has(site, "single").await?);

    site.run("swarm hub adopt twin").await?;
    deploy(lab, "twin", &process("member", SLEEP), "").await?;
    reaches(site, "twin", " healthy").await?;

    lab.file(
        "big.yaml",
        format!("{COMPOSE}    deploy: {{resources: {{reservations: {{cpus: 900}}}}}}"),
    )?;
    lab.hub.run("swarm fleet deploy big -d -f big.yaml --sites name==plant").await?;
    lab.hub.shows("swarm fleet status big", "the site has no room for service big_web").await?;
    ensure!(!has(site, "big_web").await?);

    let window = |from, to| format!("--window $(date -d {from}hour +%R)-$(date -d {to}hour +%R)");
    deploy(lab, "night", &process("night", SLEEP), &window("+2", "+4")).await?;
    reaches(site, "night", "1 waiting").await?;
    ensure!(!has(site, "night").await?);
    deploy(lab, "night", &process("night", SLEEP), &window("-2", "+2")).await?;
    reaches(site, "night", "2 done").await.map(drop)
}

async fn only_signed_releases_run_and_go(lab: &Lab) -> Result<()> {
    let (site, lines) = (
        lab.cluster("bank", 1, 0).await?,
        commands(&page("docs/reference/fleet-files.md")?, "Signed releases")?,
    );
    lab.hub.run(&lines[..2].join("\n")).await?;
    lab.hub.run("openssl ecparam -genkey -name prime256v1 -out other.key").await?;
    lab.join(&site, "kind=bank", "--rights admin --require-key release.pub").await?;
    let deploy = "swarm fleet deploy vault -f compose.yaml --sites kind==bank";
    fails(&lab.hub.output(&format!("{deploy} --key other.key")).await?, 1, "another key")?;
    fails(&lab.hub.output(&format!("{deploy} --force")).await?, 1, "requires a signature")?;
    fails(&lab.hub.output(&format!("{deploy} --key release.pub")).await?, 2, "not a private key")?;
    lab.file("leak.yaml", "services: {web: {volumes: ['./release.key:/key:ro']}}")?;
    fails(
        &lab.hub.output(&format!("{} -f leak.yaml", lines[2])).await?,
        2,
        "contain the signing key",
    )?;
    ensure!(!has(&site, "vault_web").await?);
    lab.hub.run(&lines[2]).await?;
    lab.hub
        .run(&format!("{deploy} --force --signer 'openssl dgst -sha256 -sign release.key'"))
        .await?;
    lab.hub.run("swarm fleet rollback -d --to 3 vault").await?;
    lab.hub.shows("swarm fleet status vault", "the signature is for release 3, not 5").await?;
    fails(&lab.hub.output("swarm fleet rm vault").await?, 1, "requires a signature")?;
    ensure!(has(&site, "vault_web").await?);
    lab.hub.run(&lines[3]).await?;
    ensure!(!has(&site, "vault_web").await?);
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn a_site_rolls_back_and_corrects_drift_without_its_hub() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let mut site = lab.cluster("plant", 3, 0).await?;
    lab.join(&site, "", "--rights admin").await?;
    deploy(&lab, "till", &process("old", SLEEP), "").await?;
    deploy(&lab, "shown", &process("shown", SLEEP), "--drift report").await?;
    reaches(&site, "till", "1 done").await?;
    reaches(&site, "shown", "1 healthy 1 done").await?;

    site.run("swarm hub hold --for 1h; swarm service scale -d old=2").await?;
    deploy(&lab, "till", &process("new", SLEEP), "--soak 1h --health-timeout 15s").await?;
    reaches(&site, "till", "1 drifted 2 waiting").await?;
    sleep(LOOK).await;
    has_replicas(&site, "old", 2).await?;
    site.run("swarm hub hold --end").await?;
    reaches(&site, "till", "2 soaking").await?;

    site.run("swarm service scale -d new=2").await?;
    has_replicas(&site, "new", 1).await?;
    reaches(&site, "till", "healthy 2 soaking").await?;

    site.cut()?;
    let leader = site.cluster.leader().await?;
    site.cluster.node(leader).kill()?;
    reaches(&site, "till", "2 failed").await?;
    ensure!(has(&site, "old").await? && !has(&site, "new").await?);

    site.restart().await?;
    site.reboot().await?;
    site.run("swarm service rm old; swarm service scale -d shown=2").await?;
    has_replicas(&site, "old", 1).await?;
    reaches(&site, "shown", "1 drifted").await?;
    sleep(LOOK).await;
    has_replicas(&site, "shown", 2).await?;
    site.heal()?;
    lab.hub.shows("swarm fleet status till", "halted").await.map(drop)
}

#[test(needs(LONG, SITE, NFT))]
async fn a_restored_site_keeps_its_release_and_then_catches_up() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let mut site = lab.site("plant", "").await?;
    deploy(&lab, "till", &process("old", SLEEP), "").await?;
    reaches(&site, "till", "1 done").await?;
    site.run("swarm backup create --plain site.swarmbak").await?;
    deploy(&lab, "till", &process("new", SLEEP), "").await?;
    reaches(&site, "till", "2 done").await?;

    site.cut()?;
    let (backup, node) = (site.run("realpath site.swarmbak").await?, site.cluster.node(0));
    node.lose_machine()?;
    std::fs::remove_dir_all(&node.dir)?;
    node.spawn(&["backup", "restore", "--foreground", backup.trim()])?;
    node.serving().await?;
    fails(&site.output("swarm service rm old").await?, 0, "swarm hub hold")?;
    has_replicas(&site, "old", 1).await?;
    site.heal()?;
    reaches(&site, "till", "2 healthy 2 done").await?;

    // A hub that refuses the site is no cut link.
    deploy(&lab, "first", &process("first", SLEEP), "--soak 20s --health-timeout 15s").await?;
    reaches(&site, "first", "soaking").await?;
    lab.hub.run("swarm site rm plant").await?;
    reaches(&site, "first", "1 healthy 1 done").await.map(drop)
}

#[test(needs(LONG, SITE, NFT))]
async fn scaling_a_deployment_that_declares_no_replicas_is_no_drift() -> Result<()> {
    let lab = Lab::start(1, 0).await?;
    let site = lab.site("berlin-7", "kind=store").await?;
    lab.hub.image("app:1", APP, 0).await?;
    lab.file(
        "shop.yaml",
        MANIFESTS.replace("replicas: 1", "strategy: {rollingUpdate: {maxSurge: 100%}}"),
    )?;
    lab.file("notes.yaml", NOTES)?;
    site.run("swarm apply -f notes.yaml").await?;
    site.shows("swarm role ls", "system:aggregate-to-edit").await?;
    lab.hub.run("swarm fleet deploy shop -f shop.yaml --sites all --drift report").await?;
    site.run("swarm service scale shop=3").await?;
    sleep(2 * LOOK).await;
    let status = site.run("swarm hub status").await?;
    ensure!(!status.contains("differs"), "{status}");
    site.run("swarm service update -d --env-add A=b shop").await?;
    site.shows("swarm hub status", "differs").await.map(drop)
}
