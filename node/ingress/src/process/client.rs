//! The daemon's end of the control socket. All calls block, and fail if no proxy answers in time.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_model::id::NodeId;

use super::messages::{Request, Response, Status, receive, send};
use crate::report::{Counters, Entry};
use crate::table::Table;
use crate::url::Scheme;

/// Talks to the proxy at one socket.
#[derive(Debug, Clone)]
pub struct Client {
    dir: PathBuf,
    name: &'static str,
}

impl Client {
    /// For the proxy that accepts connections. Only root may be able to enter `dir`.
    pub fn current(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), name: "http-proxy" }
    }

    /// For the proxy that it has replaced, which may still have clients.
    pub fn former(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), name: "former-http-proxy" }
    }

    /// Makes the current proxy the former one, and ends the one before.
    pub fn retire(&self) -> io::Result<Self> {
        let former = Self::former(&self.dir);
        former.end().ok();
        fs::rename(self.dir.join(self.name), self.dir.join(former.name))?;
        Ok(former)
    }

    /// The control socket for a new proxy.
    pub fn bind(&self) -> io::Result<OwnedFd> {
        fs::remove_file(self.dir.join(self.name)).ok();
        self.at(UnixListener::bind).map(Into::into)
    }

    /// The path of the directory may be too long for the address of a socket.
    fn at<T>(&self, open: impl FnOnce(String) -> io::Result<T>) -> io::Result<T> {
        let dir = File::open(&self.dir)?;
        open(format!("/proc/self/fd/{}/{}", dir.as_raw_fd(), self.name))
    }

    fn ask(
        &self,
        request: &Request,
        socket: Option<BorrowedFd<'_>>,
    ) -> io::Result<(Response, Option<OwnedFd>, UnixStream)> {
        let stream = self.at(UnixStream::connect)?;
        send(&stream, request, socket)?;
        match receive(&stream)? {
            (Response::Failed(why), _) => Err(io::Error::other(why)),
            (response, socket) => Ok((response, socket, stream)),
        }
    }

    /// Its state.
    pub fn status(&self) -> io::Result<Status> {
        let (Response::Status(status), ..) = self.ask(&Request::Status, None)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        Ok(status)
    }

    /// Its last requests with their ages, oldest first.
    pub fn log(&self) -> io::Result<Vec<(Duration, Entry)>> {
        let (Response::Log(entries), ..) = self.ask(&Request::Log, None)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        Ok(entries)
    }

    /// The counters of each backend, with the names of its route and of itself.
    pub fn counters(&self) -> io::Result<Vec<(String, String, Counters)>> {
        let (Response::Counters(all), ..) = self.ask(&Request::Counters, None)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        Ok(all)
    }

    /// Replaces its table, and the nodes that it avoids.
    pub fn serve(&self, table: &Table, silent: &BTreeSet<NodeId>) -> io::Result<()> {
        self.ask(&Request::Serve(Box::new(table.clone()), silent.clone()), None).map(drop)
    }

    /// Gives it a listening socket. It needs a table first.
    pub fn listen(&self, socket: &OwnedFd, scheme: Scheme) -> io::Result<()> {
        self.ask(&Request::Listen { has_tls: scheme == Scheme::Https }, Some(socket.as_fd()))
            .map(drop)
    }

    /// The socket on which it listens at a port.
    pub fn share(&self, port: u16) -> io::Result<OwnedFd> {
        self.ask(&Request::Share(port), None)?.1.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// A connection that closes when the proxy exits.
    pub fn watch(&self) -> io::Result<UnixStream> {
        self.ask(&Request::Watch, None).map(|(.., stream)| stream)
    }

    /// Lets it close its ports, and exit after its last connection.
    pub fn drain(&self) -> io::Result<()> {
        self.ask(&Request::Drain, None).map(drop)
    }

    /// Lets it exit at once.
    pub fn end(&self) -> io::Result<()> {
        self.ask(&Request::End, None).map(drop)
    }
}
