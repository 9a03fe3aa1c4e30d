//! The owner's side of the mirror process. Each call blocks.

use std::io::ErrorKind::{ConnectionRefused, NotFound};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::requests::{self, Action, Placement, Request, Response};
use crate::error::Error;
use crate::volume::{PRIMARY_WITHIN, Status};

/// The time for a request that may wait for the disk and for a slow secondary.
const PATIENCE: Duration = Duration::from_secs(120);
/// An audit reads the whole volume, with pauses.
const AUDIT_PATIENCE: Duration = Duration::from_hours(48);

/// Reaches one volume of a mirror process. All calls fail if the process does not answer, or refuses.
#[derive(Debug, Clone)]
pub struct Client {
    socket: PathBuf,
    volume: String,
}

impl Client {
    /// `volume` has to be the same on all nodes.
    pub fn new(socket: &Path, volume: &str) -> Self {
        Self { socket: socket.to_owned(), volume: volume.to_owned() }
    }

    /// Opens the copy unless it is open, and passes it the record.
    ///
    /// # Errors
    /// When its files are missing, damaged, or those of another copy.
    pub fn update(&self, placement: Placement) -> Result<Status, Error> {
        self.status(Action::Update(placement), PATIENCE)
    }

    /// The status, once it differs from `known`, or after `patience`. It does not wait for the disk.
    ///
    /// # Errors
    /// When the copy is not open.
    pub fn watch(&self, known: Option<&Status>, patience: Duration) -> Result<Status, Error> {
        let patience_ms = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
        let known = known.cloned().map(Box::new);
        self.status(Action::Watch { known, patience_ms }, patience.saturating_add(PATIENCE))
    }

    /// Makes room for `size` bytes. The owner proposes a growth only after all required copies have done so.
    ///
    /// # Errors
    /// When the disk is too small. The copy goes on.
    pub fn reserve(&self, size: u64) -> Result<(), Error> {
        self.call(Action::Reserve(size), PATIENCE).map(drop)
    }

    /// Serves the volume at the file `at`, for [`mount`](crate::device::mount). A former device ends.
    ///
    /// # Errors
    /// When the copy has no lease.
    pub fn serve(&self, at: &Path) -> Result<(), Error> {
        self.call(Action::Serve(at.to_owned()), PATIENCE).map(drop)
    }

    /// Fails all requests of the device, like a pulled disk. Programs that wait for a flush can then end.
    ///
    /// # Errors
    /// When the copy is not open.
    pub fn end_device(&self) -> Result<(), Error> {
        self.call(Action::EndDevice, PATIENCE).map(drop)
    }

    /// Compares the current copies with this primary. A secondary sets each differing block aside, and
    /// gets the primary's.
    ///
    /// # Errors
    /// When this copy does not serve the volume until the end, or no secondary stays current.
    pub fn audit(&self) -> Result<(), Error> {
        self.call(Action::Audit, AUDIT_PATIENCE).map(drop)
    }

    /// Closes the copy, if it is open. A failed copy gets another chance with the next update.
    ///
    /// # Errors
    /// When the process does not answer.
    pub fn close(&self) -> Result<(), Error> {
        self.call(Action::Close, PATIENCE).map(drop)
    }

    /// Tells the process, if it runs, that its machine shuts down and its daemon has stopped.
    pub fn begin_shutdown(&self) {
        let _has_no_answer = self.call(Action::BeginShutdown, PATIENCE);
    }

    /// Ends the process once its volumes are unmounted, also those of other nodes that shut down.
    pub fn finish_shutdown(&self) {
        let _has_no_answer = self.call(Action::FinishShutdown, PRIMARY_WITHIN + PATIENCE);
        self.end_process(true);
    }

    /// Ends the process if it has no open copy, or if that `is_forced`.
    pub fn end_process(&self, is_forced: bool) {
        let _has_no_answer = self.call(Action::Exit { is_forced }, PATIENCE);
    }

    /// Whether the process accepts connections.
    ///
    /// # Errors
    /// When that is unknown.
    pub fn is_running(&self) -> Result<bool, Error> {
        match UnixStream::connect(&self.socket) {
            Ok(_socket) => Ok(true),
            Err(error) if matches!(error.kind(), NotFound | ConnectionRefused) => Ok(false),
            Err(error) => Err(Error::io("reach the mirror process at", &self.socket)(error)),
        }
    }

    fn status(&self, action: Action, patience: Duration) -> Result<Status, Error> {
        self.call(action, patience)?.ok_or_else(|| Error::Refused("the copy is closed".into()))
    }

    fn call(&self, action: Action, patience: Duration) -> Result<Option<Status>, Error> {
        let exchange = || {
            let socket = UnixStream::connect(&self.socket)?;
            socket.set_write_timeout(Some(PATIENCE))?;
            socket.set_read_timeout(Some(patience))?;
            requests::send(&socket, &Request { volume: self.volume.clone(), action })?;
            requests::receive::<Response>(&socket)
        };
        exchange()
            .map_err(Error::io("ask the mirror process at", &self.socket))?
            .map_err(Error::Refused)
    }
}
