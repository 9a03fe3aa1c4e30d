//! One cluster of many real nodes, each in a network namespace: they join, idle, run global services, get a
//! network, and lose a tenth.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use swarm_model::id::NodeId;
use swarm_model::node::{Reachability, Role};
use swarm_model::reference::NetworkReference;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_native::types::{NodeEntry, ServiceEntry, Written};
use tokio::time::sleep;

use super::containers;
use super::processor_time::processor_time;
use super::report::{Report, Row};
use super::samples::{Samples, Span};
use crate::real::site::{self, Site};
use crate::real::{Cluster, CpuLimit, NodeProcess, Stopwatch, Swarm, processes, spec, wait_until};

/// The default number of nodes. The targets for times and for the leader apply up to this size.
pub const NODES: usize = 60;
const MANAGERS: usize = 3;
const JOINS_AT_ONCE: usize = 8;
const PATIENCE: Duration = Duration::from_secs(120);
/// Time for the connections of the setup to end.
const SETTLE: Duration = Duration::from_secs(90);
const LATE_VERDICTS: Duration = Duration::from_secs(10);
const WINDOW: Duration = Duration::from_secs(30);
const GLOBAL_TARGET: Duration = Duration::from_secs(2);

/// Measures a cluster of `count` nodes, with `runs` global services of each kind.
///
/// # Errors
/// When a step fails, or a healthy node is marked down.
pub async fn run(count: usize, runs: usize, report: &mut Report) -> Result<()> {
    ensure!((10..=250).contains(&count), "choose 10 to 250 nodes");
    if !site::can_build() || !containers::can_run() {
        report.note("nodes: skipped, they need root, iproute2 and busybox");
        return Ok(());
    }
    let (site, mut cluster) = (Site::build(count)?, Cluster::isolated()?);
    site.pin_neighbours()?;
    for number in 0..MANAGERS {
        site.start(&mut cluster, (number > 0).then_some(Role::Manager)).await?;
    }
    let term = cluster.nodes()[0].info().await?.term;
    let mut joining = grow(&site, &mut cluster, count / 2).await?;
    let half = idle(&cluster).await?;
    joining += grow(&site, &mut cluster, count).await?;
    report.add(plain(&format!("{count} nodes join, eight at a time"), Span(joining).to_string()));
    // Hundreds of workers that start something at once would leave a manager less than 1 % of a core.
    let _workers = CpuLimit::shared_by(&Vec::from_iter(
        cluster.nodes()[MANAGERS..].iter().filter_map(NodeProcess::pid),
    ))?;
    add_costs(count, half, idle(&cluster).await?, report);

    containers::import(&cluster).await?;
    let first = global(&cluster, containers::service("first", 1)?).await?;
    report.add(plain("global service whose image is on one node", Span(first).to_string()));
    let (mut contained, mut bare) = (Samples::new(), Samples::new());
    for run in 0..runs {
        contained.push(global(&cluster, containers::service(&format!("c{run}"), 1)?).await?);
        bare.push(global(&cluster, spec::service(&format!("p{run}"), 1, &spec::STAYS)?).await?);
    }
    for (kind, time) in [("containers", contained.median()), ("host programs", bare.median())] {
        let what = format!("global service → {count} {kind} run");
        report.add(match count <= NODES {
            true => Row::alone(&what, time, GLOBAL_TARGET),
            false => plain(&what, Span(time).to_string()),
        });
    }
    connect(&cluster, report).await?;
    lose_a_tenth(&mut cluster, report).await?;
    let elections = cluster.nodes()[0].info().await?.term.0 - term.0;
    let row = plain("elections, in the whole run", elections.to_string());
    report.add(Row { target: "0".to_owned(), met: Some(elections == 0), ..row });
    Ok(())
}

