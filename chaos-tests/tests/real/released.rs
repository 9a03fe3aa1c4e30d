//! Opens data directories and backups of released versions, and checks their content.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value, json};
use swarm_chaos::real::{Cluster, Swarm, wait_until};
use swarm_model::node::UPGRADED_LABEL;
use swarm_native::types::Info;

use crate::support::{LONG, SOON};

/// The path of a file from release 0.1.0.
pub(crate) fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released/0.1.0").join(name)
}

/// Describes the first part of `want` that is missing or different in `have`. Extra fields in `have` are ignored,
/// since later versions may add fields.
pub(crate) fn missing(want: &Value, have: &Value, at: &str) -> Option<String> {
    match (want, have) {
        (Value::Object(want), Value::Object(have)) => want.iter().find_map(|(key, want)| {
            let at = format!("{at}.{key}");
            have.get(key).map_or(Some(format!("{at} is missing")), |have| missing(want, have, &at))
        }),
        (Value::Array(want), Value::Array(have)) if want.len() == have.len() => {
            let mut pairs = want.iter().zip(have).enumerate();
            pairs.find_map(|(number, (want, have))| missing(want, have, &format!("{at}[{number}]")))
        }
        _ if want == have => None,
        _ => Some(format!("{at} is {have:.200}, not {want:.200}")),
    }
}

/// Runs a command on a node. The release's file `expect.json` lists the commands and their expected outputs.
/// `want` is the expected output, which names the objects to inspect. Returns a list with the JSON value of each
/// output line, or a string for `join-token`.
async fn answer(dir: &Path, command: &str, want: &Value) -> Result<Value> {
    let mut words: Vec<&str> = command.split(' ').collect();
    if words[0] == "join-token" {
        words.push("-q");
        return Ok(Swarm::at(dir, &words).run().await?.ok()?.trim().into());
    }
    if words.last() == Some(&"inspect") {
        // Nodes are requested by id and other objects by name, in the expected order.
        let name = |object: &Value| match words[0] {
            "node" => object["ID"].as_str().map(str::to_owned),
            _ => object["Spec"]["Name"].as_str().map(str::to_owned),
        };
        let names: Option<Vec<String>> = want.as_array().into_iter().flatten().map(name).collect();
        let names = names.context("an object without a name")?;
        words.extend(names.iter().map(String::as_str));
        return lines(dir, &words).await;
    }
    lines(dir, &words).await
}

async fn lines(dir: &Path, words: &[&str]) -> Result<Value> {
    let output = Swarm::at(dir, &[words, &["--format", "json"]].concat()).run().await?.ok()?;
    let lines: Result<Vec<Value>, _> = output.lines().map(serde_json::from_str).collect();
    Ok(lines?.into())
}

/// Waits until a node returns the expected content.
async fn check(dir: &Path, expect: &[&Map<String, Value>]) -> Result<()> {
    for (command, want) in expect.iter().copied().flatten() {
        let mut lacks = None;
        let same = wait_until(command, SOON, async || {
            let have = answer(dir, command, want).await;
            lacks = have.map_or_else(|e| Some(format!("{e:#}")), |it| missing(want, &it, command));
            lacks.is_none().then_some(())
        });
        same.await.with_context(|| lacks.unwrap_or_default())?;
    }
    Ok(())
}

/// Starts the nodes of an archive with their previous addresses, and compares their content with `expect.json`.
async fn opens_whole(archive: &str, addresses: &[&str]) -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let into = cluster.scratch().to_owned();
    let packed = file(&format!("{archive}.tar.xz"));
    let status = Command::new("tar").arg("-xJf").arg(&packed).arg("-C").arg(&into).status();
    ensure!(status.context("tar")?.success(), "{} does not unpack", packed.display());
    for (number, addr) in addresses.iter().enumerate() {
        let node = cluster.add_place()?;
        node.addr = SocketAddr::new(addr.parse()?, 2377);
        node.dir = into.join(format!("n{}", number + 1));
        node.restart()?;
    }
    let expect: Value = serde_json::from_slice(&fs::read(file("expect.json"))?)?;
    let kind = archive.split('-').next().unwrap_or(archive);
    let expect = |node: &str| expect[kind][node].as_object().context("no expectations");
    for number in 0..addresses.len() {
        cluster.node(number).serving().await?;
        let mut client = cluster.client(number);
        wait_until("the node follows a leader", LONG, async || {
            let info: Info = client.get("/v1/info").await.ok()?;
            (info.leader.is_some() && info.voter && info.quarantine.is_none()).then_some(())
        })
        .await?;
    }
    for (number, node) in cluster.nodes().iter().enumerate() {
        let own = expect(&format!("n{}", number + 1))?;
        check(&node.dir, &[own, expect("every node")?])
            .await
            .context(node.dir.display().to_string())?;
        wait_until("the upgrade is recorded", SOON, async || {
            let own = lines(&node.dir, &["node", "inspect", "self"]).await.ok()?;
            own[0]["Description"]["Labels"].get(UPGRADED_LABEL).map(drop)
        })
        .await?;
    }
    Ok(())
}

#[test(needs(Program("xz")))]
async fn the_data_of_a_node_of_the_first_version_is_read_completely() -> Result<()> {
    for archive in ["one-killed", "one-clean"] {
        opens_whole(archive, &["127.0.92.1"]).await.context(archive)?;
    }
    Ok(())
}

#[test(needs(Program("xz")))]
async fn the_data_of_three_nodes_of_the_first_version_is_read_completely() -> Result<()> {
    for archive in ["three-killed", "three-clean"] {
        let addresses = ["127.0.93.1", "127.0.93.2", "127.0.93.3"];
        opens_whole(archive, &addresses).await.context(archive)?;
    }
    Ok(())
}

#[test]
async fn backups_of_the_first_version_are_restored_completely() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let secret = cluster.scratch().join("secret");
    fs::write(&secret, "correct horse battery staple\n")?;
    let secret = secret.to_string_lossy().into_owned();
    let program = json!({"Env": {"A": "1", "B": "2"}, "Configs": [{"Name": "motd"}]});
    let web = json!({
        "Mode": {"Replicated": {"Replicas": 3}},
        "Labels": {"team": "blue"},
        "TaskTemplate": {"Runtime": {"Process": program}},
    });
    let schedule = json!({"Cron": "30 2 * * *", "TimeZone": "Europe/Berlin"});
    let expect = [
        ("service inspect web", web),
        ("service inspect nightly", json!({"Schedule": schedule})),
        ("config inspect motd", json!({"Data": "aGVsbG8K"})),
    ];
    for (name, options) in [("plain", &[][..]), ("sealed", &["--passphrase-file", &*secret])] {
        let node = cluster.add_place()?;
        let addr = node.addr.to_string();
        let backup = file(&format!("backup-{name}.swarm")).to_string_lossy().into_owned();
        let restore = ["backup", "restore", "--foreground", "--force", "--advertise-addr", &addr];
        node.spawn(&[&restore, options, &[&backup]].concat())?;
        node.serving().await?;
        for (command, want) in &expect {
            let have = lines(&node.dir, &command.split(' ').collect::<Vec<_>>()).await?;
            let lacks = missing(want, &have[0]["Spec"], command);
            ensure!(lacks.is_none(), "{name}: {}", lacks.unwrap_or_default());
        }
        node.kill()?;
    }
    Ok(())
}
