//! Locked nodes: the unlock key, peers, the hub, Docker's client, backups and recovery. `trust` has the TPM.

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Output, Swarm, wait_until};
use swarm_gate::autolock::status::{AutolockStatus, FileState};
use swarm_model::node::Role;
use swarm_node::autolock;
use swarm_node::autolock::unlock_key::UnlockKey;
use swarm_runtime::process::is_memory;

use crate::encryption::{MARKER, revealing, secrets_in};
use crate::support::{SOON, fails};

pub(crate) async fn swarm(
    cluster: &Cluster,
    node: usize,
    line: &str,
    input: &str,
) -> Result<Output> {
    let command = Swarm::at(&cluster.nodes()[node].dir, &Vec::from_iter(line.split_whitespace()));
    command.run_with(input.as_bytes()).await
}

pub(crate) async fn run(cluster: &Cluster, node: usize, line: &str) -> Result<String> {
    swarm(cluster, node, line, "").await?.ok().with_context(|| line.to_owned())
}

/// Ends the node's processes and empties its keyring.
pub(crate) fn switch_off(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.node(node).lose_machine()?;
    autolock::forget(&cluster.node(node).dir);
    Ok(())
}

pub(crate) async fn reboot(cluster: &mut Cluster, node: usize) -> Result<()> {
    switch_off(cluster, node)?;
    cluster.node(node).restart()?;
    cluster.node(node).serving().await
}

/// Waits until the node says that it is locked, for `reason`.
pub(crate) async fn locked(cluster: &Cluster, node: usize, reason: &str) -> Result<()> {
    let node = &cluster.nodes()[node];
    let says = wait_until(reason, SOON, async || {
        let said = format!("{:#}", node.info().await.err()?);
        (said.contains("is locked") && said.contains(reason)).then_some(())
    });
    says.await.with_context(|| node.log_end())
}

/// Waits until the first node sees all nodes with `files` and `methods`, and all of them serve.
pub(crate) async fn all(cluster: &Cluster, files: FileState, methods: &str) -> Result<()> {
    cluster.settled().await?;
    let mut last = String::new();
    let done = wait_until("all nodes follow the setting", SOON, async || {
        let nodes = cluster.client(0).get::<AutolockStatus>("/v1/autolock").await.ok()?.nodes;
        last = format!("{nodes:?}");
        nodes
            .iter()
            .all(|it| it.files == files && it.methods.ends_with(methods) && it.error.is_empty())
            .then_some(())
    });
    done.await.context(last)
}

#[test]
async fn peers_unlock_members_that_missed_changes_but_no_removed_node() -> Result<()> {
    let cluster = &mut Cluster::start(1, 0).await?;
    fails(&swarm(cluster, 0, "update --autolock peers", "").await?, 4, "--attended")?;
    let said = swarm(cluster, 0, "update --autolock peers --attended", "").await?;
    let in_memory = ["/run", "/run/swarm"].iter().any(|it| is_memory(it.as_ref()));
    let is_exposed = rustix::process::geteuid().is_root() && !in_memory;
    ensure!(said.stderr.contains("mount a tmpfs") == is_exposed, "{}", said.stderr);
    let first = said.ok()?;
    cluster.join(Role::Worker).await?;
    all(cluster, FileState::Encrypted, "peers").await?;
    fails(&swarm(cluster, 1, "unlock-key", "").await?, 1, "on a manager")?;
    let worker = cluster.node(1).info().await?.node_id;

    switch_off(cluster, 1)?;
    run(cluster, 0, "unlock-key --rotate").await?;
    run(cluster, 0, "ca --rotate").await?;
    let key = run(cluster, 0, "unlock-key --rotate").await?;
    let id = first.parse::<UnlockKey>().map_err(anyhow::Error::msg)?.id().short();
    ensure!(key != first && run(cluster, 0, &format!("unlock-key --id {id}")).await? == first);
    reboot(cluster, 0).await?;
    reboot(cluster, 1).await?;
    locked(cluster, 1, "swarm unlock").await?;
    fails(&swarm(cluster, 1, "unlock", &key).await?, 1, &id)?;
    fails(&swarm(cluster, 0, "unlock", &first).await?, 1, "invalid key")?;
    swarm(cluster, 0, "unlock", &key).await?.ok()?;
    all(cluster, FileState::Encrypted, "peers").await?;

    switch_off(cluster, 1)?;
    run(cluster, 0, "update --autolock off").await?;
    reboot(cluster, 1).await?;
    all(cluster, FileState::Plain, "").await?;
    ensure!(!autolock::is_on(&cluster.node(1).dir));

    let key = run(cluster, 0, "update --autolock peers --attended").await?;
    let audit = run(cluster, 0, "audit --format json").await?;
    ensure!(audit.contains("autolock off") && audit.contains("GET /v1/unlock-key"), "{audit}");
    ensure!(!audit.contains(key.trim()));
    switch_off(cluster, 1)?;
    run(cluster, 0, &format!("node rm --force {worker}")).await?;
    reboot(cluster, 1).await?;
    locked(cluster, 1, "not a member").await?;
    ensure!(swarm(cluster, 1, "leave", "").await?.stderr.contains("--force"));
    run(cluster, 1, "leave --force").await?;
    ensure!(cluster.node(1).dir.read_dir()?.next().is_none());
    Ok(())
}

