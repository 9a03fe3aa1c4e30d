//! Clients that write numbered rows through nginx, and remember which rows were acknowledged.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use crate::traffic::Namespace;

/// The port at which each machine publishes nginx.
pub(super) const PORT: u16 = 8080;

/// A client on one machine, which uses that machine's nginx. All clones share their rows.
#[derive(Debug, Clone)]
pub(super) struct Till {
    machine: Namespace,
    to: SocketAddr,
    /// Time limit of a request.
    patience: Duration,
    rows: Arc<Rows>,
}

/// The rows of all clients.
#[derive(Debug, Default)]
pub(super) struct Rows {
    next: AtomicU64,
    acknowledged: Mutex<BTreeSet<u64>>,
}

impl Rows {
    pub(super) fn acknowledged(&self) -> BTreeSet<u64> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Till {
    pub(super) fn new(
        machine: Namespace,
        at: Ipv4Addr,
        patience: Duration,
        rows: Arc<Rows>,
    ) -> Self {
        Self { machine, to: (at, PORT).into(), patience, rows }
    }

    /// Sends a query to the application. Returns its output if the application has acknowledged the query.
    pub(super) fn ask(&self, query: &str) -> Result<String> {
        let (to, patience) = (self.to, self.patience);
        let mut stream =
            self.machine.run(move || Ok(TcpStream::connect_timeout(&to, patience)?))?;
        stream.set_read_timeout(Some(patience))?;
        stream.write_all(format!("GET /cgi-bin/rows?{query} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        let body = answer.split_once("\r\n\r\n").and_then(|it| it.1.strip_suffix("acknowledged\n"));
        body.map(str::to_owned).with_context(|| answer.clone())
    }

    /// Writes the next row.
    pub(super) fn write(&self) -> Result<()> {
        let number = self.rows.next.fetch_add(1, Ordering::Relaxed);
        self.ask(&number.to_string())?;
        self.rows.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert(number);
        Ok(())
    }

    /// Starts a request every quarter of a second, until one has written its row. A request that arrives while
    /// no task runs waits for TCP's retransmission, although later ones would be served.
    pub(super) fn write_impatiently(&self) -> Result<()> {
        const REQUESTS: usize = 8;
        let (tell, written) = sync_channel(REQUESTS);
        for _ in 0..REQUESTS {
            let (till, tell) = (self.clone(), tell.clone());
            std::thread::spawn(move || till.write().is_ok_and(|()| tell.send(()).is_ok()));
            if written.recv_timeout(Duration::from_millis(250)).is_ok() {
                return Ok(());
            }
        }
        bail!("none of {REQUESTS} requests has written its row")
    }

    /// Keeps writing rows until the result is dropped.
    pub(super) fn keep_writing(&self, pause: Duration) -> SyncSender<()> {
        let ((alive, dropped), till) = (sync_channel(0), self.clone());
        std::thread::spawn(move || {
            while dropped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                // Writes fail during faults. Only acknowledged rows must survive.
                till.write().ok();
            }
        });
        alive
    }
}
