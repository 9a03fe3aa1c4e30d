//! A site with a web server on each node, and a customer's machine at the same switch.

use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::thread::move_into_link_name_space;
use swarm_model::node::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

use super::site::{Site, ip};
use super::{Cluster, Swarm, busybox, wait_until};

const PATIENCE: Duration = Duration::from_secs(90);

/// Managers at `10.66.0.N` and `fd66::N` that publish the page `web` at port 80. The customer has the next number.
#[derive(Debug)]
pub struct Storefront {
    /// The nodes.
    pub cluster: Cluster,
    /// Their machines.
    pub site: Site,
}

impl Storefront {
    /// The program of the image `app:1`, whose archive is `app.tar`. Its page is the variable `PAGE`.
    const SERVER: &str =
        "trap exit TERM; echo $PAGE >/index.html; busybox httpd -f -p 80 -h / & wait";

    /// Starts the nodes and the service.
    ///
    /// # Errors
    /// When a step fails.
    pub async fn start(nodes: usize) -> Result<Self> {
        let this = Self::without_service(&vec![Role::Manager; nodes]).await?;
        this.run(0, "network create --ipv6 shop").await?;
        let web = "service create --name web --mode global --network shop -p 80:80 -e PAGE=web app:1 /bin/app";
        this.run(0, web).await?;
        Ok(this)
    }

    /// Starts nodes with these roles, and imports the image. The first one creates the cluster.
    ///
    /// # Errors
    /// When a step fails.
    pub async fn without_service(roles: &[Role]) -> Result<Self> {
        let nodes = roles.len();
        let mut this = Self { site: Site::build(nodes + 1)?, cluster: Cluster::isolated()? };
        for (number, role) in roles.iter().enumerate() {
            this.site.start(&mut this.cluster, (number > 0).then_some(*role)).await?;
        }
        for number in 0..=nodes {
            this.on(number, &format!("ip address add fd66::{}/64 dev lan nodad", number + 1))?;
            // Before Linux 6.17, published ports need this setting for IPv6.
            this.on(number, "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding")?;
        }
        let image = busybox(this.cluster.scratch(), "app", Self::SERVER)?;
        this.run(0, &format!("image import {} app:1", image.display())).await?;
        Ok(this)
    }

    /// Runs `swarm` at a node.
    ///
    /// # Errors
    /// When the command fails.
    pub async fn run(&self, node: usize, line: &str) -> Result<String> {
        Swarm::at(&self.cluster.nodes()[node].dir, &Vec::from_iter(line.split(' ')))
            .run()
            .await?
            .ok()
    }

    fn namespace(&self, machine: usize) -> String {
        format!("/run/netns/{}", self.site.network(&machine.to_string()))
    }

    /// Runs a shell script in the network of a machine.
    ///
    /// # Errors
    /// When the script fails.
    pub fn on(&self, machine: usize, script: &str) -> Result<String> {
        let enter = format!("--net={}", self.namespace(machine));
        let done = Command::new("nsenter").args([&enter, "sh", "-ec", script]).output()?;
        anyhow::ensure!(done.status.success(), "{script}: {done:?}");
        Ok(String::from_utf8(done.stdout)?)
    }

    /// Changes the switch's port for a machine: `down` and `up` for the carrier, `nomaster` and `master br0` for a
    /// cut that the machine does not notice.
    ///
    /// # Errors
    /// When `ip` fails.
    pub fn switch(&self, machine: usize, change: &str) -> Result<()> {
        ip(&format!("-n {} link set p{machine} {change}", self.site.network("switch")))
    }

    /// Ends a machine without a last packet.
    ///
    /// # Errors
    /// When a step fails.
    pub fn kill(&mut self, node: usize) -> Result<()> {
        self.switch(node, "nomaster")?;
        self.cluster.node(node).lose_machine()?;
        self.on(node, "ip address flush dev lan deprecated").map(drop)
    }

    /// Starts a machine again.
    ///
    /// # Errors
    /// When the node does not start.
    pub async fn boot(&mut self, node: usize) -> Result<()> {
        self.switch(node, "master br0")?;
        self.cluster.node(node).restart()?;
        self.cluster.node(node).serving().await
    }

    /// Waits until the nodes whose interfaces have `address` meet a condition, and returns these nodes.
    ///
    /// # Errors
    /// When that does not happen.
    pub async fn holders(
        &self,
        address: &str,
        is_met: &(dyn Fn(&[usize]) -> bool + Sync),
    ) -> Result<Vec<usize>> {
        let (show, mut last) = (format!("ip address show dev lan to {address}"), Vec::new());
        let what = format!("the expected holders of {address}");
        let found = wait_until(&what, PATIENCE, async || {
            let all = 0..self.cluster.len();
            last = all.filter(|it| self.on(*it, &show).is_ok_and(|it| !it.is_empty())).collect();
            is_met(&last).then(|| last.clone())
        });
        found.await.with_context(|| format!("the holders are {last:?}"))
    }

    /// Waits until a command at a node prints `expected`.
    ///
    /// # Errors
    /// When it does not.
    pub async fn shows(&self, node: usize, line: &str, expected: &str) -> Result<()> {
        let mut last = None;
        let what = format!("`{line}` prints {expected}");
        let found = wait_until(&what, PATIENCE, async || {
            last.insert(self.run(node, line).await).as_ref().ok()?.contains(expected).then_some(())
        });
        found.await.with_context(|| format!("{last:?}"))
    }

    /// The page that the customer gets with a new connection; `None` if there is no answer within `limit`.
    pub async fn get(&self, server: SocketAddr, limit: Duration) -> Option<String> {
        let customer = File::open(self.namespace(self.cluster.len())).ok()?;
        let open = move || {
            move_into_link_name_space(customer.as_fd(), None).ok()?;
            if server.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.ok()
        };
        let socket = std::thread::spawn(open).join().ok()??;
        let request = async {
            let (mut stream, mut answer) = (socket.connect(server).await.ok()?, String::new());
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.ok()?;
            stream.read_to_string(&mut answer).await.ok()?;
            Some(answer.split_once("\r\n\r\n")?.1.trim().to_owned())
        };
        tokio::time::timeout(limit, request).await.ok()?
    }

    /// Waits until the customer gets `page`.
    ///
    /// # Errors
    /// When that does not happen.
    pub async fn serves(&self, server: &str, page: &str) -> Result<()> {
        let (server, limit) = (server.parse()?, Duration::from_secs(1));
        let look = async || (self.get(server, limit).await? == page).then_some(());
        wait_until(&format!("{server} serves {page}"), PATIENCE, look).await
    }
}