/// Runs a server on each node in one network, and then a client on each node that fetches from three of them.
async fn connect(cluster: &Cluster, report: &mut Report) -> Result<()> {
    let watch = Stopwatch::start();
    let words = ["network", "create", "--subnet", "10.77.0.0/16", "shop"];
    let id = Swarm::at(&cluster.nodes()[0].dir, &words).run().await?.ok()?;
    let network = NetworkReference {
        network: id.trim().parse()?,
        name: "shop".to_owned(),
        aliases: Vec::new(),
        address: None,
    };
    let service = |name, script: &str| {
        let mut spec = containers::service(name, 1)?;
        let program = spec.task_template.runtime.program_mut();
        program.command = ["/bin/sh", "-c", script].map(str::to_owned).into();
        program.networks = vec![network.clone()];
        anyhow::Ok(spec)
    };
    global(cluster, service("server", "exec busybox httpd -f")?).await?;
    report.add(plain(
        "first network → a global service runs in it",
        Span(watch.elapsed()).to_string(),
    ));

    let clients = service(
        "clients",
        "for n in 1 2 3; do busybox wget -qO- http://server/version || exit; done",
    )?;
    let (mut client, watch) = (cluster.client(0), Stopwatch::start());
    client
        .post::<Written>(
            "/v1/services/create",
            &ServiceSpec::new(clients.name, ServiceMode::GlobalJob {}, clients.task_template),
        )
        .await?;
    wait_until("all clients have their answers", PATIENCE, async || {
        let counts = client
            .get::<ServiceEntry>("/v1/services/clients?stale=true")
            .await
            .ok()?
            .service_status;
        (usize::try_from(counts.completed_tasks) == Ok(cluster.len())).then_some(())
    })
    .await?;
    report.add(plain(
        "a client on each node has three answers from it",
        Span(watch.elapsed()).to_string(),
    ));
    let [traffic, cpu, _] = idle(cluster).await?[2];
    report.add(plain(
        "idle with the network: median worker",
        format!("{traffic:.0} MB a day, {cpu:.2} % of a core"),
    ));
    Ok(())
}

fn plain(what: &str, figure: String) -> Row {
    Row { what: what.to_owned(), figure, ..Row::default() }
}

async fn nodes_that_are(cluster: &Cluster, state: Reachability) -> Option<BTreeSet<NodeId>> {
    let nodes: Vec<NodeEntry> = cluster.client(0).get("/v1/nodes").await.ok()?;
    let chosen = nodes.iter().filter(|it| it.node.status.reachability == state);
    Some(chosen.map(|it| it.node.id).collect())
}

/// Adds workers until `count` nodes are ready.
async fn grow(site: &Site, cluster: &mut Cluster, count: usize) -> Result<Duration> {
    let (token, watch) = (cluster.token(Role::Worker).await?, Stopwatch::start());
    while cluster.len() < count {
        let wanted = count.min(cluster.len() + JOINS_AT_ONCE);
        for _ in cluster.len()..wanted {
            site.spawn(cluster, Some(&token))?;
        }
        wait_until(&format!("{wanted} nodes are ready"), PATIENCE, async || {
            nodes_that_are(cluster, Reachability::Ready).await.filter(|it| it.len() == wanted)
        })
        .await?;
    }
    Ok(watch.elapsed())
}

/// Megabytes a day in both directions, with Ethernet's headers; percent of a core; resident MiB.
type Cost = [f64; 3];

/// The bytes and the processor seconds of a node so far, and its resident bytes.
fn counters(node: &NodeProcess) -> Result<[f64; 3]> {
    let pid = node.pid().context("a node has stopped")?;
    let devices = std::fs::read_to_string(format!("/proc/{pid}/net/dev"))?;
    let line = devices.lines().find_map(|it| it.trim().strip_prefix("lan:"));
    let columns = line.context("the interface has no counters")?.split_whitespace();
    let bytes = columns.step_by(8).map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok([bytes, processor_time(pid)?.as_secs_f64(), processes::usage(pid)?.rss as f64])
}

/// The costs of the leader, the busiest other manager, the median worker and the busiest worker.
async fn idle(cluster: &Cluster) -> Result<[Cost; 4]> {
    let leader = cluster.leader().await?;
    sleep(SETTLE).await;
    let before = cluster.nodes().iter().map(counters).collect::<Result<Vec<_>>>()?;
    sleep(WINDOW).await;
    let mut costs: Vec<Cost> = Vec::new();
    for (node, before) in cluster.nodes().iter().zip(before) {
        let after = counters(node)?;
        let rate = |at: usize| (after[at] - before[at]) / WINDOW.as_secs_f64();
        costs.push([rate(0) * 86_400.0 / 1e6, rate(1) * 100.0, after[2] / 1_048_576.0]);
    }
    let leading = costs.remove(leader);
    let (managers, workers) = costs.split_at(MANAGERS - 1);
    let percentile = |all: &[Cost], percent: usize| {
        [0, 1, 2].map(|at: usize| {
            let mut values: Vec<f64> = all.iter().map(|cost| cost[at]).collect();
            values.sort_by(f64::total_cmp);
            values[(values.len() - 1) * percent / 100]
        })
    };
    Ok([leading, percentile(managers, 100), percentile(workers, 50), percentile(workers, 100)])
}

