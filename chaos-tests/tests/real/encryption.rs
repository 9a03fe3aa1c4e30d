//! The files of an encrypted node show no spec, secret, token or private key, and its tasks notice no conversion.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use swarm_chaos::invariants::programs;
use swarm_chaos::real::{Cluster, Swarm, busybox, wait_until};
use swarm_model::node::Role;

use crate::support::SOON;

pub(crate) const MARKER: &str = "xyzzymarker";
pub(crate) const ON: &str = "update --autolock key --attended";
pub(crate) const ROTATE: &str = "unlock-key --rotate";
pub(crate) const OFF: &str = "update --autolock off";

/// Runs a command line in which `%` is the marker. The marker is also the input.
pub(crate) async fn run(dir: &Path, line: &str) -> Result<String> {
    let line = line.replace('%', MARKER);
    let command = Swarm::at(dir, &Vec::from_iter(line.split_whitespace()));
    command.run_with(MARKER.as_bytes()).await?.ok().map_err(|error| error.context(line))
}

/// The files below `dir`, outside images and output, that contain one of `secrets`.
pub(crate) fn revealing(dir: &Path, secrets: &[Vec<u8>]) -> Result<BTreeSet<PathBuf>> {
    let (mut left, mut found) = (vec![dir.to_owned()], BTreeSet::new());
    while let Some(path) = left.pop() {
        let name = path.strip_prefix(dir)?;
        if path.is_symlink() || ["images", "logs"].iter().any(|it| name == Path::new(it)) {
            continue;
        }
        left.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
        let bytes = if path.is_file() { fs::read(&path).unwrap_or_default() } else { Vec::new() };
        // Most bytes are reserved space, and searching it takes long without optimisation.
        let used = Vec::from_iter(bytes.chunks(4096).filter(|it| **it != [0; 4096])).concat();
        if secrets.iter().any(|secret| used.windows(secret.len()).any(|it| it == &secret[..])) {
            found.insert(name.to_owned());
        }
    }
    Ok(found)
}

/// The marker, and the keys in an unencrypted data directory.
pub(crate) fn secrets_in(dir: &Path) -> Result<Vec<Vec<u8>>> {
    let mut all: Vec<Vec<u8>> = vec![MARKER.into(), "PRIVATE KEY".into()];
    all.extend(["cluster-secret", "sealing-keys"].iter().flat_map(|it| fs::read(dir.join(it))));
    for pem in ["identity.pem", "ca.pem"].iter().flat_map(|it| fs::read_to_string(dir.join(it))) {
        let mut lines = pem.lines().skip_while(|it| !it.contains("BEGIN PRIVATE KEY"));
        // The first line ends with the 32 bytes of an Ed25519 key.
        all.push(STANDARD.decode(lines.nth(1).unwrap_or_default())?.split_off(16));
    }
    Ok(all)
}

/// Starts a process and a container on each node, with the marker all over their specs.
async fn deploy(dir: &Path, name: &str) -> Result<()> {
    let create = "service create --mode global --monitor 0s --stop-grace-period 0s \
        --env A=% --label a=% --config %-config --secret %-secret";
    run(dir, &format!("{create} --name {name}-% --runtime process env B=% sleep 1000")).await?;
    let inside = "--hostname % --add-host %:127.0.0.7 app:one /bin/app %";
    run(dir, &format!("{create} --name {name}-box {inside}")).await.map(drop)
}

fn pids(cluster: &Cluster) -> Result<BTreeSet<i64>> {
    let all = [programs(cluster, &format!("early-{MARKER}"))?, programs(cluster, "early-box")?];
    Ok(all.iter().flatten().map(|it| it.pid.into()).collect())
}

#[test(needs(CONTAINERS))]
async fn no_file_of_a_locked_manager_or_worker_has_a_marker_or_a_private_key() -> Result<()> {
    let mut cluster = Cluster::start(1, 1).await?;
    let dirs = [0, 1].map(|it| cluster.nodes()[it].dir.clone());
    let (dir, image) = (&dirs[0], busybox(cluster.scratch(), "one", "exec sleep 1000")?);
    run(dir, &format!("image import {} app:one", image.display())).await?;
    for line in ["config create %-config -", "secret create %-secret -", "kubeconfig"] {
        run(dir, line).await?;
    }
    deploy(dir, "early").await?;
    let mut secrets = [secrets_in(dir)?, secrets_in(&dirs[1])?].concat();
    secrets.push(cluster.token(Role::Manager).await?.into());
    let found = || anyhow::Ok([revealing(dir, &secrets)?, revealing(&dirs[1], &secrets)?]);
    let (before, plain) = (pids(&cluster)?, found()?);
    ensure!(before.len() >= 2 && plain.iter().all(|it| it.len() >= 5), "{before:?} {plain:?}");

    for line in [ON, OFF, ON, ROTATE] {
        run(dir, line).await?;
        let found = found()?;
        ensure!(found.iter().all(|it| it.is_empty() == (line != OFF)), "{line}: {found:?}");
        assert_eq!(pids(&cluster)?, before, "{line} restarts no task");
    }
    let exec = format!("exec early-box.{} busybox env", cluster.ids().await[1]);
    ensure!(run(dir, &exec).await?.contains(MARKER));
    ensure!(run(dir, "audit").await?.contains(&format!("{MARKER}-config")));
    deploy(dir, "late").await?;
    let key = run(dir, "unlock-key -q").await?;

    for (number, dir) in dirs.iter().enumerate() {
        cluster.node(number).lose_machine()?;
        swarm_node::autolock::forget(dir);
        // A reboot empties the memory.
        for task in fs::read_dir(dir.join("tasks"))? {
            fs::remove_file(fs::read_link(task?.path().join("launch"))?)?;
        }
        cluster.node(number).restart()?;
    }
    assert_eq!(found()?, [BTreeSet::new(), BTreeSet::new()]);
    for dir in &dirs {
        let unlock =
            async || Swarm::at(dir, &["unlock"]).run_with(key.as_bytes()).await.ok()?.ok().ok();
        wait_until("the node is unlocked", SOON, unlock).await?;
    }
    let is_back = async || (pids(&cluster).ok()?.len() == before.len()).then_some(());
    wait_until("the tasks run again", SOON, is_back).await
}
