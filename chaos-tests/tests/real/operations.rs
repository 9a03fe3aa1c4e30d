//! Runs the commands in the documentation for operators on a cluster of three managers and a worker.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use swarm_chaos::real::{Cluster, wait_until};
use swarm_model::node::{Reachability, Role};

use crate::pages::{commands, page, run};
use crate::support::SOON;

#[test]
async fn the_commands_on_the_page_about_operations_work() -> Result<()> {
    let recovery = page("docs/operate/site-recovery.md")?;
    let (page, security) = (page("docs/operate/operations.md")?, page("docs/secure/security.md")?);
    let mut cluster = Cluster::start(3, 1).await?;
    let dirs: Vec<_> = cluster.nodes().iter().map(|node| node.dir.clone()).collect();
    let ids = cluster.ids().await;

    let (pass, usb) = (cluster.scratch().join("pass"), cluster.scratch().join("usb"));
    fs::write(&pass, "correct horse\n")?;
    fs::create_dir(&usb)?;
    let here = |line: &str| {
        let line = line.replace("/etc/swarm/backup.pass", &pass.to_string_lossy());
        line.replace("/mnt/usb", &usb.to_string_lossy())
    };
    let backup = commands(&recovery, "Use a single file")?;
    let [create, restore] = &backup[..] else { anyhow::bail!("unexpected commands: {backup:?}") };
    run(&dirs[0], &here(create)).await?;

    // The test cluster allows changes through workers, so first restore the default of a new cluster.
    run(&dirs[0], "swarm update --worker-changes refuse").await?;
    for command in commands(&security, "Permissions")? {
        run(&dirs[0], &command).await?;
    }

    let reboot = commands(&page, "Reboot a machine")?;
    let [drain, activate] = &reboot[..] else { anyhow::bail!("unexpected commands: {reboot:?}") };
    run(&dirs[1], drain.trim_end_matches(" && systemctl reboot")).await?;
    run(&dirs[0], &activate.replace("NODE", &ids[1].to_string())).await?;

    let authority = commands(&page, "Replace the certificate authority")?;
    for command in &authority {
        run(&dirs[0], &here(command)).await?;
    }

    let replace = commands(&page, "Replace a machine")?;
    let [drain, leave, remove, rotate] = &replace[..] else {
        anyhow::bail!("unexpected commands: {replace:?}")
    };
    run(&dirs[0], &drain.replace("NODE", &ids[2].to_string())).await?;
    run(&dirs[2], leave).await?;
    cluster.node(3).lose_machine()?;
    let gone = |cluster: &Cluster| cluster.nodes()[0].client();
    let mut client = gone(&cluster);
    wait_until("the worker is down", SOON, async || {
        let nodes: Vec<swarm_native::types::NodeEntry> = client.get("/v1/nodes").await.ok()?;
        let worker = nodes.into_iter().find(|node| node.node.spec.role == Role::Worker)?;
        (worker.node.status.reachability == Reachability::Down).then_some(())
    })
    .await?;
    run(&dirs[0], &remove.replace("NODE", &ids[3].to_string())).await?;
    run(&dirs[0], rotate).await?;

    let end = commands(&page, "Remove it")?;
    run(&dirs[1], &end[0]).await?;
    run(&dirs[0], &format!("{} --force", end[0])).await?;

    let file = fs::read_dir(&usb)?.next().context("no backup")??.path();
    let new = cluster.add_place()?;
    let (dir, addr) = (new.dir.clone(), new.addr);
    let restore = here(restore).replace("FILE", &file.to_string_lossy());
    run(&dir, &format!("{restore} --advertise-addr {addr}")).await?;
    let nodes = run(&dir, "swarm node ls").await?;
    ensure!(nodes.contains("Leader"), "{nodes}");
    run(&dir, "swarm leave --force").await?;
    Ok(())
}