fn add_costs(count: usize, half: [Cost; 4], whole: [Cost; 4], report: &mut Report) {
    let roles = [
        ("leader", (count <= NODES).then_some(600.0)),
        ("busiest other manager", None),
        ("median worker", Some(100.0)),
        ("busiest worker", Some(100.0_f64)),
    ];
    for (((role, most), half), whole) in roles.into_iter().zip(half).zip(whole) {
        let [traffic, cpu, memory] = whole;
        let figure = format!("{traffic:.0} MB a day, {cpu:.2} % of a core, {memory:.1} MiB");
        report.add(Row {
            target: most.map(|most| format!("≤ {most} MB")).unwrap_or_default(),
            met: most.map(|most| traffic <= most),
            ..plain(&format!("idle: {role}"), figure)
        });
        let further = |at: usize| (whole[at] - half[at]) / count.div_ceil(2) as f64;
        let (traffic, cpu, memory) = (further(0), further(1), further(2) * 1024.0);
        let figure = format!("{traffic:.2} MB a day, {cpu:.4} % of a core, {memory:.0} KiB");
        report.add(plain("… for each further node", figure));
    }
}

/// The time from the creation of a global service until it runs on all nodes that have a daemon.
async fn global(cluster: &Cluster, spec: ServiceSpec) -> Result<Duration> {
    let spec = ServiceSpec { mode: ServiceMode::Global {}, ..spec };
    let wanted = cluster.nodes().iter().filter_map(NodeProcess::pid).count();
    let target = format!("/v1/services/{}?stale=true", spec.name);
    // The replicas are still applying the previous service.
    sleep(Duration::from_secs(2)).await;
    let (mut client, watch) = (cluster.client(0), Stopwatch::start());
    client.post::<Written>("/v1/services/create", &spec).await?;
    wait_until(&format!("{wanted} tasks of {} run", spec.name), PATIENCE, async || {
        let counts = client.get::<ServiceEntry>(&target).await.ok()?.service_status;
        (usize::try_from(counts.running_tasks) == Ok(wanted)).then(|| watch.elapsed())
    })
    .await
}

/// How often any leader has declared a node down.
fn verdicts(cluster: &Cluster) -> Result<usize> {
    let mut count = 0;
    for manager in &cluster.nodes()[..MANAGERS] {
        let log = std::fs::read_to_string(manager.log_file())?;
        count += log.to_lowercase().matches("reachability=down").count();
    }
    Ok(count)
}

async fn lose_a_tenth(cluster: &mut Cluster, report: &mut Report) -> Result<()> {
    let victims: Vec<usize> = (9..cluster.len()).step_by(10).collect();
    let (mut dead, mut pids) = (BTreeSet::new(), Vec::new());
    for node in victims.iter().map(|number| &cluster.nodes()[*number]) {
        dead.insert(node.info().await?.node_id);
        pids.extend(node.pid());
    }
    let watch = Stopwatch::start();
    for pid in pids {
        processes::signal(pid, Signal::KILL)?;
    }
    wait_until("the killed nodes are down", PATIENCE, async || {
        nodes_that_are(cluster, Reachability::Down).await.filter(|down| down.is_superset(&dead))
    })
    .await?;
    report
        .add(plain("a tenth is killed → all of them are down", Span(watch.elapsed()).to_string()));
    for number in victims {
        cluster.node(number).lose_machine()?;
    }
    let after = global(cluster, containers::service("after", 1)?).await?;
    report.add(plain("global service on the remaining nodes", Span(after).to_string()));
    sleep(LATE_VERDICTS).await;
    let wrong = verdicts(cluster)?.checked_sub(dead.len()).context("the logs lack verdicts")?;
    let row = plain("healthy nodes marked down, in the whole run", wrong.to_string());
    report.add(Row { target: "0".to_owned(), met: Some(wrong == 0), ..row });
    ensure!(wrong == 0, "healthy nodes were marked down");
    Ok(())
}
