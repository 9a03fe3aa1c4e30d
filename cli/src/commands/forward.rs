//! `swarm forward`: forwards a local port to a task.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::Value;
use swarm_net::task::TaskGroup;
use swarm_runtime::chunk::{Chunk, DATA_MAX};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::client::{Client, Session, encode};
use crate::exit::{Exit, Failure};
use crate::output;

/// Maximum number of open connections. Further connections wait to be accepted.
const CONNECTIONS_MAX: usize = 256;
/// Pause after a failed `accept`, for example when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Forward a local port to the tasks of a service
///
/// Listens on 127.0.0.1:LOCAL until Ctrl-C. Each connection goes through the mesh to port REMOTE of a running
/// task; the connections to a service are spread over its tasks. REMOTE is the port that the program listens on.
/// The node needs no open port for this.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm forward web 8080:80\n  \
    swarm forward db.1 0:5432       # a free port, which is shown")]
pub(crate) struct Forward {
    /// Name or id of a service, or of a task (web.3)
    #[arg(value_name = "SERVICE|TASK")]
    reference: String,
    /// Local port (0: a free one) and port of the task
    #[arg(value_name = "LOCAL:REMOTE")]
    ports: Ports,
}

/// The local port and the port of the task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ports {
    local: u16,
    remote: u16,
}

impl FromStr for Ports {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (local, remote) = text.split_once(':').unwrap_or((text, text));
        let port = |text: &str| text.parse::<u16>().ok();
        match (port(local), port(remote)) {
            (Some(local), Some(remote)) if remote > 0 => Ok(Self { local, remote }),
            _ => Err(format!("\"{text}\" is not LOCAL:REMOTE, two ports like 8080:80")),
        }
    }
}

impl Forward {
    /// Forwards connections until the command is interrupted.
    ///
    /// # Errors
    /// When no service or task has this name, when none of its tasks runs, or when the local port is taken.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let path = Arc::new(self.find(client).await?);
        let at = SocketAddr::from((Ipv4Addr::LOCALHOST, self.ports.local));
        let listener = TcpListener::bind(at).await;
        let listener = listener.map_err(|error| {
            let exit = match error.kind() {
                std::io::ErrorKind::AddrInUse => Exit::Conflict,
                _ => Exit::Failed,
            };
            Failure::new(exit, format!("cannot listen on {at}: {error}"))
        })?;
        let at = listener.local_addr().unwrap_or(at);
        output::line(&format!("Forwarding {at} to {}:{}", self.reference, self.ports.remote))?;
        match accept(&listener, client, &path, self.ports.remote).await {}
    }

    /// The API path for forwarding to the service or task that the user named. Fails if the task is not running,
    /// or the service has no running task.
    async fn find(&self, client: &Client) -> Result<String, Failure> {
        let name = encode(&self.reference);
        let filters = serde_json::json!({ "service": [self.reference] }).to_string();
        let tasks = client.get::<Vec<Value>>("/v1/tasks", &[("filters", &filters)]).await;
        let failure = match tasks {
            Ok(tasks) if tasks.iter().any(|task| task["Status"]["State"] == "Running") => {
                return Ok(format!("/v1/services/{name}/forward"));
            }
            Ok(_) => {
                let hint = format!("`swarm service ps {}` says why", self.reference);
                let message = format!("service {} has no running task: {hint}", self.reference);
                return Err(Failure::new(Exit::Conflict, message));
            }
            Err(failure) if failure.is_not_found() => failure,
            Err(failure) => return Err(failure),
        };
        let task = client.get::<Value>(&format!("/v1/tasks/{name}"), &[]).await;
        // If there is neither a service nor a task with this name, report the missing service, which is the more
        // common case.
        let task = task.map_err(|other| if other.is_not_found() { failure } else { other })?;
        let state = task["Status"]["State"].as_str().unwrap_or_default();
        if !matches!(state, "Starting" | "Running") {
            let message = format!("task {} does not run: it is {state}", self.reference);
            return Err(Failure::new(Exit::Conflict, message));
        }
        Ok(format!("/v1/tasks/{name}/forward"))
    }
}

async fn accept(
    listener: &TcpListener,
    client: &Client,
    path: &Arc<String>,
    port: u16,
) -> Infallible {
    let (tasks, slots) = (TaskGroup::new(), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    loop {
        // The error is ignored, because the semaphore is never closed. Even if it were closed, the only effect
        // would be a connection beyond the limit.
        let slot = slots.clone().acquire_owned().await.ok();
        match listener.accept().await {
            Ok((connection, _peer)) => {
                let (client, path) = (client.clone(), path.clone());
                tasks.spawn("connection", async move {
                    if let Err(failure) = carry(connection, &client, &path, port).await {
                        output::warning(&failure.message);
                    }
                    drop(slot);
                });
            }
            Err(error) => {
                output::warning(&format!("a connection was not accepted: {error}"));
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Forwards one connection until both directions have ended.
async fn carry(
    mut connection: TcpStream,
    client: &Client,
    path: &str,
    port: u16,
) -> Result<(), Failure> {
    let port = port.to_string();
    let Session { mut reader, mut writer } =
        client.open_session(path, &[("port", &port)], &Value::Null).await?;
    let (mut reading, mut writing) = connection.split();
    let up = async {
        let mut part = vec![0; DATA_MAX];
        loop {
            let chunk = match reading.read(&mut part).await {
                Ok(0) => Chunk::InputEnd,
                Ok(count) => Chunk::Input(Bytes::copy_from_slice(&part[..count])),
                // The local program reset the connection, so the connection to the task is closed as well.
                Err(_reset) => return,
            };
            if writer.send(&chunk).await.is_err() || chunk == Chunk::InputEnd {
                // Never return from here. The other direction, `down`, decides when the connection has ended and
                // reports the result.
                std::future::pending::<()>().await;
            }
        }
    };
    let down = async {
        loop {
            match reader.next().await {
                Ok(Some(Chunk::Output(data))) => {
                    if writing.write_all(&data).await.is_err() {
                        return Ok(());
                    }
                }
                Ok(Some(Chunk::OutputEnd)) => drop(writing.shutdown().await),
                Ok(Some(Chunk::Ended(ended))) if ended.code == 0 => return Ok(()),
                Ok(Some(Chunk::Ended(ended))) => return Err(Failure::failed(ended.message)),
                Ok(Some(_)) => {}
                Ok(None) => return Err(Failure::failed("the connection to the node was lost")),
                Err(error) => return Err(Failure::failed(error.to_string())),
            }
        }
    };
    tokio::select! {
        () = up => Ok(()),
        ended = down => ended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_two_numbers_or_the_same_twice() {
        assert_eq!("8080:80".parse(), Ok(Ports { local: 8080, remote: 80 }));
        assert_eq!("0:80".parse(), Ok(Ports { local: 0, remote: 80 }));
        assert_eq!("80".parse(), Ok(Ports { local: 80, remote: 80 }));
        for text in ["", ":", "a:b", "80:0", "70000:1", "1:2:3"] {
            assert!(text.parse::<Ports>().is_err(), "{text}");
        }
    }
}
