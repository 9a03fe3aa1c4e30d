//! Tests that input in unusual forms reaches programs as the user meant it. Also tests that the files written by a
//! node are private.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::Value;
use swarm_chaos::real::{Cluster, Swarm, spec, swarm, wait_until};
use tokio::process::Command;

use crate::support::{SOON, create, fails, refused};

#[test]
async fn a_program_gets_exactly_the_typed_and_saved_text() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    let scratch = tempfile::tempdir()?;
    let file = scratch.path().join("env");
    let env = file.to_str().context("the path is not UTF-8")?;
    let run = async |arguments: &[&str]| Swarm::at(&dir, arguments).run().await;
    let create = |name: &'static str, rule: &'static str| {
        let line = ["service", "create", "--name", name, "--monitor", "0s", "--env-file", env];
        let words =
            ["--env", r#"F={{"{{"}}.Names}}"#, "--constraint", rule, "--runtime", "process"];
        [&line[..], &words, &["--", "/bin/sleep", "600"]].concat()
    };

    // The content is two concatenated Windows files. Each of them begins with a byte order mark.
    fs::write(&file, b"\xef\xbb\xbfA=1\r\n\xef\xbb\xbfC=3\r\n")?;
    run(&["node", "update", "--label-add", "ssd", "self"]).await?.ok()?;
    run(&create("web", "node.labels.ssd==''")).await?.ok()?;
    // The service has a single task, so the service name is enough to select the task.
    let told = run(&["exec", "web", "sh", "-c", r#"echo "$A,$C,$F""#]).await?.ok()?;
    ensure!(told == "1,3,{{.Names}}\n", "the program's variables are {told:?}");

    fs::write(&file, b"A=1\nB=gr\xf6\xdfe\n")?;
    fails(&run(&create("other", "node.role==manager")).await?, 2, "env, line 2: the byte 0xf6")?;
    let reply = cluster.client(0).send(Method::POST, "/v1/leave", b"[]".to_vec()).await?;
    refused(reply.json::<Value>(), "invalid", "expected struct LeaveRequest")?;
    Ok(())
}

#[test]
async fn a_time_without_an_offset_is_in_the_zone_of_the_user() -> Result<()> {
    let cluster = Cluster::start(1, 0).await?;
    let dir = cluster.nodes()[0].dir.clone();
    create(&cluster, &spec::service("web", 1, &["/bin/sh", "-c", "echo hello; sleep 600"])?)
        .await?;
    // `--since` is Tokyo's local time five minutes ago. Read as UTC, that time is almost nine hours in the future.
    let script = r#"TZ=$2 "$0" --data-dir "$1" service logs --raw web \
        --since "$(TZ=JST-9 date -d '5 minutes ago' +%Y-%m-%dT%H:%M:%S)""#;
    let logs = async |zone: &str| -> Result<Vec<u8>> {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(swarm()?).arg(&dir).arg(zone).env_remove("SWARM_HOST");
        let ended = shell.output().await?;
        ensure!(ended.status.success(), "{ended:?}");
        Ok(ended.stdout)
    };
    wait_until("a user in Tokyo sees the line", SOON, async || {
        (logs("JST-9").await.ok()? == b"hello\n").then_some(())
    })
    .await?;
    ensure!(logs("UTC0").await?.is_empty(), "a line from before --since is shown");
    Ok(())
}

#[test]
async fn a_nodes_files_are_private_and_it_inherits_no_open_files() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let secret = cluster.scratch().join("secret");
    fs::write(&secret, "")?;
    let place = cluster.add_place()?;
    let ended = Command::new("sh")
        .args(["-c", r#"umask 000; exec "$0" --data-dir "$1" init --advertise-addr "$2" 9<"$3""#])
        .args([swarm()?.as_os_str(), place.dir.as_os_str()])
        .arg(place.addr.to_string())
        .arg(&secret)
        .env("SWARM_SYSTEMD", "0")
        .env_remove("SWARM_HOST")
        .stdin(Stdio::null())
        .output()
        .await?;
    ensure!(ended.status.success(), "{ended:?}");
    let sockets = ["swarm.sock", "docker.sock", "kube.sock"];
    for entry in fs::read_dir(&place.dir)? {
        let entry = entry?;
        let mode = entry.metadata()?.permissions().mode();
        let most = match entry.file_type()? {
            _ if sockets.iter().any(|name| entry.file_name() == *name) => 0o660,
            kind if kind.is_dir() => 0o700,
            _ => 0o600,
        };
        ensure!(mode & 0o777 & !most == 0, "{} has mode {mode:o}", entry.path().display());
    }
    for entry in fs::read_dir(format!("/proc/{}/fd", place.info().await?.daemon_pid))? {
        let open = fs::read_link(entry?.path()).unwrap_or_default();
        ensure!(open != secret, "the daemon has {} open", open.display());
    }
    Ok(())
}
