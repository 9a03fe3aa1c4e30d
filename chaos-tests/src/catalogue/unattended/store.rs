//! A store with three managers on machines of their own. They run a stack with nginx, an application and
//! PostgreSQL on a volume. One machine has the volume, and is the one that suffers the faults.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use swarm_file::memory::memory_dir;
use swarm_model::node::Role;
use swarm_network::control::{Client, Request};
use swarm_runtime::process::DATA_PLANE;
use tokio::time::sleep;

use super::image;
use super::rows::{Rows, Till};
use crate::real::site::{Site, ip};
use crate::real::{Cluster, CpuLimit, Disk, Stopwatch, Swarm};
use crate::traffic::{MACHINES, Namespace};

/// Size of each machine's disk.
pub(super) const DISK_MIB: u64 = 768;
pub(super) const IMAGE: &str = "store:1";
/// The restart delay of the stack's services.
pub(super) const RESTART_DELAY: Duration = Duration::from_millis(100);
/// The services, and how the command lines of their programs begin.
pub(super) const PROGRAMS: [(&str, &str); 3] =
    [("front", "nginx: master"), ("app", "httpd -f"), ("db", "postgres -D")];
/// The share of a core that a slow machine gets.
const SLOW_PERCENT: u32 = 2;

/// Nothing but its volume ties the database to a machine.
const STACK: &str = "
x-restart: &restart {delay: 100ms}
services:
  front:
    image: store:1
    command: nginx -e stderr -c /etc/nginx.conf
    depends_on: [app]
    ports: [{target: 80, published: 8080, mode: host}]
    deploy: {mode: global, restart_policy: *restart}
  app:
    image: store:1
    command: httpd -f -p 8000 -h /www
    secrets: [password]
    deploy: {mode: global, restart_policy: *restart}
  db:
    image: store:1
    command: /bin/database
    user: postgres
    stop_signal: SIGINT
    secrets: [password]
    volumes: [data:/data]
    deploy: {restart_policy: *restart}
volumes: {data: {}}
secrets: {password: {file: ./password}}
";

/// The process ids of a machine's programs, by service.
pub(super) type Programs = BTreeMap<&'static str, Vec<i32>>;

/// The running store.
#[derive(Debug)]
pub(super) struct Store {
    // Dropped in this order.
    slow: Option<CpuLimit>,
    pub(super) cluster: Cluster,
    site: Site,
    /// The machine with the database.
    pub(super) home: usize,
    /// A client on each machine.
    pub(super) tills: Vec<Till>,
    pub(super) rows: Arc<Rows>,
    /// Time for anything that has no limit of its own.
    patience: Duration,
    /// How often the database was seen outside of its machine, or twice on it.
    pub(super) second_copies: u64,
}

impl Store {
    /// Deploys the stack, and waits until it takes rows through each machine. `request` limits each request.
    pub(super) async fn open(request: Duration, patience: Duration) -> Result<Self> {
        let (site, mut cluster) = (Site::build(MACHINES)?, Cluster::empty()?);
        let (rows, mut tills) = (Arc::<Rows>::default(), Vec::new());
        for machine in 0..MACHINES {
            cluster.add_disk(machine, |at| Disk::ext4(at, DISK_MIB))?;
            site.start(&mut cluster, (machine > 0).then_some(Role::Manager)).await?;
            let namespace = Namespace::named(&site.network(&machine.to_string()))?;
            let address = Ipv4Addr::new(10, 66, 0, u8::try_from(machine + 1)?);
            tills.push(Till::new(namespace, address, request, rows.clone()));
        }
        cluster.settled().await?;
        let scratch = cluster.scratch().to_owned();
        let mut store =
            Self { slow: None, cluster, site, home: 0, tills, rows, patience, second_copies: 0 };
        fs::write(scratch.join("compose.yaml"), STACK)?;
        fs::write(scratch.join("password"), "swordfish\n")?;
        let archive = image::archive(&scratch)?;
        store.run(0, &format!("image import {} {IMAGE}", archive.display())).await?;
        store
            .run(0, &format!("stack deploy -d -c {}/compose.yaml shop", scratch.display()))
            .await?;
        store.until("the table exists", async |it| it.tills[0].ask("create")).await?;
        let has_database =
            |machine: &usize| store.programs(*machine).is_ok_and(|it| it.contains_key("db"));
        store.home = (0..MACHINES).find(has_database).context("no machine runs the database")?;
        store.second_copies = 0;
        store.recovered().await?;
        Ok(store)
    }

    /// The machines without the database.
    pub(super) fn others(&self) -> [usize; 2] {
        [1, 2].map(|step| (self.home + step) % MACHINES)
    }

