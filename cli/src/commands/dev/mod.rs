//! `swarm dev`: a temporary cluster on this machine that runs until the command ends.

mod cluster;
mod container;
mod sites;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde_json::Value;
use swarm_manifest::words::quote;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_native::types::{ApplyAnswer, ApplyRequest};
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::cluster::DevCluster;
use super::service::{WaitOptions, watch};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::manifest;
use crate::output::progress::Progress;
use crate::output::{self, line};

/// How long to wait for each service to start.
const RUN_WITHIN: Duration = Duration::from_secs(60);
/// The built-in example: says hello from each of its tasks.
const EXAMPLE: &str = include_str!("example.json");
/// Maximum number of nodes. Each has its own loopback address.
const NODES_MAX: u16 = 50;

/// Try a cluster on this machine; Ctrl-C removes it
///
/// Starts real nodes on loopback addresses in a temporary directory (the first three are managers),
/// runs the services of FILE or an example, and shows what to try. Ctrl-C removes everything.
///
/// FILE has services and configs, as for `swarm apply`. With --sites, the cluster is a hub, and FILE
/// is deployed to the sites as the fleet `pos`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm dev\n  \
    swarm dev --sites 3\n  \
    swarm dev --nodes 5 services.yaml")]
pub(crate) struct Dev {
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: u16,
    /// Number of sites, each a cluster of one node
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    sites: Option<u8>,
    /// Services to run [default: an example]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Print greetings until stopped; this is the program of the example's container
    #[arg(long, hide = true)]
    hello: bool,
}

impl Dev {
    /// Runs the cluster until Ctrl-C.
    ///
    /// # Errors
    /// When the file is invalid, or a node does not start. The cluster is removed after an error, too.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let end = ending()?;
        if self.hello {
            return container::hello(end).await;
        }
        let declared = match &self.file {
            _ if self.sites.is_some() => None,
            Some(file) => Some(manifest::read(file)?),
            None => Some(manifest::example(EXAMPLE)?),
        };
        let mut cluster = DevCluster::new(0, self.nodes)?;
        let sites = (1..=self.sites.unwrap_or(0)).map(|number| DevCluster::new(number, 1));
        let mut sites = sites.collect::<Result<Vec<_>, _>>()?;
        let running = async {
            match declared {
                Some(declared) => live(&mut cluster, declared, self.file.is_none()).await,
                None => live_as_hub(&mut cluster, &mut sites, self.file.as_deref()).await,
            }
        };
        let result = tokio::select! {
            // A wait for a rollout also ends at Ctrl-C, but with an error.
            biased;
            () = end => Ok(()),
            result = Box::pin(running) => result,
        };
        output::note("Removing the cluster and its tasks ...");
        sites.push(cluster);
        let removed = futures::future::join_all(sites.into_iter().map(DevCluster::remove)).await;
        removed.into_iter().collect::<Result<(), _>>()?;
        if result.is_ok() {
            output::note("Everything was removed.");
        }
        result
    }
}

/// Starts a hub and its sites, and runs until it is dropped.
async fn live_as_hub(
    hub: &mut DevCluster,
    sites: &mut [DevCluster],
    file: Option<&Path>,
) -> Result<(), Failure> {
    hub.start(&Progress::new(false)).await?;
    let hints = sites::start(hub, sites, file).await?;
    invite(hub, hints).await?;
    std::future::pending().await
}

/// Waits for a signal that ends the command: Ctrl-C, a closed terminal, `kill`.
fn ending() -> Result<impl Future<Output = ()>, Failure> {
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()];
    if !outlives_terminal() {
        kinds.push(SignalKind::hangup());
    }
    let signals: io::Result<Vec<_>> = kinds.into_iter().map(signal).collect();
    let mut signals =
        signals.map_err(|error| Failure::failed(format!("cannot watch signals: {error}")))?;
    Ok(async move {
        let mut any: FuturesUnordered<_> = signals.iter_mut().map(Signal::recv).collect();
        any.next().await;
    })
}

/// Whether SIGHUP is ignored, as under `nohup`. SIGHUP is signal 1, the lowest bit of the mask.
fn outlives_terminal() -> bool {
    let status = std::fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.is_some_and(|mask| mask.trim_end().ends_with(['1', '3', '5', '7', '9', 'b', 'd', 'f']))
}