#[test]
async fn a_witness_locks_like_any_node_and_gets_no_cluster_keys() -> Result<()> {
    let cluster = &mut Cluster::start(2, 0).await?;
    let early = cluster.join(Role::Witness).await?;
    cluster.settled().await?;
    let dir = cluster.node(early).dir.clone();
    swarm(cluster, 0, &format!("config create {MARKER} -"), MARKER).await?.ok()?;
    let is_stored = async || revealing(&dir, &[MARKER.into()]).ok().filter(|it| !it.is_empty());
    wait_until("the config on the witness", SOON, is_stored).await?;
    let secrets = secrets_in(&dir)?;

    run(cluster, 0, "update --autolock peers --attended").await?;
    let late = cluster.join(Role::Witness).await?;
    all(cluster, FileState::Encrypted, "peers").await?;
    let plain = revealing(&dir, &secrets)?;
    ensure!(plain.is_empty(), "{plain:?}");

    run(cluster, 0, "unlock-key --rotate").await?;
    reboot(cluster, early).await?;
    reboot(cluster, late).await?;
    all(cluster, FileState::Encrypted, "peers").await?;
    fails(&swarm(cluster, early, "unlock-key", "").await?, 1, "on a manager")?;
    for name in ["ca.pem", "cluster-secret", "sealing-keys"] {
        ensure!(!dir.join(name).exists(), "the witness has {name}");
    }

    run(cluster, 0, "update --autolock off").await?;
    all(cluster, FileState::Plain, "").await?;
    ensure!(!autolock::is_on(&dir));
    Ok(())
}

#[test]
async fn a_manager_that_missed_a_new_ca_unlocks_the_others() -> Result<()> {
    let cluster = &mut Cluster::start(3, 0).await?;
    let key = run(cluster, 0, "update --autolock peers --attended").await?;
    switch_off(cluster, 2)?;
    wait_until("a new CA", SOON, async || run(cluster, 0, "ca --rotate").await.ok()).await?;
    switch_off(cluster, 0)?;
    switch_off(cluster, 1)?;
    for node in 0..3 {
        reboot(cluster, node).await?;
    }
    swarm(cluster, 2, "unlock", &key).await?.ok()?;
    all(cluster, FileState::Encrypted, "peers").await
}

#[test]
async fn a_restart_does_not_lock_and_the_key_survives_recovery_and_restore() -> Result<()> {
    let cluster = &mut Cluster::start_with(1, 0, &["--autolock", "--attended"]).await?;
    all(cluster, FileState::Encrypted, "key").await?;
    let (key, backup) = (run(cluster, 0, "unlock-key").await?, cluster.scratch().join("backup"));
    swarm(cluster, 0, "config create kept -", "text").await?.ok()?;
    cluster.node(0).kill()?;
    cluster.node(0).restart()?;
    cluster.settled().await?;
    run(cluster, 0, &format!("backup create --plain {}", backup.display())).await?;

    switch_off(cluster, 0)?;
    fails(&swarm(cluster, 0, "init --force-new-cluster", "").await?, 4, "swarm unlock")?;
    reboot(cluster, 0).await?;
    swarm(cluster, 0, "unlock", &key).await?.ok()?;
    cluster.node(0).stop().await?;
    cluster.node(0).spawn(&["init", "--force-new-cluster", "--foreground"])?;
    all(cluster, FileState::Encrypted, "key").await?;
    switch_off(cluster, 0)?;

    let heir = &mut Cluster::empty()?;
    let addr = heir.add_place()?.addr;
    let line = format!(
        "backup restore --force --foreground --listen-addr {addr} --advertise-addr {addr} {}",
        backup.display()
    );
    heir.node(0).spawn(&Vec::from_iter(line.split(' ')))?;
    heir.node(0).serving().await?;
    reboot(heir, 0).await?;
    swarm(heir, 0, "unlock", &key).await?.ok()?;
    ensure!(run(heir, 0, "config ls").await?.contains("kept"));
    Ok(())
}

