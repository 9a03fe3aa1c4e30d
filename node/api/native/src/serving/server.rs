//! Serves the node's APIs on Unix sockets: connections, limits, and the credentials of clients.
//!
//! Each connection has its own task. Requests to the native API go to `routes`. Each other API, such as Docker's,
//! has its own socket and a `Translator`, which translates its requests into native ones.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::response::IntoResponse as _;
use futures::FutureExt as _;
use futures::future::join_all;
use http::Request;
use hyper::body::Incoming;
use swarm_gate::api_socket::BindError;
use swarm_gate::audit::AuditLog;
use swarm_gate::autolock::hub::AskHub;
use swarm_gate::backend::Backend;
use swarm_gate::frontend::{Frontend, Locked, Serving};
use swarm_gate::{Gate, api_socket as socket};
use swarm_net::task::TaskGroup;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

use super::audit::{Origin, Recording};
use super::connection::{self, ACCEPT_PAUSE};
use super::dialect::{Dialect, split_site};
use super::shutdown::Shutdown;
use crate::daemon::Daemon;
use crate::port::browser::Page;
use crate::port::{Served, dashboard, kubeconfig, managers};
use crate::translator::{Native, Translator};
use crate::types::{DASHBOARD_PATH, KUBECONFIG_PATH, SITES_SOCKET};

/// Maximum number of connections; further clients wait in the listen backlog.
const CONNECTIONS_MAX: u32 = 1024;

/// The API's server: bound, but not serving yet.
#[derive(Debug)]
pub struct Server {
    /// The socket of the native API, followed by the sockets of the other APIs.
    sockets: Vec<Socket>,
    /// The other APIs, also those without a socket.
    translators: Vec<Arc<dyn Translator>>,
    page: Page,
    closing: Shutdown,
}

/// A bound socket.
#[derive(Debug)]
struct Socket {
    listener: UnixListener,
    path: PathBuf,
    /// The API on this socket; `None` for the native one.
    translator: Option<Arc<dyn Translator>>,
}

impl Server {
    /// Listens on the socket file at `path` (mode 0660). Blocks briefly; needs a tokio runtime.
    ///
    /// # Errors
    /// When another daemon listens on `path`, a file that is not a socket exists at `path`, or a system call
    /// fails.
    pub fn bind(path: &Path) -> Result<Self, BindError> {
        let native =
            Socket { listener: socket::bind(path)?, path: path.to_owned(), translator: None };
        Ok(Self {
            sockets: vec![native],
            translators: Vec::new(),
            page: |_, _| None,
            closing: Shutdown::default(),
        })
    }

    /// Also serves another API, on a socket in the same directory. If that socket cannot be created, the failure
    /// is logged. The API's admission and controllers work without it, and so do the ports.
    pub fn offer(&mut self, translator: Arc<dyn Translator>) {
        self.translators.push(translator.clone());
        let native = self.sockets.first().map(|socket| &socket.path);
        let path = native.map(|path| path.with_file_name(translator.socket_name()));
        let Some(path) = path else { return };
        match socket::bind(&path) {
            Ok(listener) => {
                self.sockets.push(Socket { listener, path, translator: Some(translator) });
            }
            Err(error) => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "cannot serve an additional API"
                );
            }
        }
    }

    /// The paths of the server's sockets.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.sockets.iter().map(|socket| socket.path.clone()).collect()
    }

    /// A handle for closing this server while it runs.
    pub fn closing(&self) -> Shutdown {
        self.closing.clone()
    }

    /// Serves until the server is closed or `tasks` is shut down. Then the socket files are removed and streams
    /// end. If a pending request cannot be completed in time, its client is told to retry.
    pub async fn run(self, node: Arc<dyn Backend>, tasks: TaskGroup) {
        let Self { sockets, translators, page, closing } = self;
        let mut native = Daemon::new(node, &closing, tasks.clone());
        let is_witness = native.gate().is_witness();
        for translator in &translators {
            translator.start(&native);
            native.attach(&**translator);
        }
        let facts = native.backend().facts();
        let samples = native.api().disk_writes.clone().run(native.backend().clone());
        tasks.spawn("disk writes", tasks.token().run_until_cancelled_owned(samples).map(drop));
        let (audit, writer) = AuditLog::new(facts.data_dir, facts.hostname, tasks.token());
        tasks.spawn("audit log", writer);
        let translators = translators.into();
        let state = Default::default();
        let served = Served { native, translators, audit, page, closing: closing.clone(), state };
        let (kubeconfig, own_port) = kubeconfig::Handle::new(served.clone());
        if !is_witness {
            start_loops(&served, own_port.boxed(), &sockets[0].path, &tasks);
        }
        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX as usize));
        let take = |socket: &Socket, stream: UnixStream, slot| match stream.peer_cred() {
            Ok(peer) => {
                let native = served.native.for_caller(Gate::local(peer.uid()));
                let translator = socket.translator.clone();
                tasks.spawn(
                    "api connection",
                    serve(stream, native, translator, served.clone(), kubeconfig.clone(), slot),
                );
            }
            Err(error) => tracing::warn!(%error, "cannot identify an API client"),
        };
        let accept = async |socket: &Socket| {
            while let Ok(slot) = slots.clone().acquire_owned().await {
                match socket.listener.accept().await {
                    Ok((stream, _unnamed)) => take(socket, stream, slot),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept an API connection");
                        sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        };
        let group = tasks.token();
        tokio::select! {
            () = closing.begun().cancelled() => {}
            () = group.cancelled() => closing.begun().cancel(),
            _ended = join_all(sockets.iter().map(accept)) => {}
        }
        // The files are removed first, so that no new client waits in the queue of a closed server.
        sockets.iter().for_each(remove_file);
        for socket in &sockets {
            while let Ok(slot) = slots.clone().try_acquire_owned()
                && let Some(Ok((stream, _unnamed))) = socket.listener.accept().now_or_never()
            {
                take(socket, stream, slot);
            }
        }
        drop(sockets);
        let _all = slots.acquire_many(CONNECTIONS_MAX).await;
        closing.finish();
    }
}

