//! The processor time that one replaced task costs the nodes that do not run it, in a small and a large cluster.
//!
//! The leader and one worker are real daemons with data planes. The tasks are in one network, on mock workers.

use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_gate::backend::Replica as _;
use swarm_model::id::TaskId;
use swarm_model::node::Role;
use swarm_model::reference::NetworkReference;
use swarm_model::view::View;
use swarm_native::types::Written;
use swarm_net::task::TaskGroup;
use swarm_network::control::Client;
use swarm_node::node::Node;
use swarm_runtime::MockRuntime;
use swarm_runtime::process::DATA_PLANE;
use tokio::time::{sleep, timeout};

use super::processor_time::processor_time;
use super::report::{Report, Row};
use super::samples::{Samples, Span};
use crate::real::{Cluster, Swarm, mock_worker, spec, wait_until};

const SIZES: [u32; 2] = [100, 10_000];
const RATIO: f64 = 2.0;
/// Mocks have no data plane. Among up to 16 peers, a node asks each for a key at once, and finds them all silent.
const MOCKS: usize = 17;
/// The replicas of each of many services.
const REPLICAS: u32 = 10;
const REPLACEMENTS: usize = 15;
/// Covers the work that follows a replacement, such as the search for stale connections.
const AFTERMATH: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_secs(300);

/// Adds the rows to the report.
pub(super) async fn run(report: &mut Report) -> Result<()> {
    if !crate::traffic::can_run() {
        report.note("replacement: skipped, it needs root, ip and /dev/net/tun");
        return Ok(());
    }
    for (shape, is_one_service) in [("services of 10", false), ("one service", true)] {
        let (mut cluster, tasks) = (Cluster::start(1, 0).await?, TaskGroup::new());
        let times = Box::pin(measure(&mut cluster, &tasks, is_one_service)).await;
        tasks.shutdown(Duration::from_secs(5)).await;
        let [[leader_few, few], [leader_many, many]] = times?;
        let ratio = many.as_secs_f64() / few.as_secs_f64();
        report.add(Row {
            what: format!("one task replaced among 100 and among 10,000 ({shape}): processor time on a node that does not run it"),
            figure: format!("{}, {}", Span(few), Span(many)),
            raw: format!("the leader {}, {}", Span(leader_few), Span(leader_many)),
            ratio: format!("{ratio:.1}×"),
            target: format!("≤ {RATIO}×"),
            met: Some(ratio <= RATIO),
        });
    }
    Ok(())
}

async fn swarm(cluster: &Cluster, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split(' ').collect();
    Swarm::at(&cluster.nodes()[0].dir, &words)
        .run()
        .await?
        .ok()
        .with_context(|| format!("swarm {line}"))
}

/// For each size, the times of the leader and of the worker.
async fn measure(
    cluster: &mut Cluster,
    tasks: &TaskGroup,
    is_one_service: bool,
) -> Result<[[Duration; 2]; 2]> {
    cluster.join(Role::Worker).await?;
    for id in cluster.ids().await {
        swarm(cluster, &format!("node update --availability pause {id}")).await?;
    }
    let mut mocks = Vec::new();
    for _ in 0..MOCKS {
        mocks.push(Box::pin(mock_worker::join(cluster, tasks)).await?);
    }
    let node = &mocks[0].0;
    swarm(cluster, "network create --subnet 10.77.0.0/16 shop").await?;
    let network =
        wait_until("the network", PATIENCE, async || node.view().networks().next().map(|it| it.0))
            .await?;
    let (mut client, mut services, mut times) = (cluster.client(0), 0, [[Duration::ZERO; 2]; 2]);
    // The scheduler avoids a node whose tasks have crashed, so each size has a mock of its own.
    for ((size, times), (node, runtime)) in SIZES.into_iter().zip(&mut times).zip(&mocks) {
        while services < if is_one_service { 1 } else { size / REPLICAS } {
            let mut spec = spec::service(&format!("s{services}"), REPLICAS, &spec::STAYS)?;
            spec.task_template.runtime.program_mut().networks = vec![NetworkReference {
                network,
                name: "shop".to_owned(),
                aliases: Vec::new(),
                address: None,
            }];
            client.post::<Written>("/v1/services/create", &spec).await?;
            services += 1;
        }
        if is_one_service {
            swarm(cluster, &format!("service scale --detach s0={size}")).await?;
        }
        let running =
            |view: &View| u32::try_from(view.tasks.values().filter(|it| it.takes_work()).count());
        wait_until("all tasks run", PATIENCE, async || {
            (running(&node.view()) == Ok(size)).then_some(())
        })
        .await?;
        sleep(AFTERMATH * 8).await;
        *times = replace(cluster, node, runtime).await?;
    }
    Ok(times)
}

/// The processes of a node: its daemon and its data plane.
fn processes(cluster: &Cluster, number: usize) -> Result<[i32; 2]> {
    let node = &cluster.nodes()[number];
    let socket = UnixStream::connect(Client::new(&node.dir.join(DATA_PLANE)).socket())?;
    let plane = rustix::net::sockopt::socket_peercred(&socket)?.pid.as_raw_nonzero().get();
    Ok([node.pid().context("the daemon has exited")?, plane])
}

/// Crashes tasks one by one. Returns the median times of the leader and the worker, less those of an equal pause.
async fn replace(cluster: &Cluster, node: &Node, runtime: &MockRuntime) -> Result<[Duration; 2]> {
    let nodes = [processes(cluster, 0)?, processes(cluster, 1)?];
    let of_node = |pids: [i32; 2]| pids.into_iter().map(processor_time).sum::<Result<Duration>>();
    let used = || anyhow::Ok([of_node(nodes[0])?, of_node(nodes[1])?]);
    let (view, mut views, mut samples) =
        (node.view(), node.views(), <[[Samples; 2]; 2]>::default());
    let fresh = |id: TaskId| view.tasks.get(&id).filter(|it| it.restart.attempts == 0);
    let olds = Vec::from_iter(runtime.running().into_iter().filter_map(fresh).take(REPLACEMENTS));
    ensure!(olds.len() >= REPLACEMENTS / 3, "the mock runs only {} tasks", olds.len());
    for old in olds {
        let first = used()?;
        sleep(AFTERMATH).await;
        let second = used()?;
        runtime.crash(old.id, 1);
        let replaced = views.wait_for(|view| {
            view.tasks_in(old.service, old.slot).any(|it| it.id != old.id && it.takes_work())
        });
        drop(timeout(PATIENCE, replaced).await??);
        sleep(AFTERMATH).await;
        let third = used()?;
        for (at, [idle, busy]) in samples.iter_mut().enumerate() {
            idle.push(second[at] - first[at]);
            busy.push(third[at] - second[at]);
        }
    }
    Ok(samples.map(|[idle, busy]| busy.median().saturating_sub(idle.median())))
}
