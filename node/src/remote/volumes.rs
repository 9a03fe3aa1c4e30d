//! Exports, imports and deletes the files of a volume on this node: the server side of [`Method::Volume`].
//!
//! [`Method::Volume`]: swarm_net::rpc::Method::Volume

use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use swarm_control::task_name;
use swarm_data::guard::{Step, Verdict, judge};
use swarm_data::slot_directories::{self, SlotDirectories};
use swarm_gate::remote::request::{VolumeAsk, VolumeOperation};
use swarm_images::memory::Memory;
use swarm_model::fence::Barrier;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_net::frame;
use swarm_net::transport::{MessageReceiver, MessageSender, MessageStream};
use swarm_runtime::chunk::{Chunk, DATA_MAX, Ended};
use swarm_volumes::{Unused, Volumes};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::core::Core;
use crate::data::mirrors::await_mounts;
use crate::data::volumes::{self, Existence, Restored};
use crate::propose;
use crate::worker::Worker;

/// Number of buffered parts between the network and the disk.
const PARTS: usize = 16;
/// How long an import waits for the cluster to record that this node holds the volume's data.
const PATIENCE: Duration = Duration::from_secs(20);

/// Serves a request from another node. `silence` is a timeout: an import fails if the caller sends nothing for
/// that long.
pub(super) async fn serve(
    worker: Arc<Worker>,
    silence: Duration,
    hello: Bytes,
    stream: MessageStream,
) {
    let Ok(ask) = frame::decode::<VolumeAsk>(&hello) else { return };
    let (mut sender, receiver) = stream.split();
    let stop = worker.tasks.token();
    let work = async {
        let done = match ask.transfer {
            VolumeOperation::Export => export(&worker, ask, &mut sender).await,
            VolumeOperation::Import => {
                import(&worker, ask, receiver, silence, false, None, None).await
            }
            VolumeOperation::Restore { replace, lost, slot } => {
                import(&worker, ask, receiver, silence, replace, lost, slot).await
            }
            VolumeOperation::SetAside { slot } => {
                let renamed =
                    volumes::delete_unused(&worker, ask.volume, ask.name, Some(slot), true);
                Box::pin(renamed).await.map(|()| String::new())
            }
            VolumeOperation::Delete { slot } => {
                let deleted = volumes::delete_unused(&worker, ask.volume, ask.name, slot, false);
                Box::pin(deleted).await.map(|()| String::new())
            }
        };
        let ended = match done {
            Ok(message) => Ended { code: 0, message },
            Err(message) => Ended { code: 1, message },
        };
        drop(sender.send(Chunk::Ended(ended).to_message()).await);
        sender.finish();
    };
    stop.run_until_cancelled(work).await;
}

/// Sends all files. Returns a message for the user.
async fn export(worker: &Worker, ask: VolumeAsk, to: &mut MessageSender) -> Result<String, String> {
    await_mounts(worker, &[ask.volume]).await;
    let (parts, mut packed) = mpsc::channel(PARTS);
    let (volumes, id, name) = (worker.volumes.clone(), ask.volume, ask.name.clone());
    let (before, writer_at_start) = (volumes.unused(id), writer(worker, id));
    let pack = move || {
        let out = BufWriter::with_capacity(DATA_MAX, PackedWriter(parts));
        volumes.export(ask.volume, &ask.name, out)
    };
    let packing = tokio::task::spawn_blocking(pack);
    while let Some(part) = packed.recv().await {
        let sent = to.send(Chunk::Output(part).to_message()).await;
        sent.map_err(|error| error.to_string())?;
    }
    let left_out = packing.await.map_err(|error| error.to_string())?;
    let left_out = left_out.map_err(|error| error.to_string())?;
    let sockets = match left_out.count {
        0 => None,
        1 => Some(format!("{} is a socket and was left out", left_out.first)),
        many => Some(format!("{} and {} more sockets were left out", left_out.first, many - 1)),
    };
    let has_started = (worker.volumes.unused(id) != before).then(|| "a new task".to_owned());
    let torn = writer_at_start.or_else(|| writer(worker, id)).or(has_started).map(|task| {
        format!(
            "{task} could write to volume {name} during the export, so the files in the archive may not fit \
             together: stop the task first for a reliable copy"
        )
    });
    Ok(torn.into_iter().chain(sockets).collect::<Vec<_>>().join("\n"))
}

/// The name of a task on this node that can write to a volume.
fn writer(core: &Core, volume: ObjectId) -> Option<String> {
    let view = core.consensus.view();
    let writes =
        |task: &Task| task.template.runtime.program().written_volumes().any(|it| it == volume);
    let mut started =
        view.tasks_on(core.id).filter(|it| it.status.state >= ObservedState::Starting);
    started.find(|task| writes(task)).map(|task| task_name(&view, task))
}

