//! Chunks: the messages between a user and a program in a task. Chunks carry the program's input and output.
//!
//! On a byte stream, a chunk consists of kind (u8), length (u32, big endian) and body. The byte streams are
//! upgraded API connections and the pipes of a *keeper*, the process that starts and supervises the program. The
//! mesh frames its messages itself, so a chunk on the mesh has no length field. This module only encodes and
//! decodes chunks.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Senders put at most this many bytes of data into one chunk.
pub const DATA_MAX: usize = 32 << 10;
/// The longest body that is accepted. It must be large enough for the record that describes a program to start.
const BODY_MAX: usize = 1 << 20;
/// The size of a chunk's header: the kind and the length field.
const HEAD: usize = 5;

/// One chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Chunk {
    /// Input for the program.
    Input(Bytes),
    /// No more input follows.
    InputEnd,
    /// The user's terminal has a new size.
    Resize(Size),
    /// A keep-alive from the user's side.
    Ping,
    /// Output of the program.
    Output(Bytes),
    /// Error output of the program.
    Errors(Bytes),
    /// No more output follows, but input is still accepted.
    OutputEnd,
    /// The program has exited. No chunk follows.
    Ended(Ended),
    /// The program to start. Only a daemon sends this chunk, to its keeper.
    Start(Bytes),
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Size {
    /// Number of rows.
    pub rows: u16,
    /// Number of columns.
    pub columns: u16,
}

impl Default for Size {
    fn default() -> Self {
        Self { rows: 24, columns: 80 }
    }
}

/// The result of a program.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Ended {
    /// The exit code, as in a shell: 128 plus the signal number if a signal ended the program, 127 if the program
    /// was not found, and 126 if it could not be executed.
    pub code: u8,
    /// A message for the user; may be empty.
    #[serde(default)]
    pub message: String,
}

/// Why bytes are not a valid chunk.
#[derive(Debug, thiserror::Error)]
pub enum ChunkError {
    /// Reading the stream failed.
    #[error("the stream broke")]
    Io(#[from] io::Error),
    /// The stream ended in the middle of a chunk.
    #[error("the stream ended in the middle of a chunk")]
    Cut,
    /// The length exceeds the limit.
    #[error("a chunk of {length} bytes is over the limit of {BODY_MAX} bytes")]
    TooLong {
        /// The announced length.
        length: usize,
    },
    /// The chunk is unknown in this version.
    #[error("a chunk of kind {kind} with {length} bytes is not understood")]
    Unknown {
        /// Its kind.
        kind: u8,
        /// Length of its body.
        length: usize,
    },
}

impl Chunk {
    /// The number of the chunk's kind on the wire. Never reuse a number.
    fn kind(&self) -> u8 {
        match self {
            Self::Input(_) => 0,
            Self::InputEnd => 1,
            Self::Resize(_) => 2,
            Self::Ping => 3,
            Self::Output(_) => 16,
            Self::Errors(_) => 17,
            Self::OutputEnd => 18,
            Self::Ended(_) => 19,
            Self::Start(_) => 32,
        }
    }

    fn body(&self) -> Bytes {
        match self {
            Self::Input(data) | Self::Output(data) | Self::Errors(data) | Self::Start(data) => {
                data.clone()
            }
            Self::InputEnd | Self::Ping | Self::OutputEnd => Bytes::new(),
            Self::Resize(Size { rows, columns }) => {
                let mut body = BytesMut::with_capacity(4);
                body.put_u16(*rows);
                body.put_u16(*columns);
                body.freeze()
            }
            Self::Ended(ended) => serde_json::to_vec(ended).unwrap_or_default().into(),
        }
    }

    fn new(kind: u8, mut body: Bytes) -> Result<Self, ChunkError> {
        let length = body.len();
        let unknown = || ChunkError::Unknown { kind, length };
        Ok(match (kind, length) {
            (0, _) => Self::Input(body),
            (1, 0) => Self::InputEnd,
            (2, 4) => Self::Resize(Size { rows: body.get_u16(), columns: body.get_u16() }),
            (3, 0) => Self::Ping,
            (16, _) => Self::Output(body),
            (17, _) => Self::Errors(body),
            (18, 0) => Self::OutputEnd,
            (19, _) => Self::Ended(serde_json::from_slice(&body).map_err(|_error| unknown())?),
            (32, _) => Self::Start(body),
            _ => return Err(unknown()),
        })
    }

