//! Starts and ends the mirror process, and is its entry point.

use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use swarm_file::memory::memory_dir;
use swarm_mirror::device;
use swarm_mirror::process::{Client, Settings};
use swarm_mirror::stream::PrivateKey;
use swarm_mirror::volume::Users;
use swarm_model::id::ObjectId;
use swarm_net::ca::SealKey;
use swarm_runtime::VolumeUsers;
use swarm_runtime::process::allocator::Allocator;
use swarm_volumes::mount_points;

use super::part::{Failure, Mirrors};

/// The first argument of the process. The data directory follows, and its standard input has its settings.
const ARGUMENT: &str = "volume-mirror";
const START_WITHIN: Duration = Duration::from_secs(30);

fn socket(data_dir: &Path) -> PathBuf {
    memory_dir(data_dir).join("mirror.sock")
}

/// The copies of different sets have different names, so they never meet.
pub(super) fn client(node: &Mirrors, volume: ObjectId, set: ObjectId) -> Client {
    Client::new(&socket(&node.data_dir), &format!("{volume}-{set}"))
}

/// The TCP address of the process on the node whose mesh has `address`.
pub(super) fn address(mesh: SocketAddr) -> SocketAddr {
    SocketAddr::new(mesh.ip(), mesh.port().wrapping_add(1))
}

/// It follows from the node's key, so no disk has it unless autolock is off.
pub(super) fn key(node: &Mirrors) -> PrivateKey {
    let seed = SealKey::of_node(node.identity.borrow().key(), "streams of mirrored volumes");
    PrivateKey::from_seed(seed.expose())
}

/// Starts the process. Blocking.
pub(super) fn start(node: &Mirrors) -> Result<(), Failure> {
    let settings =
        Settings { socket: socket(&node.data_dir), address: address(node.listen), key: key(node) };
    let start = || -> io::Result<String> {
        std::fs::create_dir_all(memory_dir(&node.data_dir))?;
        let ((mut own, other), mut failure) = (UnixStream::pair()?, String::new());
        swarm_network::start_beside(ARGUMENT, std::slice::from_ref(&node.data_dir), other.into())?;
        own.set_read_timeout(Some(START_WITHIN))?;
        own.write_all(&serde_json::to_vec(&settings)?)?;
        own.shutdown(Shutdown::Write)?;
        own.read_to_string(&mut failure)?;
        Ok(failure)
    };
    match start().unwrap_or_else(|error| error.to_string()) {
        failure if failure.is_empty() => Ok(()),
        failure => Err(Failure(format!("the mirror process does not start: {failure}"))),
    }
}

/// Ends the process and the mounts of a stopped node, like a power cut. Blocking.
#[cfg(feature = "testing")]
pub fn end(data_dir: &Path) {
    Client::new(&socket(data_dir), "").end_process(true);
    mounts(data_dir).for_each(|it| device::detach(&it));
}

/// Prepares the copies of a stopped node for the last writes of its tasks. Blocking.
pub fn begin_shutdown(data_dir: &Path) {
    Client::new(&socket(data_dir), "").begin_shutdown();
}

/// Unmounts the volumes of a node whose tasks have ended, and ends the process. Blocking.
///
/// # Errors
/// The volumes that could not write their caches. All are unmounted nevertheless.
pub fn finish_shutdown(data_dir: &Path) -> Result<(), String> {
    let unmount = |at: PathBuf| {
        // The other mounts are devices and drafts.
        let is_volume = at.extension().is_some_and(|it| it == "mirror");
        let failure = is_volume.then(|| device::sync(&at).err()).flatten();
        device::detach(&at);
        failure
            .map(|it| format!("a mirrored volume keeps only its synced writes: {}", it.in_full()))
    };
    let failures = std::thread::scope(|scope| {
        let threads = Vec::from_iter(mounts(data_dir).map(|at| scope.spawn(move || unmount(at))));
        Client::new(&socket(data_dir), "").finish_shutdown();
        Vec::from_iter(
            threads.into_iter().filter_map(|it| it.join().expect("a panic ends the process")),
        )
    });
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

fn mounts(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries =
        std::fs::read_dir(mount_points::directory(data_dir)).into_iter().flatten().flatten();
    entries.filter(|it| it.file_name().to_string_lossy().contains(".mirror")).map(|it| it.path())
}

struct Tasks(VolumeUsers);

impl Users for Tasks {
    fn suspend(&mut self) {
        self.0.suspend();
    }

    fn resume(&mut self) {
        self.0.resume();
    }

    fn kill(&mut self) {
        self.0.kill();
    }
}

/// Runs this process as the mirror process if `arguments` ask for that. They begin with the program's name.
pub fn run_if_asked(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    (arguments.nth(1)? == ARGUMENT).then_some(())?;
    let _has_ended = arguments.next().map(|data_dir| serve(data_dir.into()));
    Some(ExitCode::FAILURE)
}

fn serve(data_dir: PathBuf) -> io::Result<()> {
    // The terminal of a daemon in the foreground must not end it.
    rustix::process::setsid().ok();
    rustix::thread::set_name(c"volume-mirror").ok();
    // Each device has a buffer of 16 MiB, of which it touches little. Reused memory would be zeroed in full.
    Allocator::return_large_blocks();
    let daemon = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let settings = serde_json::from_reader(io::BufReader::new(&daemon))?;
    let users = move |name: &str| -> Box<dyn Users> {
        let volume = name.split('-').next().and_then(|it| it.parse().ok()).unwrap_or_default();
        Box::new(Tasks(VolumeUsers::new(&data_dir, mount_points::of_mirror(&data_dir, volume))))
    };
    let ready = || drop(daemon.shutdown(Shutdown::Both));
    let Err(error) = swarm_mirror::process::run(&settings, users, ready);
    (&daemon).write_all(error.in_full().as_bytes())
}
