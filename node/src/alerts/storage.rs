//! Measures the file systems that this node's tasks use, and finds the paths that are gone.
//!
//! One thread measures all paths in turn. A path on a silent server blocks that thread: another one then takes
//! over the rest, and the path is left out until it answers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::fs::{FsWord, StatVfsMountFlags, major, minor};
use swarm_alerts::{Disk, Fault, MachineFacts, Obstacle};
use swarm_metrics::DiskTrend;
use swarm_model::anchor::folders;
use swarm_model::mount::{MountSource, VolumeSource};
use swarm_model::namespace::Namespace;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_volumes::{Volumes, mount_points};

/// A file system, as seen from one path.
#[derive(Debug, Clone)]
struct Measured {
    /// The same for all paths that share their space.
    identity: u64,
    device: u64,
    mount_point: PathBuf,
    is_read_only: bool,
    disk: Disk,
}

/// Blocks.
fn measure(path: &Path) -> io::Result<Measured> {
    let path = path.canonicalize()?;
    let (device, it) = (path.metadata()?.dev(), rustix::fs::statvfs(&path)?);
    let inside = path.ancestors().take_while(|it| it.metadata().is_ok_and(|it| it.dev() == device));
    // Like `df`, leave out the free blocks that only root may use.
    let blocks = it.f_blocks.saturating_sub(it.f_bfree).saturating_add(it.f_bavail);
    let bytes = (blocks.saturating_mul(it.f_frsize), it.f_bavail.saturating_mul(it.f_frsize));
    Ok(Measured {
        // Each subvolume of btrfs, which counts no inodes, has a device number of its own.
        identity: if it.f_files == 0 { it.f_blocks } else { device },
        device,
        mount_point: inside.last().unwrap_or(&path).to_owned(),
        is_read_only: it.f_flag.contains(StatVfsMountFlags::RDONLY) || is_shut_down(&path),
        disk: Disk { bytes, inodes: (it.f_files, it.f_ffree), ..Disk::default() },
    })
}

/// Whether ext4 has shut down, as it does after an error in Linux 6.12 to 6.14. No flag or option shows that, but
/// reading an extended attribute fails. A trial write would wear the disk.
fn is_shut_down(path: &Path) -> bool {
    const EXT4_MAGIC: FsWord = 0xef53;
    rustix::fs::statfs(path).is_ok_and(|it| it.f_type == EXT4_MAGIC)
        && rustix::fs::getxattr(path, "user.swarm", &mut [0_u8; 1]) == Err(rustix::io::Errno::IO)
}

/// Whether ext4 refuses writes to `device` after an error. Since Linux 6.15, only an option in `mounts` says so.
fn is_stopped(mounts: &str, device: u64) -> bool {
    let number = format!("{}:{}", major(device), minor(device));
    mounts.lines().any(|it| it.contains(",emergency_ro") && it.split(' ').nth(2) == Some(&number))
}

/// Why a path is measured.
#[derive(Debug, Default)]
pub(super) struct Purpose {
    /// Whether a task writes data there.
    holds_data: bool,
    /// The volume, if the path is its mount point.
    volume: Option<(Namespace, String)>,
    is_share: bool,
    /// A service whose running task needs the path for its next start.
    needed_by: Option<(Namespace, String)>,
    /// The name of the volume, if the path is its directory.
    files_of: Option<String>,
}

fn is_written(volume: &VolumeSource) -> bool {
    let mut options = volume.file_system.iter().flat_map(|it| it.options.split(','));
    !volume.read_only && options.all(|it| it != "ro")
}

