//! 32 clients of one tenant send its costliest requests to the leader of three managers, while another tenant
//! reads. Now and then, the tenant also leaves 200 watches unread, and builds an image of 120,000 files. A cgroup
//! limits the leader to 256 MiB. `SWARM_SECONDS` shortens the five minutes.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::{join_all, join4, try_join_all};
use http::Method;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use swarm_model::node::Role;
use swarm_net::task::TaskGroup;
use tokio::time::{sleep, timeout};

use super::kube_client::{KubeClient, Server};
use super::report::{Report, Row};
use super::samples::Samples;
use crate::real::cgroup::Cgroup;
use crate::real::site::{self, Site};
use crate::real::{Cluster, Stopwatch, processes, swarm, wait_until};
use crate::traffic::Namespace;

const CLIENTS: usize = 32;
const WATCHES: usize = 200;
/// Just below the most that one `COPY` of a tenant can have.
const FILES: usize = 120_000;
const SECONDS: u64 = 300;
const PATIENCE: Duration = Duration::from_secs(60);
const MEMORY_MIB: u64 = 256;
/// What the daemon may keep after the load: caches of threads, and the buffers of its logs.
const KEPT_MIB: u64 = 16;
const JSON: &str = "application/json";
const TAR: &str = "application/x-tar";
const BUILT: (u16, &str) = (200, "sha256:");
const ACCOUNTS: &str = "/api/v1/namespaces/shop/serviceaccounts";
const MAPS: &str = "/api/v1/namespaces/blog/configmaps";
const ROUTES: &str = "/apis/a.example/v1/namespaces/shop/routes";
const DEFINITION: &str = r#"{"metadata": {"name": "routes.a.example"}, "spec": {"group": "a.example",
  "scope": "Namespaced", "names": {"plural": "routes", "kind": "Route"}, "versions": [{"name": "v1",
  "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {
    "type": "object", "properties": {"domain": {"type": "string"}, "hosts": {"type": "array", "items": {
    "type": "string"}}}, "x-kubernetes-validations": [{"rule": "self.hosts.map(h, h + self.domain) != []"}]
  }}}}}]}}"#;

/// A request, and the status that it gets if the tenant has room for it.
#[derive(Clone)]
struct Request {
    method: Method,
    path: String,
    media: &'static str,
    body: Bytes,
    status: u16,
    /// A part of the response, which shows that the request has reached the costly step.
    answer: &'static str,
}

