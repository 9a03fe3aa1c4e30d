//! Writes, lists, watch delay and memory with 5,000 objects: one node, and then kube-apiserver with etcd. Both get
//! the same requests over TLS, and write to the same disk. No pod runs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::{try_join, try_join_all};
use http::Method;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::containers::{self, IMAGE};
use super::kube_client::{KubeClient, Server, event};
use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::site::Site;
use crate::real::{Cluster, KubeApiserver, Stopwatch, processes, swarm, wait_until};
use crate::traffic::Namespace;

/// The kinds, their API versions, and the numbers of their objects.
const KINDS: [(&str, &str, usize); 3] =
    [("ConfigMap", "v1", 3000), ("Widget", "example.com/v1", 1500), ("Deployment", "apps/v1", 500)];
const DEFINITION: &str = r#"{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
  "metadata": {"name": "widgets.example.com"},
  "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
    "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object",
      "properties": {"spec": {"type": "object", "additionalProperties": {"type": "string"}}}}}}]}}"#;
const WRITERS: usize = 10;
/// Watches of other kinds, which stay open all the time.
const BYSTANDERS: usize = 200;
const UPDATES: usize = 100;
const LISTS: usize = 9;
const PATIENCE: Duration = Duration::from_secs(90);

/// The results of one server.
#[derive(Default)]
struct Figures {
    times: Vec<(String, Duration)>,
    resident_mib: u32,
}

pub(super) async fn run(report: &mut Report) -> Result<()> {
    let tools = std::env::var_os("SWARM_KUBERNETES");
    let Some(tools) = tools.filter(|_| containers::can_run() && crate::traffic::can_run()) else {
        report.note(
            "objects: skipped, it needs root, busybox, ip, /dev/net/tun and SWARM_KUBERNETES",
        );
        return Ok(());
    };
    let site = Site::build(1)?;
    let ours = Box::pin(of_node(&site)).await?;
    let theirs = Box::pin(of_original(&site, Path::new(&tools))).await?;
    for ((what, ours), (_, theirs)) in ours.times.into_iter().zip(theirs.times) {
        report.add(Row::span(&what, ours, ("kube-apiserver", theirs), theirs));
    }
    let (ours, theirs) = (ours.resident_mib, theirs.resident_mib);
    report.add(Row {
        what: "resident memory with 5,000 objects".to_owned(),
        figure: format!("{ours} MiB"),
        raw: format!("kube-apiserver and etcd {theirs} MiB"),
        ratio: format!("{:.2}×", f64::from(ours) / f64::from(theirs)),
        target: "≤ 0.25×".to_owned(),
        met: Some(4 * ours <= theirs),
    });
    Ok(())
}

fn server(site: &Site, cluster: &Cluster, port: u16, token: &str) -> Result<Server> {
    let network = Namespace::named(&site.network("0"))?;
    Ok(Server { network, port, token: token.trim().to_owned(), tasks: cluster.tasks().clone() })
}

async fn of_node(site: &Site) -> Result<Figures> {
    let mut cluster = Cluster::empty()?;
    site.start(&mut cluster, None).await?;
    containers::import(&cluster).await?;
    let (node, mut said) = (&cluster.nodes()[0], String::new());
    for words in [
        "update --api-listen on",
        "user invite bench",
        "grant add admin --to user:bench",
        "access-token create --for user:bench",
    ] {
        let done = Command::new(swarm()?)
            .arg("--data-dir")
            .arg(&node.dir)
            .args(words.split(' '))
            .output()?;
        ensure!(done.status.success(), "{words}: {}", String::from_utf8_lossy(&done.stderr));
        said = String::from_utf8(done.stdout)?;
    }
    let pids = || {
        let helpers = processes::of_node(&node.dir)?.into_iter().map(|it| it.pid);
        Ok(helpers.filter(|it| Some(*it) != node.pid()).chain(node.pid()).collect())
    };
    timeout(PATIENCE, measure(&server(site, &cluster, 2377, &said)?, &pids)).await?
}

async fn of_original(site: &Site, tools: &Path) -> Result<Figures> {
    let place = Cluster::empty()?;
    let wrapper = ["nsenter".to_owned(), format!("--net=/run/netns/{}", site.network("0"))];
    let original = KubeApiserver::start(tools, place.scratch(), &wrapper)?;
    let pids = || original.pids().into_iter().map(|it| Ok(i32::try_from(it)?)).collect();
    timeout(
        PATIENCE,
        measure(&server(site, &place, KubeApiserver::PORT, KubeApiserver::TOKEN)?, &pids),
    )
    .await?
}

fn collection(kind: &str, version: &str) -> String {
    let root = if version == "v1" { "api" } else { "apis" };
    format!("/{root}/{version}/namespaces/default/{}s", kind.to_lowercase())
}

