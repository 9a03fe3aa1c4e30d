//! `swarm cp`: decides the direction of the copy, and transfers the files as a tar archive between this machine
//! and a task.

mod local;
mod messages;
mod pipes;

use std::io::{self, BufWriter};

use clap::Args;
use swarm_runtime::archive::{Naming, SkippedFiles, Transfer, pack_as, unpack};
use swarm_runtime::chunk::{Chunk, DATA_MAX, Ended};
use tokio::sync::mpsc;

use self::local::{Source, Target};
use self::messages::Messages;
use self::pipes::{ArchiveReader, ArchiveWriter, from_stdin};
use crate::client::{Client, Session, lost};
use crate::commands::only_task;
use crate::exit::Failure;
use crate::output;

/// Number of buffered chunks between the network and the archive thread.
const PARTS: usize = 8;

/// Copy files out of or into a running task
///
/// Paths are relative to / for a container, and to the working directory for a process: TASK:/a/b and TASK:a/b are
/// the same. Instead of a task, you can name a service that runs one task. Files are read and written as the
/// task's user. SRC/. copies the content of SRC. `-` is a tar archive on stdin or stdout. An archive from stdin is
/// unpacked into a directory.
///
/// Links that point outside the directory are skipped with a warning, or refused if they come from stdin.
/// Incomplete archives are refused, as are entries other than files, directories and links.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm cp web.1:log/today.log .\n  \
    swarm cp ./site/. web.1:public\n  \
    swarm cp web.1:data - | gzip > data.tar.gz")]
pub(crate) struct Cp {
    /// TASK:PATH, a local path, or - for an archive on stdin
    #[arg(value_name = "SRC")]
    source: String,
    /// TASK:PATH, a local path, or - for an archive on stdout
    #[arg(value_name = "DST")]
    target: String,
}

/// One side of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Place {
    Task { task: String, path: String },
    Local(String),
    Pipe,
}

impl Place {
    /// The text before the first colon is a task, unless it is empty or contains a slash.
    fn parse(text: &str) -> Self {
        match text.split_once(':') {
            _ if text == "-" => Self::Pipe,
            Some((task, path)) if !task.is_empty() && !task.contains('/') => {
                Self::Task { task: task.to_owned(), path: path.to_owned() }
            }
            Some(_) | None => Self::Local(text.to_owned()),
        }
    }
}

impl Cp {
    /// Copies the files.
    ///
    /// # Errors
    /// The first error. Later files are not copied.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match (Place::parse(&self.source), Place::parse(&self.target)) {
            (Place::Task { task, path }, to @ (Place::Local(_) | Place::Pipe)) => {
                let session = open(client, &task, Transfer::Pack { path }).await?;
                copy_from_task(session, to).await
            }
            (from @ (Place::Local(_) | Place::Pipe), Place::Task { task, path }) => {
                let naming = if from == Place::Pipe { Naming::Kept } else { Naming::Copied };
                // A missing source is reported before the session starts.
                let source = match &from {
                    Place::Local(path) => Some(Source::find(path)?),
                    Place::Pipe | Place::Task { .. } => None,
                };
                let session = open(client, &task, Transfer::Unpack { path, naming }).await?;
                copy_to_task(session, source).await
            }
            (Place::Task { .. }, Place::Task { .. }) => {
                let hint = "swarm cp A:x - | swarm cp - B:y";
                Err(Failure::usage(format!("both paths are in tasks: use `{hint}`")))
            }
            (Place::Local(_) | Place::Pipe, Place::Local(_) | Place::Pipe) => Err(Failure::usage(
                "neither path is in a task: write one of them as TASK:PATH, like web.1:log",
            )),
        }
    }
}

async fn open(client: &Client, task: &str, transfer: Transfer) -> Result<Session, Failure> {
    only_task::open_session(client, task, "files", &transfer).await
}

