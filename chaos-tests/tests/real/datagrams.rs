//! UDP clients that keep one socket while the tasks of their service are replaced.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::UdpSocket;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarm_chaos::real::site::{Site, ip};
use swarm_chaos::real::{Cluster, Swarm};
use swarm_model::node::Role;

use crate::networks::run;

/// Answers with the question and a random name of its own. After its stop signal, it needs a second to end.
const SERVER: &str = "import os, signal, socket, time
signal.signal(signal.SIGTERM, lambda *_: (time.sleep(1), os._exit(0)))
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(('', 9000))
health = socket.create_server(('', 9000), backlog=4096)
name = os.urandom(8)
while True:
    question, client = udp.recvfrom(8)
    udp.sendto(question + name, client)";
const INTERVAL: Duration = Duration::from_millis(10);
/// A move may cost the answers that a busy machine has delayed. The last second of a server would cost about 100.
const IN_FLIGHT: usize = 25;

struct Client {
    socket: UdpSocket,
    sent: usize,
    answered: BTreeSet<Vec<u8>>,
    servers: BTreeSet<Vec<u8>>,
}

impl Client {
    fn new(network: &Path, server: &str) -> Result<Self> {
        let network = File::open(network)?;
        let bind = || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            UdpSocket::bind("0.0.0.0:0")
        };
        let socket = std::thread::scope(|scope| scope.spawn(bind).join().ok());
        let socket = socket.context("the thread has panicked")??;
        socket.connect((server, 9000))?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, sent: 0, answered: BTreeSet::new(), servers: BTreeSet::new() })
    }

    fn send(&mut self) {
        // A refused datagram counts as lost.
        self.socket.send(&(self.sent as u64).to_be_bytes()).ok();
        self.sent += 1;
        self.receive();
    }

    fn receive(&mut self) {
        let mut answer = [0; 16];
        while self.socket.recv(&mut answer).is_ok() {
            self.answered.insert(answer[..8].to_vec());
            self.servers.insert(answer[8..].to_vec());
        }
    }
}

/// The network namespace of the service `client`.
async fn network_of_client(dir: &Path) -> Result<PathBuf> {
    let name = run(dir, "exec client readlink /proc/self/ns/net").await?;
    let mut all = fs::read_dir("/proc")?.flatten().map(|process| process.path().join("ns/net"));
    all.find(|path| fs::read_link(path).is_ok_and(|link| link == Path::new(name.trim())))
        .context("the client has no process")
}

/// Sends from every client while `command` runs and the last task ends, and checks the losses.
async fn send_during(dir: &Path, command: &str, mut clients: Vec<Client>) -> Result<Vec<Client>> {
    let mut change = std::pin::pin!(async {
        run(dir, command).await?;
        tokio::time::sleep(Duration::from_secs(4)).await;
        anyhow::Ok(())
    });
    loop {
        clients.iter_mut().for_each(Client::send);
        if let Ok(done) = tokio::time::timeout(INTERVAL, &mut change).await {
            done?;
            break;
        }
    }

    tokio::time::sleep(Duration::from_secs(1)).await;
    clients.iter_mut().for_each(Client::receive);
    let lost: Vec<_> = clients.iter().map(|it| it.sent - it.answered.len()).collect();
    ensure!(lost.iter().all(|lost| *lost <= IN_FLIGHT), "`{command}` has lost {lost:?}");
    Ok(clients)
}

#[test(needs(SITE, Program("python3")))]
async fn udp_clients_move_to_another_task_before_theirs_stops() -> Result<()> {
    let site = Site::build(3)?;
    let mut cluster = Cluster::empty()?;
    for role in [None, Some(Role::Worker), Some(Role::Worker)] {
        site.start(&mut cluster, role).await?;
    }
    cluster.settled().await?;
    let dir = cluster.nodes()[0].dir.clone();
    run(&dir, "network create shop").await?;
    // The drain delay is longer than the nodes need to learn that a task is stopping, even on a busy machine.
    let create = "service create --name echo --replicas 3 --runtime process --network shop \
        --publish 9000:9000/udp --health-tcp 9000 --health-interval 500ms --drain-delay 2s \
        --update-monitor 1s -- /usr/bin/python3 -c";
    Swarm::at(&dir, &create.split(' ').chain([SERVER]).collect::<Vec<_>>()).run().await?.ok()?;
    run(&dir, "service create --name client --runtime process --network shop -- /bin/sleep 86400")
        .await?;

    let found = run(&dir, "exec client /bin/busybox nslookup -type=a echo 127.0.0.11").await?;
    let address =
        found.split_whitespace().find(|it| it.starts_with("10.")).context("no address")?;
    let (inside, switch) = (network_of_client(&dir).await?, site.network("switch"));
    ip(&format!("-n {switch} addr add 10.66.0.99/24 dev br0"))?;
    let outside = Path::new("/run/netns").join(switch);
    let clients = || {
        let ingress = ["10.66.0.1", "10.66.0.2", "10.66.0.3"].map(|node| (&outside, node));
        let all = [(&inside, address); 3].into_iter().chain(ingress);
        all.map(|(network, server)| Client::new(network, server)).collect::<Result<Vec<_>>>()
    };

    let updated = send_during(&dir, "service update --force echo", clients()?).await?;
    ensure!(updated.iter().all(|it| it.servers.len() > 1), "a client has stayed with its task");
    send_during(&dir, "service scale echo=1", clients()?).await.map(drop)
}
