//! Boots the sample of a release, and asks it the questions of its `expect.json`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value, json};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Cluster, NodeProcess, swarm, wait_until};
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::released::missing;
use crate::support::LONG;

/// The nodes of the main cluster.
pub(super) const NODES: usize = 3;
/// The machine of the site `store-1`, if the main cluster is a hub.
pub(super) const STORE: usize = NODES;
/// Defines the programs that the commands of `expect.json` call.
const PRELUDE: &str = r#"
cd "$SAMPLE" || exit
swarm() { "$PROGRAM" --data-dir n1 "$@"; }
export DOCKER_HOST=unix://$PWD/n1/docker.sock DOCKER_CONFIG=$PWD/cache KUBECONFIG=$PWD/kubeconfig HOME=$PWD
unset {http,https}_proxy {HTTP,HTTPS}_PROXY
"#;

/// Sets the host name that the samples expect, and adds the sample's files to what `/mnt` has. Then it prints a
/// line, and keeps its namespaces until its input ends.
const HOST: &str = r#"
# Copies of other tests' mounts would keep their disks busy.
findmnt -rno TARGET | grep "^${PWD%/*}/swarm-....../" | xargs -r umount -lq || true
echo vm >/proc/sys/kernel/hostname
for dir in /mnt/*/; do
    name=$(basename "$dir")
    if [ -d "$dir" ] && [ ! -e "$name" ]; then mkdir "$name"; mount --rbind "$dir" "$name"; fi
done
mount --rbind . /mnt
echo
exec cat
"#;
/// Begins a question that names its machine. All questions run on that machine.
const ON_FIRST_MACHINE: &str = "nsenter --net=/run/netns/m1 ";
/// Separates a restore from the command that reads its result.
const AFTER_RESTORE: &str = " && sleep 3 && ";

/// A released version that has a sample.
pub(super) struct Release {
    version: &'static str,
    archive: &'static str,
    machines: usize,
    /// The number of containers that keep running.
    pub(super) containers: usize,
    /// One copy runs at a time, because all copies have the same task ids, and so the same cgroups.
    turn: Semaphore,
}

pub(super) static V0_6: Release = Release {
    version: "0.6.0",
    archive: "three-killed.tar.zst",
    machines: 3,
    containers: 11,
    turn: Semaphore::const_new(1),
};
pub(super) static V0_12: Release = Release {
    version: "0.12.0",
    archive: "four-killed.tar.zst",
    machines: 4,
    containers: 16,
    turn: Semaphore::const_new(1),
};

impl Release {
    fn file(&self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(self.version).join(name)
    }

    fn questions(&self) -> Result<Map<String, Value>> {
        Ok(serde_json::from_slice(&fs::read(self.file("expect.json"))?)?)
    }
}

/// The nodes of a sample, on machines with their addresses. The fields are in the order in which they must end.
pub(super) struct Sample {
    pub(super) release: &'static Release,
    /// Runs [`HOST`].
    host: Child,
    /// Has no node unless `cluster` is a hub.
    store: Cluster,
    pub(super) cluster: Cluster,
    machines: Site,
    _turn: SemaphorePermit<'static>,
}

impl Sample {
    /// Starts all nodes with `program`, and waits until the sample is whole.
    pub(super) async fn boot(release: &'static Release, program: &Path) -> Result<Self> {
        let mut sample = Self::unpack(release).await?;
        for number in 0..release.machines {
            sample.start(number, program).await?;
        }
        sample.is_whole().await?;
        Ok(sample)
    }

    async fn unpack(release: &'static Release) -> Result<Self> {
        let turn = release.turn.acquire().await?;
        let machines = Site::build(release.machines)?;
        let (mut cluster, mut store) = (Cluster::isolated()?, Cluster::isolated()?);
        let into = cluster.scratch().to_owned();

        let mut tar = Command::new("tar");
        tar.args(["--zstd", "--xattrs", "--xattrs-include=*", "--numeric-owner", "-xpf"]);
        let status = tar.arg(release.file(release.archive)).arg("-C").arg(&into).status().await?;
        ensure!(status.success(), "the sample does not unpack");
        for number in 0..release.machines {
            machines.give(number, &format!("10.67.0.{}", number + 1))?;
            let owner = if number == STORE { &mut store } else { &mut cluster };
            owner.add_place()?.dir = into.join(format!("n{}", number + 1));
        }

        let mut host = Command::new("unshare");
        host.args(["--uts", "--mount", "--propagation", "slave", "sh", "-ec", HOST]);
        let mut host =
            host.current_dir(&into).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        host.stdout.as_mut().context("no output")?.read_u8().await.context("prepare the host")?;
        Ok(Self { release, host, store, cluster, machines, _turn: turn })
    }

    /// The options with which `nsenter` enters a machine.
    fn machine(&self, number: usize) -> Result<[String; 3]> {
        let host = self.host.id().context("the host has ended")?;
        Ok([
            format!("--uts=/proc/{host}/ns/uts"),
            format!("--mount=/proc/{host}/ns/mnt"),
            format!("--net=/run/netns/{}", self.machines.network(&number.to_string())),
        ])
    }

    fn node(&mut self, number: usize) -> &mut NodeProcess {
        if number == STORE { self.store.node(0) } else { self.cluster.node(number) }
    }

    async fn start(&mut self, number: usize, program: &Path) -> Result<()> {
        let mut words = vec!["nsenter".to_owned()];
        words.extend(self.machine(number)?);
        // The shell replaces the wrapped program with `program`.
        words.extend(["sh", "-c", r#"shift; exec "$0" "$@""#].map(str::to_owned));
        words.push(program.canonicalize()?.display().to_string());
        let node = self.node(number);
        node.wrap(words);
        node.restart()?;
        node.serving().await
    }

    /// Restarts a daemon with the present program.
    pub(super) async fn upgrade(&mut self, number: usize) -> Result<()> {
        self.node(number).stop().await?;
        self.start(number, &swarm()?).await?;
        if number == STORE { &self.store } else { &self.cluster }.settled().await
    }

    /// Runs a command on the first machine. Returns its output as a JSON value, a list with one value for each
    /// line, or a text.
    pub(super) async fn ask(&self, command: &str) -> Result<Value> {
        let mut shell = Command::new("nsenter");
        shell.args(self.machine(0)?).args(["bash", "-c", &format!("{PRELUDE}{command}")]);
        shell.env("SAMPLE", self.cluster.scratch()).env("PROGRAM", swarm()?.canonicalize()?);
        let output = shell.stdin(Stdio::null()).output().await?;
        ensure!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8(output.stdout)?;
        let lines = || text.lines().map(serde_json::from_str::<Value>).collect::<Result<_, _>>();
        let value = serde_json::from_str(&text).or_else(|_error| lines().map(Value::Array));
        Ok(value.unwrap_or_else(|_error| text.clone().into()))
    }

    /// Waits until the output of a command has all of `want`.
    pub(super) async fn answers(&self, command: &str, want: &Value) -> Result<()> {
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
        same.await.with_context(|| lacks.unwrap_or_default())
    }

    /// Asks the questions that change nothing.
    pub(super) async fn is_whole(&self) -> Result<()> {
        for (question, want) in &self.release.questions()? {
            if !question.contains(AFTER_RESTORE) {
                self.answers(question.trim_start_matches(ON_FIRST_MACHINE), want).await?;
            }
        }
        Ok(())
    }

    /// Asks the other questions. Each restores a volume, which restarts its task.
    pub(super) async fn restores_volumes(&self) -> Result<()> {
        for (question, want) in &self.release.questions()? {
            if let Some((restore, read)) = question.split_once(AFTER_RESTORE) {
                self.ask(restore).await?;
                self.answers(read, want).await?;
            }
        }
        Ok(())
    }

    /// The process ids of the containers' programs.
    pub(super) fn programs(&self) -> Result<BTreeSet<i32>> {
        let mut all = BTreeSet::new();
        for node in self.cluster.nodes().iter().chain(self.store.nodes()) {
            let own = node.task_processes()?.into_iter().filter(|it| it.command == "/tiny");
            all.extend(own.map(|it| it.pid));
        }
        Ok(all)
    }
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