#[test]
async fn a_hub_unlocks_until_the_node_or_the_site_is_removed() -> Result<()> {
    let (hub, site) = (&Cluster::start(1, 0).await?, &mut Cluster::start(1, 1).await?);
    fails(&swarm(site, 0, "update --autolock hub", "").await?, 4, "swarm hub join")?;
    let token = run(hub, 0, "site token --name ship").await?;
    swarm(site, 0, "hub join - --name ship --rights admin", &token).await?.ok()?;
    let key = run(site, 0, "update --autolock hub").await?;
    fails(&swarm(site, 0, "hub leave", "").await?, 4, "--autolock")?;
    let worker = site.node(1).info().await?.node_id;
    switch_off(site, 1)?;
    reboot(site, 0).await?;
    reboot(site, 1).await?;
    all(site, FileState::Encrypted, "hub").await?;

    switch_off(site, 1)?;
    run(site, 0, &format!("node rm --force {worker}")).await?;
    let log = || std::fs::read_to_string(hub.nodes()[0].log_file()).unwrap_or_default();
    wait_until("the new list", SOON, async || log().find("unlockable=1")).await?;
    reboot(site, 1).await?;
    locked(site, 1, "lists this node").await?;
    run(hub, 0, "site rm ship").await?;
    reboot(site, 0).await?;
    locked(site, 0, "no approved site ship").await?;
    swarm(site, 0, "unlock", &key).await?.ok().map(drop)
}

#[test]
async fn no_node_needs_a_key_that_nobody_has_read() -> Result<()> {
    let cluster = &mut Cluster::start(1, 0).await?;
    let request = serde_json::json!({"Methods": "key", "Attended": true});
    cluster.client(0).post::<AutolockStatus>("/v1/autolock/update", &request).await?;
    reboot(cluster, 0).await?;
    cluster.settled().await?;
    ensure!(run(cluster, 0, "autolock").await?.contains("nobody has read"));
    ensure!(!autolock::is_on(&cluster.node(0).dir));
    run(cluster, 0, "unlock-key").await?;
    all(cluster, FileState::Encrypted, "key").await
}

async fn docker(cluster: &Cluster, line: &str) -> Result<String> {
    let host = format!("unix://{}/docker.sock", cluster.nodes()[0].dir.display());
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", line]).env("DOCKER_HOST", host).env("DOCKER_CONFIG", cluster.scratch());
    let output = shell.env_remove("DOCKER_CONTEXT").output().await?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned())
}

#[test(needs(DOCKER))]
async fn dockers_client_locks_unlocks_and_rotates() -> Result<()> {
    let cluster = &mut Cluster::start(1, 0).await?;
    let first = docker(cluster, "docker swarm init --autolock").await?;
    let key = docker(cluster, "docker swarm unlock-key -q --rotate").await?;
    ensure!(
        first.contains("SWMKEY-1-") && key.starts_with("SWMKEY-1-") && !first.contains(&key),
        "{first}{key}"
    );
    all(cluster, FileState::Encrypted, "key").await?;
    reboot(cluster, 0).await?;
    for (line, word) in [
        ("docker info", "Swarm: locked"),
        ("docker service ls", "needs to be unlocked"),
        ("echo wrong | docker swarm unlock", "invalid key"),
        (&format!("echo {key} | docker swarm unlock && docker info"), "Autolock Managers: true"),
        ("docker swarm unlock </dev/null", "not locked"),
        ("docker swarm update --task-history-limit 2 && docker swarm unlock-key", &key),
        ("docker swarm update --autolock=false && docker swarm unlock-key", "no unlock key is set"),
    ] {
        let said = docker(cluster, line).await?;
        ensure!(said.contains(word), "{line}: {said}");
    }
    all(cluster, FileState::Plain, "").await
}
