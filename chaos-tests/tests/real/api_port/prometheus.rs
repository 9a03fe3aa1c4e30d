//! The real Prometheus scrapes three managers and a worker, with Debian's configuration file.
//!
//! `.ci/run prometheus` installs the outside programs, and runs the tests that need them.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use swarm_chaos::real::{Stopwatch, wait_until};
use swarm_testing::Need;

use super::Office;
use super::metrics::get;
use crate::pages::{commands, page};
use crate::support::LONG;

const TOOLS: Need = Need::Installed("prometheus");

const SERVICES: &str = r#"
root network create back
root alert rule set node-down --for 1s; root alert rule set disk-usage --off
root service create --name busy --constraint node.role==worker --network back --limit-cpu 0.05 --limit-memory 128m \
    app:1 sh -c 'busybox dd if=/dev/zero of=/dev/shm/x bs=1M count=30; while :; do :; done'
root service create --name site --mode global --publish mode=host,target=80,published=9900 \
    --label prometheus.io/scrape=true app:1 sh -c 'echo visits 1 >/metrics; exec busybox httpd -f -h /'
"#;

impl Office {
    /// Waits until `query` has a result, and returns the first value.
    async fn value(&self, query: &str) -> Result<f64> {
        let line =
            format!("curl -s http://127.0.0.1:9090/api/v1/query --data-urlencode 'query={query}'");
        wait_until(query, LONG, async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let answer: Value = serde_json::from_str(&self.text(&line).await.ok()?).ok()?;
            answer["data"]["result"][0]["value"][1]
                .as_str()?
                .parse()
                .ok()
                .filter(|it: &f64| !it.is_nan())
        })
        .await
    }

    /// Compares the series and the samples of `busy` with its cgroup, in either version.
    async fn check_accuracy(&self) -> Result<()> {
        let task = self.cluster.wanted_tasks(0, "busy").await?[0].task.id;
        let read = async |files: &str, program: &str| -> Result<f64> {
            let line = format!(
                "shopt -s nullglob; awk '{program}' /sys/fs/cgroup/{{,*/}}swar[m]/{task}/{files}"
            );
            Ok(self.text(&line).await?.parse()?)
        };
        let cpu = async || read("cpu.stat", "/^usage_usec/ {print $2}").await;
        let (before, watch) = (cpu().await?, Stopwatch::start());
        tokio::time::sleep(Duration::from_secs(20)).await;
        let cores = (cpu().await? - before) / 1e6 / watch.elapsed().as_secs_f64();
        let bytes = read("memory.{current,usage_in_bytes}", "1").await?
            - read("memory.stat", "/^inactive_file/ {print $2}").await?;
        let sample: Value =
            serde_json::from_str(&self.text("root top --tasks busy --format '{{json .}}'").await?)?;
        for (shown, real) in [
            (
                self.value(r#"irate(container_cpu_usage_seconds_total{container="busy"}[1m])"#)
                    .await?,
                cores,
            ),
            (self.value(r#"container_memory_working_set_bytes{container="busy"}"#).await?, bytes),
            (sample["CPUMilli"].as_f64().context("no CPU")? / 1e3, cores),
            (sample["Memory"].as_f64().context("no memory")?, bytes),
        ] {
            ensure!(
                (shown / real - 1.0).abs() < 0.05,
                "{shown} is shown, but the cgroup has {real}"
            );
        }
        Ok(())
    }
}

#[test(needs(LONG, SITE, TOOLS, CURL))]
async fn prometheus_scrapes_every_node_also_after_a_manager_has_died() -> Result<()> {
    let tools = TOOLS.path().display().to_string();
    let (mut it, page) = (Office::with_worker(3).await?, page("docs/operate/metrics.md")?);
    it.run(&format!("cp {tools}/etc/prometheus/prometheus.yml .; {SERVICES}")).await?;
    it.as_root(commands(&page, "Connecting Prometheus")?).await?;
    it.run(r#"sed -i 's/# - "first_rules.yml"/- swarm-rules.yml/' prometheus.yml"#).await?;
    it.run("grep -o \"swmt_[^']*\" prometheus.yml | uniq >all").await?;
    let check = format!("{tools}/usr/bin/promtool check");
    it.run(&format!("{check} config prometheus.yml; {check} rules swarm-rules.yml")).await?;
    let start =
        format!("{tools}/usr/bin/prometheus --config.file prometheus.yml --storage.tsdb.path data");
    let _server = it.shell(&format!("exec {start} 2>prometheus.log"))?.spawn()?;
    it.value(r#"sum(up{job="swarm"}) == 5 and count(up{job="swarm"}) == 5 and sum(visits) == 4"#)
        .await?;
    let ids = it.cluster.ids().await;
    for path in
        ids.iter().map(|id| format!("/metrics?node={id}")).chain(["/metrics/cluster".to_owned()])
    {
        // The linter objects to node_exporter's own names for memory.
        it.run(&format!("{} | grep -v node_memory_ | {check} metrics", get("all", &path))).await?;
    }
    it.run("echo 1 | root config create one -").await?;
    it.check_accuracy().await?;
    let board: Value =
        serde_json::from_slice(&fs::read(it.cluster.scratch().join("swarm-board.json"))?)?;
    for target in board["panels"]
        .as_array()
        .context("no panels")?
        .iter()
        .filter_map(|it| it["targets"].as_array())
        .flatten()
    {
        let query = target["expr"].as_str().context("no query")?.replace("$__rate_interval", "5m");
        it.value(&query.replace("$cluster", "swarm").replace("$namespace", ".*")).await?;
    }
    it.value(r#"absent(ALERTS{severity="critical"})"#).await?;

    let relay = (0..3).min_by_key(|number| ids[*number]).context("no manager")?;
    it.cluster.node(relay).kill()?;
    it.value(r#"count(up{job="swarm"} == 0) >= 3 and sum(up{job="swarm"}) == 4"#).await?;
    it.value(r#"count(container_last_seen{container="busy"}) == 1 and count(kube_node_info) == 4"#)
        .await?;
    it.value(r#"count(ALERTS{alertname="SwarmAlert", rule="node-down"}) == 1"#).await?;

    // The last manager cannot know whether the others have gone on without it.
    it.cluster.node((relay + 1) % 3).kill()?;
    let alone = r#"sum(up{job="swarm"}) == 3 and max(swarm_raft_is_leader) == 0"#;
    it.value(&format!("{alone} and absent(kube_node_info)")).await.map(drop)
}
