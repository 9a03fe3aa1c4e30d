//! The standard streams of an `exec` or `attach` client. They are carried on WebSocket channels or on SPDY
//! streams.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_runtime::chunk::{Chunk, Size};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::handshake::Protocol;
use super::link::{Outlet, Reader, Transport};
use super::spdy::Event;
use super::spdy_link::SpdyLink;
use crate::call::Call;
use crate::reply::Error;

/// The names of the streams in SPDY. The index of each name is the number of the corresponding WebSocket channel.
const STREAMS: [&str; 5] = ["stdin", "stdout", "stderr", "error", "resize"];
const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const STATUS: u8 = 3;
const RESIZE: u8 = 4;
/// A client uses this channel to announce that it closes another channel.
const CLOSED: u8 = 255;
/// Maximum number of input chunks that are queued for the program.
const CHUNKS_MAX: usize = 4;
/// Size limit of the JSON object with the size of a terminal.
const SIZE_MAX: usize = 256;
/// Time limit for a SPDY client to open its streams.
const OPENING: Duration = Duration::from_secs(30);

/// The streams that a client asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub(super) stdin: bool,
    pub(super) stdout: bool,
    pub(super) stderr: bool,
    pub(super) tty: bool,
}

/// The program's handle to a client.
pub(super) struct Console {
    /// The client's input, the end of that input, and the sizes of the client's terminal.
    pub(super) input: mpsc::Receiver<Chunk>,
    pub(super) screen: Screen,
}

/// The streams to a client, by channel.
pub(super) struct Screen {
    outlets: BTreeMap<u8, Outlet>,
    is_terminal: bool,
}

/// The streams from a client: its input and its terminal sizes.
enum Keyboard<'a> {
    Channels(&'a mut Reader),
    /// SPDY streams, with the channel number of each stream.
    Streams(Box<SpdyLink<'a>>, BTreeMap<u32, u8>),
}

impl Wanted {
    /// The streams that a request asks for.
    ///
    /// # Errors
    /// When the request asks for none of stdin, stdout and stderr.
    pub(super) fn of(call: &Call) -> Result<Self, Error> {
        let [stdin, stdout, stderr, tty] =
            ["stdin", "stdout", "stderr", "tty"].map(|it| call.is(it));
        // A terminal has one stream for all output.
        let stderr = stderr && !tty;
        match stdin || stdout || stderr {
            true => Ok(Self { stdin, stdout, stderr, tty }),
            false => Err(Error::bad("you must specify at least 1 of stdin, stdout, stderr")),
        }
    }

    fn channels(self) -> Vec<u8> {
        let all = [self.stdin, self.stdout, self.stderr, true, self.tty];
        (STDIN..=RESIZE).zip(all).filter_map(|(channel, is)| is.then_some(channel)).collect()
    }
}

/// Connects a client's streams to `program`. The future that `program` returns yields the exit code. That future
/// is dropped if the client disconnects.
pub(super) async fn serve(
    from: &mut Reader,
    (transport, version): Protocol,
    wanted: Wanted,
    program: impl FnOnce(&mut Console) -> BoxFuture<'_, Result<u8, Error>>,
) {
    let Ok(Some((mut keyboard, outlets))) = timeout(OPENING, open(from, transport, wanted)).await
    else {
        return;
    };
    let (chunks, input) = mpsc::channel(CHUNKS_MAX);
    let listen = async {
        let mut sizes = Sizes::default();
        while let Some((channel, bytes)) = keyboard.next().await {
            let chunk = match channel {
                STDIN if wanted.stdin => Some(Chunk::Input(bytes)),
                CLOSED if wanted.stdin && bytes.contains(&STDIN) => Some(Chunk::InputEnd),
                RESIZE if wanted.tty => sizes.push(&bytes).map(Chunk::Resize),
                _ => None,
            };
            if let Some(chunk) = chunk {
                // Sending fails if the program has exited, and then the input is not needed.
                chunks.send(chunk).await.ok();
            }
        }
    };
    let run = async {
        let mut console = Console { input, screen: Screen { outlets, is_terminal: wanted.tty } };
        let status = status(program(&mut console).await);
        // The first version has no number, and reports only the message of a failure.
        let status = match version.starts_with('v') {
            true => status.to_string(),
            false => crate::stored::text(&status["message"]).to_owned(),
        };
        console.input.close();
        console.screen.write(STATUS, status.as_bytes()).await;
        for outlet in console.screen.outlets.into_values() {
            outlet.close().await;
        }
    };
    tokio::select! {
        () = listen => {}
        () = run => {}
    }
}

/// Waits until the client has opened its streams; `None` if the client disconnects, or opens an unexpected stream.
async fn open(
    from: &mut Reader,
    transport: Transport,
    wanted: Wanted,
) -> Option<(Keyboard<'_>, BTreeMap<u8, Outlet>)> {
    let mut missing = wanted.channels();
    if transport == Transport::WebSocket {
        let outlet = |channel| (channel, Outlet::Channel(from.writer.clone(), channel));
        let outlets = missing.into_iter().map(outlet).collect();
        return Some((Keyboard::Channels(from), outlets));
    }
    let (mut link, mut channels, mut outlets) =
        (Box::new(SpdyLink::new(from)), BTreeMap::new(), BTreeMap::new());
    while !missing.is_empty() {
        let Event::Open(stream, headers) = link.next().await? else { continue };
        let name = headers.get("streamtype")?;
        let channel =
            missing.remove(missing.iter().position(|it| STREAMS[usize::from(*it)] == name)?);
        channels.insert(stream, channel);
        outlets.insert(channel, link.accept(stream).await);
    }
    Some((Keyboard::Streams(link, channels), outlets))
}

impl Keyboard<'_> {
    /// The next bytes with their channel; `None` when the client is gone.
    async fn next(&mut self) -> Option<(u8, Bytes)> {
        let (link, channels) = match self {
            Self::Channels(from) => return from.next_on_channel().await,
            Self::Streams(link, channels) => (link, channels),
        };
        loop {
            let found = match link.next().await? {
                Event::Data(stream, bytes) => channels.get(&stream).map(|it| (*it, bytes)),
                Event::End(stream) | Event::Reset(stream) => {
                    channels.remove(&stream).map(|channel| (CLOSED, vec![channel].into()))
                }
                Event::Open(..) | Event::Ping(_) => None,
            };
            if found.is_some() {
                return found;
            }
        }
    }
}

