//! Connects to the port of whichever manager answers, and keeps the context up to date.

use std::io::{self, ErrorKind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::{HeaderMap, HeaderValue, header};
use swarm_native::types::{PORT_HEADER, PortInfo};
use swarm_net::port::{self, Connector, Duplex};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::context::{Context, Settings};
use crate::exit::Failure;

/// How long a manager may take before the next one is tried as well (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);
/// Time limit for connecting, including the handshake.
const CONNECT: Duration = Duration::from_secs(8);

/// A cluster that is reached over TCP.
#[derive(Debug)]
pub(crate) struct Remote {
    pub(crate) context: Context,
    tls: Connector,
    settings: Mutex<Settings>,
}

impl Remote {
    pub(crate) fn new(context: Context, settings: Settings, tls: Connector) -> Self {
        Self { context, tls, settings: settings.into() }
    }

    /// Reads a stored context.
    pub(crate) fn open(context: Context) -> Result<Self, Failure> {
        let settings = context.settings()?;
        let tls = context.connector(&settings)?;
        Ok(Self::new(context, settings, tls))
    }

    fn lock(&self) -> MutexGuard<'_, Settings> {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn settings(&self) -> Settings {
        self.lock().clone()
    }

    fn change(&self, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.lock();
        let old = settings.clone();
        change(&mut settings);
        // Another command may have changed the context meanwhile. A context on a read-only disk still works.
        if *settings != old && self.context.settings().is_ok_and(|stored| stored == old) {
            self.context.save(&settings).ok();
        }
    }

    /// Prefers the next manager from now on. Returns whether there is one.
    pub(super) fn pass_over(&self) -> bool {
        let next = self.lock().candidates().into_iter().nth(1);
        next.map(|next| self.change(|it| it.preferred = Some(next))).is_some()
    }

    pub(super) async fn connect(&self) -> io::Result<Box<dyn Duplex>> {
        let mut waiting = self.lock().candidates().into_iter();
        let (mut attempts, mut failures) = (FuturesUnordered::new(), Vec::new());
        loop {
            attempts.extend(waiting.next().map(|address| self.attempt(address)));
            tokio::select! {
                ended = attempts.next() => match ended {
                    Some(Ok(stream)) => return Ok(stream),
                    Some(Err(why)) => failures.push(why),
                    None => break,
                },
                () = sleep(HEAD_START), if waiting.len() > 0 => {}
            }
        }
        Err(io::Error::new(ErrorKind::ConnectionRefused, failures.join("; ")))
    }

    async fn attempt(&self, address: String) -> Result<Box<dyn Duplex>, String> {
        let connect = async {
            let stream = TcpStream::connect(&address).await?;
            port::tune(&stream);
            self.tls.connect(Box::new(stream)).await
        };
        match timeout(CONNECT, Box::pin(connect)).await {
            Ok(Ok(stream)) => {
                self.change(|it| it.preferred = Some(address));
                Ok(stream)
            }
            Ok(Err(error)) if port::is_untrusted(&error) => Err(format!(
                "{address} has no certificate from the context's CA, so you may need a new code"
            )),
            Ok(Err(error)) => Err(format!("{address}: {error}")),
            Err(_elapsed) => Err(format!("{address} does not answer")),
        }
    }

    /// Adds the token to a request, and asks for the managers and the CA.
    pub(super) fn prepare(&self, headers: &mut HeaderMap) {
        let bearer = self
            .lock()
            .token
            .as_ref()
            .and_then(|it| HeaderValue::try_from(format!("Bearer {it}")).ok());
        headers.extend(bearer.map(|value| (header::AUTHORIZATION, value)));
        headers.insert(PORT_HEADER, HeaderValue::from_static("?"));
    }

    /// Stores the managers and the CA that a response names. The former CA is not trusted afterwards.
    pub(super) fn learn(&self, headers: &HeaderMap) {
        let port =
            headers.get(PORT_HEADER).map(|it| serde_json::from_slice::<PortInfo>(it.as_bytes()));
        let Some(Ok(port)) = port else { return };
        self.change(|it| {
            if port.number >= it.port.number && !port.managers.is_empty() {
                it.port = port;
            }
        });
    }
}