    /// Appends the chunk to a byte stream.
    pub fn put(&self, stream: &mut BytesMut) {
        let body = self.body();
        stream.reserve(HEAD + body.len());
        stream.put_u8(self.kind());
        // The length always fits: data chunks hold at most DATA_MAX bytes, and other chunks are far below 4 GiB.
        stream.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
        stream.put_slice(&body);
    }

    /// Removes the first chunk from a byte stream and returns it; `None` if the chunk is not complete yet.
    ///
    /// # Errors
    /// When the chunk is invalid. The stream is then unusable.
    pub fn take(stream: &mut BytesMut) -> Result<Option<Self>, ChunkError> {
        let Some((head, _)) = stream.split_first_chunk::<HEAD>() else { return Ok(None) };
        let [kind, length @ ..] = *head;
        let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
        if length > BODY_MAX {
            return Err(ChunkError::TooLong { length });
        }
        if stream.len() < HEAD + length {
            return Ok(None);
        }
        stream.advance(HEAD);
        Self::new(kind, stream.split_to(length).freeze()).map(Some)
    }

    /// Encodes the chunk as a message of the mesh.
    pub fn to_message(&self) -> Bytes {
        let body = self.body();
        let mut message = BytesMut::with_capacity(1 + body.len());
        message.put_u8(self.kind());
        message.put_slice(&body);
        message.freeze()
    }

    /// Reads a message of the mesh.
    ///
    /// # Errors
    /// When the message is not a valid chunk.
    pub fn of_message(mut message: Bytes) -> Result<Self, ChunkError> {
        if message.is_empty() {
            return Err(ChunkError::Cut);
        }
        let kind = message.get_u8();
        Self::new(kind, message)
    }
}

/// Reads chunks from a byte stream.
#[derive(Debug)]
pub struct ChunkReader<R> {
    io: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> ChunkReader<R> {
    /// Reads from `io`. `before` contains bytes that were already read from `io`.
    pub fn new(io: R, before: &[u8]) -> Self {
        Self { io, buffer: BytesMut::from(before) }
    }

    /// The underlying stream.
    pub fn get_ref(&self) -> &R {
        &self.io
    }

    /// The next chunk; `None` at the end.
    ///
    /// # Errors
    /// When reading fails or the stream has an invalid chunk.
    ///
    /// # Cancel safety
    /// Safe: what was read stays in the buffer.
    pub async fn next(&mut self) -> Result<Option<Chunk>, ChunkError> {
        loop {
            if let Some(chunk) = Chunk::take(&mut self.buffer)? {
                return Ok(Some(chunk));
            }
            self.buffer.reserve(DATA_MAX);
            if self.io.read_buf(&mut self.buffer).await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(ChunkError::Cut) };
            }
        }
    }
}

/// Writes chunks to a byte stream.
#[derive(Debug)]
pub struct ChunkWriter<W> {
    io: W,
    buffer: BytesMut,
}

impl<W: AsyncWrite + Unpin> ChunkWriter<W> {
    /// Writes to `io`.
    pub fn new(io: W) -> Self {
        Self { io, buffer: BytesMut::new() }
    }

    /// Writes one chunk; waits while the other end is not reading.
    ///
    /// # Errors
    /// When the stream is broken.
    ///
    /// # Cancel safety
    /// Not safe: a dropped send may leave half a chunk.
    pub async fn send(&mut self, chunk: &Chunk) -> io::Result<()> {
        self.buffer.clear();
        chunk.put(&mut self.buffer);
        self.io.write_all(&self.buffer).await?;
        self.io.flush().await
    }

    /// Ends the stream.
    ///
    /// # Errors
    /// When the stream is broken.
    pub async fn finish(&mut self) -> io::Result<()> {
        self.io.shutdown().await
    }
}

