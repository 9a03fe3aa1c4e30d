//! The *console* is the part of the supervisor that serves attached clients. It sends a container's output to the
//! clients, and forwards their input to the container's program. Both directions use messages that are called
//! *chunks*. Standalone containers have a console, and so do tasks with an open standard input.
//!
//! Nothing here blocks: the module `pump` polls the console's file descriptors. If a client does not read, the
//! program is slowed down, so that no output is lost.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use rustix::event::{PollFd, PollFlags};
use rustix::io::ioctl_fionbio;
use rustix::net::sockopt::set_socket_send_buffer_size_force;
use rustix::pipe::{PipeFlags, pipe_with};
use swarm_model::standalone::Input;

use super::container_dirs::{CONSOLE, KeptDir, WAITING};
use super::launch_record::LaunchRecord;
use super::record::RunDir;
use super::terminal;
use crate::chunk::{Chunk, DATA_MAX, Ended};
use crate::logs::LogStream;

/// Maximum number of attached clients. Further ones are disconnected.
const CLIENTS_MAX: usize = 64;
/// The size of the socket buffer that takes the program's final output. The buffer is larger than the program's
/// two pipes together.
const LAST_OUTPUT: usize = 4 << 20;
/// Size limit for the output that waits for the first client. The oldest output is dropped.
const EARLY_MAX: usize = 256 << 10;
/// The memory overhead of each buffered chunk of output, in addition to its bytes.
const CHUNK_COST: usize = 64;

/// The attached clients of one program.
#[derive(Debug)]
pub(super) struct Console {
    listener: UnixListener,
    clients: Vec<Client>,
    /// The write end of the program's standard input.
    input: Option<File>,
    /// Whether the program's input is closed when the input of a client ends.
    is_once: bool,
    /// Whether the program's input is also closed when a client disconnects. This is false for a standalone
    /// container, because its clients may have attached only for the output.
    ends_with_client: bool,
    terminal: Option<OwnedFd>,
    /// Input that the program has not taken yet.
    pending: Bytes,
    /// The output that is buffered until the first client attaches. The client that created the task can attach
    /// only after the task has started.
    early: Option<Early>,
}

/// The newest output, as encoded chunks.
#[derive(Debug, Default)]
struct Early {
    chunks: VecDeque<BytesMut>,
    bytes: usize,
}

#[derive(Debug)]
struct Client {
    socket: UnixStream,
    incoming: BytesMut,
    outgoing: BytesMut,
}

impl Console {
    /// Opens the console of a task, if the task has one. `terminal` is the master side of the program's terminal.
    /// If the program's standard input is a pipe, the read end of that pipe is returned too.
    pub(super) fn open(
        launch: &LaunchRecord,
        terminal: Option<&OwnedFd>,
    ) -> io::Result<(Option<Self>, Option<OwnedFd>)> {
        let Some((dir, mode)) = place(launch)? else { return Ok((None, None)) };
        let has_one_client = mode == Input::Once && launch.kept().is_none();
        let (stdin, input) = match (mode, terminal) {
            (Input::Closed, _) => (None, None),
            (Input::Open | Input::Once, Some(terminal)) => (None, Some(terminal.try_clone()?)),
            (Input::Open | Input::Once, None) => {
                let (stdin, input) = pipe_with(PipeFlags::CLOEXEC)?;
                (Some(stdin), Some(input))
            }
        };
        input.iter().try_for_each(|input| ioctl_fionbio(input, true))?;
        let dir = KeptDir::open(&dir)?;
        // The previous task may have left its socket.
        fs::remove_file(dir.path(CONSOLE)).ok();
        let listener = UnixListener::bind(dir.path(CONSOLE))?;
        listener.set_nonblocking(true)?;
        let mut console = Self {
            listener,
            clients: Vec::new(),
            input: input.map(File::from),
            is_once: mode == Input::Once && terminal.is_none(),
            ends_with_client: has_one_client && terminal.is_none(),
            terminal: terminal.map(OwnedFd::try_clone).transpose()?,
            pending: Bytes::new(),
            early: has_one_client.then(Early::default),
        };
        for waiting in fs::read_dir(dir.path(WAITING))?.flatten() {
            // For each client that attached before the start, the daemon listens on a socket in this directory.
            // Ignore a failed connection, because that daemon may be gone.
            UnixStream::connect(waiting.path()).into_iter().for_each(|it| console.add(it));
            fs::remove_file(waiting.path()).ok();
        }
        Ok((Some(console), stdin))
    }

    fn add(&mut self, socket: UnixStream) {
        if self.clients.len() < CLIENTS_MAX && socket.set_nonblocking(true).is_ok() {
            let outgoing =
                self.early.take().into_iter().flat_map(|it| it.chunks).flatten().collect();
            self.clients.push(Client { socket, incoming: BytesMut::new(), outgoing });
        }
    }

    /// Whether a client has not read the earlier output yet.
    pub(super) fn is_behind(&self) -> bool {
        self.clients.iter().any(|client| !client.outgoing.is_empty())
    }

