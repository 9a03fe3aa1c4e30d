//! `swarm dashboard`: prints a link to the dashboard of a node, or of a context through a tunnel.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_manifest::duration;
use swarm_model::node::Role;
use swarm_native::browser;
use swarm_native::types::{DASHBOARD_PATH, DashboardLink, Info, PortInfo};
use swarm_net::port::{self, Connector};
use swarm_net::task::TaskGroup;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::exit_signals::ExitSignals;
use crate::args::Global;
use crate::client::{Client, Remote};
use crate::exit::Failure;
use crate::output;

const CONNECTIONS_MAX: usize = 256;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Time limit for a browser's first request, and for connecting to the manager.
const PATIENCE: Duration = Duration::from_secs(15);
const HEAD_MAX: u64 = 64 << 10;

/// Print a link to the dashboard
///
/// The link works once, within ten minutes, and gives the browser your rights. It needs no quorum. The dashboard
/// of a worker can only read.
///
/// On a node, the command opens a port on 127.0.0.1, which stays open until --off. Other machines reach it through
/// `ssh -L`. With a context, the command opens a port on this machine until Ctrl-C, which also signs out.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm dashboard\n  \
    swarm dashboard --tls --ttl 1h\n  \
    swarm dashboard --off")]
pub(crate) struct Dashboard {
    /// Port on 127.0.0.1; 0 is any [default: the current one, or 7377; 7378 on workers; any with a context]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Link to the manager's API port instead; the browser has to trust its CA
    #[arg(long, conflicts_with = "port")]
    tls: bool,
    /// How long the browser stays signed in, at most 30d [default: 12h]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ttl: Option<Duration>,
    /// Close this node's port, and end all its links and sessions
    #[arg(long, conflicts_with_all = ["port", "tls", "ttl"])]
    off: bool,
}

impl Dashboard {
    /// Prints the link, or closes the port.
    ///
    /// # Errors
    /// When the node refuses, or the port cannot be opened.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        if self.off {
            global.require_local()?;
            return client.remove::<Value>(DASHBOARD_PATH, &[]).await.map(drop).map_err(explain);
        }
        if let Some(remote) = client.destination().remote() {
            let code = code(&client, self.ttl).await?;
            // Only the manager that has answered knows the code.
            let manager = remote.settings().preferred.unwrap_or_default();
            if self.tls {
                return output::line(&format!("https://{manager}/#code={code}"));
            }
            let mut signals = ExitSignals::new()
                .map_err(|error| Failure::failed(format!("cannot watch signals: {error}")))?;
            let mut tunnel = Box::pin(tunnel(remote, &manager, self.port, &code));
            tokio::select! {
                failed = &mut tunnel => return failed,
                _number = signals.asked() => {}
            }
            // The session ends before the port is free, since the page would send its token to the next listener.
            let digest = swarm_gate::digest(code.as_bytes());
            return client
                .remove::<Value>("/v1/dashboard/links", &[("digest", &digest)])
                .await
                .map(drop);
        }
        let info: Info = client.get("/v1/info", &[]).await?;
        match (self.tls, info.role) {
            (true, Role::Worker | Role::Witness) => {
                Err(Failure::failed("a worker has no API port: use a manager, or leave out --tls"))
            }
            (true, Role::Manager) => {
                client.get::<PortInfo>("/v1/port", &[]).await?;
                let code = code(&client, self.ttl).await?;
                output::line(&format!("https://{}/#code={code}", info.node_addr))
            }
            (false, role) => {
                let link = on_node(&client, self.port, self.ttl).await?;
                output::line(&link)?;
                let port = link.split([':', '/']).nth(4).unwrap_or_default();
                output::note(&format!(
                    "The link works once. From another machine, first run: ssh -L {port}:127.0.0.1:{port} {}",
                    info.hostname
                ));
                if role != Role::Manager {
                    output::note("This node is a worker, so its dashboard can only read.");
                }
                Ok(())
            }
        }
    }
}

/// Opens the port of the client's node, and returns a link.
pub(super) async fn on_node(
    client: &Client,
    port: Option<u16>,
    ttl: Option<Duration>,
) -> Result<String, Failure> {
    let port = port.map(|it| it.to_string());
    let query = Vec::from_iter(port.as_deref().map(|it| ("port", it)));
    let address: String =
        client.post(DASHBOARD_PATH, &query, &Value::Null).await.map_err(explain)?;
    let code = code(client, ttl).await?;
    Ok(format!("http://{address}/#code={code}"))
}

async fn code(client: &Client, ttl: Option<Duration>) -> Result<String, Failure> {
    let ttl = ttl.map(|it| it.as_millis().to_string()).unwrap_or_default();
    let link = client.post("/v1/dashboard/links", &[("ttl-ms", &ttl)], &Value::Null).await;
    link.map(|it: DashboardLink| it.code).map_err(explain)
}

fn explain(failure: Failure) -> Failure {
    match failure.message.contains("see /v1/openapi.json") {
        true => Failure::failed("the node runs a version without a dashboard: upgrade it"),
        false => failure,
    }
}

/// Carries a local port to `manager`, so that the browser need not know the cluster's CA. The tunnel presents no
/// credential: other users of this machine gain nothing from it.
async fn tunnel(
    remote: &Remote,
    manager: &str,
    port: Option<u16>,
    code: &str,
) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::failed(error.to_string());
    let tls = Connector::new(&remote.settings().port.certificate, None)
        .map_err(|it| Failure::failed(it.to_string()))?;
    let (listener, way) =
        (browser::listen(port, 0).await.map_err(failed)?, Arc::new((tls, manager.to_owned())));
    output::line(&format!("http://{}/#code={code}", listener.local_addr().map_err(failed)?))?;
    output::note(&format!("The link works once. This command forwards to {manager} until Ctrl-C."));
    let (tasks, slots) = (TaskGroup::new(), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    loop {
        let (slot, way) = (slots.clone().acquire_owned().await, way.clone());
        let Ok((client, _peer)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        tasks.spawn("connection", async move {
            // The page reports a lost connection.
            Box::pin(carry(client, &way.0, &way.1)).await.ok();
            drop(slot);
        });
    }
}

async fn carry(client: TcpStream, tls: &Connector, manager: &str) -> io::Result<()> {
    port::tune(&client);
    let (mut client, mut head) = (BufReader::new(client).take(HEAD_MAX), Vec::new());
    let connect = async {
        while client.read_until(b'\n', &mut head).await? > 2 {}
        // A browser uses a connection for only one host. The manager checks the origin.
        let lower = head.to_ascii_lowercase();
        let host = lower.split(|it| *it == b'\n').find_map(|it| it.strip_prefix(b"host:"));
        if !host.is_some_and(|it| browser::is_loopback(it.trim_ascii())) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let stream = TcpStream::connect(manager).await?;
        port::tune(&stream);
        tls.connect(Box::new(stream)).await
    };
    let mut manager = timeout(PATIENCE, connect).await??;
    manager.write_all(&head).await?;
    manager.flush().await?;
    tokio::io::copy_bidirectional(&mut client.into_inner(), &mut manager).await.map(drop)
}
