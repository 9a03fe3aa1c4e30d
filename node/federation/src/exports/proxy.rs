//! Serves the containers of this node: resolves names in `sites.internal`, and accepts the connections to their
//! virtual addresses. It has sockets only while the site imports or exports a service.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_link::Stream;
use swarm_model::address::Holder;
use swarm_model::id::TaskId;
use swarm_model::namespace::Namespace;
use swarm_network::sites;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::addresses::Addresses;
use super::catalog::home_of;
use super::limit::Limit;
use super::memory::Catalog;
use super::messages::{Call, in_time, refusal};
use super::{backends, outbound, tunnel};
use crate::federation::Federation;
use crate::lock::lock;

/// The connections of this node's containers.
const CONNECTIONS_MAX: usize = 512;
const PAUSE: Duration = Duration::from_secs(1);

struct Proxy<'a> {
    fed: &'a Federation,
    dir: PathBuf,
    /// The listener, with the incarnation of the containers' network that it is in.
    listener: Option<(u64, TcpListener)>,
    addresses: BTreeMap<Namespace, Addresses>,
    limit: Limit,
}

/// Runs on each node.
pub(crate) async fn run(fed: Federation) {
    loop {
        let (dir, (addresses, limit)) = (fed.host().data_plane_dir(), Default::default());
        let mut proxy = Proxy { fed: &fed, dir, listener: None, addresses, limit };
        if Catalog::of(&fed).is_empty() {
            proxy.unlink();
            Catalog::until(&fed, &|it| !it.is_empty()).await;
        }
        tokio::select! {
            () = Catalog::until(&fed, &Catalog::is_empty) => {}
            Err(error) = proxy.serve().boxed() => {
                warn(&fed, "", &error);
                sleep(PAUSE).await;
            }
        }
    }
}

impl Proxy<'_> {
    fn unlink(&self) {
        fs::remove_file(self.dir.join(sites::SOCKET)).ok();
    }

    async fn serve(&mut self) -> io::Result<()> {
        sites::allow_connections();
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        self.unlink();
        let questions = UnixListener::bind(self.dir.join(sites::SOCKET))?;
        self.listen().await?;
        loop {
            let calls = self.listener.as_ref();
            let served = tokio::select! {
                question = questions.accept() => self.resolve(question?.0).await,
                Some(call) = async move { Some(calls?.1.accept().await) } => self.admit(call?).await,
            };
            served.unwrap_or_else(|error| warn(self.fed, "", &error));
        }
    }

    /// Listens in the containers' network, which comes and goes with the cluster's networks.
    async fn listen(&mut self) -> io::Result<()> {
        let network = swarm_network::interface(&self.fed.host().node_id().to_string());
        if let Some(now) = sites::incarnation(&network)
            && self.listener.as_ref().is_none_or(|it| it.0 != now)
        {
            let (now, listener) = spawn_blocking(move || sites::listen(&network)).await??;
            self.listener = Some((now, TcpListener::from_std(listener)?));
        }
        Ok(())
    }

    /// The task with this address, and its namespace. The data plane lets no container forge its address.
    fn caller(&self, address: Ipv4Addr) -> Option<(TaskId, Namespace)> {
        let (view, node) = (self.fed.host().view(), self.fed.host().node_id());
        let mut holders = view.networks().flat_map(|(network, _)| view.holders(network, address));
        holders.find_map(|holder| {
            let Holder::Task(task) = holder else { return None };
            Some((task, home_of(&view, task, node)?))
        })
    }

    fn file(&self, home: &Namespace) -> PathBuf {
        self.dir.join(format!("addresses-{home}"))
    }

    async fn addresses(&mut self, home: &Namespace) -> io::Result<&mut Addresses> {
        if !self.addresses.contains_key(home) {
            let file = self.file(home);
            self.addresses
                .insert(home.clone(), spawn_blocking(move || Addresses::load(&file)).await?);
        }
        Ok(self.addresses.entry(home.clone()).or_default())
    }

    async fn resolve(&mut self, mut plane: UnixStream) -> io::Result<()> {
        let mut question = Vec::new();
        timeout(PAUSE, (&mut plane).take(512).read_to_end(&mut question)).await??;
        let (asker, name) = question.split_first_chunk::<4>().ok_or(io::ErrorKind::InvalidData)?;
        let name = String::from_utf8_lossy(name).into_owned();
        let home = self.caller((*asker).into()).map(|(_, home)| home);
        let Some(home) = home.filter(|it| Catalog::of(self.fed).call(it, &name, 0).is_some())
        else {
            return plane.write_all(&Ipv4Addr::UNSPECIFIED.octets()).await;
        };
        self.listen().await?;
        let (address, is_new) = self.addresses(&home).await?.assign(&name);
        // The name also works on a full disk.
        let answered = plane.write_all(&address.octets()).await;
        if is_new {
            let file = self.file(&home);
            spawn_blocking(move || Addresses::store(&file, address, &name)).await??;
        }
        answered
    }

    async fn admit(&mut self, (connection, from): (TcpStream, SocketAddr)) -> io::Result<()> {
        sites::guard(connection.as_fd())?;
        let (SocketAddr::V4(from), to) = (from, sites::destination(connection.as_fd())?) else {
            return Ok(());
        };
        let unknown = || refusal(&format!("{from} has dialed {to}, which is not exported to it"));
        let (task, home) = self.caller(*from.ip()).ok_or_else(unknown)?;
        let name = self.addresses(&home).await?.name(*to.ip()).ok_or_else(unknown)?.to_owned();
        let call = Catalog::of(self.fed).call(&home, &name, to.port()).ok_or_else(unknown)?;
        let (fed, share) = (self.fed.clone(), self.limit.take(home.as_str(), CONNECTIONS_MAX)?);
        self.fed.spawn("call of an exported service", async move {
            match in_time(dial(&fed, task, &call).boxed()).await {
                Ok(stream) => drop(tunnel::carry(connection, stream).await),
                Err(error) => warn(&fed, &name, &error),
            }
            drop(share);
        });
        Ok(())
    }
}

impl Drop for Proxy<'_> {
    /// The socket of a stopped daemon stays, so that lookups fail and do not go to outside servers.
    fn drop(&mut self) {
        if Catalog::of(self.fed).is_empty() {
            self.unlink();
        }
    }
}

/// Connects within this site if possible, which needs neither the hub nor a leader.
async fn dial(fed: &Federation, from: TaskId, call: &Call) -> io::Result<Stream> {
    let catalog = Catalog::of(fed);
    if call.site.as_ref().is_none_or(|site| site.as_str() == catalog.site) {
        let here = backends::connect(fed, Some(from), call).await;
        if here.is_ok() || call.site.is_some() {
            return here;
        }
    }
    outbound::connect(fed, from, call).await
}

/// Logs at most one failure a second, since containers can cause any number of them.
fn warn(fed: &Federation, name: &str, error: &io::Error) {
    let mut last = lock(&fed.memory().exports.warned);
    if last.is_none_or(|it| it.elapsed() >= PAUSE) {
        *last = Some(Instant::now());
        tracing::warn!(name, %error, "a container cannot reach an exported service");
    }
}