/// The paths of `tasks`.
pub(super) fn paths(data_dir: &Path, tasks: &[(&Service, &Task)]) -> BTreeMap<PathBuf, Purpose> {
    let (mut all, volumes) = (BTreeMap::<PathBuf, Purpose>::new(), Volumes::new(data_dir));
    // Only the task knows the path behind a template.
    let is_known = |path: &str| path.starts_with('/') && !path.contains("{{");
    for (Service { spec, .. }, task) in tasks {
        let mut needed = match &task.template.runtime {
            RuntimeSpec::Process(it) => Vec::from_iter(it.command.first()),
            RuntimeSpec::Container(it) => Vec::from_iter(it.devices.iter().map(|it| &it.path)),
        };
        for mount in &task.template.runtime.program().mounts {
            match &mount.source {
                MountSource::Bind(it) if !it.is_engine_socket() && is_known(&it.path) => {
                    let is_folder = folders(spec, &task.template).any(|own| own.path == it.path);
                    if is_folder {
                        all.entry(PathBuf::from(&it.path)).or_default().holds_data = true;
                    }
                    needed.extend((is_folder || !it.create).then_some(&it.path));
                }
                MountSource::Volume(it) => {
                    let purpose = match it.file_system.as_ref().zip(it.volume) {
                        Some((own, _)) if own.is_bind() => {
                            needed.push(&own.device);
                            all.entry(PathBuf::from(&own.device)).or_default()
                        }
                        Some((own, id)) => {
                            let path = mount_points::directory(data_dir).join(id.to_string());
                            let purpose = all.entry(path).or_default();
                            purpose.volume = Some((spec.namespace.clone(), it.name.clone()));
                            purpose.is_share = own.is_share();
                            purpose
                        }
                        None => {
                            let is_kept = task.status.runs() && !it.name.is_empty();
                            if let Some(id) = it.volume.filter(|_| is_kept) {
                                let own = all.entry(volumes.files_path(id)).or_default();
                                own.needed_by =
                                    Some((spec.namespace.clone(), spec.name.to_string()));
                                own.files_of = Some(it.name.clone());
                            }
                            // This directory may be a disk of its own.
                            all.entry(data_dir.join("volumes")).or_default()
                        }
                    };
                    purpose.holds_data |= is_written(it);
                }
                MountSource::Bind(_) | MountSource::Tmpfs(_) | MountSource::Image(_) => {}
            }
        }
        for path in needed.into_iter().filter(|it| is_known(it) && task.status.runs()) {
            all.entry(path.into()).or_default().needed_by =
                Some((spec.namespace.clone(), spec.name.to_string()));
        }
    }
    all
}

/// What the measuring threads share with [`Storage`].
#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<PathBuf>,
    begun: BTreeSet<PathBuf>,
    done: Vec<(PathBuf, io::Result<Measured>)>,
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Measures until no path waits. Blocks.
fn drain(shared: &Mutex<Queue>) {
    let mut queue = lock(shared);
    while let Some(path) = queue.waiting.pop_front() {
        queue.begun.insert(path.clone());
        drop(queue);
        let result = measure(&path);
        queue = lock(shared);
        queue.begun.remove(&path);
        queue.done.push((path, result));
    }
}

#[derive(Debug, Default)]
struct Probe {
    /// The last measurement that has succeeded.
    good: Option<Measured>,
    /// Why the newest one has failed.
    error: Option<io::Error>,
    trend: DiskTrend,
}

/// The measurements of the paths in use.
#[derive(Debug, Default)]
pub(super) struct Storage {
    paths: BTreeMap<PathBuf, (Purpose, Probe)>,
    queue: Arc<Mutex<Queue>>,
}

impl Storage {
    /// Begins a measurement of each of `paths`, and forgets all others.
    pub(super) fn begin(&mut self, paths: BTreeMap<PathBuf, Purpose>) {
        let (mut before, mut queue) = (std::mem::take(&mut self.paths), lock(&self.queue));
        queue.waiting.clear();
        for (path, purpose) in paths {
            let (_, mut probe) = before.remove(&path).unwrap_or_default();
            if queue.begun.contains(&path) {
                probe.error = Some(io::Error::new(ErrorKind::TimedOut, "it does not answer"));
            } else {
                queue.waiting.push_back(path.clone());
            }
            self.paths.insert(path, (purpose, probe));
        }
        drop(queue);
        self.start_thread();
    }

    fn start_thread(&self) {
        if !lock(&self.queue).waiting.is_empty() {
            let (queue, thread) = (self.queue.clone(), thread::Builder::new());
            thread.name("disk-usage".to_owned()).spawn(move || drain(&queue)).ok();
        }
    }

    /// Takes the measurements that have ended. Returns whether each path has had one.
    pub(super) fn collect(&mut self, uptime: Duration) -> bool {
        let done = std::mem::take(&mut lock(&self.queue).done);
        for (path, result) in done {
            let Some((_, probe)) = self.paths.get_mut(&path) else { continue };
            match result {
                Ok(mut found) => {
                    found.disk.full_in = probe.trend.observe(uptime, found.disk.bytes.1);
                    (probe.good, probe.error) = (Some(found), None);
                }
                Err(error) => probe.error = Some(error),
            }
        }
        self.start_thread();
        self.paths.values().all(|(_, probe)| probe.good.is_some() || probe.error.is_some())
    }

