//! `swarm volume export`: writes the files of a volume to an archive.

use std::path::PathBuf;

use clap::Args;
use swarm_native::types::{VolumeCopy, VolumeTransfer};
use swarm_runtime::chunk::{Chunk, Ended};
use tokio::io::AsyncWriteExt as _;

use super::copy;
use crate::client::{Client, Session, lost};
use crate::commands::archive_file::{self, Output};
use crate::exit::Failure;
use crate::output;

/// Write the files of a volume to a tar archive
///
/// The archive keeps owners, modes, extended attributes, access control lists and holes. First stop the tasks that
/// write to the volume: otherwise the copy may be inconsistent, and the command warns.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm volume export pgdata -o pgdata.tar\n  \
    swarm volume export --node alpha pgdata | gzip >pgdata.tar.gz")]
pub(crate) struct Export {
    /// Name or id
    volume: String,
    /// Node to copy from, if several nodes have data of the volume: id, host name, or self
    #[arg(long)]
    node: Option<String>,
    /// The archive; a file that exists is replaced; - is stdout [default: stdout]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Export {
    /// Writes the archive.
    ///
    /// # Errors
    /// When the volume has no data, or a file changes during the copy. In that case, the output file is unchanged.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        archive_file::write(self.output.as_deref(), async |to| {
            let asked = VolumeCopy {
                transfer: VolumeTransfer::Export,
                node: self.node,
                replace: false,
                slot: None,
            };
            fetch(copy(client, &self.volume, &asked).await?, to).await
        })
        .await
    }
}

/// Copies the archive from the node to `to`.
async fn fetch(session: Session, to: Output<'_>) -> Result<(), Failure> {
    // The writer is kept open, since closing it would make the node end the session.
    let Session { mut reader, writer: _open } = session;
    let failed =
        |error: std::io::Error| Failure::failed(format!("cannot write the archive: {error}"));
    loop {
        match reader.next().await {
            Ok(Some(Chunk::Output(data))) => to.write_all(&data).await.map_err(failed)?,
            Ok(Some(Chunk::Ended(Ended { code: 0, message }))) => {
                message.lines().for_each(output::warning);
                return to.flush().await.map_err(failed);
            }
            Ok(Some(Chunk::Ended(ended))) => return Err(Failure::failed(ended.message)),
            Ok(Some(_)) => {}
            Ok(None) => return Err(lost("the stream ended early")),
            Err(error) => return Err(lost(&error.to_string())),
        }
    }
}