    /// The events to poll for before calling [`Self::serve`].
    pub(super) fn watched(&self) -> Vec<PollFd<'_>> {
        let mut watched = vec![PollFd::new(&self.listener, PollFlags::IN)];
        let input = self.input.as_ref().filter(|_input| !self.pending.is_empty());
        watched.extend(input.map(|input| PollFd::new(input, PollFlags::OUT)));
        for client in &self.clients {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, self.pending.is_empty());
            flags.set(PollFlags::OUT, !client.outgoing.is_empty());
            watched.extend((!flags.is_empty()).then(|| PollFd::new(&client.socket, flags)));
        }
        watched
    }

    /// Accepts clients, and moves all data that can be moved now.
    pub(super) fn serve(&mut self) {
        while let Ok((socket, _unnamed)) = self.listener.accept() {
            self.add(socket);
        }
        self.feed();
        let mut clients = std::mem::take(&mut self.clients);
        clients.retain_mut(|client| {
            client.flush();
            let is_connected = self.listen(client);
            if !is_connected && self.ends_with_client {
                self.input = None;
            }
            is_connected
        });
        self.clients = clients;
    }

    /// Handles the chunks of a client until the program's input is full. Returns whether the client is still
    /// connected.
    fn listen(&mut self, client: &mut Client) -> bool {
        let mut has_read = false;
        while self.pending.is_empty() {
            match Chunk::take(&mut client.incoming) {
                Ok(Some(Chunk::Input(data))) => self.pending = data,
                Ok(Some(Chunk::InputEnd)) if self.is_once => self.input = None,
                Ok(Some(Chunk::Resize(size))) => {
                    self.terminal.as_ref().map(|master| terminal::resize(master, size));
                }
                Ok(Some(_other)) => {}
                // Read only once per call, so that endless input does not delay the output.
                Ok(None) if has_read => break,
                Ok(None) => {
                    let mut part = [0; 4096];
                    match client.socket.read(&mut part) {
                        Ok(count @ 1..) => client.incoming.extend_from_slice(&part[..count]),
                        Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                        Ok(0) | Err(_) => return false,
                    }
                    has_read = true;
                }
                Err(_invalid) => return false,
            }
            self.feed();
        }
        true
    }

    /// Writes to the program's input. If the program no longer reads, the input is dropped.
    fn feed(&mut self) {
        match self.input.as_mut().filter(|_input| !self.pending.is_empty()) {
            Some(input) => write_some(input, &mut self.pending),
            None => self.pending.clear(),
        }
    }

    /// Gives output to all clients.
    pub(super) fn show(&mut self, stream: LogStream, output: &[u8]) {
        let chunk = match stream {
            LogStream::Stdout => Chunk::Output,
            LogStream::Stderr => Chunk::Errors,
        };
        if let Some(early) = &mut self.early {
            output.chunks(DATA_MAX).for_each(|it| early.push(&chunk(Bytes::copy_from_slice(it))));
        }
        for client in &mut self.clients {
            for part in output.chunks(DATA_MAX) {
                chunk(Bytes::copy_from_slice(part)).put(&mut client.outgoing);
            }
            client.flush();
        }
    }

    /// Ends all sessions. The kernel buffers the last output, so that the task can end without waiting for
    /// clients.
    pub(super) fn close(mut self) {
        self.serve();
        for mut client in self.clients {
            Chunk::Ended(Ended::default()).put(&mut client.outgoing);
            set_socket_send_buffer_size_force(&client.socket, LAST_OUTPUT).ok();
            client.flush();
        }
    }
}

/// The directory for the socket of a task's console, and the mode of the task's standard input; `None` if the task
/// has no console.
fn place(launch: &LaunchRecord) -> io::Result<Option<(PathBuf, Input)>> {
    if let Some(kept) = launch.kept() {
        return Ok((!kept.is_idle).then(|| (kept.dir.clone(), kept.input)));
    }
    let Some(inside) = &launch.inside else { return Ok(None) };
    let input = RunDir::new(inside.dir.clone()).input()?;
    Ok((input != Input::Closed).then(|| (inside.dir.clone(), input)))
}

impl Early {
    fn push(&mut self, chunk: &Chunk) {
        let mut encoded = BytesMut::new();
        chunk.put(&mut encoded);
        self.bytes += encoded.len() + CHUNK_COST;
        self.chunks.push_back(encoded);
        while self.bytes > EARLY_MAX
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.len() + CHUNK_COST;
        }
    }
}

impl Client {
    fn flush(&mut self) {
        write_some(&mut self.socket, &mut self.outgoing);
    }
}

/// Writes as much as fits. If the reader is gone, the data are dropped.
fn write_some(to: &mut dyn io::Write, data: &mut dyn bytes::Buf) {
    while data.has_remaining() {
        match to.write(data.chunk()) {
            Ok(count @ 1..) => data.advance(count),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return,
            Ok(0) | Err(_) => data.advance(data.remaining()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_early_output_is_kept_in_whole_chunks() {
        let chunk = |number: u8| Chunk::Output(vec![number; DATA_MAX].into());
        let mut early = Early::default();
        (0..20).for_each(|number| early.push(&chunk(number)));
        let mut all: BytesMut = early.chunks.into_iter().flatten().collect();
        let kept: Vec<_> = std::iter::from_fn(|| Chunk::take(&mut all).unwrap()).collect();
        assert_eq!(kept, (13..20).map(chunk).collect::<Vec<_>>());
    }
}
