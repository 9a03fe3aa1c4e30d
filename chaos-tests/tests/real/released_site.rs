//! Opens a cluster of version 0.6.0 with containers, volumes and Kubernetes objects, and upgrades it node by node.
//!
//! `SWARM_RELEASED` names the program that runs before the upgrade: `.ci/run upgrade` builds version 0.6.0 for
//! that. Without the variable, this version runs from the start.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value, json};
use swarm_chaos::real::site::{Site, can_build};
use swarm_chaos::real::{Cluster, swarm, wait_until};
use tokio::process::Command;

use crate::released::missing;
use crate::support::{LONG, skip};

const NODES: usize = 3;
/// Defines the programs that the commands of `expect.json` call.
const PRELUDE: &str = r#"
swarm() { "$PROGRAM" --data-dir n1 "$@"; }
export DOCKER_HOST=unix://$PWD/n1/docker.sock DOCKER_CONFIG=$PWD/cache KUBECONFIG=$PWD/kubeconfig HOME=$PWD
unset {http,https}_proxy {HTTP,HTTPS}_PROXY
"#;

/// The cluster of the sample, on machines with its addresses.
struct Sample {
    // Dropped before the site.
    cluster: Cluster,
    site: Site,
}

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released/0.6.0").join(name)
}

/// `want` without the empty fields that `have` lacks. Newer versions of Docker's client do not print such fields,
/// and print `0.0` as `0`.
fn without_omitted(want: &Value, have: &Value) -> Value {
    let empty = [json!(null), json!(false), json!(0), json!(""), json!([]), json!({})];
    match want {
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, value)| have.get(key.as_str()).is_some() || !empty.contains(value))
            .map(|(key, value)| (key.clone(), without_omitted(value, &have[key.as_str()])))
            .collect(),
        Value::Array(items) => {
            items.iter().enumerate().map(|(at, item)| without_omitted(item, &have[at])).collect()
        }
        Value::Number(number) if number.as_f64() == have.as_f64() => have.clone(),
        other => other.clone(),
    }
}

impl Sample {
    async fn unpack() -> Result<Self> {
        let (mut cluster, site) = (Cluster::empty()?, Site::build(NODES)?);
        let into = cluster.scratch().to_owned();
        let mut tar = Command::new("tar");
        tar.args(["--zstd", "--xattrs", "--xattrs-include=*", "--numeric-owner", "-xpf"]);
        let status = tar.arg(file("three-killed.tar.zst")).arg("-C").arg(&into).status().await?;
        ensure!(status.success(), "the sample does not unpack: tar needs zstd");
        for number in 0..NODES {
            site.give(number, &format!("10.67.0.{}", number + 1))?;
            cluster.add_place()?.dir = into.join(format!("n{}", number + 1));
        }
        Ok(Self { cluster, site })
    }

    /// The option of `nsenter` for the network of a machine.
    fn machine(&self, number: usize) -> String {
        format!("--net=/run/netns/{}", self.site.network(&number.to_string()))
    }

    async fn start(&mut self, number: usize, program: &Path) -> Result<()> {
        let (machine, program) = (self.machine(number), program.to_string_lossy());
        // The shell replaces the wrapped program with `program`.
        let words = ["nsenter", &machine, "sh", "-c", r#"shift; exec "$0" "$@""#, &program];
        let node = self.cluster.node(number);
        node.wrap(words.map(str::to_owned).to_vec());
        node.restart()?;
        node.serving().await
    }

    /// Runs a command on the first machine. Returns its output as a JSON value, a list with one value for each
    /// line, or a text.
    async fn ask(&self, command: &str) -> Result<Value> {
        let mut shell = Command::new("nsenter");
        shell.arg(self.machine(0)).args(["bash", "-c", &format!("{PRELUDE}{command}")]);
        shell.current_dir(self.cluster.scratch()).env("PROGRAM", swarm()?);
        let output = shell.stdin(std::process::Stdio::null()).output().await?;
        ensure!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout)?;
        let lines = || text.lines().map(serde_json::from_str::<Value>).collect::<Result<_, _>>();
        let value = serde_json::from_str(&text).or_else(|_error| lines().map(Value::Array));
        Ok(value.unwrap_or_else(|_error| text.clone().into()))
    }