/// Creates the volume from the received archive, and records that this node holds data for the volume. Returns a
/// message for the user.
async fn import(
    worker: &Arc<Worker>,
    ask: VolumeAsk,
    mut from: MessageReceiver,
    silence: Duration,
    replace: bool,
    lost: Option<NodeId>,
    slot: Option<u32>,
) -> Result<String, String> {
    let (parts, arriving) = mpsc::channel(PARTS);
    let (store, VolumeAsk { volume: id, name, .. }) = (worker.volumes.clone(), ask);
    let before = store.unused(id);
    // The requesting node has checked that the volume is unused, but a task may have started since.
    let read = propose::read_barrier(worker).await;
    read.map_err(|error| format!("volume {name} cannot be imported now: {error}"))?;
    confine_import(worker, id)
        .map_err(|why| format!("volume {name} cannot be imported on this node: {why}"))?;
    let scope = scope(worker, id, &name, lost, slot).await?;
    let input = PackedReader { parts: arriving, part: Bytes::new(), is_over: false };
    let called = name.clone();
    let memory = memory_for(worker, id)?;
    let unpacking = tokio::task::spawn_blocking(move || {
        let _memory = memory.enter();
        unpack(&store, before, &called, input, scope, replace)
    });
    while let Some(message) = from.recv_unless_silent(silence).await {
        let part = match Chunk::of_message(message) {
            Ok(Chunk::Ping) => continue,
            Ok(Chunk::Input(part)) => Some(part),
            Ok(Chunk::InputEnd) => None,
            Ok(_) | Err(_) => break,
        };
        let is_last = part.is_none();
        // A failed send means that the unpacking thread has refused the archive, so the rest is not read.
        if parts.send(part).await.is_err() || is_last {
            break;
        }
    }
    drop(parts);
    let unpacked = unpacking.await.map_err(|error| error.to_string())?;
    let (slots, warning) = unpacked.map_err(|error| error.to_string())?;
    let restored: Vec<Restored> =
        slots.into_iter().filter_map(|slot| lost.map(|node| (node, slot))).collect();
    match timeout(PATIENCE, announced(worker, id, restored)).await {
        Ok(Some(Existence::Noted)) => Ok(warning),
        Ok(Some(Existence::Removed)) => {
            Err(format!("volume {name} and its files were removed during the import"))
        }
        Ok(None) | Err(_) => Ok(format!(
            "volume {name} was imported, but there is no leader to record that: until there is one, \
             tasks may start on other nodes"
        )),
    }
}

/// Applies the allowed nodes and the storage quota of the volume's namespace.
fn confine_import(worker: &Worker, id: ObjectId) -> Result<(), Barrier> {
    let view = worker.consensus.view();
    let Some(namespace) = view.objects.get(&id).map(|it| it.spec.namespace()) else {
        return Ok(());
    };
    worker.volumes.set_budget(id, worker.storage.budget(namespace.clone()));
    view.nodes.get(&worker.id).map_or(Ok(()), |node| view.namespaces.fence(namespace).check(node))
}

/// The memory in which an archive for the volume `id` is decompressed.
fn memory_for(worker: &Worker, id: ObjectId) -> Result<Memory, String> {
    let view = worker.consensus.view();
    let tenant = view.objects.get(&id).and_then(|it| view.namespaces.tenant(it.spec.namespace()));
    match &worker.images {
        Some(images) => Ok(images.of_tenant(tenant)?.here().memory().clone()),
        None => Ok(Memory::default()),
    }
}

/// The part of a volume that an import restores.
enum Scope {
    /// All files, whatever the archive has.
    Volume,
    /// The volume's vanished directory. All slots of this node start once it is back, so the archive must have all
    /// of these directories.
    Vanished(Vec<String>),
    /// The directories of single slots. A slot keeps waiting if the archive lacks its directory.
    Slots(SlotDirectories),
}