/// Starts the nodes and services, shows them, and then waits forever.
async fn live(
    cluster: &mut DevCluster,
    mut declared: ApplyRequest,
    is_example: bool,
) -> Result<(), Failure> {
    let progress = Progress::new(false);
    cluster.start(&progress).await?;
    drop(progress);
    let client = cluster.client()?;
    if is_example && container::is_shown() {
        match container::service(&client, cluster.scratch()).await {
            Ok(service) => declared.services.push(service),
            Err(failure) => output::warning(&failure.to_string()),
        }
    } else if is_example {
        let command = format!("sudo {} dev", quote(&program()));
        output::note(&format!("The example's container needs root: `{command}` includes it."));
    }
    let answer: ApplyAnswer = client.post("/v1/apply", &[], &declared).await?;
    let mut wait = WaitOptions::at_most(RUN_WITHIN);
    if is_example {
        // Watching for an early exit would take a second for each service.
        wait.monitor = Duration::ZERO;
    }
    for object in answer.objects.iter().filter(|object| object.kind == "service") {
        let (id, name) = (&object.id, &object.name);
        let hint = format!("see `swarm --host {} service ps {name}`", client.destination());
        match watch(&client, &hint, id, &wait).await {
            Ok(()) => {}
            Err(failure) if failure.exit == Exit::TimedOut => {
                output::warning(&format!("service {name}: {failure}"));
            }
            Err(failure) => return Err(failure),
        }
    }
    show(cluster, &client, &declared.services).await?;
    std::future::pending().await
}

async fn show(
    cluster: &DevCluster,
    client: &Client,
    services: &[ServiceSpec],
) -> Result<(), Failure> {
    line("Nodes")?;
    line(&cluster.table(client).await?)?;
    let tasks: Vec<swarm_native::types::TaskEntry> = client.get("/v1/tasks", &[]).await?;
    line("\nTasks")?;
    let rows = super::tasks::rows(tasks);
    output::list::show(&rows, super::tasks::columns(&rows), &Default::default())?;
    let name = services.first().map_or("NAME", |spec| spec.name.as_str());
    let info: Value = client.get("/v1/info", &[]).await?;
    let mut hints = vec![
        // Use the last node. The first node is the leader, which the user may kill with the command below.
        format!("export SWARM_HOST={}", quote(&cluster.last_endpoint()?.to_string())),
        "swarm status".to_owned(),
        format!("swarm service logs -f {name}"),
        format!("swarm service ps {name}"),
    ];
    hints.extend(services.iter().find_map(twice_as_many));
    if services.iter().flat_map(|it| &it.routes).any(|it| it.host == container::HOST) {
        let [_, port] = cluster.routing().ports();
        hints.push(format!("curl --cacert <(swarm route ca) https://{}:{port}/", container::HOST));
    }
    if let Some(pid) = cluster.pid_of(info["Leader"].as_str().unwrap_or_default()).await
        && cluster.has_majority_without_one()
    {
        hints.push(format!(
            "kill -9 {pid}    # the leader's daemon: its tasks continue, another node leads"
        ));
    }
    invite(cluster, hints).await
}

/// Prints the dashboard's link and the commands to try.
async fn invite(cluster: &DevCluster, mut hints: Vec<String>) -> Result<(), Failure> {
    // The shell reads the value of an alias a second time when the alias is used.
    hints.insert(0, format!("alias swarm={}", quote(&quote(&program()))));
    let link = super::dashboard::on_node(&cluster.last_manager()?, None, None).await?;
    line(&format!("\nDashboard (the link works once; `swarm dashboard` prints more):\n  {link}"))?;
    line(&format!(
        "\nTry, in another terminal:\n  {}\n\nCtrl-C removes everything.",
        hints.join("\n  ")
    ))
}

/// The command that doubles the replicas of the service; `None` if the service is not replicated, is autoscaled or
/// runs on a schedule.
fn twice_as_many(spec: &ServiceSpec) -> Option<String> {
    let ServiceMode::Replicated { replicas } = spec.mode else { return None };
    let by_hand = spec.autoscale.is_none() && spec.schedule.is_none();
    by_hand.then(|| format!("swarm service scale {}={}", spec.name, 2 * replicas.max(1)))
}

/// Path of this program.
fn program() -> String {
    std::env::current_exe().map_or_else(|_| "swarm".to_owned(), |path| path.display().to_string())
}