    /// Waits until each command of `expect.json` has its expected output.
    async fn is_whole(&self) -> Result<()> {
        let expect: Map<String, Value> = serde_json::from_slice(&fs::read(file("expect.json"))?)?;
        for (command, want) in &expect {
            let mut lacks = None;
            let same = wait_until(command, LONG, async || {
                lacks = match self.ask(command).await {
                    Ok(have) if command.starts_with("docker ") => {
                        missing(&without_omitted(want, &have), &have, command)
                    }
                    Ok(have) => missing(want, &have, command),
                    Err(error) => Some(format!("{error:#}")),
                };
                lacks.is_none().then_some(())
            });
            same.await.with_context(|| lacks.unwrap_or_default())?;
        }
        Ok(())
    }

    /// The process ids of the containers' programs.
    fn programs(&self) -> Result<BTreeSet<i32>> {
        let mut all = BTreeSet::new();
        for node in self.cluster.nodes() {
            let own = node.task_processes()?.into_iter().filter(|it| it.command == "/tiny");
            all.extend(own.map(|it| it.pid));
        }
        Ok(all)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_0_6_opens_whole_and_is_upgraded_without_a_restart() -> Result<()> {
    let clients =
        Command::new("sh").args(["-c", "command -v docker && command -v kubectl"]).output().await?;
    if !can_build() || !clients.status.success() || !cfg!(target_arch = "x86_64") {
        return skip("the sample needs root, namespaces, docker, kubectl and x86_64");
    }
    let released = std::env::var_os("SWARM_RELEASED").map_or_else(swarm, |it| Ok(it.into()))?;
    let mut sample = Sample::unpack().await?;
    for number in 0..NODES {
        sample.start(number, &released).await?;
    }
    sample.is_whole().await?;
    for service in ["db", "web", "on-host", "shop_app", "by-docker", "front.till", "ledger.till"] {
        sample.cluster.converged(0, service, LONG).await?;
    }
    // The replica may still show a task as running from before the kill.
    let before = wait_until("ten tasks and a standalone container run", LONG, async || {
        sample.programs().ok().filter(|all| all.len() >= 11)
    })
    .await?;

    // The leader is upgraded first, so that it has to serve older nodes.
    let leader = sample.cluster.leader().await?;
    for number in (0..NODES).map(|step| (leader + step) % NODES) {
        sample.cluster.node(number).stop().await?;
        sample.start(number, &swarm()?).await?;
        sample.cluster.settled().await?;
        let name = format!("mixed-{number}");
        let options = "--mode global --stop-grace-period 0s --network back";
        sample.ask(&format!("swarm service create --name {name} {options} tiny:1")).await?;
        sample.ask(&format!("swarm service rm {name}")).await?;
        // The first write after the last upgrade migrates the Kubernetes objects.
        sample.ask(&format!("kubectl -n till create configmap {name}")).await?;
        sample.ask("kubectl -n till create deployment mixed --image tiny:1 --replicas 0").await?;
        sample.ask("kubectl -n till delete deployment mixed").await?;
    }
    let configs = sample.ask("swarm config ls").await?.to_string();
    ensure!(!configs.contains("kube."), "records are still configs: {configs}");
    let moved = sample.ask("swarm service inspect front.till --format json").await?;
    ensure!(moved["Spec"]["Namespace"] == "till", "{moved}");
    sample.ask("kubectl -n till delete configmap mixed-0 mixed-1 mixed-2").await?;
    sample.is_whole().await?;
    // Translating the workloads again must give the templates that they run.
    let versions =
        "swarm service inspect front.till ledger.till migrate.till --format '{{.TemplateVersion}}'";
    let templates = sample.ask(versions).await?;
    sample.ask("kubectl -n till annotate deploy/front statefulset/ledger job/migrate secret/key round=two").await?;
    assert_eq!(sample.ask(versions).await?, templates);
    let after = sample.programs()?;
    ensure!(after.is_superset(&before), "programs were restarted: {before:?}, then {after:?}");
    Ok(())
}
