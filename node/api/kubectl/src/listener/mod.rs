//! The TCP listener for kubectl. The port is closed until an administrator opens it, and then stays open across
//! restarts.
//!
//! Clients of the port have the rights of the daemon's user, so only that user and root can get the client key.

mod gate;
mod keys;
mod server;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, pending};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::json;
use swarm_native::Native;
use swarm_node::backend::Facts;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::sleep;

use self::keys::Keys;
use crate::call::Call;
use crate::node::Node;
use crate::reply::{self, Reply};

pub use keys::Access;

/// The route on the Unix socket that manages the port. POST opens the port at the address in the query parameter
/// `listen`, and DELETE closes the port.
pub const PORT_PATH: &str = "/swarm/port";
/// The file with the keys in the data directory.
const FILE: &str = "kubectl.json";
const DEFAULT_ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 6443);
/// Delay before binding again if the address is in use.
const RETRY: Duration = Duration::from_secs(5);

/// A request of the administrator.
#[derive(Debug, Clone, Copy)]
enum Command {
    /// Opens the port. Without an address, the listener keeps its current address, or uses the default.
    Open(Option<SocketAddr>),
    Close,
}

type Message = (Command, oneshot::Sender<Result<Option<Access>, String>>);

/// Sends commands to the listener.
#[derive(Debug, Default)]
pub(crate) struct ListenerHandle(watch::Sender<Option<mpsc::Sender<Message>>>);

/// Owns the TCP socket and the keys while the node runs.
struct Listener {
    path: PathBuf,
    facts: Facts,
    native: Native,
    write_lock: Arc<Semaphore>,
    keys: Option<Keys>,
    /// `None` while the port is closed.
    serving: Option<BoxFuture<'static, ()>>,
}

impl ListenerHandle {
    /// Answers a request for [`PORT_PATH`]. Errors have the format of the native API.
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
        let call = Call::read(Node::new(native), request).await;
        let command = match call.as_ref().map(|it| (it.method.clone(), it.get("listen"))) {
            Ok((Method::DELETE, _)) => Command::Close,
            Ok((Method::POST, listen))
                if listen.is_empty() || listen.parse::<SocketAddr>().is_ok() =>
            {
                Command::Open(listen.parse().ok())
            }
            _ => {
                return refuse(
                    StatusCode::BAD_REQUEST,
                    "invalid",
                    "use POST with listen=IP:PORT, or DELETE",
                );
            }
        };
        let ((sender, result), messages) = (oneshot::channel(), self.0.borrow().clone());
        if let Some(messages) = messages {
            messages.send((command, sender)).await.ok();
        } else {
            drop(sender);
        }
        match result.await {
            Ok(Ok(access)) => reply::ok(&json!(access)),
            Ok(Err(why)) => refuse(StatusCode::CONFLICT, "conflict", &why),
            Err(_ended) => refuse(
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                "the node is starting or stopping: try again",
            ),
        }
    }

    /// Opens the port if keys are stored, and executes commands.
    pub(crate) async fn run(
        self: Arc<Self>,
        native: Native,
        facts: Facts,
        write_lock: Arc<Semaphore>,
    ) {
        let (sender, mut messages) = mpsc::channel::<Message>(1);
        self.0.send_replace(Some(sender));
        let path = facts.data_dir.join(FILE);
        let stored = blocking(path.clone(), |path| swarm_file::read(&path)).await.ok();
        let keys = stored.and_then(|it| serde_json::from_slice::<Keys>(&it).ok());
        let keys = keys.filter(|it| it.cluster == facts.cluster_id);
        let mut listener = Listener { path, facts, native, write_lock, keys, serving: None };
        loop {
            if listener.keys.is_some()
                && listener.serving.is_none()
                && let Err(error) = listener.open(None).await
            {
                tracing::warn!(error, "the port for kubectl is not open yet");
            }
            let work = async {
                match (&mut listener.serving, &listener.keys) {
                    (Some(serving), _) => serving.await,
                    (None, Some(_)) => sleep(RETRY).await,
                    (None, None) => pending().await,
                }
            };
            let (command, answer) = tokio::select! {
                () = work => continue,
                message = messages.recv() => match message { Some(message) => message, None => return },
            };
            let done = match command {
                Command::Open(listen) => listener.open(listen).await.map(Some),
                Command::Close => listener.close().await.map(|()| None),
            };
            answer.send(done).ok();
        }
    }
}

impl Listener {
    async fn open(&mut self, listen: Option<SocketAddr>) -> Result<Access, String> {
        let known = self.keys.as_ref().map(|it| it.access.listen);
        let listen = listen.or(known).unwrap_or(DEFAULT_ADDRESS);
        if let Some(keys) =
            self.keys.as_ref().filter(|_| self.serving.is_some() && known == Some(listen))
        {
            return Ok(keys.access.clone());
        }
        // The new address may overlap the old address, so close the old socket first. If binding fails, `run`
        // reopens the old address.
        self.serving = None;
        let failed = |error| {
            format!("cannot listen on {listen}: {error}: choose another address with --listen")
        };
        let socket = TcpListener::bind(listen).await.map_err(failed)?;
        let mut keys = match self.keys.clone() {
            Some(keys) => keys,
            None => Keys::new(self.facts.cluster_id, listen).map_err(|error| error.to_string())?,
        };
        keys.access.listen = socket.local_addr().map_err(failed)?;
        let gate = keys.gate().map_err(|error| error.to_string())?;
        if known != Some(keys.access.listen) {
            let text = serde_json::to_vec_pretty(&keys).map_err(|error| error.to_string())?;
            blocking(self.path.clone(), move |path| swarm_file::write(&path, &text)).await?;
        }
        tracing::info!(listen = %keys.access.listen, "the port for kubectl is open");
        self.serving =
            Some(server::serve(socket, gate, self.native.clone(), self.write_lock.clone()).boxed());
        Ok(self.keys.insert(keys).access.clone())
    }

    /// Closes the port and deletes the keys.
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
