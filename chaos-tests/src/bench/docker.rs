//! Measures Docker's API and Compose files: `docker service create` compared with dockerd, the cost of
//! clients that wait for a service, and the plan of a large stack.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use http::Method;
use serde_json::{Value, json};
use tokio::time::{interval, sleep};

use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::{
    BUSYBOX, Bridge, Client, Cluster, Dockerd, Stopwatch, Swarm, busybox, encode, processes,
    wait_until,
};

const IMAGE: &str = "bench:1";
const REPLICAS: usize = 10;
/// Pause between two reads of the task list.
const POLL: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_secs(60);
/// The waiting clients: their number, the number of reads per client, and the time from one read to the next.
const CLIENTS: usize = 50;
const READS: usize = 50;
const READ_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum CPU use of the daemon for these clients, in percent of a core.
const CPU_TARGET: f64 = 10.0;
const SERVICES: usize = 100;
/// Maximum time to parse and plan a stack of [`SERVICES`] services.
const PLAN: Duration = Duration::from_millis(100);
/// The pause after each task of an update. It keeps the update running for as long as the clients read.
const UPDATE_DELAY: Duration = Duration::from_secs(1);

/// What the service does while the clients wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Steady,
    /// An update replaces the service's tasks, one at a time. The figure includes the daemon's work for the
    /// update.
    Updating,
}

/// Runs the measurements, and adds their rows to `report`.
pub(super) async fn run(runs: usize, report: &mut Report) -> Result<()> {
    if !rustix::process::geteuid().is_root() || !Path::new(BUSYBOX).exists() {
        report.note(&format!("docker: skipped, it needs root and {BUSYBOX}"));
        return Ok(());
    }
    let cluster = Cluster::start(1, 0).await?;
    let archive = fs::read(busybox(cluster.scratch(), "bench", "exec sleep 86400")?)?;
    let socket = cluster.nodes()[0].dir.join("docker.sock");
    let connect = || Client::new(&socket, cluster.tasks().clone());
    import(&mut connect(), archive.clone()).await?;
    let own = creations(&mut connect(), IMAGE, runs).await?;
    let what = format!("docker service create → {REPLICAS} tasks Running");
    match Box::pin(of_dockerd(&cluster, archive, runs)).await? {
        Some(other) => report.add(Row::span(&what, own, ("dockerd", other), other / 2)),
        None => {
            report.note("docker: `service create` is not compared, dockerd is not in PATH");
            report.add(Row { target: String::new(), met: None, ..Row::alone(&what, own, own) });
        }
    }
    let pid = cluster.nodes()[0].pid().context("the node is not running")?;
    for load in [Load::Steady, Load::Updating] {
        report.add(waiting(pid, &connect, load).await?);
    }
    report.add(plan(&cluster, runs).await?);
    Ok(())
}

/// Imports the image, and returns its id.
async fn import(client: &mut Client, archive: Vec<u8>) -> Result<String> {
    let target = "/images/create?fromSrc=-&repo=bench&tag=1";
    let done: Value = client.send(Method::POST, target, archive).await?.json()?;
    Ok(done["status"].as_str().with_context(|| format!("import: {done}"))?.to_owned())
}

/// Measures [`creations`] with dockerd; `None` if dockerd is not installed.
async fn of_dockerd(cluster: &Cluster, archive: Vec<u8>, runs: usize) -> Result<Option<Duration>> {
    let Some(engine) = Dockerd::start(&cluster.scratch().join("dockerd"), Bridge::None)? else {
        return Ok(None);
    };
    let mut client = Client::new(&engine.socket, cluster.tasks().clone()).with_patience(PATIENCE);
    wait_until("dockerd answers", PATIENCE, async || client.get::<Value>("/version").await.ok())
        .await?;
    let addresses = json!({ "ListenAddr": "127.0.0.1:2377", "AdvertiseAddr": "127.0.0.1:2377" });
    client.post::<Value>("/swarm/init", &addresses).await?;
    // Refer to the image by its id. With a name, each task would first try to pull the image.
    let image = import(&mut client, archive).await?;
    creations(&mut client, &image, runs).await.map(Some)
}

/// The median time until all tasks of a new service run. One service is created beforehand to warm up the engine.
async fn creations(client: &mut Client, image: &str, runs: usize) -> Result<Duration> {
    let mut times = Samples::new();
    for run in 0..=runs {
        let watch = Stopwatch::start();
        let id = create(client, &format!("bench-{run}"), image).await?;
        if run > 0 {
            times.push(watch.elapsed());
        }
        remove(client, &id).await?;
    }
    Ok(times.median())
}

fn tasks_of(service: &str) -> String {
    format!("/tasks?filters={}", encode(&json!({ "service": { service: true } }).to_string()))
}

