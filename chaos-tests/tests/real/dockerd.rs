//! Sends the same requests to Debian's dockerd and to a node, and compares the answers field by field.
//!
//! `dockerd/requests.txt` has the requests, and `dockerd/differences.txt` the deliberate differences.
//! `dockerd/adopt.rs` takes over what that engine runs.
//! `.ci/run dockerd` installs the outside programs, and runs the tests that need them.

mod adopt;
mod comparison;
mod host;
mod script;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{Bridge, Client, Cluster, Dockerd, busybox, wait_until};
use swarm_testing::Need;

use self::comparison::{Answer, Generated, differences, unexplained};
use self::script::{Request, fill};
use crate::support::LONG;

/// The newest version of the API that Debian's dockerd serves.
const VERSION: &str = "/v1.41";
/// Relative to the crate, which is the working directory of its tests.
const FOLDER: &str = "tests/real/dockerd";
/// The program of the image.
const PROGRAM: &str = "trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done";

async fn send(client: &mut Client, request: &Request, target: &str, body: &[u8]) -> Result<Answer> {
    let reply = client.send(request.method.clone(), target, body.to_vec()).await?;
    let text = String::from_utf8_lossy(&reply.body);
    let body = serde_json::from_str(&text).unwrap_or_else(|_no_json| json!({ "text": text }));
    Ok(Answer { status: reply.status.as_u16(), body })
}

/// Sends a request, and repeats it until the answer has the value that the request waits for.
async fn ask(client: &mut Client, request: &Request, target: &str, body: &[u8]) -> Result<Answer> {
    let Some((pointer, wanted)) = &request.until else {
        return send(client, request, target, body).await;
    };
    let mut last = String::new();
    let found = wait_until(&format!("{pointer} is {wanted}"), LONG, async || {
        let answer = send(client, request, target, body).await;
        last = format!("{answer:?}");
        answer.ok().filter(|it| it.body.pointer(pointer).unwrap_or(&Value::Null) == wanted)
    })
    .await;
    found.context(last)
}

/// The answers of the engine whose files are in `home`, without the values that the engine has generated.
async fn answers(
    client: Client,
    home: &Path,
    requests: &[Request],
    archive: &[u8],
) -> Result<Vec<Answer>> {
    let mut client = client.with_patience(LONG);
    wait_until("the engine answers", LONG, async || client.get::<Value>("/version").await.ok())
        .await?;
    let (mut earlier, mut all) = (BTreeMap::new(), Vec::new());
    let mut generated = Generated::new(home);
    for request in requests {
        let target = format!("{VERSION}{}", fill(&request.target, &earlier)?.replace('"', "%22"));
        let body = match request.body.as_str() {
            "ARCHIVE" => archive.to_vec(),
            text => fill(text, &earlier)?.into_bytes(),
        };
        let answer = ask(&mut client, request, &target, &body).await;
        let answer = answer.with_context(|| request.name.clone())?;
        generated.learn(&request.name, &answer);
        all.push(Answer { status: answer.status, body: generated.hide("", &answer.body) });
        earlier.insert(request.name.clone(), answer.body);
    }
    Ok(all)
}

/// The list of differences is that of this version, which Debian 12 has.
const DOCKERD: Need = Need::Script("dockerd 20.10", "dockerd --version | grep -F ' 20.10.'");

#[test(needs(LONG, SITE, DOCKERD))]
async fn a_node_answers_as_dockerd_does() -> Result<()> {
    let requests = script::parse(&fs::read_to_string(format!("{FOLDER}/requests.txt"))?)?;
    let deliberate = fs::read_to_string(format!("{FOLDER}/differences.txt"))?;
    // Neither engine has a route to a registry.
    let site = Site::build(1)?;
    let mut cluster = Cluster::empty()?;
    site.start(&mut cluster, None).await?;
    cluster.settled().await?;
    let (node, home) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("dockerd"));
    let engine = Dockerd::start(&home, Bridge::Default)?.context("dockerd is not in PATH")?;
    let archive = fs::read(busybox(cluster.scratch(), "app", PROGRAM)?)?;
    let client = |socket: &Path| Client::new(socket, cluster.tasks().clone());

    let theirs = Box::pin(answers(client(&engine.socket), &home, &requests, &archive)).await;
    let theirs = theirs.context("dockerd")?;
    let ours = Box::pin(answers(client(&node.join("docker.sock")), &node, &requests, &archive));
    let ours = ours.await.context("the node")?;

    let mut found = Vec::new();
    for ((request, theirs), ours) in requests.iter().zip(theirs).zip(ours) {
        // A request that fails in both engines for an unintended reason would compare nothing.
        ensure!(
            theirs.status == request.status,
            "dockerd answers {} with {theirs:?}",
            request.name
        );
        found.extend(differences(request, theirs, ours));
    }
    let findings = unexplained(&found, &deliberate)?;
    ensure!(findings.is_empty(), "{} findings:\n{}", findings.len(), findings.join("\n"));
    Ok(())
}
