//! Tests a node's Docker API socket with Docker's client and with other programs that use that API.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_chaos::real::spec::{STAYS, service};
use swarm_chaos::real::{Client, Cluster, Output, Swarm, busybox, wait_until};
use swarm_net::task::TaskGroup;
use tokio::process::Command;
use tokio::time::timeout;

use crate::networks::run;
use crate::support::{SOON, create};

/// Maximum time for a command of Docker's client.
const PATIENCE: Duration = Duration::from_secs(90);
/// The program of the image: prints a line, and runs until it is stopped.
const PROGRAM: &str = "echo ready $COLOUR; trap 'exit 0' TERM; while :; do busybox sleep 0.1; done";

/// The Compose file of a stack. It has a `version` key, because older clients require one.
const SHOP: &str = "
version: '3.8'
services:
  web:
    image: app:1
    command: /bin/app
    stop_grace_period: 5s
    configs: [{source: page, target: /page}]
    secrets: [key]
    volumes: ['data:/data']
    deploy: {replicas: 2}
volumes: {data: }
configs: {page: {file: page.html}}
secrets: {key: {file: key.txt}}
";

/// Docker's client, with the variables of `swarm docker-env`.
pub(crate) struct Docker {
    host: String,
    config: PathBuf,
}

impl Docker {
    pub(crate) async fn of(dir: &Path, scratch: &Path) -> Result<Self> {
        let shown = Swarm::at(dir, &["docker-env"]).run().await?.ok()?;
        let host = shown.lines().find_map(|line| line.strip_prefix("export DOCKER_HOST='"));
        let host = host.context("no DOCKER_HOST")?.trim_end_matches('\'').to_owned();
        Ok(Self { host, config: scratch.join("docker") })
    }

