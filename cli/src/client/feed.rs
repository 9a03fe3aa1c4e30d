//! Uploads all data from a local source to the node, through an open `Session`.

use bytes::Bytes;
use swarm_runtime::chunk::{Chunk, ChunkWriter, DATA_MAX, Ended};
use tokio::io::AsyncWrite;

use super::session::{Session, lost};
use super::transfer::Source;
use crate::exit::Failure;

impl Session {
    /// Sends all of `input`, if there is any, and returns the result that the node reports.
    ///
    /// # Errors
    /// When `input` cannot be read, or the connection is lost.
    pub(crate) async fn feed(self, input: Option<Source>) -> Result<Ended, Failure> {
        let Self { mut reader, mut writer } = self;
        let result = async {
            loop {
                match reader.next().await {
                    Ok(Some(Chunk::Ended(ended))) => return Ok(ended),
                    Ok(Some(_)) => {}
                    Ok(None) => return Err(lost("the stream ended early")),
                    Err(error) => return Err(lost(&error.to_string())),
                }
            }
        };
        tokio::pin!(result);
        tokio::select! {
            ended = &mut result => return ended,
            sent = send(&mut writer, input) => sent?,
        }
        result.await
    }
}

/// Sends all of `input`. Connection errors are ignored here, because the node's result explains why the connection
/// was closed.
async fn send<W: AsyncWrite + Unpin>(
    writer: &mut ChunkWriter<W>,
    mut input: Option<Source>,
) -> Result<(), Failure> {
    loop {
        let part = match &mut input {
            Some(input) => input.read(DATA_MAX).await?,
            None => Bytes::new(),
        };
        let is_end = part.is_empty();
        let chunk = if is_end { Chunk::InputEnd } else { Chunk::Input(part) };
        if writer.send(&chunk).await.is_err() || is_end {
            return Ok(());
        }
    }
}
