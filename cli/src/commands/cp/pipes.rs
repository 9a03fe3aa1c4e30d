//! Connects the async tasks that transfer an archive with the threads that read or write it.

use std::io::{self, Read, Write};

use bytes::{Buf as _, Bytes};
use swarm_runtime::chunk::{Chunk, ChunkWriter, DATA_MAX};
use tokio::io::{AsyncReadExt as _, AsyncWrite};
use tokio::sync::mpsc;

/// Sends stdin until EOF.
///
/// # Errors
/// When stdin cannot be read, or the other end closed the connection.
pub(super) async fn from_stdin<W: AsyncWrite + Unpin>(
    writer: &mut ChunkWriter<W>,
) -> io::Result<()> {
    let mut stdin = tokio::io::stdin();
    let mut part = vec![0; DATA_MAX];
    loop {
        let count = stdin.read(&mut part).await?;
        if count == 0 {
            return writer.send(&Chunk::InputEnd).await;
        }
        writer.send(&Chunk::Input(Bytes::copy_from_slice(&part[..count]))).await?;
    }
}

/// Received chunks as a blocking reader, for the thread that unpacks.
#[derive(Debug)]
pub(super) struct ArchiveReader {
    parts: mpsc::Receiver<Bytes>,
    part: Bytes,
}

impl From<mpsc::Receiver<Bytes>> for ArchiveReader {
    fn from(parts: mpsc::Receiver<Bytes>) -> Self {
        Self { parts, part: Bytes::new() }
    }
}

impl Read for ArchiveReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            match self.parts.blocking_recv() {
                Some(part) => self.part = part,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.part.len());
        self.part.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// A blocking writer that sends chunks, for the thread that packs.
#[derive(Debug)]
pub(super) struct ArchiveWriter(mpsc::Sender<Bytes>);

impl From<mpsc::Sender<Bytes>> for ArchiveWriter {
    fn from(parts: mpsc::Sender<Bytes>) -> Self {
        Self(parts)
    }
}

impl Write for ArchiveWriter {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let count = buffer.len().min(DATA_MAX);
        let part = Bytes::copy_from_slice(&buffer[..count]);
        let gone = |_closed| io::Error::from(io::ErrorKind::BrokenPipe);
        self.0.blocking_send(part).map_err(gone)?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