/// Starts the ports and the background work of the APIs. `socket` is the path of the native API's socket.
fn start_loops(
    served: &Served,
    own_port: futures::future::BoxFuture<'static, ()>,
    socket: &Path,
    tasks: &TaskGroup,
) {
    let migration = crate::cluster::migration::run(served.native.api().clone());
    tasks.spawn("migration", tasks.token().run_until_cancelled_owned(migration).map(drop));
    let of_tasks = crate::port::tasks::run(served.clone()).boxed();
    for port in [own_port, of_tasks, managers::run(served.clone()).boxed()] {
        served.native.spawn(
            "api port",
            served.closing.begun().clone().run_until_cancelled_owned(port).map(drop),
        );
    }
    crate::federation::start::start(served);
    served.native.spawn("dashboard port", dashboard::reopen(served.clone()));
    crate::sites::serving::start(served, socket.with_file_name(SITES_SOCKET));
}

fn remove_file(socket: &Socket) {
    if let Err(error) = std::fs::remove_file(&socket.path) {
        tracing::debug!(%error, "cannot remove the file of an API socket");
    }
}

/// Serves one connection. `slot` counts towards [`CONNECTIONS_MAX`].
async fn serve(
    stream: UnixStream,
    native: Native,
    translator: Option<Arc<dyn Translator>>,
    served: Served,
    kubeconfig: kubeconfig::Handle,
    slot: OwnedSemaphorePermit,
) {
    let (native, served, kubeconfig, translator) =
        (&native, &served, &kubeconfig, translator.as_deref());
    let is_kubernetes = translator.is_some_and(|it| it.dialect() == Dialect::Kubernetes);
    let answer = |request: Request<Incoming>| {
        let recording = Recording::new(&served.audit, native, Origin::Socket, &request);
        recording.of(if is_kubernetes && request.uri().path() == KUBECONFIG_PATH {
            let answer =
                kubeconfig.answer(native.caller(), request.method().clone(), request.uri().clone());
            answer.map(|it| it.into_response()).boxed()
        } else if translator.is_none() && request.uri().path() == DASHBOARD_PATH {
            let answer =
                dashboard::answer(served, native, request.method().clone(), request.uri().clone());
            answer.map(|it| it.into_response()).boxed()
        } else if split_site(request.uri().path()).is_some() {
            crate::sites::proxy::answer(served, native, request).boxed()
        } else {
            native.answer(translator, served.with_state(request)).boxed()
        })
    };
    connection::serve(stream, &served.closing, answer).await;
    drop(slot);
}

/// The native API, the APIs that are translated into it, and the dashboard's files.
#[derive(Debug)]
pub struct Apis(pub Vec<Arc<dyn Translator>>, pub Page);

impl Frontend for Apis {
    fn hub(&self) -> AskHub {
        swarm_federation::link::unlocking::ask
    }

    fn serve_locked(
        &self,
        path: &Path,
        lock: &Arc<dyn Locked>,
        tasks: &TaskGroup,
    ) -> Result<Serving, BindError> {
        super::locked::serve(path, &self.0, lock, tasks)
    }

    fn catalog(&self) -> swarm_model::catalog::Catalog {
        swarm_kube::catalog
    }

    fn traffic(&self) -> swarm_model::traffic::Reader {
        swarm_kube::traffic::meaning
    }

    fn serve(
        &self,
        path: &Path,
        node: Arc<dyn Backend>,
        tasks: &TaskGroup,
    ) -> Result<Serving, BindError> {
        let mut server = Server { page: self.1, ..Server::bind(path)? };
        if !swarm_gate::Issuer::new(node.clone()).gate().is_witness() {
            self.0.iter().for_each(|translator| server.offer(Arc::clone(translator)));
        }
        let (paths, closing) = (server.paths(), server.closing());
        tasks.spawn("api", server.run(node, tasks.clone()));
        Ok(Serving { paths, close: async move { closing.close().await }.boxed() })
    }
}