    /// A command. `line` is split at blanks, but everything after `sh -c` is one argument.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new("docker");
        match line.split_once(" sh -c ") {
            Some((words, script)) => command.args(words.split(' ')).args(["sh", "-c", script]),
            None => command.args(line.split(' ')),
        };
        command.env("DOCKER_HOST", &self.host).env("DOCKER_CONFIG", &self.config);
        command.env_remove("DOCKER_CONTEXT").stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    pub(crate) async fn try_run(&self, line: &str) -> Result<Output> {
        let mut command = self.command(line);
        let output = timeout(PATIENCE, command.output()).await;
        let output = output.with_context(|| format!("docker {line} timed out"))??;
        Ok(Output {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// The output of a successful command.
    pub(crate) async fn run(&self, line: &str) -> Result<String> {
        let output = self.try_run(line).await?;
        output.ok().with_context(|| format!("docker {line}"))
    }

    /// Waits until the output of a command has these lines.
    pub(crate) async fn shows(&self, line: &str, expected: &[&str]) -> Result<()> {
        let mut last = None;
        let found = wait_until(&format!("docker {line} shows {expected:?}"), SOON, async || {
            let output = self.try_run(line).await.ok()?;
            let is_found = output.stdout.lines().eq(expected.iter().copied());
            last = Some(output);
            is_found.then_some(())
        })
        .await;
        found.map_err(|error| error.context(format!("{last:?}")))
    }
}

#[test(needs(CONTAINERS, DOCKER))]
async fn dockers_client_manages_services_nodes_and_objects() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let docker = Docker::of(&dir, cluster.scratch()).await?;
    let image = busybox(cluster.scratch(), "app", PROGRAM)?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;

    ensure!(docker.run("version --format {{.Server.APIVersion}}").await?.trim() == "1.47");
    ensure!(docker.run("info --format {{.Swarm.ControlAvailable}}").await?.trim() == "true");
    docker.shows("node ls --format {{.Status}}/{{.ManagerStatus}}", &["Ready/Leader"]).await?;
    docker.run("node update --label-add zone=a self").await?;
    let label = "node inspect self --format {{.Spec.Labels.zone}}";
    ensure!(docker.run(label).await?.trim() == "a");

    // Without `--detach`, the client waits until the tasks have run for the `--update-monitor` time.
    let options =
        "--name web --replicas 2 --network none --update-monitor 1s --stop-grace-period 5s";
    let created = format!("service create {options} --env COLOUR=red app:1 /bin/app");
    let waited = docker.run(&created).await?;
    ensure!(waited.contains("converged"), "{waited}");
    docker
        .shows("service ls --format {{.Name}}:{{.Replicas}}:{{.Image}}", &["web:2/2:app:1"])
        .await?;
    docker.run("service scale --detach web=3").await?;
    let states = "service ps web --format {{.CurrentState}} --filter desired-state=running";
    wait_until("three tasks run", SOON, async || {
        let states = docker.run(states).await.ok()?;
        (states.lines().filter(|state| state.starts_with("Running")).count() == 3).then_some(())
    })
    .await?;
    docker.shows("service logs --raw web", &["ready red"; 3]).await?;
    ensure!(
        docker.run("service logs web").await?.contains("| ready red"),
        "lines lack the task's name"
    );

    let containers = docker.run("ps --format {{.Names}}").await?;
    let container =
        containers.lines().find(|name| name.starts_with("web.1.")).context("no web.1")?;
    ensure!(docker.run(&format!("logs {container}")).await? == "ready red\n");
    ensure!(docker.run(&format!("exec {container} cat /version")).await? == "app");
    let refused = docker.try_run(&format!("rm -f {container}")).await?;
    ensure!(refused.stderr.contains("task of the service web"), "{refused:?}");

    docker.run("service update --env-add COLOUR=blue web").await?;
    let env = "service inspect web --format {{.Spec.TaskTemplate.ContainerSpec.Env}}";
    ensure!(docker.run(env).await?.trim() == "[COLOUR=blue]");
    docker.run("service rollback web").await?;
    ensure!(docker.run(env).await?.trim() == "[COLOUR=red]");
    docker.run("service rm web").await?;
    docker.shows("service ls -q", &[]).await?;

    docker.run("volume create data").await?;
    ensure!(docker.run("volume ls -q").await?.trim() == "data");
    docker.run("volume rm data").await?;
    let refused = docker.try_run("plugin ls").await?;
    ensure!(refused.stderr.contains("is not supported by swarm"), "{refused:?}");
    Ok(())
}

#[test(needs(CONTAINERS, NETWORKS, DOCKER))]
async fn dockers_client_deploys_and_removes_a_stack() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let docker = Docker::of(&dir, cluster.scratch()).await?;
    let image = busybox(cluster.scratch(), "app", PROGRAM)?;
    run(&dir, &format!("image import {} app:1", image.display())).await?;
    for (name, text) in [("shop.yaml", SHOP), ("page.html", "hello"), ("key.txt", "swordfish")] {
        fs::write(cluster.scratch().join(name), text)?;
    }
    let deploy = format!("stack deploy -c {}/shop.yaml shop", cluster.scratch().display());
    docker.run(&deploy).await?;
    docker.shows("stack services shop --format {{.Name}}:{{.Replicas}}", &["shop_web:2/2"]).await?;
    docker.shows("stack ls --format {{.Name}}:{{.Services}}", &["shop:1"]).await?;
    let tasks = "stack ps shop -q";
    let before = docker.run(tasks).await?;
    docker.run(&deploy).await?;
    ensure!(docker.run(tasks).await? == before, "deploying the same file replaced tasks");
    let key = run(&dir, "exec shop_web.1 busybox cat /run/secrets/key /page").await?;
    ensure!(key == "swordfishhello", "{key}");
    docker.run("stack rm shop").await?;
    for list in ["service ls -q", "secret ls -q", "config ls -q"] {
        docker.shows(list, &[]).await?;
    }
    docker.shows("network ls --format {{.Name}} --filter type=custom", &[]).await
}

#[test]
async fn requests_have_dockers_versions_errors_and_bodies() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    create(&cluster, &service("web", 1, &STAYS)?).await?;
    let socket = cluster.nodes()[0].dir.join("docker.sock");
    let mut client = Client::new(&socket, TaskGroup::new());
    let mut send = async |method: Method, target: &str, body: &Value| {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let reply = client.send(method, target, body).await?;
        let read = serde_json::from_slice::<Value>(&reply.body).unwrap_or_default();
        anyhow::Ok((reply.status, read, reply.headers))
    };
    for target in ["/_ping", "/v1.24/_ping"] {
        let (status, _, headers) = send(Method::GET, target, &Value::Null).await?;
        ensure!(status == StatusCode::OK && headers["api-version"] == "1.47", "{headers:?}");
        ensure!(headers["swarm"] == "active/manager", "{headers:?}");
    }
    for (target, expected, word) in [
        ("/v1.51/info", StatusCode::BAD_REQUEST, "too new"),
        ("/v1.41/services/none", StatusCode::NOT_FOUND, "none"),
        ("/v1.41/tasks/none", StatusCode::NOT_FOUND, "none"),
        ("/v1.41/nodes/none", StatusCode::NOT_FOUND, "none"),
        ("/v1.41/tasks?filters=%7B%22service%22:%22none%22%7D", StatusCode::NOT_FOUND, "none"),
        ("/v1.41/nodes?filters=%7B%22size%22:%221%22%7D", StatusCode::BAD_REQUEST, "size"),
        ("/v1.41/services?filters=%7B%22mode%22:%22odd%22%7D", StatusCode::BAD_REQUEST, "odd"),
        ("/v1.41/plugins", StatusCode::NOT_IMPLEMENTED, "not supported by swarm"),
    ] {
        let (status, body, _) = send(Method::GET, target, &Value::Null).await?;
        let message = body["message"].as_str().unwrap_or_default();
        ensure!(status == expected && message.contains(word), "{target}: {status} {body}");
    }

    // A service that runs a host program has settings that Docker's API lacks. An update through that API
    // preserves them.
    let (_, mut web, _) = send(Method::GET, "/v1.41/services/web", &Value::Null).await?;
    web["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(2);
    let update =
        |web: &Value| format!("/v1.41/services/web/update?version={}", web["Version"]["Index"]);
    let (status, body, _) = send(Method::POST, &update(&web), &web["Spec"]).await?;
    ensure!(status == StatusCode::OK, "{body}");
    let (_, after, _) = send(Method::GET, "/v1.41/services/web", &Value::Null).await?;
    ensure!(
        after["Spec"]["Mode"] == web["Spec"]["Mode"],
        "a read does not show the preceding update: {after}"
    );
    let (_, body, _) = send(Method::POST, &update(&web), &web["Spec"]).await?;
    let message = body["message"].as_str().unwrap_or_default();
    ensure!(message.contains("update out of sequence"), "{body}");
    cluster.converged(0, "web", SOON).await?;
    let (_, tasks, _) = send(Method::GET, "/tasks", &Value::Null).await?;
    let tasks = tasks.as_array().context("the answer is not a list")?;
    ensure!(tasks.iter().all(|task| task["Status"]["State"] == "running"), "{tasks:?}");
    ensure!(tasks.len() == 2, "{tasks:?}");
    Ok(())
}
