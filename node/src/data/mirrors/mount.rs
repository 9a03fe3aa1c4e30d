//! Mounts, grows and unmounts the file system of a volume on its primary.

use std::path::PathBuf;
use std::time::Duration;

use swarm_data::holders::name;
use swarm_mirror::device;
use swarm_model::id::ObjectId;
use swarm_runtime::VolumeUsers;
use tokio::time::timeout;

use super::part::{Failure, Volume, on_thread};
use super::process;
use crate::data::volumes::await_unused;

/// How long the last sync of a volume may take whose users are gone. It waits for the secondaries.
const SYNC_PATIENCE: Duration = Duration::from_secs(3);
/// How often the users of a lost volume are killed, until none is left.
const KILL_AGAIN: Duration = Duration::from_millis(500);

fn device_file(volume: &Volume) -> PathBuf {
    volume.mount_point().with_extension("mirror-device")
}

/// Mounts the volume. With `grows`, its file system first grows to the size of the device.
pub(super) async fn mount(volume: &Volume, set: ObjectId, grows: bool) -> Result<(), Failure> {
    let work = move |it: &Volume| {
        let (file, at) = (device_file(it), it.mount_point());
        let parent = std::fs::create_dir_all(at.parent().unwrap_or(&at));
        parent.map_err(|error| format!("cannot create {}: {error}", at.display()))?;
        process::client(&it.node, it.id, set).serve(&file)?;
        let grown = if grows { device::grow_unmounted(&file) } else { Ok(()) };
        device::mount(&file, &at)?;
        it.node.volumes.clean_mounted(it.id)?;
        Ok(grown?)
    };
    volume.change(work).await
}

/// Lets the file system fill `size` bytes. If the kernel forbids that while it is mounted, the users stop for it.
pub(super) async fn grow(volume: &Volume, set: ObjectId, size: u64) -> Result<(), Failure> {
    match volume.change(move |it| Ok(device::grow(&it.mount_point(), size)?)).await {
        Err(Failure(why)) if why.contains("Permission denied") => {
            let why =
                format!("volume {} is growing", name(&volume.node.consensus.view(), volume.id));
            let hold = volume.node.holds.hold(vec![volume.id], why);
            await_unused(&volume.node, &hold).await;
            volume.change(|it| Ok(device::unmount(&it.mount_point())?)).await?;
            mount(volume, set, true).await?;
        }
        grown => grown?,
    }
    volume.change(move |it| Ok(it.node.volumes.note_size(&it.mount_point(), size)?)).await
}

/// Kills the users of the volume, and removes its mount. For them, that is like a power cut. They start again
/// once the volume is served.
pub(super) async fn revoke(volume: &Volume, set: ObjectId) -> Result<(), Failure> {
    let Volume { node, id, .. } = volume;
    node.holds.set_served(*id, false);
    let (at, client) = (volume.mount_point(), process::client(node, *id, set));
    let point = at.clone();
    if node
        .work
        .run(move || {
            point.symlink_metadata().is_err_and(|it| it.kind() == std::io::ErrorKind::NotFound)
        })
        .await
    {
        return Ok(());
    }

    let why = format!("volume {} is not mounted on this node", name(&node.consensus.view(), *id));
    let hold = node.holds.hold(vec![*id], why);
    let kill = async || {
        let users = VolumeUsers::new(&node.data_dir, at.clone());
        node.work.run(move || users.kill()).await;
    };
    kill().await;
    let point = at.clone();
    drop(timeout(SYNC_PATIENCE, on_thread(move || device::sync(&point))).await);
    // Without a process, the device has ended already.
    on_thread(move || client.end_device()).await.ok();
    while timeout(KILL_AGAIN, await_unused(node, &hold)).await.is_err() {
        kill().await;
    }
    let detach = |it: &Volume| {
        [it.mount_point(), device_file(it)].iter().for_each(|path| device::detach(path));
        Ok(())
    };
    volume.change(detach).await
}

/// Unmounts the volume, and closes its copy. The process ends with its last copy.
pub(super) async fn close(volume: &Volume, set: ObjectId) -> Result<(), Failure> {
    revoke(volume, set).await?;
    let (client, _turn) =
        (process::client(&volume.node, volume.id, set), volume.node.process.lock().await);
    let close = move || {
        if client.is_running()? {
            client.close()?;
            client.end_process(false);
        }
        Ok::<_, swarm_mirror::Error>(())
    };
    on_thread(close).await
}