    /// Runs a command line on a machine.
    pub(super) async fn run(&self, machine: usize, line: &str) -> Result<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let output = Swarm::at(&self.cluster.nodes()[machine].dir, &words).run().await?;
        output.ok().with_context(|| format!("swarm {line}"))
    }

    /// The programs that a machine runs.
    pub(super) fn programs(&self, machine: usize) -> Result<Programs> {
        let all = self.cluster.nodes()[machine].task_processes()?;
        let is_supervisor = |pid| all.iter().any(|it| it.pid == pid && it.supervisor);
        let mut programs = Programs::new();
        for process in all.iter().filter(|it| is_supervisor(it.parent)) {
            if let Some((service, _)) = PROGRAMS.iter().find(|it| process.command.starts_with(it.1))
            {
                programs.entry(*service).or_default().push(process.pid);
            }
        }
        Ok(programs)
    }

    fn look_for_second_copy(&mut self) -> Result<()> {
        for machine in 0..MACHINES {
            let copies = self.programs(machine)?.get("db").map_or(0, Vec::len);
            self.second_copies += u64::from(copies > usize::from(machine == self.home));
        }
        Ok(())
    }

    /// Lets time pass, and watches for a second database.
    pub(super) async fn watch(&mut self, time: Duration) -> Result<()> {
        let began = Stopwatch::start();
        while began.elapsed() < time {
            self.look_for_second_copy()?;
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    }

    /// Repeats `step` until it succeeds, and watches for a second database.
    pub(super) async fn until<T>(
        &mut self,
        what: &str,
        step: impl AsyncFn(&Self) -> Result<T>,
    ) -> Result<T> {
        let began = Stopwatch::start();
        loop {
            match step(self).await {
                Ok(done) => return Ok(done),
                Err(error) if began.elapsed() > self.patience => {
                    return Err(error.context(format!("timed out waiting until {what}")));
                }
                Err(_not_yet) => self.look_for_second_copy()?,
            }
            // Long waits poll less often, so that the requests do not starve a slow machine.
            sleep((began.elapsed() / 10).max(Duration::from_millis(20))).await;
        }
    }

    /// Waits until the machine with the database takes a row.
    pub(super) async fn serves(&mut self) -> Result<()> {
        self.until("the database takes a row", async |it| it.tills[it.home].write()).await
    }

    /// Waits until the cluster has settled, and each machine takes a row.
    pub(super) async fn recovered(&mut self) -> Result<()> {
        self.until("the cluster has settled", async |it| it.cluster.settled().await).await?;
        for machine in 0..MACHINES {
            self.until("each machine takes a row", async |it| it.tills[machine].write()).await?;
        }
        Ok(())
    }

    /// Connects the machine with the database to the switch, or cuts it off.
    pub(super) fn link(&self, is_up: bool) -> Result<()> {
        let master = if is_up { "master br0" } else { "nomaster" };
        ip(&format!("-n {} link set p{} {master}", self.site.network("switch"), self.home))
    }

    /// Limits the daemon and all programs of the machine with the database.
    pub(super) fn slow_down(&mut self) -> Result<()> {
        let node = &self.cluster.nodes()[self.home];
        let mut pids: Vec<i32> = node.pid().into_iter().collect();
        pids.extend(crate::real::processes::of_node(&node.dir)?.iter().map(|it| it.pid));
        self.slow = Some(CpuLimit::of(&pids, SLOW_PERCENT)?);
        Ok(())
    }

    /// Cuts the power of the machine with the database, and boots it again. It loses its memory, its interfaces,
    /// and the writes that were not synced.
    pub(super) fn reboot(&mut self) -> Result<()> {
        let (home, was_slow) = (self.home, self.slow.take().is_some());
        let dir = self.cluster.nodes()[home].dir.clone();
        self.cluster.node(home).kill()?;
        Client::new(&dir.join(DATA_PLANE)).ask(&Request::Remove, self.patience)?;
        self.cluster.cut_power(&[home])?;
        // The directory exists only if the node has needed it.
        fs::remove_dir_all(memory_dir(&dir)).ok();
        ensure!(self.programs(home)?.is_empty(), "programs have survived the power cut");
        let id = self.cluster.scratch().join("boot_id");
        fs::write(&id, "5f2d4f2c-6f0e-4a63-9f0b-000000000002\n")?;
        let mount =
            format!("mount --bind {} /proc/sys/kernel/random/boot_id && exec \"$@\"", id.display());
        let machine = format!("--net=/run/netns/{}", self.site.network(&home.to_string()));
        let words = ["nsenter", &machine, "unshare", "--mount", "sh", "-c", &mount, "sh"];
        self.cluster.node(home).wrap(words.map(str::to_owned).to_vec());
        self.cluster.power_on(&[home])?;
        if was_slow { self.slow_down() } else { Ok(()) }
    }
}