/// An object of about 1 KiB. One in a hundred has the label `group=0`.
fn object(kind: &str, version: &str, number: usize) -> Value {
    let labels = json!({"app": format!("o{number}"), "group": (number % 100).to_string()});
    let content = match kind {
        "Deployment" => json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": {
            "metadata": {"labels": labels},
            "spec": {"containers": [{"name": "app", "image": IMAGE, "command": ["/bin/app"]}]},
        }}),
        _ => json!({"color": "red", "text": "x".repeat(600)}),
    };
    let field = if kind == "ConfigMap" { "data" } else { "spec" };
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": labels["app"], "labels": labels}, field: content})
}

async fn measure(server: &Server, pids: &dyn Fn() -> Result<Vec<i32>>) -> Result<Figures> {
    let serves = async |path: &str| {
        wait_until(path, PATIENCE, async || server.connect().await.ok()?.get(path).await.ok()).await
    };
    serves("/readyz").await?;
    serves("/api/v1/namespaces/default").await?;
    let (mut client, mut figures) = (server.connect().await?, Figures::default());
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    client.send(Method::POST, definitions, &serde_json::from_str(DEFINITION)?).await?;
    serves("/apis/example.com/v1/widgets").await?;
    // kube-apiserver delays the creation of objects for five seconds after their definition.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let mut watches = Vec::new();
    for plural in ["pods", "secrets", "services", "nodes"].into_iter().cycle().take(BYSTANDERS) {
        let path = format!("/api/v1/{plural}?watch=true&resourceVersion=0");
        watches.push(server.connect().await?.open(Method::GET, &path, &Value::Null).await?);
    }
    for (kind, version, count) in KINDS {
        let writers = try_join_all((0..WRITERS).map(|_| server.connect())).await?;
        let (path, began) = (collection(kind, version), Stopwatch::start());
        let write = async |(first, mut writer): (usize, KubeClient)| {
            for number in (first..count).step_by(WRITERS) {
                writer.send(Method::POST, &path, &object(kind, version, number)).await?;
            }
            anyhow::Ok(())
        };
        try_join_all(writers.into_iter().enumerate().map(write)).await?;
        figures
            .times
            .push((format!("{kind}: create {count} with {WRITERS} clients"), began.elapsed()));
    }
    for (kind, version, count) in KINDS {
        let path = collection(kind, version);
        // With this version, kube-apiserver answers from its cache, which is its fastest way.
        let cached = format!("{path}?resourceVersion=0");
        let (all, _) = list(server, &cached, count).await?;
        let (some, since) =
            list(server, &format!("{cached}&labelSelector=group%3D0"), count / 100).await?;
        let [answer, delay] = update(server, &path, &since).await?;
        let rows = [
            ("list all", all),
            ("list 1 % by label", some),
            ("patch", answer),
            ("patch → event", delay),
        ];
        figures.times.extend(rows.map(|(what, time)| (format!("{kind}: {what}"), time)));
    }
    let bytes = pids()?.into_iter().map(|it| Ok(processes::usage(it)?.rss)).sum::<Result<u64>>()?;
    figures.resident_mib = u32::try_from(bytes >> 20)?;
    Ok(figures)
}

/// The median time of a list that must have `count` objects, and its version.
async fn list(server: &Server, path: &str, count: usize) -> Result<(Duration, String)> {
    let (mut client, mut times, mut body) =
        (server.connect().await?, Samples::new(), bytes::Bytes::new());
    for _ in 0..LISTS {
        let began = Stopwatch::start();
        body = client.get(path).await?;
        times.push(began.elapsed());
    }
    let list: Value = serde_json::from_slice(&body)?;
    let own = list["items"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|it| it["metadata"]["labels"]["app"].is_string());
    ensure!(own.count() == count, "{path} does not have {count} objects");
    Ok((
        times.median(),
        list["metadata"]["resourceVersion"].as_str().context("no version")?.to_owned(),
    ))
}

/// Changes the content of objects. Returns the median times from the request to its answer, and to its event.
async fn update(server: &Server, path: &str, since: &str) -> Result<[Duration; 2]> {
    let (mut client, watched) =
        (server.connect().await?, format!("{path}?watch=true&resourceVersion={since}"));
    let mut watch = server.connect().await?.open(Method::GET, &watched, &Value::Null).await?;
    let patch = match path.rsplit('/').next() {
        Some("configmaps") => json!({"data": {"color": "blue"}}),
        Some("widgets") => json!({"spec": {"color": "blue"}}),
        _ => json!({"spec": {"template": {"metadata": {"annotations": {"color": "blue"}}}}}),
    };
    let (mut answers, mut events) = (Samples::new(), Samples::new());
    for number in 0..UPDATES {
        let (path, name, began) =
            (format!("{path}/o{number}"), format!("\"o{number}\""), Stopwatch::start());
        let answered =
            async { client.send(Method::PATCH, &path, &patch).await.map(|_| began.elapsed()) };
        let seen = async {
            while !String::from_utf8(event(&mut watch).await?)?.contains(&name) {}
            Ok(began.elapsed())
        };
        let (answered, seen) = try_join(answered, seen).await?;
        answers.push(answered);
        events.push(seen);
    }
    Ok([answers.median(), events.median()])
}
