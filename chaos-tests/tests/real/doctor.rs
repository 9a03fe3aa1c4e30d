//! `swarm doctor` on machines with problems.

use std::net::UdpSocket;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, Swarm};
use swarm_gate::remote::finding::{Finding, Verdict};

use crate::support::fails;

async fn findings(dir: &std::path::Path) -> Result<Vec<Finding>> {
    let output = Swarm::at(dir, &["doctor", "--format", "json"]).run().await?;
    let lines = output.stdout.lines();
    lines.map(|line| serde_json::from_str(line).context("a line is not a finding")).collect()
}

fn of<'a>(findings: &'a [Finding], check: &str) -> Result<&'a Finding> {
    findings
        .iter()
        .find(|it| it.check == check)
        .with_context(|| format!("no {check}: {findings:?}"))
}

#[test]
async fn doctor_checks_clocks_with_a_daemon_and_the_port_without_one() -> Result<()> {
    let mut cluster = Cluster::start(2, 0).await?;
    let (dir, addr) = (cluster.nodes()[1].dir.clone(), cluster.nodes()[1].addr);
    let running = findings(&dir).await?;
    ensure!(of(&running, "port")?.found.contains("used by the daemon"), "{running:?}");
    ensure!(of(&running, "clocks")?.found.contains("of 1 other"), "{running:?}");
    ensure!(of(&running, "disk sync")?.found.contains("4 KiB"), "{running:?}");
    ensure!(of(&running, "certificate")?.found.contains("valid until"), "{running:?}");
    ensure!(of(&running, "node")?.verdict == Verdict::Ok, "{running:?}");

    cluster.node(1).kill()?;
    let stopped = findings(&dir).await?;
    ensure!(of(&stopped, "port")?.found.contains("is free"), "{stopped:?}");
    ensure!(of(&stopped, "node")?.verdict == Verdict::Warn, "{stopped:?}");
    ensure!(
        of(&stopped, "clocks").is_err(),
        "clocks must not be compared without a daemon: {stopped:?}"
    );

    for name in ["boot.json", "epoch.json", "identity.pem", "ca.pem", "cluster-secret"] {
        let path = dir.join(name);
        let Ok(whole) = std::fs::read(&path) else { continue };
        std::fs::write(&path, "")?;
        std::fs::write(dir.join(format!("{name}.new")), "")?;
        let damaged = findings(&dir).await?;
        let node = of(&damaged, "node")?;
        ensure!(node.verdict == Verdict::Bad && node.fix.contains(name), "{name}: {node:?}");
        std::fs::write(&path, whole)?;
    }

    let taken = UdpSocket::bind(addr)?;
    let ill = findings(&dir).await?;
    ensure!(of(&ill, "port")?.verdict == Verdict::Bad, "{ill:?}");
    let output = Swarm::at(&dir, &["doctor"]).run().await?;
    ensure!(output.stdout.contains("To fix:"), "{output:?}");
    fails(&output, 1, "is BAD")?;
    drop(taken);
    Ok(())
}

#[test]
async fn doctor_works_without_a_node_and_contacts_no_other_machine() -> Result<()> {
    let mut cluster = Cluster::empty()?;
    let dir = cluster.add_place()?.dir.clone();
    let before = findings(&dir).await?;
    let machine =
        ["kernel", "containers", "cgroups", "published ports", "mtu", "networks", "clock"];
    for check in machine.into_iter().chain(["disk kept", "disk room", "disk sync", "port"]) {
        of(&before, check)?;
    }
    ensure!(!dir.exists(), "doctor created {}", dir.display());
    let host = ["doctor", "--host", "unix:///nowhere/swarm.sock"];
    fails(&Swarm::at(&dir, &host).run().await?, 2, "this machine")
}
