//! Scrapes, samples and history: what each caller sees, and what survives.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use swarm_model::node::Role;

use super::Office;
use crate::pages::{commands, page};

/// A request with the token in the file `who`.
pub(super) fn get(who: &str, path: &str) -> String {
    format!(
        r#"curl -sk --fail-with-body -H "Authorization: Bearer $(cat {who})" 'https://10.66.0.1:2377{path}'"#
    )
}

impl Office {
    pub(super) async fn text(&self, line: &str) -> Result<String> {
        self.run(&format!("({line}) >said")).await?;
        Ok(fs::read_to_string(self.cluster.scratch().join("said"))?.trim().to_owned())
    }

    /// Runs the commands of a page as root.
    pub(super) async fn as_root(&self, lines: Vec<String>) -> Result<()> {
        self.run(&format!(r#"swarm() {{ root "$@"; }}; {}"#, lines.join(";"))).await
    }

    /// Managers and a worker, with the image `app:1`.
    pub(super) async fn with_worker(managers: usize) -> Result<Self> {
        let mut it =
            Self { cluster: super::Cluster::empty()?, site: super::Site::build(managers + 2)? };
        for number in 0..=managers {
            let role = if number < managers { Role::Manager } else { Role::Worker };
            it.site.start(&mut it.cluster, (number > 0).then_some(role)).await?;
        }
        it.cluster.settled().await?;
        super::busybox(it.cluster.scratch(), "app", super::IDLE)?;
        it.run("root image import app.tar app:1").await?;
        Ok(it)
    }
}

#[test(needs(CONTAINERS, MACHINES, DOCKER, KUBECTL, CURL))]
async fn metrics_are_filtered_for_the_caller_and_outlive_tasks_and_daemons() -> Result<()> {
    let mut it = Office::with_worker(1).await?;
    it.fails("root metrics config", "--api-listen on").await?;
    let create = "service create -d --constraint node.role==worker --label prometheus.io/scrape=true \
                  --label prometheus.io/port=80 --label \"prometheus.io/path=$(printf '/<b>\\n\\033')\"";
    let shop = "root namespace create shop; root -n shop image import app.tar app:1
                root -n shop metrics config | grep -o 'swmt_[^'\\'']*' | uniq >tenant";
    it.run(&format!(
        "root update --api-listen on; {shop}; root -n shop {create} --name web app:1 app"
    ))
    .await?;
    it.run(&format!("root {create} --name hidden app:1 app; root metrics config >new.yml")).await?;
    it.run("grep -q ^scrape_configs: new.yml; grep -o \"swmt_[^']*\" new.yml | uniq >all").await?;
    it.fails("root metrics config >>new.yml", "already has the job").await?;
    it.fails("echo 'rule_files: []' >>new.yml; root metrics config >>new.yml", "move that list")
        .await?;
    let web = it.text("root -n shop service inspect web --format '{{.ID}}'").await?;
    let hidden = it.text("root service inspect hidden --format '{{.ID}}'").await?;
    let worker = it.cluster.ids().await[1].to_string();
    let scrape = format!("/metrics?node={worker}");
    for (path, own, foreign) in [
        (&*scrape, "pod=\"web-", "hidden"),
        (&scrape, "container_memory_working_set_bytes", "node_memory"),
        ("/metrics/cluster", "deployment=\"web\"", "hidden"),
        ("/v1/discovery/prometheus?tasks=true", "\"/metrics\"", "hidden"),
        ("/v1/usage", &web, &hidden),
        ("/v1/usage", &web, "MemoryTotal"),
        ("/v1/history", &web, &hidden),
        ("/v1/history?by=node", "Series", "memory"),
    ] {
        it.soon_says(&get("all", path), foreign).await?;
        it.soon_says(&get("tenant", path), own).await?;
        ensure!(!it.text(&get("tenant", path)).await?.contains(foreign), "{path} shows {foreign}");
        it.fails(&get("/dev/null", path), "unauthorized").await?;
    }
    it.says(&get("all", &scrape), "pod=\"web-").await?;
    it.fails(&get("tenant", &format!("/v1/history?service={hidden}")), "not_found").await?;
    for bad in ["range=1", "range=99999999999", "points=0", "by=slot", "by=%0A", "other=1"] {
        it.fails(&get("all", &format!("/v1/history?{bad}")), "invalid").await?;
    }
    it.as_root(commands(&page("docs/operate/metrics.md")?, "Current use")?).await?;
    it.says("root top --tasks", "hidden.1").await?;

    it.soon_says(&get("tenant", "/v1/history?points=360"), &web).await?;
    let first = first_sample(&it).await?;
    it.run("root -n shop service update --force web").await?;
    it.cluster.node(1).stop().await?;
    it.says(&get("tenant", "/v1/history"), &format!(r#""Missing":[{{"NodeID":"{worker}""#)).await?;
    fs::write(it.cluster.node(1).dir.join("metrics/0"), "damaged")?;
    it.cluster.node(1).restart()?;
    it.soon_says(&get("tenant", "/v1/history"), &web).await?;
    ensure!(first_sample(&it).await? == first);

    it.run(&format!("root namespace rm --force shop; {shop}")).await?;
    it.run(&format!("root -n shop {create} --name web --replicas 0 app:1 app")).await?;
    it.says(&get("tenant", "/v1/history?service=web"), r#""Series":[],"Missing":[]"#).await
}

/// The time of the oldest sample of the tenant's slot.
async fn first_sample(it: &Office) -> Result<u64> {
    let text = it.text(&get("tenant", "/v1/history?by=slot&service=web&points=360")).await?;
    let history: Value = serde_json::from_str(&text)?;
    let at = history["Series"][0]["Mean"]
        .as_array()
        .and_then(|all| all.iter().position(Value::is_number));
    history["Start"].as_u64().zip(at).map(|(start, at)| start + 10 * at as u64).context(text)
}
