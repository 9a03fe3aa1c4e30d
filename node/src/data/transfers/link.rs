//! Carries the files of a move: both ends of [`Method::VolumeMove`]. `swarm_volumes` has the protocol.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::FutureExt as _;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::transfer::{Transfer, TransferStep};
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::MessageStream;
use swarm_volumes::{Error, Peer};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::report;
use crate::worker::Worker;

const OPEN_WITHIN: Duration = Duration::from_secs(5);
/// Small writes are collected up to this size.
const MESSAGE: usize = 256 << 10;

/// Sends the files of a move to its target.
pub(crate) async fn serve(
    worker: Arc<Worker>,
    caller: NodeId,
    hello: Bytes,
    stream: MessageStream,
) {
    let Ok(id) = frame::decode::<ObjectId>(&hello) else { return };
    if crate::propose::read_barrier(&worker).await.is_err() {
        return;
    }
    let view = worker.consensus.view();
    let is_asked = |it: &&Arc<Transfer>| {
        it.is_move()
            && (it.from, it.to) == (Some(worker.id), caller)
            && !report::is_decided(&view, it)
    };
    let Some(transfer) = view.transfers.get(&id).filter(is_asked).cloned() else { return };
    drop(view);
    converse(&worker, transfer, stream).await.ok();
}

/// One attempt to fetch the files of a move, up to the last pass.
pub(super) async fn fetch(worker: &Arc<Worker>, transfer: &Arc<Transfer>) -> Result<(), Error> {
    let (from, hello) = (transfer.from.unwrap_or(worker.id), frame::encode(&transfer.id));
    let stream =
        worker.transport.open(from, Method::VolumeMove, hello, worker.stretch(OPEN_WITHIN)).await;
    converse(worker, transfer.clone(), stream.map_err(|it| Error::Link(io::Error::other(it)))?)
        .await
}

/// Runs this node's side on a thread. Returns only when the thread has ended, even after a cancellation.
async fn converse(
    worker: &Arc<Worker>,
    transfer: Arc<Transfer>,
    stream: MessageStream,
) -> Result<(), Error> {
    let (id, cancel, (input, output)) =
        (transfer.id, worker.tasks.token().child_token(), Default::default());
    let guard = cancel.clone().drop_guard();
    let mut link =
        Link { worker: worker.clone(), transfer: transfer.clone(), stream, cancel, input, output };
    let mut thread = tokio::task::spawn_blocking(move || {
        let worker = link.worker.clone();
        if transfer.to == worker.id {
            return worker.volumes.fetch(&transfer, !report::is_filling(&worker, id), &mut link);
        }
        worker.volumes.send(&transfer, &mut link);
        link.stream.finish();
        Ok(())
    });
    let ended = tokio::select! {
        ended = &mut thread => ended,
        () = report::until(worker, id, report::is_decided) => {
            drop(guard);
            thread.await
        }
    };
    ended.map_err(|error| Error::Link(error.into()))?
}

struct Link {
    worker: Arc<Worker>,
    transfer: Arc<Transfer>,
    stream: MessageStream,
    cancel: CancellationToken,
    input: Bytes,
    output: Vec<u8>,
}

fn wait<T>(cancel: &CancellationToken, work: impl Future<Output = T>) -> io::Result<T> {
    Handle::current()
        .block_on(cancel.run_until_cancelled(work))
        .ok_or_else(|| io::ErrorKind::BrokenPipe.into())
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.input.is_empty() {
            self.input = wait(&self.cancel, self.stream.recv())?
                .map_err(io::Error::other)?
                .unwrap_or_default();
        }
        let count = buffer.len().min(self.input.len());
        self.input.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.extend_from_slice(bytes);
        if self.output.len() >= MESSAGE {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.output.is_empty() {
            return Ok(());
        }
        let message = std::mem::take(&mut self.output).into();
        wait(&self.cancel, self.stream.send(message))?.map_err(io::Error::other)
    }
}

impl Peer for Link {
    fn is_cancelled(&self) -> bool {
        self.cancel.is_cancelled()
    }

    fn await_stop(&mut self) -> Result<(), Error> {
        let Self { worker, transfer, cancel, .. } = &*self;
        let stop = async {
            if transfer.to == worker.id {
                return report::filled(worker, transfer).await.map_err(Error::Other);
            }
            report::until(worker, transfer.id, |_, it| it.step == TransferStep::Stopping).await;
            // A task either finds the seal, or was assigned before the replica catches up.
            worker.volumes.seal(transfer)?;
            report::catch_up(worker).await;
            report::until(worker, transfer.id, report::is_stopped).await;
            report::await_orphans(worker, transfer).await;
            Ok(())
        };
        let stopped = wait(cancel, stop.boxed_local()).map_err(Error::Link);
        // The transfer may have failed, and its files may have been removed, just before the seal was written.
        if worker
            .consensus
            .view()
            .transfers
            .get(&transfer.id)
            .is_some_and(|it| !it.occupies(worker.id))
        {
            worker.volumes.forget_transfer(transfer.id)?;
        }
        stopped?
    }
}