    /// Adds the disk of `data_dir` and each other one with data, their faults, and the paths that are gone.
    pub(super) fn add_facts(
        &self,
        data_dir: &Path,
        full_in: Option<Duration>,
        facts: &mut MachineFacts,
    ) {
        let mounts = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
        let (mounts, mut seen) = (String::from_utf8_lossy(&mounts), BTreeSet::new());
        let mut add_disk = |facts: &mut MachineFacts, found: &Measured, disk: Disk| {
            if seen.insert(found.identity) {
                let is_read_only = found.is_read_only || is_stopped(&mounts, found.device);
                facts.faults.extend(is_read_only.then(|| Fault::ReadOnly(disk.name.clone())));
                facts.disks.push(disk);
            }
        };
        if let Ok(own) = measure(data_dir) {
            add_disk(facts, &own, Disk { full_in, ..own.disk.clone() });
        }

        for (path, (purpose, probe)) in &self.paths {
            let mount_point = probe.good.as_ref().map_or(path, |it| &it.mount_point);
            let name = match &purpose.volume {
                Some((_, volume)) => format!("volume {volume}"),
                None => mount_point.display().to_string(),
            };
            let is_unmounted =
                purpose.volume.is_some() && mount_point.file_name() != path.file_name();
            match (&probe.error, &probe.good) {
                (None, Some(found)) if purpose.holds_data && !is_unmounted => {
                    add_disk(facts, found, Disk { name, ..found.disk.clone() });
                }
                (None, _) => {}
                (Some(error), _) => purpose.add_failure(path, name, error, facts),
            }
        }
    }
}

impl Purpose {
    /// `name` is that of the disk.
    fn add_failure(&self, path: &Path, name: String, error: &io::Error, facts: &mut MachineFacts) {
        let why = error.to_string();
        if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
            let gone = match self.files_of.clone() {
                Some(volume) => Obstacle::LostVolume(volume),
                None => Obstacle::MissingPath(path.display().to_string()),
            };
            let user = self.needed_by.clone();
            facts.obstacles.extend(user.map(|(namespace, service)| (namespace, service, gone)));
        } else if error.kind() == ErrorKind::PermissionDenied {
            // A server may refuse root, and admit the user of the task.
        } else if let Some((namespace, volume)) = self.volume.clone().filter(|_| self.is_share) {
            facts.faults.push(Fault::Share { namespace, volume, why });
        } else {
            facts.faults.push(Fault::Disk { name, why });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data() -> Purpose {
        Purpose { holds_data: true, ..Purpose::default() }
    }

    fn facts(storage: &mut Storage, data_dir: &Path) -> MachineFacts {
        while !storage.collect(Duration::ZERO) {
            thread::yield_now();
        }
        let mut facts = MachineFacts::default();
        storage.add_facts(data_dir, None, &mut facts);
        facts
    }

    #[test]
    fn each_file_system_counts_once_and_a_lost_path_is_an_obstacle() {
        let home = tempfile::tempdir().expect("is made");
        let (dir, gone) = (home.path(), home.path().join("gone"));
        let named = |name: &str| Some((Namespace::default(), name.to_owned()));
        let mut storage = Storage::default();
        storage.begin(BTreeMap::from([
            (dir.to_owned(), data()),
            ("/proc/sys".into(), data()),
            ("/proc/sys/kernel".into(), data()),
            ("/sys/kernel".into(), Purpose { volume: named("unmounted"), ..data() }),
            (gone.clone(), Purpose { needed_by: named("web"), ..data() }),
        ]));
        let facts = facts(&mut storage, dir);
        assert_eq!(Vec::from_iter(facts.disks.into_iter().map(|it| it.name)), ["", "/proc"]);
        let obstacles = Vec::from_iter(facts.obstacles.into_iter().map(|it| it.2));
        assert_eq!(obstacles, [Obstacle::MissingPath(gone.display().to_string())]);
    }

    #[test]
    fn a_silent_share_is_a_fault_and_holds_up_no_other_path() {
        let home = tempfile::tempdir().expect("is made");
        let (dir, mut storage) = (home.path(), Storage::default());
        let (namespace, volume) = (Namespace::default(), "films".to_owned());
        let share =
            Purpose { volume: Some((namespace.clone(), volume.clone())), is_share: true, ..data() };
        lock(&storage.queue).begun.insert("/a/share".into());
        storage.begin(BTreeMap::from([("/a/share".into(), share), (dir.to_owned(), data())]));
        let why = "it does not answer".to_owned();
        assert_eq!(facts(&mut storage, dir).faults, [Fault::Share { namespace, volume, why }]);

        lock(&storage.queue).done.push(("/a/share".into(), measure(dir)));
        assert_eq!(facts(&mut storage, dir).faults, []);
    }

    #[test]
    fn ext4_after_an_error_counts_as_read_only() {
        let mounts = "21 1 8:1 / / rw - ext4 /dev/sda1 rw,errors=remount-ro\n\
                      22 21 8:17 / /srv rw - ext4 /dev/sdb1 rw,errors=remount-ro,emergency_ro\n";
        assert_eq!([1, 17].map(|it| is_stopped(mounts, rustix::fs::makedev(8, it))), [false, true]);
    }
}