/// Copies from the task to this machine.
async fn copy_from_task(session: Session, to: Place) -> Result<(), Failure> {
    // Dropping the writer would close the connection.
    let Session { mut reader, writer: _open } = session;
    let (parts, received) = mpsc::channel(PARTS);
    let unpacking = match to {
        Place::Local(path) => {
            let Target { dir, name } = Target::find(&path)?;
            let input = ArchiveReader::from(received);
            Some(tokio::task::spawn_blocking(move || unpack(dir, &name, Naming::Copied, input)))
        }
        Place::Pipe | Place::Task { .. } => None,
    };
    let (mut messages, mut has_begun) = (Messages::default(), false);
    let ended = loop {
        let chunk = reader.next().await;
        has_begun |= matches!(chunk, Ok(Some(Chunk::Output(_))));
        match chunk {
            Ok(Some(Chunk::Output(data))) if unpacking.is_none() => output::deliver(&data)?,
            // If unpacking failed, its error is reported below.
            Ok(Some(Chunk::Output(data))) => {
                if parts.send(data).await.is_err()
                    && unpacking.as_ref().is_some_and(|it| it.is_finished())
                {
                    break Ended::default();
                }
            }
            Ok(Some(Chunk::Errors(text))) => messages.push(&text),
            Ok(Some(Chunk::Ended(ended))) => break ended,
            Ok(Some(_)) => {}
            Ok(None) => {
                return Err(lost("the stream ended early").of_partial("the copy", has_begun));
            }
            Err(error) => return Err(lost(&error.to_string()).of_partial("the copy", has_begun)),
        }
    };
    drop(parts);
    let unpacked = match unpacking {
        Some(unpacking) => unpacking.await.map_err(|error| Failure::failed(error.to_string()))?,
        None => Ok(SkippedFiles::default()),
    };
    // An error in the task takes precedence, since it explains an incomplete archive.
    messages.verdict(&ended).map_err(|it| it.of_partial("the copy", has_begun))?;
    let left_out = unpacked.map_err(|error| Failure::failed(error.to_string()))?;
    left_out.sentences().for_each(|it| output::warning(&it));
    Ok(())
}

/// Copies from this machine to the task.
async fn copy_to_task(session: Session, source: Option<Source>) -> Result<(), Failure> {
    let Session { mut reader, writer } = session;
    let (parts, mut packed_parts) = mpsc::channel(PARTS);
    let packing = source.map(|Source { dir, path, name }| {
        tokio::task::spawn_blocking(move || {
            let out = BufWriter::with_capacity(DATA_MAX, ArchiveWriter::from(parts));
            pack_as(dir, &path, &name, out)
        })
    });
    let is_packed = packing.is_some();
    let send = async {
        let mut writer = writer;
        if !is_packed {
            from_stdin(&mut writer).await?;
            return Ok(writer);
        }
        while let Some(part) = packed_parts.recv().await {
            writer.send(&Chunk::Input(part)).await?;
        }
        // If packing fails, `InputEnd` is not sent. The missing `InputEnd` tells the other end that the archive is
        // incomplete.
        let packed = match packing {
            Some(packing) => packing.await.map_err(io::Error::other)?,
            None => Ok(SkippedFiles::default()),
        };
        packed.map_err(io::Error::other)?.sentences().for_each(|it| output::warning(&it));
        writer.send(&Chunk::InputEnd).await?;
        Ok::<_, io::Error>(writer)
    };
    let result = async {
        let mut messages = Messages::default();
        loop {
            match reader.next().await {
                Ok(Some(Chunk::Errors(text))) => messages.push(&text),
                Ok(Some(Chunk::Ended(ended))) => return Ok((ended, messages)),
                Ok(Some(_)) => {}
                Ok(None) => return Err(lost("the stream ended early")),
                Err(error) => return Err(lost(&error.to_string())),
            }
        }
    };
    tokio::pin!(result);
    let (ended, messages) = tokio::select! {
        ended = &mut result => ended?,
        // The writer is kept, so that the connection stays open until the other end has finished.
        sent = send => match sent {
            Ok(_writer) => result.await?,
            // The other end closed the connection and has sent the reason.
            Err(error) if is_hung_up(&error) => result.await?,
            Err(error) => return Err(Failure::failed(error.to_string())),
        },
    };
    messages.verdict(&ended)
}

fn is_hung_up(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_in_a_task_or_on_this_machine() {
        let task = |task: &str, path: &str| Place::Task { task: task.into(), path: path.into() };
        for (text, want) in [
            ("web.1:log", task("web.1", "log")),
            ("web.1:", task("web.1", "")),
            ("web.1:/a:b", task("web.1", "/a:b")),
            ("./a:b", Place::Local("./a:b".into())),
            ("/a:b", Place::Local("/a:b".into())),
            (":a", Place::Local(":a".into())),
            ("a", Place::Local("a".into())),
            ("-", Place::Pipe),
        ] {
            assert_eq!(Place::parse(text), want, "{text}");
        }
    }
}
