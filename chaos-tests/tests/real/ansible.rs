//! Runs the playbooks of `examples/ansible`: create, update, drift and destroy. Another playbook covers the other
//! modules of `community.docker`.
//!
//! `.ci/run ansible` installs the outside programs, and runs the tests that need them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde_json::json;
use swarm_chaos::real::site::Site;
use swarm_chaos::real::{BUSYBOX, Cluster, busybox, swarm, wait_until};
use swarm_testing::needs::ANSIBLE;

use crate::networks::{prints, run};
use crate::on_machine::{command, output};
use crate::support::LONG;

const CLUSTER: &str = "../examples/ansible/cluster.yaml";
const SHOP: &str = "../examples/ansible/shop.yaml";
const REMOVE: &str = "../examples/ansible/remove.yaml";
const DISSOLVE: &str = "../examples/ansible/dissolve.yaml";
const MODULES: &str = "tests/real/ansible_modules.yaml";

/// Stands in for nginx. Its page has the greeting and the secret.
const SERVER: &str = "trap 'exit 0' TERM; echo $GREETING $(cat /run/secrets/api-key) >/index.html; \
    busybox httpd -h /; while :; do sleep 1 & wait; done";

/// The machines that Ansible manages.
struct Machines {
    /// Owns the data directories, and ends the daemons that a playbook has started in them. Comes before `site`,
    /// so that the nodes end before their machines.
    cluster: Cluster,
    site: Site,
    tools: PathBuf,
}

impl Machines {
    /// Writes an inventory with one machine for each item of `groups`. Instead of a connection, each machine has a
    /// Python that enters its namespace.
    fn new(groups: &[&str]) -> Result<Self> {
        let tools = ANSIBLE.path();
        let (site, mut cluster) = (Site::build(groups.len())?, Cluster::empty()?);
        let mut inventory = json!({ "managers": { "hosts": {} }, "workers": { "hosts": {} } });
        for (number, group) in groups.iter().enumerate() {
            let dir = cluster.add_place()?.dir.clone();
            let (python, network) =
                (dir.with_extension("python"), site.network(&number.to_string()));
            let enter = format!("nsenter --net=/run/netns/{network} {}/python3", tools.display());
            swarm_testing::write_program(&python, format!("#!/bin/sh\nexec {enter} \"$@\"\n"))?;
            inventory[*group]["hosts"][format!("node{number}")] = json!({
                "ansible_host": format!("10.66.0.{}", number + 1), "ansible_connection": "local",
                "ansible_python_interpreter": python, "swarm_source": swarm()?,
                "swarm_program": dir.with_extension("swarm"), "swarm_data_dir": dir,
            });
        }
        fs::write(cluster.scratch().join("inventory.json"), inventory.to_string())?;
        let plugins = cluster.scratch().join(".docker/cli-plugins");
        fs::create_dir_all(&plugins)?;
        symlink(tools.join("docker-compose"), plugins.join("docker-compose"))?;
        Ok(Self { cluster, site, tools })
    }

    fn node(&self, number: usize) -> &Path {
        &self.cluster.nodes()[number].dir
    }

