//! Measures the processor time that a node spends on one `kubectl create`, among few and among many applications.
//! An application is a ConfigMap, a Deployment and a Service. The time includes all that the daemon and its data
//! plane do after the answer, but no start of a pod.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::containers::{self, IMAGE};
use super::processor_time::processor_time;
use super::report::{Report, Row};
use super::samples::{Samples, Span};
use crate::real::site::Site;
use crate::real::{Client, Cluster, processes};

/// The numbers of applications. Each takes up to two of the 4,094 addresses in the network of pods.
const SIZES: [u32; 2] = [20, 2000];
/// The number of applications that have a pod.
const RUNNING: u32 = 5;
/// The number of applications in one request while the cluster is filled.
const BATCH: usize = 100;
/// The number of measured applications at each size.
const MEASURED: u32 = 11;
/// The pause after each request. It is longer than any delay with which the daemon gathers changes.
const PAUSE: Duration = Duration::from_millis(300);
const SETTLE: Duration = Duration::from_secs(4);
const PATIENCE: Duration = Duration::from_secs(60);
const TARGET: Duration = Duration::from_millis(5);
const RATIO_MAX: f64 = 2.0;
/// The routes for the objects of [`application`].
const ROUTES: [&str; 3] = [
    "/api/v1/namespaces/default/configmaps",
    "/apis/apps/v1/namespaces/default/deployments",
    "/api/v1/namespaces/default/services",
];

/// Adds a row for each size, with the time of the most expensive kind, and a row for the ratio.
pub(super) async fn run(report: &mut Report) -> Result<()> {
    if !containers::can_run() || !crate::traffic::can_run() {
        report.note("manifests: skipped, it needs root, busybox, ip and /dev/net/tun");
        return Ok(());
    }
    let site = Site::build(1)?;
    let mut cluster = Cluster::empty()?;
    site.start(&mut cluster, None).await?;
    containers::import(&cluster).await?;
    let (mut next, mut times) = (0, Vec::new());
    for size in SIZES {
        fill(&cluster, next..size).await?;
        next = size + MEASURED;
        let kinds = measure(&cluster, size..next).await?;
        let [config, deployment, service] = kinds.map(Span);
        report.note(&format!("ConfigMap {config}, Deployment {deployment}, Service {service}"));
        let time = kinds.into_iter().max().unwrap_or_default();
        let what = format!("processor time of one kubectl create among {size} applications");
        report.add(Row::alone(&what, time, TARGET));
        times.push(time);
    }
    let ratio = times[1].div_duration_f64(times[0]);
    report.add(Row {
        what: format!("kubectl create among {} against {} applications", SIZES[1], SIZES[0]),
        figure: format!("{ratio:.1}×"),
        target: format!("≤ {RATIO_MAX}×"),
        met: Some(ratio <= RATIO_MAX),
        ..Row::default()
    });
    Ok(())
}

fn application(number: u32) -> [Value; 3] {
    let name = format!("app{number}");
    let (named, labels) = (json!({"name": name}), json!({"app": name}));
    let container = json!({
        "name": "app", "image": IMAGE, "command": ["/bin/app"], "envFrom": [{"configMapRef": named}],
    });
    let deployment = json!({
        "replicas": u32::from(number < RUNNING),
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
    });
    let service = json!({"selector": labels, "ports": [{"port": 80}]});
    [
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": named, "data": {"NAME": name}}),
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": named, "spec": deployment}),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": named, "spec": service}),
    ]
}

async fn fill(cluster: &Cluster, numbers: Range<u32>) -> Result<()> {
    let mut client = cluster.client(0).with_patience(PATIENCE);
    for batch in Vec::from_iter(numbers).chunks(BATCH) {
        let objects = batch.iter().copied().flat_map(application).map(|it| it.to_string());
        let file = json!({"Name": "bench.yaml", "Text": Vec::from_iter(objects).join("\n---\n")});
        client.post::<Value>("/v1/manifests", &json!({"Files": [file]})).await?;
    }
    for number in 0..RUNNING {
        cluster.converged(0, &format!("app{number}"), PATIENCE).await?;
    }
    sleep(SETTLE).await;
    Ok(())
}

/// Creates the applications object by object. Returns the median time of each kind, less that of an idle pause.
async fn measure(cluster: &Cluster, numbers: Range<u32>) -> Result<[Duration; 3]> {
    let node = &cluster.nodes()[0];
    let daemon = node.pid().context("the node is not running")?;
    let plane =
        processes::of_node(&node.dir)?.into_iter().find(|it| it.command.contains("data-plane"));
    let plane = plane.context("the data plane is not running")?.pid;
    let used = || anyhow::Ok(processor_time(daemon)? + processor_time(plane)?);
    let (mut kinds, mut idle) = (ROUTES.map(|_| Samples::new()), Samples::new());
    for number in numbers {
        for ((route, object), samples) in ROUTES.iter().zip(application(number)).zip(&mut kinds) {
            let before = used()?;
            let mut client = Client::new(&node.dir.join("kube.sock"), cluster.tasks().clone());
            let reply = client.send(Method::POST, route, object.to_string().into()).await?;
            ensure!(reply.status.is_success(), "{route}: {}", String::from_utf8_lossy(&reply.body));
            drop(client);
            sleep(PAUSE).await;
            samples.push(used()? - before);
        }
        let before = used()?;
        sleep(PAUSE).await;
        idle.push(used()? - before);
    }
    Ok(kinds.map(|it| it.median().saturating_sub(idle.median())))
}
