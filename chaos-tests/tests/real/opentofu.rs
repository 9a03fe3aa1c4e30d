//! Applies `examples/opentofu` with OpenTofu and its Docker provider: create, update, drift and destroy.
//!
//! `.ci/run opentofu` installs the outside programs, and runs the tests that need them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{BUSYBOX, Cluster, Output, busybox, wait_until};
use swarm_testing::needs::OPENTOFU;

use crate::networks::{prints, run};
use crate::on_machine::{command, output};
use crate::support::LONG;

/// Stands in for nginx.
const SERVER: &str = "trap 'exit 0' TERM; busybox httpd -h /usr/share/nginx/html; \
    while :; do sleep 0.1; done";

/// A configuration with the values of its variables, and the cluster that it is applied to.
struct Project {
    /// Comes before `site`, so that the node ends before its machine.
    _cluster: Cluster,
    site: Site,
    tools: PathBuf,
    dir: PathBuf,
    node: PathBuf,
    greeting: &'static str,
    replicas: usize,
}

impl Project {
    /// Starts a node, and initializes a copy of `file`.
    async fn start(file: &str) -> Result<Self> {
        let tools = OPENTOFU.path();
        let site = Site::build(2)?;
        let mut cluster = Cluster::empty()?;
        site.start(&mut cluster, None).await?;
        cluster.settled().await?;
        let (node, dir) = (cluster.nodes()[0].dir.clone(), cluster.scratch().join("project"));
        let image = busybox(cluster.scratch(), "nginx", SERVER)?;
        fs::create_dir(&dir)?;
        fs::rename(image, dir.join("root.tar"))?;
        fs::write(dir.join("Dockerfile"), "FROM scratch\nADD root.tar /\nCMD [\"/bin/app\"]\n")?;
        run(&node, &format!("image build -t nginx:1.27 {}", dir.display())).await?;
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join(file), dir.join("main.tf"))?;
        let mirror = format!("-plugin-dir={}/mirror", tools.display());
        let project =
            Self { _cluster: cluster, site, tools, dir, node, greeting: "hello", replicas: 2 };
        project.tofu(&["init", &mirror]).await?.ok()?;
        Ok(project)
    }

    async fn tofu(&self, arguments: &[&str]) -> Result<Output> {
        let mut tofu = command(&self.site, 0, self.tools.join("bin/tofu"));
        tofu.args(arguments).arg("-no-color").current_dir(&self.dir).env("HOME", &self.dir);
        tofu.env("DOCKER_HOST", format!("unix://{}/docker.sock", self.node.display()));
        tofu.env("TF_VAR_api_key", "open-sesame").env("TF_VAR_greeting", self.greeting);
        output(tofu.env("TF_VAR_replicas", self.replicas.to_string())).await
    }

    /// Applies the configuration, which must have the effect `summary`. The next plan must be empty.
    async fn applies(&self, summary: &str) -> Result<()> {
        let applied = self.tofu(&["apply", "-auto-approve"]).await?.ok()?;
        ensure!(applied.contains(summary), "not \"{summary}\": {applied}");
        self.tofu(&["plan", "-detailed-exitcode"]).await?.ok().map(drop)
    }

    /// Applies the example, and waits until its service runs as declared.
    async fn converges(&self, summary: &str) -> Result<()> {
        self.applies(summary).await?;
        let replicas = format!("{0}/{0}", self.replicas);
        prints(&self.node, "service ls --format {{.Replicas}}", &replicas).await?;
        wait_until("the published port serves the config", LONG, async || {
            let mut get = command(&self.site, 1, BUSYBOX);
            let page = output(get.args(["wget", "-qO-", "http://10.66.0.1:8080/"])).await.ok()?;
            (page.stdout == self.greeting).then_some(())
        })
        .await
    }
}

#[test(needs(SITE, OPENTOFU))]
async fn the_example_is_created_updated_repaired_and_destroyed() -> Result<()> {
    let mut project = Project::start("../examples/opentofu/main.tf").await?;
    let node = project.node.clone();
    project.converges("5 added, 0 changed, 0 destroyed").await?;
    prints(&node, "exec web.1 cat /run/secrets/api-key", "open-sesame").await?;

    (project.greeting, project.replicas) = ("welcome", 1);
    project.converges("1 added, 1 changed, 1 destroyed").await?;

    // OpenTofu notices and undoes the changes of other clients.
    run(&node, "service update --env-add SHOP=closed --detach web").await?;
    project.converges("0 added, 1 changed, 0 destroyed").await?;
    let variables = run(&node, "exec web busybox env").await?;
    ensure!(variables.contains("SHOP=open"), "{variables}");
    run(&node, "service rm web").await?;
    project.converges("1 added, 0 changed, 0 destroyed").await?;

    project.tofu(&["destroy", "-auto-approve"]).await?.ok()?;
    for kind in ["service", "secret", "config", "volume"] {
        prints(&node, &format!("{kind} ls -q"), "").await?;
    }
    ensure!(!run(&node, "network ls").await?.contains("shop"), "the network still exists");
    Ok(())
}

#[test(needs(SITE, OPENTOFU))]
async fn all_settings_read_back_as_they_were_declared() -> Result<()> {
    let project = Project::start("tests/real/opentofu_settings.tf").await?;
    project.applies("5 added, 0 changed, 0 destroyed").await?;
    project.tofu(&["destroy", "-auto-approve"]).await?.ok()?;
    prints(&project.node, "service ls -q", "").await
}