impl Request {
    fn new(
        line: &str,
        media: &'static str,
        body: impl Into<Bytes>,
        (status, answer): (u16, &'static str),
    ) -> Self {
        let (method, path) = line.split_once(' ').expect("has a method");
        let (method, path) = (method.parse().expect("is a method"), path.to_owned());
        Self { method, path, media, body: body.into(), status, answer }
    }
}

pub(super) async fn run(report: &mut Report) -> Result<()> {
    if !site::can_build() {
        report.note("budgets: skipped, it needs root and ip");
        return Ok(());
    }
    let seconds = std::env::var("SWARM_SECONDS").ok().and_then(|it| it.parse().ok());
    let time = Duration::from_secs(seconds.unwrap_or(SECONDS));
    let (site, mut cluster) = (Site::build(3)?, Cluster::empty()?);
    for role in [None, Some(Role::Manager), Some(Role::Manager)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    let node = &cluster.nodes()[0];
    let (pid, info) = (node.pid().context("the daemon runs")?, node.info().await?);
    // The limit comes first: memory that is freed and taken again later would count twice.
    let resident = processes::usage(pid)?.rss;
    report.note(&format!("budgets: {} MiB are resident at the start", resident >> 20));
    let _limit = Cgroup::limit_growth(pid, (MEMORY_MIB << 20).saturating_sub(resident))?;

    let [shop, blog] = Box::pin(tenants(&site, &cluster)).await?;
    let (rest, before) = (reads(&blog, time / 10).await?, processes::usage(pid)?.own >> 20);

    let requests = requests()?;
    for request in &requests {
        let outcome = Box::pin(send(&shop, &mut None, request.clone())).await;
        let Request { method, path, .. } = request;
        ensure!(outcome == Outcome::Expected, "{method} {path}, sent alone: {outcome:?}");
    }
    let began = Stopwatch::start();
    let clients = join_all((0..CLIENTS).map(|it| load(&shop, &requests, it, (&began, time))));
    let watches = unread_watches(&shop, (&began, time));
    let builds = large_builds(&shop, (&began, time));
    let (mut outcomes, watches, builds, busy) =
        Box::pin(join4(clients, watches, builds, reads(&blog, time))).await;
    ensure!(node.info().await.is_ok(), "the leader has ended");
    report.note(&format!("budgets: {} watches were left unread", watches?));
    let builds = builds?;
    report.note(&format!("budgets: large builds: {builds:?}"));
    outcomes.push(builds);
    check(report, outcomes.concat())?;
    sleep(Duration::from_secs(3)).await;

    let status =
        String::from_utf8_lossy(&std::fs::read(format!("/proc/{pid}/status"))?).into_owned();
    let peak = status.split("VmHWM:").nth(1).and_then(|it| it.split_whitespace().next());
    let peak = peak.context("the daemon has ended")?.parse::<u64>()? >> 10;
    let kept = (processes::usage(pid)?.own >> 20).saturating_sub(before);
    let elections = node.info().await?.term.0 - info.term.0;
    let events = format!("events --since {} --until 0s --filter type=node", info.revision.0);
    let downs = command(&cluster, &events)?.lines().count();
    for (what, figure, unit, most) in [
        ("peak resident memory", peak, " MiB", MEMORY_MIB),
        ("memory that stays", kept, " MiB", KEPT_MIB),
        ("elections and changes of nodes", elections + downs as u64, "", 0),
    ] {
        let what = format!("{CLIENTS} costly clients for {} s: {what}", time.as_secs());
        let (met, figure, target) =
            (figure <= most, format!("{figure}{unit}"), format!("≤ {most}{unit}"));
        report.add(Row { what, figure, target, met: Some(met), ..Row::default() });
    }
    let (what, rest) = ("another tenant's read meanwhile, p99", rest.percentile(99));
    report.add(Row::span(what, busy?.percentile(99), ("at rest", rest), 3 * rest));
    Ok(())
}

/// Fails if a request has had an unexpected answer.
fn check(report: &mut Report, outcomes: Vec<Outcome>) -> Result<()> {
    let mut counts = BTreeMap::<Outcome, usize>::new();
    outcomes.into_iter().for_each(|it| *counts.entry(it).or_default() += 1);
    report.note(&format!("budgets: {counts:?}"));
    ensure!(!counts.keys().any(|it| matches!(it, Outcome::Other(_))), "an answer was unexpected");
    ensure!(counts.contains_key(&Outcome::Expected), "all requests were refused");
    Ok(())
}

fn command(cluster: &Cluster, words: &str) -> Result<String> {
    let mut command = Command::new(swarm()?);
    let done =
        command.arg("--data-dir").arg(&cluster.nodes()[0].dir).args(words.split(' ')).output()?;
    ensure!(done.status.success(), "{words}: {}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8(done.stdout)?)
}

/// Creates the tenants `shop` and `blog` with their objects, and returns the first node as their editors see it.
async fn tenants(site: &Site, cluster: &Cluster) -> Result<[Server; 2]> {
    let user = |name: &str, grant: &str| {
        command(cluster, &format!("user invite {name}"))?;
        command(cluster, &format!("grant add {grant} --to user:{name}"))?;
        let token = command(cluster, &format!("access-token create --for user:{name}"))?;
        let (network, tasks) = (Namespace::named(&site.network("0"))?, cluster.tasks().clone());
        anyhow::Ok(Server { network, port: 2377, token: token.trim().to_owned(), tasks })
    };
    for words in ["update --api-listen on", "namespace create shop", "namespace create blog"] {
        command(cluster, words)?;
    }
    let (admin, shop) = (user("admin", "admin")?, user("shop", "editor -n shop")?);
    let blog = user("blog", "editor -n blog")?;
    let mut admin = wait_until("the port", PATIENCE, async || admin.connect().await.ok()).await?;
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    admin.send(Method::POST, definitions, &serde_json::from_str(DEFINITION)?).await?;
    let labels = json!({"rbac.authorization.k8s.io/aggregate-to-edit": "true"});
    let rule = json!({"apiGroups": ["a.example"], "resources": ["routes"], "verbs": ["*"]});
    let role = json!({"metadata": {"name": "routes", "labels": labels}, "rules": [rule]});
    admin.send(Method::POST, "/apis/rbac.authorization.k8s.io/v1/clusterroles", &role).await?;
    admin.send(Method::POST, MAPS, &json!({"metadata": {"name": "a"}})).await?;
    admin.send(Method::POST, ACCOUNTS, &account(4500)).await?;
    for name in 0..6 {
        let map =
            json!({"metadata": {"name": format!("m{name}")}, "data": {"a": "x".repeat(900_000)}});
        admin.send(Method::POST, &MAPS.replace("blog", "shop"), &map).await?;
    }
    let may_list = async || shop.connect().await.ok()?.get(ROUTES).await.ok();
    wait_until("the right to routes", PATIENCE, may_list).await?;
    Ok([shop, blog])
}

/// An object with two lists of this length. 4,500 are just below the limit of values.
fn account(length: usize) -> Value {
    let list = Vec::from_iter((0..length).rev().map(|it| json!({"name": format!("s{it}")})));
    let mut account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}});
    (account["secrets"], account["imagePullSecrets"]) = (json!(list), json!(list));
    account
}

