//! Machines whose addresses change, because the site is renumbered or a DHCP lease changes. Each node has its own
//! network namespace.

use anyhow::{Result, ensure};
use swarm_chaos::invariants::programs;
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{ClockLeftovers, Cluster, Swarm, spec, wait_until, wrong_clock};
use swarm_model::node::{Reachability, Role};
use swarm_native::types::{NodeEntry, Written};

use crate::support::{LONG, SOON};

/// Waits until node 0 sees exactly `number` ready nodes whose addresses start with `net`.
async fn found(cluster: &Cluster, number: usize, net: &str) -> Result<()> {
    let mut last = Vec::new();
    let found = wait_until("the nodes find each other", LONG, async || {
        let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await.ok()?;
        let status = nodes.into_iter().map(|it| it.node.status.clone());
        last = status.map(|it| (it.addr, it.reachability)).collect();
        let here = last.iter().filter(|(addr, reachability)| {
            addr.starts_with(net) && *reachability == Reachability::Ready
        });
        (here.count() == number).then_some(())
    });
    found.await.map_err(|error| error.context(format!("{last:?}")))
}

#[test(needs(MACHINES))]
async fn nodes_that_all_move_find_each_other_even_after_a_recovery() -> Result<()> {
    let site = Site::build(4)?;
    let mut cluster = Cluster::empty()?;
    for role in [None, Some(Role::Manager), Some(Role::Manager), Some(Role::Worker)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    let web = spec::service("web", 4, &spec::STAYS)?;
    cluster.client(0).post::<Written>("/v1/services/create", &web).await?;
    cluster.converged(0, "web", SOON).await?;
    let before = programs(&cluster, "web")?;

    // The site is renumbered while the nodes run.
    for number in 0..4 {
        site.give(number, &format!("10.67.0.{}", number + 11))?;
    }
    found(&cluster, 4, "10.67.0.").await?;
    ensure!(programs(&cluster, "web")? == before, "tasks were changed");

    // Two of three managers are lost permanently. While the worker is off, the surviving manager recovers the
    // cluster and gets a new address.
    for number in 1..4 {
        cluster.node(number).lose_machine()?;
    }
    let dir = cluster.nodes()[0].dir.clone();
    let mut said = String::new();
    let lost = wait_until("the lost managers are recognised as lost", LONG, async || {
        let shown = Swarm::at(&dir, &["recover"]).run().await.ok()?;
        said = shown.stdout + &shown.stderr;
        said.contains("2 of 3 lost").then_some(())
    });
    lost.await.map_err(|error| error.context(said))?;
    Swarm::at(&dir, &["recover", "--yes"]).run().await?.ok()?;
    site.give(0, "10.68.0.1")?;
    site.give(3, "10.68.0.4")?;
    cluster.node(3).restart()?;
    found(&cluster, 2, "10.68.0.").await
}

#[test(needs(MACHINES, FAKETIME))]
async fn nodes_with_expired_certificates_find_managers_that_have_moved() -> Result<()> {
    let mut leftovers = ClockLeftovers::default();
    let site = Site::build(4)?;
    let mut cluster = Cluster::empty()?;
    for role in [None, Some(Role::Manager), Some(Role::Manager), Some(Role::Worker)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    for number in 0..4 {
        cluster.node(number).stop().await?;
    }
    // The clock of the third manager stood still, so that manager does not notice that its certificate has
    // expired. The test starts it only after the other managers have elected a leader. By then they have stopped
    // sending beacons, the broadcasts that announce their new addresses.
    for (number, by) in [(0, "+100d"), (1, "+100d"), (2, "+0"), (3, "+100d")] {
        site.give(number, &format!("10.67.0.{}", number + 11))?;
        if number == 2 {
            found(&cluster, 2, "10.67.0.").await?;
        }
        let node = cluster.node(number);
        node.set_environment(wrong_clock(by).unwrap_or_default());
        node.restart()?;
        leftovers.of(node.pid());
    }
    found(&cluster, 4, "10.67.0.").await
}