impl Screen {
    pub(super) async fn stdout(&self, bytes: &[u8]) {
        self.write(STDOUT, bytes).await;
    }

    pub(super) async fn stderr(&self, bytes: &[u8]) {
        self.write(if self.is_terminal { STDOUT } else { STDERR }, bytes).await;
    }

    /// Shows a message from the server on the client's stderr.
    pub(super) async fn note(&self, line: &str) {
        let end = if self.is_terminal { "\r\n" } else { "\n" };
        self.stderr(format!("{line}{end}").as_bytes()).await;
    }

    async fn write(&self, channel: u8, bytes: &[u8]) {
        if let Some(outlet) = self.outlets.get(&channel) {
            outlet.write(bytes).await;
        }
    }
}

/// The `Status` object that is sent at the end of a session. kubectl exits with the code in this object.
fn status(result: Result<u8, Error>) -> Value {
    match result {
        Ok(0) => json!({"metadata": {}, "status": "Success"}),
        Ok(code) => json!({
            "metadata": {}, "status": "Failure", "reason": "NonZeroExitCode",
            "message": format!("command terminated with non-zero exit code: {code}"),
            "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
        }),
        Err(error) => error.status(),
    }
}

/// Parses terminal sizes like `{"Width":80,"Height":24}` from a stream.
#[derive(Debug, Default)]
pub(super) struct Sizes(Vec<u8>);

impl Sizes {
    /// Adds bytes to the buffer. Returns the last valid size that these bytes complete, if any.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Option<Size> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Sent {
            width: u16,
            height: u16,
        }
        let mut last = None;
        for byte in bytes {
            self.0.extend((self.0.len() < SIZE_MAX).then_some(byte));
            if *byte == b'}' {
                last = serde_json::from_slice::<Sent>(&std::mem::take(&mut self.0)).ok().or(last);
            }
        }
        last.map(|it| Size { rows: it.height, columns: it.width })
    }
}
