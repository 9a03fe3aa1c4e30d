//! What real nodes find on their machines. `node/alerts/tests` has the messages that follow.

use anyhow::Result;
use swarm_chaos::real::{Cluster, wait_until};
use swarm_model::node::Role;

use crate::federation::lab::Lab;
use crate::pages::run;
use crate::support::LONG;

/// Prints `none` once no current problem matches.
fn absent(word: &str) -> String {
    format!("swarm alert ls | grep -v Ended | grep '{word}' || echo none")
}

#[test]
async fn a_witness_reports_its_memory_and_knows_the_age_of_a_problem() -> Result<()> {
    let mut cluster = Cluster::start(1, 0).await?;
    let (token, first) = (cluster.token(Role::Witness).await?, cluster.nodes()[0].addr.to_string());
    let witness = cluster.add_place()?;
    let own = witness.addr.to_string();
    witness.spawn(&["join", "--foreground", "--listen-addr", &own, "--token", &token, &first])?;
    witness.serving().await?;
    let rule = "swarm alert settings --group 1s; swarm alert rule set memory-usage --threshold 1";
    run(&cluster.nodes()[0].dir, rule).await?;

    let list = "swarm alert ls --format '{{.State}} {{.Problem.Rule}} {{.Since}}' | grep memory";
    let mut before = String::new();
    wait_until("both problems keep their onset", LONG, async || {
        let shown = run(&cluster.nodes()[1].dir, list).await.ok()?;
        let is_stable = std::mem::replace(&mut before, shown.clone()) == shown;
        (is_stable && shown.matches("pending memory-usage 2").count() == 2).then_some(())
    })
    .await
}

#[test]
async fn a_missing_program_an_unreachable_channel_and_a_mistyped_namespace_are_named() -> Result<()>
{
    let cluster = Cluster::start(1, 0).await?;
    let (dir, program) = (&cluster.nodes()[0].dir, cluster.scratch().join("sleep"));
    // It keeps its port, and refuses connections.
    let closed = tokio::net::TcpSocket::new_v4()?;
    closed.bind(([127, 0, 0, 1], 0).into())?;
    std::os::unix::fs::symlink("/bin/sleep", &program)?;
    let script = format!(
        "swarm alert settings --group 1s; swarm alert channel add hook webhook http://{}/hook
        swarm -n shop service create --name web --update-monitor 100ms --runtime process -- {} 9999
        swarm -n shop volume ls; test -z \"$(swarm -n sohp volume ls -q)\"
        for it in service stack volume secret; do
            swarm -n sohp $it ls; swarm -n sohp $it ls 2>&1 >/dev/null | grep 'namespace sohp not found'
        done",
        closed.local_addr()?,
        program.display()
    );
    run(dir, &script).await?;
    std::fs::remove_file(&program)?;
    for text in ["shop/web could not start again.*sleep no longer exists", "hook.*never worked"] {
        let list = format!("swarm alert ls -A --no-trunc | grep '{text}'");
        wait_until(text, LONG, async || run(dir, &list).await.ok()).await?;
    }
    Ok(())
}

#[test(needs(LONG, SITE, NFT))]
async fn firewalls_and_an_address_without_a_holder_are_problems_until_they_are_mended() -> Result<()>
{
    let lab = Lab::start(1, 1).await?;
    let site = &lab.hub;
    site.image("app:1", "exec /bin/busybox sleep 9999", 0).await?;
    site.run(
        "swarm alert settings --group 1s; swarm address create 192.0.2.50
        swarm service create --name web --network ingress --publish 8081:8080 app:1 /bin/app",
    )
    .await?;

    let closed = "nft 'add table inet own
        add chain inet own in { type filter hook input priority 0; }; add rule inet own in udp dport 4789 drop'";
    for node in [0, 1] {
        site.output_on(node, closed).await?.ok()?;
    }
    let measured = "swarm network status || true; swarm alert ls";
    site.shows(measured, "The port for networks is blocked").await?;
    site.run("nft delete table inet own").await?;
    let closed = "nft 'flush chain inet own in
        add chain inet own pass { type filter hook forward priority 0; policy drop; }'";
    site.output_on(1, closed).await?.ok()?;
    site.shows("swarm alert ls", "inet own pass drops packets").await?;
    site.output_on(1, "nft delete table inet own").await?.ok()?;
    site.shows(&absent(r"path-blocked\|network-fault\|address-unheld"), "none").await?;

    let all = "for it in $(swarm node ls -q); do swarm node update $it --availability";
    site.run(&format!("{all} drain; done")).await?;
    site.shows("swarm alert ls", "No node holds the floating address 192.0.2.50").await?;
    site.run(&format!("{all} active; done")).await?;
    site.shows(&absent("address-unheld"), "none").await.map(drop)
}
