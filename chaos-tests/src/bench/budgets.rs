//! 32 clients of one tenant send its costliest requests to the leader of three managers, while another tenant
//! reads. A cgroup limits the leader to 256 MiB. `SWARM_SECONDS` shortens the five minutes.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::future::{join, join_all};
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
const SECONDS: u64 = 300;
const PATIENCE: Duration = Duration::from_secs(60);
const MEMORY_MIB: u64 = 256;
/// What the daemon may keep after the load: caches of threads, and the buffers of its logs.
const KEPT_MIB: u64 = 16;
const JSON: &str = "application/json";
const ACCOUNTS: &str = "/api/v1/namespaces/shop/serviceaccounts";
const MAPS: &str = "/api/v1/namespaces/blog/configmaps";
const ROUTES: &str = "/apis/a.example/v1/namespaces/shop/routes";
const DEFINITION: &str = r#"{"metadata": {"name": "routes.a.example"}, "spec": {"group": "a.example",
  "scope": "Namespaced", "names": {"plural": "routes", "kind": "Route"}, "versions": [{"name": "v1",
  "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {
    "type": "object", "properties": {"domain": {"type": "string"}, "hosts": {"type": "array", "items": {
    "type": "string"}}}, "x-kubernetes-validations": [{"rule": "self.hosts.map(h, h + self.domain) != []"}]
  }}}}}]}}"#;

type Request = (Method, String, &'static str, Bytes);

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
    let [shop, blog] = Box::pin(tenants(&site, &cluster)).await?;
    let node = &cluster.nodes()[0];
    let (pid, info) = (node.pid().context("the daemon runs")?, node.info().await?);
    let (rest, before) = (reads(&blog, time / 10).await?, processes::usage(pid)?.own >> 20);

    let resident = processes::usage(pid)?.rss;
    report.note(&format!("budgets: {} MiB are resident at rest", resident >> 20));
    let _limit = Cgroup::limit_growth(pid, (MEMORY_MIB << 20).saturating_sub(resident))?;
    let (requests, began) = (requests(), Stopwatch::start());
    let clients = join_all((0..CLIENTS).map(|it| load(&shop, &requests, it, (&began, time))));
    let (statuses, busy) = Box::pin(join(clients, reads(&blog, time))).await;
    let mut counts = BTreeMap::<u16, usize>::new();
    statuses.concat().into_iter().for_each(|it| *counts.entry(it).or_default() += 1);
    report.note(&format!(
        "budgets: statuses, with 0 for a closed connection and 1 for none: {counts:?}"
    ));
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
    admin.send(Method::POST, ACCOUNTS, &account(6800)).await?;
    let may_list = async || shop.connect().await.ok()?.get(ROUTES).await.ok();
    wait_until("the right to routes", PATIENCE, may_list).await?;
    Ok([shop, blog])
}

/// An object with two lists of this length. 6,800 are just below the limit of values.
fn account(length: usize) -> Value {
    let list = Vec::from_iter((0..length).rev().map(|it| json!({"name": format!("s{it}")})));
    let mut account =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}});
    (account["secrets"], account["imagePullSecrets"]) = (json!(list), json!(list));
    account
}

/// Requests just below the limits, and requests above them.
fn requests() -> Vec<Request> {
    let text = |it: Value| Bytes::from(it.to_string());
    let (one, half) =
        (format!("{ACCOUNTS}/a?dryRun=All&fieldManager=b"), account(6800)["secrets"].take());
    let ordered = json!({"secrets": half, "$setElementOrder/secrets": half});
    let spec = json!({"domain": "x".repeat(900_000), "hosts": vec!["www"; 5000]});
    let route = json!({"metadata": {"name": "a"}, "spec": spec});
    let wide =
        |count| format!(r#"{{"spec":{{}},"rows":[{}0]}}"#, r#"{"a":{"a":0}},"#.repeat(count));
    let review = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let file =
        json!({"Namespace": "shop", "Files": [{"Name": "a", "Text": account(6800).to_string()}]});
    let aliases = |count| {
        let data = Vec::from_iter((0..count).map(|it| format!("k{it}: *a"))).join(", ");
        let data = format!("{{a: &a {}, {data}}}", "x".repeat(100_000));
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata: {data}")
    };
    let expanding = json!({"Files": [{"Name": "a", "Text": aliases(160)}]});
    vec![
        (Method::PATCH, one.clone(), "application/strategic-merge-patch+json", text(ordered)),
        (
            Method::PATCH,
            format!("{one}&force=true"),
            "application/apply-patch+yaml",
            text(account(6799)),
        ),
        (Method::PATCH, one.clone(), "application/merge-patch+json", "{}".into()),
        (Method::PUT, one, JSON, text(account(6799))),
        (Method::GET, format!("{ACCOUNTS}/a"), JSON, Bytes::new()),
        (Method::POST, ROUTES.to_owned(), JSON, text(route)),
        (Method::POST, review.to_owned(), JSON, wide(7900).into()),
        (Method::POST, review.to_owned(), JSON, wide(200_000).into()),
        (Method::POST, "/v1/apply".to_owned(), JSON, wide(1_100_000).into()),
        (Method::POST, "/v1/manifests?dry-run=true".to_owned(), JSON, text(file)),
        (Method::POST, "/v1/manifests?dry-run=true".to_owned(), JSON, text(expanding)),
        (Method::POST, MAPS.replace("blog", "shop"), "application/yaml", aliases(160).into()),
        (Method::POST, MAPS.replace("blog", "shop"), "application/yaml", aliases(320).into()),
        (Method::POST, "/services/create".to_owned(), JSON, wide(7900).into()),
    ]
}

/// Sends the requests in turn, from the one with the number `first`. Returns their statuses.
async fn load(
    server: &Server,
    requests: &[Request],
    first: usize,
    (began, time): (&Stopwatch, Duration),
) -> Vec<u16> {
    let (mut statuses, mut open) = (Vec::new(), None::<KubeClient>);
    let all = requests.iter().cloned().cycle().skip(first);
    for (method, path, media, body) in all.take_while(|_| began.elapsed() < time) {
        let exchange = async {
            let mut client = match open.take() {
                Some(client) => client,
                None => server.connect().await?,
            };
            let (head, body) = client.exchange(method, &path, media, body).await?.into_parts();
            body.collect().await?;
            open = Some(client).filter(|_| head.status.is_success());
            anyhow::Ok(head.status.as_u16())
        };
        statuses.push(timeout(PATIENCE, Box::pin(exchange)).await.map_or(1, |it| it.unwrap_or(0)));
    }
    statuses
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