    /// Runs a playbook, which must make `changes` changes.
    async fn plays(&self, playbook: &str, options: &str, changes: usize) -> Result<()> {
        let (home, path) = (self.cluster.scratch(), std::env::var("PATH")?);
        let mut ansible = command(&self.site, 0, self.tools.join("ansible-playbook"));
        ansible.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(playbook)).current_dir(home);
        ansible.args(["--diff", "-i", "inventory.json"]).args(options.split_whitespace());
        ansible.env("PATH", format!("{}:{path}", self.tools.display())).env("HOME", home);
        ansible.env("LC_ALL", "C.UTF-8").env("SWARM_SYSTEMD", "0");
        ansible.env("ANSIBLE_PIPELINING", "1").env("ANSIBLE_REMOTE_TMP", home.join("ansible"));
        let done = output(&mut ansible).await?;
        let made = done.stdout.lines().filter(|line| line.starts_with("changed: ")).count();
        ensure!(
            done.code == 0 && made == changes,
            "{playbook} {options} must make {changes} changes: {}{}",
            done.stdout,
            done.stderr
        );
        Ok(())
    }

    /// Like [`Machines::plays`]. A second run must make no change.
    async fn converges(&self, playbook: &str, options: &str, changes: usize) -> Result<()> {
        self.plays(playbook, options, changes).await?;
        self.plays(playbook, options, 0).await
    }

    /// Builds the stand-in for nginx from the directory `image`.
    async fn build_image(&self) -> Result<()> {
        let dir = self.cluster.scratch().join("image");
        fs::create_dir(&dir)?;
        fs::rename(busybox(self.cluster.scratch(), "nginx", SERVER)?, dir.join("root.tar"))?;
        fs::write(dir.join("Dockerfile"), "FROM scratch\nADD root.tar /\nCMD [\"/bin/app\"]\n")?;
        run(self.node(0), &format!("image build -t nginx:1.27 {}", dir.display())).await.map(drop)
    }

    /// Waits until the second manager has the members that the inventory names.
    async fn are_members(&self) -> Result<()> {
        for (role, states) in [("manager", "Ready\nReady"), ("worker", "Ready")] {
            let list = format!("node ls --filter role={role} --format {{{{.Status}}}}");
            prints(self.node(1), &list, states).await?;
        }
        Ok(())
    }

    /// Waits until the worker serves `page` at the published port.
    async fn serves(&self, page: &str) -> Result<()> {
        wait_until(&format!("the shop says {page}"), LONG, async || {
            let mut get = command(&self.site, 0, BUSYBOX);
            let got = output(get.args(["wget", "-qO-", "http://10.66.0.3:8080/"])).await.ok()?;
            (got.stdout.trim() == page).then_some(())
        })
        .await
    }
}

#[test(needs(SITE, ANSIBLE))]
async fn the_example_is_created_updated_repaired_and_destroyed() -> Result<()> {
    let machines = Machines::new(&["managers", "managers", "workers"])?;
    let node = machines.node(0);
    machines.converges(CLUSTER, "", 6).await?;
    machines.are_members().await?;

    // A first manager that has lost its membership joins again, and creates no second cluster.
    run(node, "leave").await?;
    machines.plays(CLUSTER, "", 1).await?;
    machines.are_members().await?;

    machines.build_image().await?;
    machines.converges(SHOP, "-e api_key=one", 2).await?;
    machines.serves("hello one").await?;
    let updated = "-e api_key=two -e greeting=welcome";
    machines.converges(SHOP, updated, 2).await?;
    machines.serves("welcome two").await?;

    // Ansible notices and undoes the changes of another client.
    run(node, "service update --replicas 1 --env-add GREETING=closed shop_web").await?;
    machines.serves("closed two").await?;
    machines.converges(SHOP, updated, 1).await?;
    machines.serves("welcome two").await?;
    prints(node, "service ls --format {{.Replicas}}", "2/2").await?;

    machines.converges(REMOVE, "", 2).await?;
    for list in ["service ls -q", "secret ls -q", "network ls -q --filter name=shop"] {
        prints(node, list, "").await?;
    }
    machines.converges(DISSOLVE, "", 3).await
}

#[test(needs(SITE, ANSIBLE))]
async fn the_second_run_of_each_module_changes_nothing() -> Result<()> {
    let machines = Machines::new(&["managers"])?;
    machines.plays(CLUSTER, "", 2).await?;
    machines.build_image().await?;
    machines.converges(MODULES, "", 15).await?;

    // With `resolve_image`, a service follows its tag.
    let other = busybox(machines.cluster.scratch(), "other", SERVER)?;
    run(machines.node(0), &format!("image import {} moving:1", other.display())).await?;
    machines.converges(MODULES, "--tags resolved", 1).await
}
