//! The TCP port for kubectl. It is closed until an administrator opens it, and then stays open across restarts.
//!
//! Its clients have the rights of the daemon's user, so only that user and root get the key.

mod keys;
mod port;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, pending};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::json;
use swarm_node::api::Native;
use swarm_node::api::backend::Facts;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::sleep;

use self::keys::Keys;
use crate::call::Call;
use crate::node::Node;
use crate::reply::{self, Reply};

pub use keys::Access;

/// The path on the socket at which POST opens the port, with the parameter `listen`, and DELETE closes it.
pub const DOOR_PATH: &str = "/swarm/port";
/// The file with the keys in the data directory.
const FILE: &str = "kubectl.json";
const USUAL: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 6443);
/// Pause before a port that was in use at the start is tried again.
const RETRY: Duration = Duration::from_secs(5);

/// What an administrator wants.
#[derive(Debug, Clone, Copy)]
enum Wish {
    /// Without an address, the port stays where it is.
    Open(Option<SocketAddr>),
    Close,
}

type Order = (Wish, oneshot::Sender<Result<Option<Access>, String>>);

/// The handle of the port.
#[derive(Debug, Default)]
pub(crate) struct Door(watch::Sender<Option<mpsc::Sender<Order>>>);

/// The port while the node runs.
struct Keeper {
    path: PathBuf,
    facts: Facts,
    native: Native,
    turn: Arc<Semaphore>,
    keys: Option<Keys>,
    /// `None` while the port is closed.
    serving: Option<BoxFuture<'static, ()>>,
}

impl Door {
    /// Answers a request for [`DOOR_PATH`], with errors as in the native API.
    pub(crate) async fn answer(
        self: Arc<Self>,
        native: Native,
        request: Request<Incoming>,
    ) -> Reply {
        let refuse = |status, code: &str, message: &str| {
            reply::json(status, &json!({"Code": code, "Message": message}))
        };
        if !native.is_privileged() {
            return refuse(
                StatusCode::FORBIDDEN,
                "forbidden",
                "only root and the node's own user may manage the port for kubectl",
            );
        }
        let call = Call::read(Node(native), request).await;
        let wish = match call.as_ref().map(|it| (it.method.clone(), it.get("listen"))) {
            Ok((Method::DELETE, _)) => Wish::Close,
            Ok((Method::POST, listen))
                if listen.is_empty() || listen.parse::<SocketAddr>().is_ok() =>
            {
                Wish::Open(listen.parse().ok())
            }
            _ => {
                return refuse(
                    StatusCode::BAD_REQUEST,
                    "invalid",
                    "use POST with listen=IP:PORT, or DELETE",
                );
            }
        };
        let ((sender, result), orders) = (oneshot::channel(), self.0.borrow().clone());
        if let Some(orders) = orders {
            orders.send((wish, sender)).await.ok();
        } else {
            drop(sender);
        }
        match result.await {
            Ok(Ok(access)) => reply::ok(&json!(access)),
            Ok(Err(why)) => refuse(StatusCode::CONFLICT, "conflict", &why),
            Err(_ended) => refuse(
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                "the node starts or stops: try again",
            ),
        }
    }

    /// Keeps the port open if it should be, and carries out orders.
    pub(crate) async fn run(self: Arc<Self>, native: Native, facts: Facts, turn: Arc<Semaphore>) {
        let (sender, mut orders) = mpsc::channel::<Order>(1);
        self.0.send_replace(Some(sender));
        let path = facts.data_dir.join(FILE);
        let stored = blocking(path.clone(), |path| swarm_file::read(&path)).await.ok();
        let keys = stored.and_then(|it| serde_json::from_slice::<Keys>(&it).ok());
        let keys = keys.filter(|it| it.cluster == facts.cluster_id);
        let mut keeper = Keeper { path, facts, native, turn, keys, serving: None };
        loop {
            if keeper.keys.is_some()
                && keeper.serving.is_none()
                && let Err(error) = keeper.open(None).await
            {
                tracing::warn!(error, "the port for kubectl is not open yet");
            }
            let work = async {
                match (&mut keeper.serving, &keeper.keys) {
                    (Some(serving), _) => serving.await,
                    (None, Some(_)) => sleep(RETRY).await,
                    (None, None) => pending().await,
                }
            };
            let (wish, answer) = tokio::select! {
                () = work => continue,
                order = orders.recv() => match order { Some(order) => order, None => return },
            };
            let done = match wish {
                Wish::Open(listen) => keeper.open(listen).await.map(Some),
                Wish::Close => keeper.close().await.map(|()| None),
            };
            answer.send(done).ok();
        }
    }
}

impl Keeper {
    async fn open(&mut self, listen: Option<SocketAddr>) -> Result<Access, String> {
        let known = self.keys.as_ref().map(|it| it.access.listen);
        let listen = listen.or(known).unwrap_or(USUAL);
        if let Some(keys) =
            self.keys.as_ref().filter(|_| self.serving.is_some() && known == Some(listen))
        {
            return Ok(keys.access.clone());
        }
        // The new address may include the old one. If it cannot be used, the old one is opened again.
        self.serving = None;
        let failed = |error| {
            format!("cannot listen on {listen}: {error}: choose another address with --listen")
        };
        let listener = TcpListener::bind(listen).await.map_err(failed)?;
        let mut keys = match self.keys.clone() {
            Some(keys) => keys,
            None => Keys::new(self.facts.cluster_id, listen).map_err(|error| error.to_string())?,
        };
        keys.access.listen = listener.local_addr().map_err(failed)?;
        let tls = keys.acceptor().map_err(|error| error.to_string())?;
        if known != Some(keys.access.listen) {
            let text = serde_json::to_vec_pretty(&keys).map_err(|error| error.to_string())?;
            blocking(self.path.clone(), move |path| swarm_file::write(&path, &text)).await?;
        }
        tracing::info!(listen = %keys.access.listen, "the port for kubectl is open");
        self.serving =
            Some(port::serve(listener, tls, self.native.clone(), self.turn.clone()).boxed());
        Ok(self.keys.insert(keys).access.clone())
    }

    /// Also makes the keys void.
    async fn close(&mut self) -> Result<(), String> {
        (self.serving, self.keys) = (None, None);
        tracing::info!("the port for kubectl is closed");
        blocking(self.path.clone(), |path| swarm_file::remove(&path)).await
    }
}

async fn blocking<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(PathBuf) -> std::io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let name = path.display().to_string();
    let done =
        tokio::task::spawn_blocking(move || work(path)).await.unwrap_or_else(|it| Err(it.into()));
    done.map_err(|error| format!("{name}: {error}"))
}
