//! The mirror process itself: its open copies, and its two listeners.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::callers::Callers;
use super::requests::{self, Action, Placement, Request, Response, Settings};
use crate::device;
use crate::error::Error;
use crate::stream::{self, Identity, Opening};
use crate::volume::{SILENCE, Status, Users, Volume};

/// The pause after a failed `accept`, which may lack a descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

struct Host {
    identity: Identity,
    volumes: Mutex<BTreeMap<String, Volume>>,
    callers: Callers,
    users: Box<FindUsers>,
}

/// Gives the users of the volume with a name.
type FindUsers = dyn Fn(&str) -> Box<dyn Users> + Send + Sync;

/// Serves until the process is killed, which is as safe as a power cut, or is told to exit. `users` gives the
/// users of a volume. `ready` is called once requests can be made.
///
/// # Errors
/// When the key is damaged, or the address is in use.
pub fn run(
    settings: &Settings,
    users: impl Fn(&str) -> Box<dyn Users> + Send + Sync + 'static,
    ready: impl FnOnce(),
) -> Result<std::convert::Infallible, Error> {
    // Otherwise, a write may wait for memory that only this write can free. It needs CAP_SYS_RESOURCE, which a
    // container may lack. The threads inherit it.
    let _is_flusher = rustix::process::configure_io_flusher_behavior(true);
    let _is_spared = fs::write("/proc/self/oom_score_adj", "-1000");

    let (volumes, callers) = Default::default();
    let (identity, users) = (Identity::of(&settings.key)?, Box::new(users));
    let host = Arc::new(Host { identity, volumes, callers, users });
    // The port comes first: it keeps a second process from taking the socket.
    let address = settings.address.to_string();
    let peers =
        TcpListener::bind(settings.address).map_err(Error::io("listen on", Path::new(&address)))?;
    let _was_left = fs::remove_file(&settings.socket);
    let owner =
        UnixListener::bind(&settings.socket).map_err(Error::io("listen on", &settings.socket))?;

    let listener = host.clone();
    thread::Builder::new()
        .name("listener".into())
        .spawn(move || listener.listen("follower", || Ok(peers.accept()?.0), Host::follow))
        .map_err(Error::io("start a thread for", Path::new(&address)))?;
    ready();
    host.listen("request", || Ok(owner.accept()?.0), Host::answer)
}

impl Host {
    /// Gives each connection a thread. The other side notices a failure, and tries again.
    fn listen<S: Send + 'static>(
        self: Arc<Self>,
        name: &str,
        accept: impl Fn() -> io::Result<S>,
        serve: fn(&Self, S) -> io::Result<()>,
    ) -> ! {
        loop {
            let (host, builder) = (self.clone(), thread::Builder::new().name(name.to_owned()));
            if accept().and_then(|it| builder.spawn(move || serve(&host, it))).is_err() {
                thread::park_timeout(ACCEPT_PAUSE);
            }
        }
    }

    fn follow(&self, socket: TcpStream) -> io::Result<()> {
        let mut ticket = self.callers.enter(&socket)?;
        let known = Vec::from_iter(self.volumes.lock().values().flat_map(Volume::keys));
        let (mut receiver, key) = stream::accept(&self.identity, known.clone(), socket, SILENCE)?;
        ticket.identify(&key, known.iter().filter(|it| **it == key).count())?;

        let opening = receiver.receive()?;
        let (Opening::Session { volume, .. } | Opening::Pulse { volume, .. }) = &opening;
        self.volume(volume).map_err(io::Error::other)?.follow(&opening, &key, receiver);
        Ok(())
    }

    fn answer(&self, socket: UnixStream) -> io::Result<()> {
        let peer = rustix::net::sockopt::socket_peercred(&socket)?;
        if peer.uid != rustix::process::geteuid() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let Request { volume, action } = requests::receive(&socket)?;
        let response: Response = self.perform(&volume, action).map_err(|it| it.in_full());
        requests::send(&socket, &response)
    }

    fn perform(&self, name: &str, action: Action) -> Result<Option<Status>, Error> {
        match action {
            Action::Update(placement) => self.update(name, placement)?,
            Action::Watch { known, patience_ms } => {
                let patience = Duration::from_millis(patience_ms.into());
                return Ok(Some(self.volume(name)?.status(known.as_deref(), patience)));
            }
            Action::Reserve(size) => self.volume(name)?.reserve(size)?,
            Action::Serve(at) => {
                device::serve(self.volume(name)?.device((self.users)(name))?, &at)?
            }
            Action::EndDevice => self.volume(name)?.end_device(),
            Action::Audit => self.volume(name)?.audit()?,
            Action::Close => {
                let removed = self.volumes.lock().remove(name);
                removed.inspect(Volume::close);
            }
            Action::BeginShutdown => self.all().iter().for_each(Volume::begin_shutdown),
            Action::FinishShutdown => Volume::finish_shutdown(&self.all()),
            Action::Exit { is_forced } if is_forced || self.volumes.lock().is_empty() => {
                std::process::exit(0)
            }
            Action::Exit { .. } => {}
        }
        Ok(self.volume(name).ok().map(|it| it.status(None, Duration::ZERO)))
    }

    fn update(&self, name: &str, placement: Placement) -> Result<(), Error> {
        let Placement { directory, id, record, peers } = placement;
        // The lock of the image keeps two requests from opening it both.
        let volume = self.volume(name).or_else(|_closed| {
            let volume = Volume::open(name, &directory, self.identity.clone())?;
            self.volumes.lock().insert(name.to_owned(), volume.clone());
            Ok::<_, Error>(volume)
        })?;
        volume.update(record, peers)?;
        if volume.id() != id {
            return Err(Error::Refused(format!(
                "{} has an earlier copy of the volume",
                directory.display()
            )));
        }
        Ok(())
    }

    fn all(&self) -> Vec<Volume> {
        self.volumes.lock().values().cloned().collect()
    }

    fn volume(&self, name: &str) -> Result<Volume, Error> {
        let volume = self.volumes.lock().get(name).cloned();
        volume.ok_or_else(|| Error::Refused(format!("no copy of the volume {name} is open")))
    }
}