/// An archive of 80,000 hard links, whose names and targets have 4,000 bytes.
fn links() -> Result<Vec<u8>> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_entry_type(tar::EntryType::Link);
    header.set_size(0);
    for number in 0..4000 {
        let name = format!("{number}{}", "x".repeat(4000));
        archive.append_link(&mut header, &name, &name)?;
    }
    let mut part = GzEncoder::new(Vec::new(), Compression::fast());
    part.write_all(archive.get_ref())?;
    Ok(part.finish()?.repeat(20))
}

/// The request for a build of `text` as the image `tag`. Its context has one directory with empty `files`.
fn build(tag: &str, text: &str, files: usize) -> Result<Vec<u8>> {
    let options = json!({"Text": text, "Tags": [tag], "NoCache": true});
    let mut body = tar::Builder::new(format!("{options}\n").into_bytes());
    body.append_dir("a", std::env::temp_dir())?;
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(0);
    for number in 0..files {
        body.append_data(&mut header, format!("a/{number}"), std::io::empty())?;
    }
    Ok(body.into_inner()?)
}

/// Requests just below the limits, and requests above them.
fn requests() -> Result<Vec<Request>> {
    let (one, half) =
        (format!("{ACCOUNTS}/a?dryRun=All&fieldManager=b"), account(4500)["secrets"].take());
    let ordered = json!({"secrets": half, "$setElementOrder/secrets": half});
    let spec = json!({"domain": "x".repeat(900_000), "hosts": vec!["www"; 5000]});
    let route = json!({"metadata": {"name": "a"}, "spec": spec});
    let wide =
        |count| format!(r#"{{"spec":{{}},"rows":[{}0]}}"#, r#"{"a":{"a":0}},"#.repeat(count));
    let review = "POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let file =
        json!({"Namespace": "shop", "Files": [{"Name": "a", "Text": account(4500).to_string()}]});
    let aliases = |count| {
        let data = Vec::from_iter((0..count).map(|it| format!("k{it}: *a"))).join(", ");
        let data = format!("{{a: &a {}, {data}}}", "x".repeat(100_000));
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata: {data}")
    };
    let expanding = json!({"Files": [{"Name": "a", "Text": aliases(80)}]});
    let (maps, manifests) = (MAPS.replace("blog", "shop"), "POST /v1/manifests?dry-run=true");
    let (patch, yaml) = (format!("PATCH {one}"), "application/yaml");
    let dockerfile =
        format!("FROM scratch\nENV a={}\n{}", "x".repeat(400_000), "USER $a\n".repeat(500));
    let compose = |count| {
        let variables = Vec::from_iter((0..count).map(|it| format!("K{it}: $A"))).join(", ");
        let text = format!("services: {{a: {{image: a, environment: {{{variables}}}}}}}");
        json!({"Name": "a", "Text": text, "Variables": {"A": "x".repeat(100_000)}}).to_string()
    };
    let (done, too_many) = ((200, "secrets"), (413, "limit"));
    Ok(vec![
        Request::new(&patch, "application/strategic-merge-patch+json", ordered.to_string(), done),
        Request::new(
            &format!("{patch}&force=true"),
            "application/apply-patch+yaml",
            account(4400).to_string(),
            done,
        ),
        Request::new(&patch, "application/merge-patch+json", "{}", done),
        Request::new(&format!("PUT {one}"), JSON, account(4499).to_string(), done),
        Request::new(&format!("GET {ACCOUNTS}/a"), JSON, "", done),
        Request::new(&format!("POST {ROUTES}"), JSON, route.to_string(), (422, "")),
        Request::new(review, JSON, wide(5250), (201, "")),
        Request::new(review, JSON, wide(200_000), too_many),
        Request::new("POST /v1/apply", JSON, wide(1_100_000), too_many),
        Request::new(manifests, JSON, file.to_string(), (200, "")),
        Request::new(manifests, JSON, expanding.to_string(), (400, "")),
        Request::new(&format!("POST {maps}"), yaml, aliases(80), (422, "")),
        Request::new(&format!("POST {maps}"), yaml, aliases(320), too_many),
        Request::new("POST /services/create", JSON, wide(5250), (400, "")),
        Request::new("POST /v1/images/load", TAR, links()?, (400, "limit of 2 MiB")),
        Request::new(
            "POST /v1/images/build",
            TAR,
            build("long", &dockerfile, 0)?,
            (200, "expand to more"),
        ),
        Request::new(
            "POST /v1/images/build",
            TAR,
            build("wide", "FROM scratch\nEXPOSE 1-30000", 0)?,
            BUILT,
        ),
        Request::new("GET /images/wide/json", JSON, "", (200, "30000/tcp")),
        Request::new("POST /v1/deploy?dry-run=true", JSON, compose(150), (200, "Errors")),
        Request::new("POST /v1/deploy?dry-run=true", JSON, compose(5000), (200, "MiB")),
    ])
}

/// How a request has ended.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Expected,
    /// Status 429: the tenant had no room.
    Crowded,
    /// The connection broke under a large body, which a refused request need not send to its end.
    Cut,
    Other(String),
}

