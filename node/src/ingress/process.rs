//! Starts the proxy's process, opens its ports, and replaces it without closing them.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::net::sockopt::{set_ipv6_v6only, set_socket_reuseaddr};
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, socket_with};
use swarm_ingress::Scheme;
use swarm_ingress::process::{ARGUMENT, Client, PROTOCOL, Status};
use swarm_ingress::table::Table;
use swarm_model::id::NodeId;
use swarm_runtime::process::DATA_PLANE;
use tokio::net::UnixStream;

use crate::core::Core;

/// The proxy's empty root directory, and the file with the reason for its last failure.
const ROOT: &str = "http-proxy-root";
const FAILURE: &str = "http-proxy-failure";
/// The kernel lowers it to its own limit.
const BACKLOG: i32 = 4_096;
/// How long a start waits for the first rules of the data plane, and the pause between two looks.
const NETWORK_WAIT: (u32, Duration) = (100, Duration::from_millis(50));

/// The directory with the proxy's files, which only root can enter.
pub(super) fn dir(data_dir: &Path) -> PathBuf {
    data_dir.join(DATA_PLANE)
}

/// The proxy that this daemon feeds.
pub(super) struct Running {
    dir: PathBuf,
    /// Closes when the process exits.
    pub(super) watch: UnixStream,
    /// The ports for HTTP and HTTPS that it does not have yet.
    missing: [Option<u16>; 2],
    /// Whether the former proxy has been told to leave.
    is_alone: bool,
}

impl Running {
    /// Adopts the running proxy if it fits, or else starts one beside it.
    pub(super) async fn start(core: &Core, ports: [Option<u16>; 2]) -> io::Result<Self> {
        let network = swarm_network::namespace_file(&core.id.to_string());
        for _ in 0..NETWORK_WAIT.0 {
            if crate::network::status(core).await.is_some_and(|it| !it.lacks_rules) {
                break;
            }
            tokio::time::sleep(NETWORK_WAIT.1).await;
        }
        let (dir, own) = (dir(&core.data_dir), dir(&core.data_dir));
        let (status, watch) = core.work.run(move || adopt(&own, &network, ports)).await?;
        watch.set_nonblocking(true)?;
        let missing = [0, 1].map(|side| ports[side].filter(|_| status.ports[side].is_none()));
        Ok(Self { dir, watch: UnixStream::from_std(watch)?, missing, is_alone: false })
    }

    /// The former proxy gets the table too, because its clients stay for a while.
    pub(super) async fn serve(
        &self,
        core: &Core,
        (table, silent): (Table, BTreeSet<NodeId>),
    ) -> io::Result<()> {
        let dir = self.dir.clone();
        let send = move || {
            Client::current(&dir).serve(&table, &silent)?;
            Client::former(&dir).serve(&table, &silent).ok();
            Ok(())
        };
        core.work.run(send).await
    }

    /// Opens the missing ports, and tells whether the proxy has both now.
    pub(super) async fn listen(&mut self, core: &Core) -> io::Result<bool> {
        if self.missing == [None, None] && self.is_alone {
            return Ok(true);
        }
        let (dir, mut missing) = (self.dir.clone(), self.missing);
        // Several nodes share the machine of such an address.
        let own = core
            .consensus
            .view()
            .nodes
            .get(&core.id)
            .and_then(|it| it.status.addr.parse::<SocketAddrV4>().ok());
        let only = own.map(|it| *it.ip()).filter(Ipv4Addr::is_loopback);
        let open_all = move || {
            let (current, former) = (Client::current(&dir), Client::former(&dir));
            for (port, scheme) in missing.iter_mut().zip([Scheme::Http, Scheme::Https]) {
                if let Some(socket) =
                    port.and_then(|port| former.share(port).or_else(|_| open(only, port)).ok())
                {
                    current.listen(&socket, scheme)?;
                    *port = None;
                }
            }
            former.drain().ok();
            io::Result::Ok(missing)
        };
        (self.missing, self.is_alone) = (core.work.run(open_all).await?, true);
        Ok(self.missing == [None, None])
    }
}

fn adopt(
    dir: &Path,
    network: &Path,
    ports: [Option<u16>; 2],
) -> io::Result<(Status, std::os::unix::net::UnixStream)> {
    let missing = |_| io::Error::other("the network of containers does not exist");
    let (client, inode) = (Client::current(dir), fs::metadata(network).map_err(missing)?.ino());
    let fits = |it: &Status| {
        (it.version.as_str(), it.protocol, it.network)
            == (env!("CARGO_PKG_VERSION"), PROTOCOL, inode)
            && it.ports.iter().zip(ports).all(|(has, wanted)| has.is_none() || *has == wanted)
    };
    match client.status() {
        Ok(status) if fits(&status) => return Ok((status, client.watch()?)),
        Ok(_) => drop(client.retire()?),
        // A proxy that is only slow still has the ports, and must stay within reach.
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
        Err(_gone) => {}
    }
    let root = std::path::absolute(dir.join(ROOT))?;
    DirBuilder::new().recursive(true).mode(0o555).create(&root)?;
    swarm_network::start_beside(ARGUMENT, &[root, network.to_owned()], client.bind()?)?;
    let status = client.status()?;
    fs::remove_file(dir.join(FAILURE)).ok();
    Ok((status, client.watch()?))
}

/// Listens on one address, or else on all addresses of the machine.
fn open(only: Option<Ipv4Addr>, port: u16) -> io::Result<OwnedFd> {
    let new = |family| socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None);
    let (socket, address) = match new(AddressFamily::INET6).ok().filter(|_| only.is_none()) {
        Some(socket) => {
            set_ipv6_v6only(&socket, false)?;
            (socket, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))
        }
        None => (new(AddressFamily::INET)?, (only.unwrap_or(Ipv4Addr::UNSPECIFIED), port).into()),
    };
    set_socket_reuseaddr(&socket, true)?;
    bind(&socket, &address)?;
    listen(&socket, BACKLOG)?;
    Ok(socket)
}

/// Whether this node has a proxy, or had one when its machine stopped.
pub(super) async fn was_started(core: &Core) -> bool {
    let root = dir(&core.data_dir).join(ROOT);
    core.work.run(move || root.exists()).await
}

/// Closes the ports. The proxy finishes its open requests.
pub(super) async fn retire(core: &Core) {
    let dir = dir(&core.data_dir);
    let close = move || {
        Client::current(&dir).retire().and_then(|former| former.drain()).ok();
        fs::remove_dir(dir.join(ROOT)).ok();
        fs::remove_file(dir.join(FAILURE)).ok();
    };
    core.work.run(close).await;
}

pub(super) async fn note_failure(core: &Core, why: String) {
    let file = dir(&core.data_dir).join(FAILURE);
    core.work.run(move || fs::write(file, why)).await.ok();
}

/// Why the proxy does not run. Blocking.
pub(super) fn failure(dir: &Path) -> Option<String> {
    fs::read_to_string(dir.join(FAILURE)).ok()
}

/// Ends the HTTP proxies of a stopped node. Blocking.
pub fn end(data_dir: &Path) {
    for client in [Client::current, Client::former] {
        // Most nodes have none.
        client(&dir(data_dir)).end().ok();
    }
}