/// The scope of an import in place of the removed node `lost`. Fails if the import would replace files that a task
/// uses, or that another slot needs.
async fn scope(
    worker: &Worker,
    id: ObjectId,
    name: &str,
    lost: Option<NodeId>,
    slot: Option<u32>,
) -> Result<(Scope, Verdict), String> {
    let store = worker.volumes.clone();
    let is_missing = worker.work.run(move || store.find(id).is_none()).await;
    let view = worker.consensus.view();
    let has_slots = |node: NodeId| {
        view.volume_data.get(&id).and_then(|data| data.nodes.get(&node)).map(|it| !it.is_empty())
    };
    let is_home = has_slots(worker.id) == Some(true);
    let has_vanished = is_home && is_missing;
    let mut wanted = slot_directories::to_import(&view, id, worker.id, lost, slot);
    wanted.retain(|_, _| !has_vanished);
    let verdict = judge(&view, id, worker.id, Step::Import(&wanted))?;
    if !wanted.is_empty() {
        return Ok((Scope::Slots(wanted), verdict));
    }
    // The requesting node may have expected an import beside this node's slots, for a loss that is now settled.
    if is_home && lost.is_some_and(|node| has_slots(node) != Some(false)) {
        return Err(format!(
            "the import would replace the data of other slots in volume {name}: see `swarm status`, and choose a \
             node without data of this volume with --node"
        ));
    }
    let own: Vec<String> = slot_directories::on(&view, id, worker.id).into_values().collect();
    Ok((
        if has_vanished && !own.is_empty() { Scope::Vanished(own) } else { Scope::Volume },
        verdict,
    ))
}

/// Unpacks the archive, which blocks. Returns the restored slots, where `None` stands for all slots, and a warning
/// about the slots that keep waiting.
fn unpack(
    store: &Volumes,
    before: Unused,
    name: &str,
    input: PackedReader,
    (scope, verdict): (Scope, Verdict),
    replace: bool,
) -> Result<(Vec<Option<u32>>, String), swarm_volumes::Error> {
    let (mut slots, mut warnings) = (vec![None], Vec::new());
    match scope {
        Scope::Volume if replace => store.replace(&verdict, before, name, input)?,
        Scope::Volume => store.import(before, name, input)?,
        Scope::Vanished(entries) => store.import_complete(before, name, input, &entries)?,
        Scope::Slots(wanted) => {
            let entries: Vec<String> = wanted.values().cloned().collect();
            let found = store.import_entries(&verdict, before, name, input, &entries, replace)?;
            slots.clear();
            for (slot, entry) in wanted {
                if found.contains(&entry) {
                    slots.push(Some(slot));
                } else {
                    warnings.push(format!(
                        "the data of slot {slot} are still lost: the archive has no directory ./{entry}/"
                    ));
                }
            }
        }
    }
    Ok((slots, warnings.join("\n")))
}

/// Tells the cluster that this node holds data for a volume. Continues even if the caller no longer waits. Returns
/// `None` if the node stops first. In that case, the node reports the data after its next start.
async fn announced(worker: &Arc<Worker>, id: ObjectId, lost: Vec<Restored>) -> Option<Existence> {
    let (done, existence) = oneshot::channel();
    let (node, cancel) = (worker.clone(), worker.tasks.token());
    let announce = async move {
        let Some(existence) = cancel.run_until_cancelled(volumes::announce(&node, id, &lost)).await
        else {
            return;
        };
        if existence == Existence::Removed {
            volumes::delete(&node, id).await;
        }
        done.send(existence).ok();
    };
    worker.tasks.spawn("volume announcement", announce);
    existence.await.ok()
}

/// A blocking writer for the thread that packs the archive.
struct PackedWriter(mpsc::Sender<Bytes>);

impl Write for PackedWriter {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        let part = &part[..part.len().min(DATA_MAX)];
        let sent = self.0.blocking_send(Bytes::copy_from_slice(part));
        sent.map_err(|_closed| io::Error::from(io::ErrorKind::BrokenPipe))?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A blocking reader for the thread that unpacks the archive. A `None` in `parts` marks the end of the archive.
struct PackedReader {
    parts: mpsc::Receiver<Option<Bytes>>,
    part: Bytes,
    is_over: bool,
}

impl Read for PackedReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() && !self.is_over {
            match self.parts.blocking_recv() {
                Some(Some(part)) => self.part = part,
                Some(None) => self.is_over = true,
                // The sender disconnected before the end, so the archive is incomplete.
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
            }
        }
        let count = buffer.len().min(self.part.len());
        self.part.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// The request, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_model::id::ObjectId;
    use swarm_net::fuzz::message;

    use super::*;

    /// A request for each operation.
    pub(crate) const ASK: Target = Target::new("node.volume-ask", message::<VolumeAsk>, || {
        let ask = |transfer| VolumeAsk {
            volume: ObjectId::from_raw(4),
            name: "data".to_owned(),
            transfer,
        };
        let all = [
            VolumeOperation::Export,
            VolumeOperation::Import,
            VolumeOperation::Delete { slot: Some(2) },
            VolumeOperation::Restore {
                replace: true,
                lost: Some(NodeId::from_raw(5)),
                slot: Some(1),
            },
            VolumeOperation::SetAside { slot: 2 },
        ];
        all.into_iter().map(|transfer| frame::encode(&ask(transfer)).to_vec()).collect()
    });
}