/// Sends a request on the connection `open`, or on a new one.
async fn send(server: &Server, open: &mut Option<KubeClient>, request: Request) -> Outcome {
    let Request { method, path, media, body, status, answer } = request;
    let is_large = body.len() > 32 << 10;
    let exchange = async {
        let mut client = match open.take() {
            Some(client) => client,
            None => server.connect().await?,
        };
        let (head, body) = client.exchange(method, &path, media, body).await?.into_parts();
        let text = String::from_utf8_lossy(&body.collect().await?.to_bytes()).into_owned();
        *open = head.status.is_success().then_some(client);
        anyhow::Ok(match head.status.as_u16() {
            429 => Outcome::Crowded,
            found if found == status && text.contains(answer) => Outcome::Expected,
            found => Outcome::Other(format!("{path}: {found} {text:.300}")),
        })
    };
    match timeout(PATIENCE, Box::pin(exchange)).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_broken)) if is_large => Outcome::Cut,
        Ok(Err(error)) => Outcome::Other(format!("{path}: {error}")),
        Err(_late) => Outcome::Other(format!("{path}: no answer")),
    }
}

/// Sends the requests in turn, from the one with the number `first`.
async fn load(
    server: &Server,
    requests: &[Request],
    first: usize,
    (began, time): (&Stopwatch, Duration),
) -> Vec<Outcome> {
    let (mut outcomes, mut open) = (Vec::new(), None);
    let all = requests.iter().cloned().cycle().skip(first);
    for request in all.take_while(|_| began.elapsed() < time) {
        outcomes.push(Box::pin(send(server, &mut open, request)).await);
        // Without a daemon, each request fails at once.
        tokio::task::yield_now().await;
    }
    outcomes
}

/// Opens watches over large objects, reads none, and closes them. They make the tenant's large requests fail, so
/// they are open for only a part of the time. Returns how many were accepted.
async fn unread_watches(server: &Server, (began, time): (&Stopwatch, Duration)) -> Result<usize> {
    let (path, mut accepted) = (MAPS.replace("blog", "shop") + "?watch=true", 0);
    loop {
        sleep(time / 3).await;
        if began.elapsed() >= time {
            ensure!(accepted > 0, "no watch was accepted");
            return Ok(accepted);
        }
        let mut open = Vec::new();
        for _ in 0..WATCHES {
            open.push((server.connect().await?, None));
        }
        let watches = open.iter_mut().map(async |(client, unread)| {
            let response = client.exchange(Method::GET, &path, JSON, Bytes::new()).await?;
            anyhow::Ok(unread.insert(response).status().as_u16())
        });
        for status in try_join_all(watches).await? {
            ensure!(matches!(status, 200 | 429), "a watch got status {status}");
            accepted += usize::from(status == 200);
        }
        sleep(time / 30).await;
    }
}

/// Builds an image of many files, with pauses.
async fn large_builds(
    server: &Server,
    (began, time): (&Stopwatch, Duration),
) -> Result<Vec<Outcome>> {
    let body = build("many", "FROM scratch\nCOPY a /a", FILES)?;
    let (request, mut outcomes) =
        (Request::new("POST /v1/images/build", TAR, body, BUILT), Vec::new());
    while began.elapsed() < time {
        outcomes.push(Box::pin(send(server, &mut None, request.clone())).await);
        sleep(time / 5).await;
    }
    ensure!(outcomes.contains(&Outcome::Expected), "no large build has passed: {outcomes:?}");
    Ok(outcomes)
}

/// The times of a small read, a hundred times a second. The reader has a thread of its own: on that of the costly
/// clients, its times would include their encryption.
async fn reads(server: &Server, time: Duration) -> Result<Samples> {
    let server = Server { tasks: TaskGroup::new(), ..server.clone() };
    let read = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(timed_reads(&server, time))
    };
    tokio::task::spawn_blocking(read).await?
}

async fn timed_reads(server: &Server, time: Duration) -> Result<Samples> {
    let (mut client, mut times) = (server.connect().await?, Samples::new());
    let (path, began) = (format!("{MAPS}/a"), Stopwatch::start());
    while began.elapsed() < time {
        let asked = Stopwatch::start();
        client.get(&path).await?;
        times.push(asked.elapsed());
        sleep(Duration::from_millis(10)).await;
    }
    Ok(times)
}