/// The decoder, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;

    use super::*;

    /// One chunk of each kind.
    fn samples() -> Vec<Chunk> {
        let data = Bytes::from_static(b"hello");
        vec![
            Chunk::Input(data.clone()),
            Chunk::InputEnd,
            Chunk::Resize(Size { rows: 3, columns: 4 }),
            Chunk::Ping,
            Chunk::Output(data.clone()),
            Chunk::Errors(data.clone()),
            Chunk::OutputEnd,
            Chunk::Ended(Ended { code: 130, message: "gone".to_owned() }),
            Chunk::Start(data),
        ]
    }

    /// The fuzz target for chunks in a byte stream. Encoding a chunk and decoding the result must give the same
    /// chunk.
    pub(crate) const STREAM: Target = Target::new("node.chunks", stream, || {
        let mut all = BytesMut::new();
        for chunk in samples() {
            chunk.put(&mut all);
        }
        vec![all.to_vec()]
    });
    /// The fuzz target for a chunk as a message of the mesh.
    pub(crate) const MESSAGE: Target = Target::new(
        "node.chunk-message",
        |bytes| match Chunk::of_message(Bytes::copy_from_slice(bytes)) {
            Ok(chunk) => same(&chunk, Chunk::of_message(chunk.to_message()).ok()),
            Err(_malformed) => false,
        },
        || samples().iter().map(|chunk| chunk.to_message().to_vec()).collect(),
    );

    fn same(chunk: &Chunk, again: Option<Chunk>) -> bool {
        assert_eq!(
            Some(chunk),
            again.as_ref(),
            "the chunk must survive encoding and decoding unchanged"
        );
        true
    }

    fn stream(bytes: &[u8]) -> bool {
        let mut stream = BytesMut::from(bytes);
        let mut read = false;
        while let Ok(Some(chunk)) = Chunk::take(&mut stream) {
            let mut written = BytesMut::new();
            chunk.put(&mut written);
            read = same(&chunk, Chunk::take(&mut written).ok().flatten());
        }
        read
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test(one_thread)]
        async fn chunks_come_out_as_they_went_in_however_the_bytes_are_cut() {
            let mut all = BytesMut::new();
            for chunk in samples() {
                chunk.put(&mut all);
            }
            for cut in 1..all.len() {
                let (head, tail) = all.split_at(cut);
                let mut reader = ChunkReader::new(tail, head);
                for chunk in samples() {
                    assert_eq!(reader.next().await.expect("whole"), Some(chunk));
                }
                assert!(matches!(reader.next().await, Ok(None)));
                let mut reader = ChunkReader::new(head, &[]);
                let end = loop {
                    match reader.next().await {
                        Ok(Some(_)) => {}
                        end => break end,
                    }
                };
                assert!(matches!(end, Ok(None) | Err(ChunkError::Cut)), "{cut}: {end:?}");
            }
        }

        #[test]
        fn the_wire_format_never_changes() {
            let mut stream = BytesMut::new();
            Chunk::Resize(Size { rows: 0x102, columns: 3 }).put(&mut stream);
            Chunk::Output(Bytes::from_static(b"a")).put(&mut stream);
            assert_eq!(stream[..], [2, 0, 0, 0, 4, 1, 2, 0, 3, 16, 0, 0, 0, 1, b'a']);
            let ended = Chunk::Ended(Ended { code: 3, message: String::new() });
            assert_eq!(ended.to_message()[..], *b"\x13{\"Code\":3,\"Message\":\"\"}");
        }

        #[test]
        fn invalid_chunks_are_refused_with_the_reason() {
            let read = |bytes: &[u8]| Chunk::take(&mut BytesMut::from(bytes));
            assert!(matches!(read(&[0, 0, 0x11, 0, 0]), Err(ChunkError::TooLong { .. })));
            assert!(matches!(read(&[9, 0, 0, 0, 0]), Err(ChunkError::Unknown { kind: 9, .. })));
            assert!(matches!(read(&[2, 0, 0, 0, 1, 7]), Err(ChunkError::Unknown { .. })));
            assert!(matches!(read(&[19, 0, 0, 0, 1, 7]), Err(ChunkError::Unknown { .. })));
            assert!(Chunk::of_message(Bytes::new()).is_err());
        }
    }
}