/// Creates a service, and waits until the task list shows all its tasks as running. Returns its id.
async fn create(client: &mut Client, name: &str, image: &str) -> Result<String> {
    let container =
        json!({ "Image": image, "Command": ["/bin/app"], "StopGracePeriod": 1_000_000 });
    let spec = json!({
        "Name": name,
        "TaskTemplate": { "ContainerSpec": container },
        "Mode": { "Replicated": { "Replicas": REPLICAS } },
    });
    let done: Value = client.post("/services/create", &spec).await?;
    let id = done["ID"].as_str().context("the service has no id")?;
    let (target, watch) = (tasks_of(id), Stopwatch::start());
    loop {
        let tasks: Vec<Value> = client.get(&target).await?;
        if tasks.iter().filter(|task| task["Status"]["State"] == "running").count() == REPLICAS {
            return Ok(id.to_owned());
        }
        ensure!(watch.elapsed() < PATIENCE, "{name} did not come up: {tasks:?}");
        sleep(POLL).await;
    }
}

async fn remove(client: &mut Client, service: &str) -> Result<()> {
    client.delete(&format!("/services/{service}")).await?;
    wait_until("the containers are gone", PATIENCE, async || {
        client.get::<Vec<Value>>("/containers/json?all=1").await.ok()?.is_empty().then_some(())
    })
    .await
}

/// Begins to replace all tasks of a service.
async fn force_update(client: &mut Client, service: &str) -> Result<()> {
    let mut shown: Value = client.get(&format!("/services/{service}")).await?;
    shown["Spec"]["TaskTemplate"]["ForceUpdate"] = json!(1);
    let delay = u64::try_from(UPDATE_DELAY.as_nanos())?;
    shown["Spec"]["UpdateConfig"] =
        json!({ "Parallelism": 1, "Delay": delay, "Monitor": 1_000_000 });
    let target = format!("/services/{service}/update?version={}", shown["Version"]["Index"]);
    client.post::<Value>(&target, &shown["Spec"]).await?;
    Ok(())
}

/// Measures the daemon's CPU use while clients read the service, its tasks and the nodes in turn, as `docker
/// service create` does while it waits.
async fn waiting(daemon: i32, connect: &impl Fn() -> Client, load: Load) -> Result<Row> {
    let id = create(&mut connect(), "awaited", IMAGE).await?;
    if load == Load::Updating {
        force_update(&mut connect(), &id).await?;
    }
    let targets = &[format!("/services/{id}"), tasks_of(&id), "/nodes".to_owned()];
    let reader = |number: usize| async move {
        // Stagger the clients, because real clients do not poll at the same moment.
        sleep(READ_INTERVAL * u32::try_from(number)? / u32::try_from(CLIENTS)?).await;
        let (mut client, mut ticks) = (connect(), interval(READ_INTERVAL));
        for target in targets.iter().cycle().skip(number).take(READS) {
            ticks.tick().await;
            let status = client.send(Method::GET, target, Vec::new()).await?.status;
            ensure!(status.is_success(), "{target}: {status}");
        }
        Ok(())
    };
    let before = processes::usage(daemon)?.ticks;
    try_join_all((0..CLIENTS).map(reader)).await?;
    let used = f64::from(u32::try_from(processes::usage(daemon)?.ticks - before)?);
    // The CPU time is divided by the planned duration, not the actual one. Otherwise, a daemon could improve its
    // figure by delaying the reads.
    let seconds = READ_INTERVAL.as_secs_f64() * f64::from(u32::try_from(READS)?);
    let per_second = f64::from(u32::try_from(rustix::param::clock_ticks_per_second())?);
    let percent = used / per_second / seconds * 100.0;
    let what = match load {
        Load::Steady => format!("{CLIENTS} waiting Docker clients with 5 reads a second each"),
        Load::Updating => {
            let tasks: Vec<Value> = connect().get(&tasks_of(&id)).await?;
            let new = tasks.iter().filter(|task| task["Spec"]["ForceUpdate"] == 1).count();
            ensure!(new > 1, "the update has not advanced: {tasks:?}");
            format!("… while an update replaces {new} tasks")
        }
    };
    remove(&mut connect(), &id).await?;
    Ok(Row {
        what,
        figure: format!("{percent:.1} % of a core"),
        target: format!("≤ {CPU_TARGET} %"),
        met: Some(percent <= CPU_TARGET),
        ..Row::default()
    })
}

/// The whole time of `swarm stack deploy --dry-run` for a new stack.
async fn plan(cluster: &Cluster, runs: usize) -> Result<Row> {
    let service = |number: usize| {
        format!(
            "  s{number}:\n    image: {IMAGE}\n    command: /bin/app --number {number}\n    \
             environment: {{MODE: '${{MODE:-test}}', NUMBER: '{number}'}}\n    ports: ['{}:80']\n    \
             volumes: ['data:/data']\n    healthcheck: {{test: [CMD, /bin/cat, /version]}}\n",
            20_000 + number
        )
    };
    let services: String = (0..SERVICES).map(service).collect();
    let file = cluster.scratch().join("compose.yaml").display().to_string();
    fs::write(&file, format!("services:\n{services}volumes: {{data: }}\n"))?;
    let words = ["stack", "deploy", "--dry-run", "-c", &file, "large"];
    let mut times = Samples::new();
    for _ in 0..runs {
        let watch = Stopwatch::start();
        Swarm::at(&cluster.nodes()[0].dir, &words).run().await?.ok()?;
        times.push(watch.elapsed());
    }
    Ok(Row::alone(&format!("parse and plan a stack of {SERVICES} services"), times.median(), PLAN))
}
