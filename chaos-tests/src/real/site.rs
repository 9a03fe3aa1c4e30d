//! A site: simulated machines on one local network. Each machine is a network namespace.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result, ensure};
use swarm_model::node::Role;

use super::Cluster;

/// Machines that are connected to one switch. Dropping the value removes them.
#[derive(Debug)]
pub struct Site {
    name: String,
    machines: usize,
}

/// Whether this host meets the requirements for creating a site.
pub fn can_build() -> bool {
    rustix::process::geteuid().is_root() && ip("netns list").is_ok()
}

/// Runs `ip`.
///
/// # Errors
/// When it fails.
pub fn ip(words: &str) -> Result<()> {
    let done = Command::new("ip").args(words.split(' ')).output().context("run ip")?;
    let said = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "ip {words}: {said}");
    Ok(())
}

impl Site {
    /// Creates `machines` machines with the addresses `10.66.0.N`.
    ///
    /// # Errors
    /// When `ip` fails.
    pub fn build(machines: usize) -> Result<Self> {
        static SITES: AtomicUsize = AtomicUsize::new(0);
        let number = SITES.fetch_add(1, Ordering::Relaxed);
        let site = Self { name: format!("site-{}-{number}", std::process::id()), machines };
        let switch = site.network("switch");
        ip(&format!("netns add {switch}"))?;
        ip(&format!("-n {switch} link add name br0 type bridge"))?;
        ip(&format!("-n {switch} link set br0 up"))?;
        for number in 0..machines {
            let own = site.network(&number.to_string());
            ip(&format!("netns add {own}"))?;
            ip(&format!("-n {own} link set lo up"))?;
            ip(&format!("-n {own} link add lan type veth peer name p{number} netns {switch}"))?;
            ip(&format!("-n {switch} link set p{number} master br0 up"))?;
            ip(&format!("-n {own} link set lan up"))?;
            site.give(number, &format!("10.66.0.{}", number + 1))?;
        }
        Ok(site)
    }

    /// The network namespace of a part of the site. `part` is the number of a machine, or `switch`.
    pub fn network(&self, part: &str) -> String {
        format!("{}-{part}", self.name)
    }

    /// Replaces the address of a machine.
    ///
    /// # Errors
    /// When `ip` fails.
    pub fn give(&self, number: usize, addr: &str) -> Result<()> {
        let own = self.network(&number.to_string());
        ip(&format!("-n {own} addr flush dev lan"))?;
        ip(&format!("-n {own} addr add {addr}/24 dev lan"))
    }

    /// Starts the next node on the next machine. The node joins with `role`, or creates the cluster if `role` is
    /// `None`.
    ///
    /// # Errors
    /// When the node does not start to serve requests.
    pub async fn start(&self, cluster: &mut Cluster, role: Option<Role>) -> Result<()> {
        let token = match role {
            Some(role) => Some(cluster.token(role).await?),
            None => None,
        };
        let number = cluster.len();
        self.spawn(cluster, token.as_deref())?;
        cluster.node(number).serving().await
    }

    /// Like [`Self::start`], with a join token and without waiting.
    ///
    /// # Errors
    /// When the program does not start.
    pub fn spawn(&self, cluster: &mut Cluster, token: Option<&str>) -> Result<()> {
        let enter = format!("--net=/run/netns/{}", self.network(&cluster.len().to_string()));
        let node = cluster.add_place()?;
        node.wrap(vec!["nsenter".to_owned(), enter]);
        match token {
            None => node.spawn(&["init", "--foreground"]),
            Some(token) => node.spawn(&["join", "--foreground", "--token", token, "10.66.0.1"]),
        }
    }

    /// Replaces ARP with permanent entries, and silences IPv6. All namespaces share the kernel's limit of usually
    /// 1,024 learned neighbours, against which permanent entries do not count.
    ///
    /// # Errors
    /// When `ip` fails.
    pub fn pin_neighbours(&self) -> Result<()> {
        let script = tempfile::NamedTempFile::new()?;
        let mac = |host: usize| format!("02:00:00:00:00:{host:02x}");
        let entry =
            |it| format!("neigh replace 10.66.0.{it} lladdr {} dev lan nud permanent\n", mac(it));
        let entries: String = (1..=self.machines).map(entry).collect();
        for number in 0..self.machines {
            let own = format!("link set lan address {} addrgenmode none", mac(number + 1));
            std::fs::write(
                &script,
                format!("link set lan down\n{own}\nlink set lan up\n{entries}"),
            )?;
            ip(&format!(
                "-n {} -batch {}",
                self.network(&number.to_string()),
                script.path().display()
            ))?;
        }
        Ok(())
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let machines = (0..self.machines).map(|number| number.to_string());
        for part in machines.chain(["switch".to_owned()]) {
            if let Err(error) = ip(&format!("netns del {}", self.network(&part))) {
                tracing::error!(%error, "could not remove a network namespace");
            }
        }
    }
}
