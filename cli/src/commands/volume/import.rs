//! `swarm volume import`: creates a volume from an archive.

use std::path::PathBuf;

use clap::Args;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::volume::VolumeSpec;
use swarm_native::types::{VolumeCopy, VolumeTransfer, Written};
use swarm_runtime::chunk::Ended;

use super::copy;
use super::ls::Entry;
use crate::client::{Client, Session, Source};
use crate::commands::exit_signals::ExitSignals;
use crate::commands::object;
use crate::exit::{Exit, Failure};
use crate::output::{self, line};

/// Create a volume from a tar archive
///
/// The archive may be compressed with gzip or zstd. The volume is declared if it does not exist. Without
/// --replace, it must not have any data on the target node yet. The first task that mounts the volume runs on that
/// node, and so do the tasks that wait for the volume's lost data.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm volume import pgdata pgdata.tar\n  \
    swarm volume import --replace pgdata pgdata.tar\n  \
    swarm volume import --node beta pgdata - <pgdata.tar.gz")]
pub(crate) struct Import {
    /// The volume's name
    volume: Name,
    /// The archive; - is stdin
    file: PathBuf,
    /// The node that gets the data: id or host name [default: the node whose directory has vanished, or the node
    /// that answers]
    #[arg(long)]
    node: Option<String>,
    /// Replace the files that the volume has on the node, once the whole archive has arrived
    #[arg(long)]
    replace: bool,
    /// The slot that the data belong to, if the data of several nodes are lost
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    slot: Option<u32>,
}

impl Import {
    /// Sends the archive to the node.
    ///
    /// # Errors
    /// When the volume already has data on the node or is in use, the archive is refused, or the user presses
    /// Ctrl-C. In these cases, nothing from the archive is left on the node.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let input = Source::open(&self.file).await?;
        let mut quit = ExitSignals::new()?;
        let (volume, is_new) = match self.find(client).await? {
            Some(id) => (id, false),
            None => (self.declare(client).await?, true),
        };
        let (node, replace, slot) = (self.node, self.replace, self.slot);
        let asked = VolumeCopy { transfer: VolumeTransfer::Import, node, replace, slot };
        let sent = tokio::select! {
            sent = async { send(copy(client, &volume, &asked).await?, input).await } => sent,
            signal = quit.asked() => Err(Failure::new(Exit::Program(128 + signal), "")),
        };
        // If the import failed, for example because the node is unknown, the new volume is removed again. After a
        // lost connection, the volume is kept, since it may contain data.
        if is_new && sent.as_ref().is_err_and(|failure| failure.exit != Exit::Unreachable) {
            let path = object::path(Kind::Volume, &volume);
            tokio::select! {
                _undone = client.delete(&path, &[]) => {}
                _again = quit.asked() => {}
            }
        }
        sent?;
        line(self.volume.as_str())
    }

    /// The id of the volume, if it exists.
    async fn find(&self, client: &Client) -> Result<Option<String>, Failure> {
        let name = self.volume.as_str();
        let found: Result<Entry, _> = client.get(&object::path(Kind::Volume, name), &[]).await;
        match found {
            // The API also matches id prefixes, so the name may have matched the id of another volume.
            Ok(found) if found.spec.name != self.volume && found.id.to_string() != name => Ok(None),
            Ok(found) => Ok(Some(found.id.to_string())),
            Err(failure) if failure.is_not_found() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    async fn declare(&self, client: &Client) -> Result<String, Failure> {
        let spec = VolumeSpec::new(self.volume.clone(), Default::default());
        let written: Written = client.post("/v1/volumes/create", &[], &spec).await?;
        Ok(written.id)
    }
}

/// Sends the archive and waits for the result that the node reports.
async fn send(session: Session, input: Source) -> Result<(), Failure> {
    let Ended { code, message } = session.feed(Some(input)).await?;
    if code != 0 {
        return Err(Failure::failed(message));
    }
    if !message.is_empty() {
        output::warning(&message);
    }
    Ok(())
}
