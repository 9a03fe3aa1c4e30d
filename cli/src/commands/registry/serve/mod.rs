//! `swarm registry serve`: a registry for the images of a node. It only translates registry requests into requests
//! to the node's API.

mod reply;
mod request;
mod routes;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use swarm_images::Digest;
use swarm_native::types::ImageEntry;
use tokio::net::{TcpListener, TcpStream};

use self::routes::Registry;
use crate::client::Client;
use crate::commands::exit_signals::ExitSignals;
use crate::commands::text_file;
use crate::exit::Failure;
use crate::output::{line, note};

/// Maximum number of connections. Further connections wait to be accepted.
const CONNECTIONS_MAX: usize = 128;
/// Time limit for reading the headers of a request. The same limit closes idle connections.
const HEAD_PATIENCE: Duration = Duration::from_secs(20);
/// Pause after a failed `accept`, which usually means that no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Minimum length of a password. A long password is needed because login attempts are not rate-limited.
const PASSWORD_LEAST: usize = 16;

/// Serve the images of this node as a registry, until Ctrl-C
///
/// `docker push` and other clients store images on this node, and `docker pull` reads them. An image that was
/// pushed to a manager can run on all nodes, with or without the address of this registry in its name.
///
/// Clients log in with any user name and the password. A client with the password can replace any tagged image.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm registry serve --password-file registry.password\n  \
    docker login -u me --password-stdin 127.0.0.1:5000 <registry.password\n  \
    docker push 127.0.0.1:5000/app:1")]
pub(crate) struct Serve {
    /// Address and port. Other machines reach a loopback address through `ssh -L`
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:5000")]
    listen: SocketAddr,
    /// File whose first line is the password, of at least 16 characters; - is stdin [default: a random password,
    /// which is shown]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Allow an address other than loopback. The password and the images are sent unencrypted
    #[arg(long)]
    insecure: bool,
    /// Refuse pushes
    #[arg(long)]
    read_only: bool,
}

impl Serve {
    /// Serves until a signal arrives.
    ///
    /// # Errors
    /// When the address or the password is unsafe, the port is in use, or the node does not answer.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let listen = self.listen;
        if !listen.ip().is_loopback() && !self.insecure {
            return Err(Failure::usage(format!(
                "the registry has no TLS, so its password could be intercepted at {listen}: use \
                 a loopback address with `ssh -L` or a proxy with TLS, or add --insecure"
            )));
        }
        let password = match &self.password_file {
            Some(file) => text_file::read(file)?.lines().next().unwrap_or_default().to_owned(),
            None => format!("{:032x}", rand::random::<u128>()),
        };
        if password.len() < PASSWORD_LEAST {
            return Err(Failure::usage(format!(
                "the password needs at least {PASSWORD_LEAST} characters"
            )));
        }
        client.get::<Vec<ImageEntry>>("/v1/images", &[]).await?;
        let unbound = |error| Failure::failed(format!("cannot listen on {listen}: {error}"));
        let (listener, mut quit) =
            (TcpListener::bind(listen).await.map_err(unbound)?, ExitSignals::new()?);
        if self.password_file.is_none() {
            note(&format!("the password is {password}"));
        }
        line(&format!("listening on {}", listener.local_addr()?))?;
        let registry = Registry {
            client,
            password: Digest::of(password.as_bytes()),
            is_read_only: self.read_only,
        };
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                _signal = quit.asked() => return Ok(()),
                Some(()) = connections.next() => {}
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((stream, _peer)) => connections.push(serve(&registry, stream)),
                    Err(_busy) => tokio::time::sleep(ACCEPT_PAUSE).await,
                },
            }
        }
    }
}

async fn serve(registry: &Registry<'_>, stream: TcpStream) {
    let answer = service_fn(|request| async {
        Ok::<_, Infallible>(Box::pin(registry.answer(request)).await)
    });
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEAD_PATIENCE);
    if let Err(error) = Box::pin(server.serve_connection(TokioIo::new(stream), answer)).await {
        tracing::debug!(%error, "a connection to the registry ended");
    }
}
