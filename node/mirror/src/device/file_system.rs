//! Creates, mounts and grows the ext4 of a volume.
//!
//! A mount waits for the secondaries, and cannot be interrupted. So the system's tools do it: a thread that waits
//! there would keep a killed daemon from ending, and its successor from dropping the secondary.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::mount::UnmountFlags;

use crate::copy::{create_directory, image_path};
use crate::error::Error;

/// Where the tools are if the daemon's `PATH` lacks them.
const SYSTEM_PATH: [&str; 4] = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];
/// The programs, with the package that has them.
const TOOLS: [(&str, &str); 6] = [
    ("mkfs.ext4", "install e2fsprogs"),
    ("resize2fs", "install e2fsprogs"),
    ("e2fsck", "install e2fsprogs"),
    ("mount", "install util-linux"),
    ("umount", "install util-linux"),
    ("losetup", "install util-linux"),
];

/// Checks that this machine can be the primary of a volume. It opens no device, because that would load modules.
///
/// # Errors
/// [`Error::Unsupported`], with the first thing that is missing.
pub fn check_machine() -> Result<(), Error> {
    let exists = |path| Path::new(path).exists();
    let machine = [
        (rustix::process::geteuid().is_root(), "root", "run the daemon as root"),
        (exists(super::fuse::DEVICE), "FUSE", "run `modprobe fuse`"),
        (exists("/dev/loop-control"), "loop devices", "run `modprobe loop`"),
    ];
    let tools = TOOLS.map(|(program, remedy)| (find(program).is_some(), program, remedy));
    match machine.into_iter().chain(tools).find(|(is_met, ..)| !is_met) {
        Some((_, what, remedy)) => Err(Error::Unsupported { what, remedy }),
        None => Ok(()),
    }
}

/// Creates an image of `size` bytes with an empty file system in `directory`.
///
/// # Errors
/// When the directory has an image already, or the tool fails. No new image remains.
pub fn format(directory: &Path, size: u64) -> Result<(), Error> {
    create_directory(directory)?;
    let path = image_path(directory);
    let file = File::create_new(&path).map_err(Error::io("create", &path))?;
    let formatted = file.set_len(size).map_err(Error::io("extend", &path)).and_then(|()| {
        // The type keeps a small volume from getting a layout that cannot grow well.
        run("mkfs.ext4", &["-q", "-F", "-T", "default", "-b", "4096", "-m", "0"], &[&path])
    });
    formatted.map(drop).inspect_err(|_| drop(fs::remove_file(&path)))
}

/// Mounts the file that the mirror process serves at `file`. The file and its loop device end with the mount.
///
/// # Errors
/// When the device has ended, or the file system is damaged.
pub fn mount(file: &Path, at: &Path) -> Result<(), Error> {
    let mounted = mount_file(file, at);
    let detached = rustix::mount::unmount(file, UnmountFlags::DETACH);
    mounted.and(detached.map_err(Error::io("unmount", file)))
}

/// Mounts the image in `directory` without the mirror process. Its copy must not be open.
///
/// # Errors
/// When it has no file system, or a damaged one.
pub fn mount_image(directory: &Path, at: &Path) -> Result<(), Error> {
    detach(at);
    mount_file(&image_path(directory), at)
}

fn mount_file(file: &Path, at: &Path) -> Result<(), Error> {
    create_directory(at)?;
    let (device, _keeps_it) = attach(file)?;
    // The last option keeps systemd from unmounting it at a shutdown before the tasks have stopped.
    let options = ["-t", "ext4", "-o", "nodev,nosuid,noatime,errors=remount-ro,x-initrd.mount"];
    run("mount", &options, &[&device, at]).map(drop)
}

/// Removes the mounts at `at` and the mount point, even if programs use them. With a device, end that first: the
/// last flush would wait for the secondaries.
pub fn detach(at: &Path) {
    while rustix::mount::unmount(at, UnmountFlags::DETACH).is_ok() {}
    let _is_gone = fs::remove_dir(at).or_else(|_| fs::remove_file(at));
}

/// Writes the cache of the file system at `at`. This waits for the secondaries, until the device ends.
///
/// # Errors
/// When the device has ended.
pub fn sync(at: &Path) -> Result<(), Error> {
    let directory = File::open(at).map_err(Error::io("open", at))?;
    rustix::fs::syncfs(directory).map_err(Error::io("sync", at))
}

/// Like [`grow`], for the `file` of a volume that is not mounted. It needs no `CAP_SYS_RESOURCE`.
///
/// # Errors
/// When a tool fails.
pub fn grow_unmounted(file: &Path) -> Result<(), Error> {
    // It also fails after a repair. The next tool refuses a file system that is not clean.
    let _was_clean = run("e2fsck", &["-f", "-p"], &[file]);
    run("resize2fs", &[], &[file]).map(drop)
}

/// A loop device that ends with its last user. `mount -o loop` would examine all others, and wait for a stalled
/// one.
fn attach(file: &Path) -> Result<(PathBuf, File), Error> {
    // Older kernels use the cached size of the file, which is zero until it is examined.
    fs::metadata(file).map_err(Error::io("examine", file))?;
    let device = PathBuf::from(run("losetup", &["--find", "--show"], &[file])?);
    let opened = File::open(&device).map_err(Error::io("open", &device));
    // Otherwise, older kernels pass each page by itself. It works without, so a refusal is no error.
    let _is_direct = run("losetup", &["--direct-io=on"], &[&device]);
    run("losetup", &["--detach"], &[&device])?;
    Ok((device, opened?))
}

/// Unmounts a volume. This waits for its last flush, unless the device has ended.
///
/// # Errors
/// When a program still uses it.
pub fn unmount(at: &Path) -> Result<(), Error> {
    run("umount", &[], &[at]).map(drop)
}

/// Lets the mounted file system fill a volume that has grown to `size` bytes.
///
/// # Errors
/// When a tool fails. A retry is safe.
pub fn grow(at: &Path, size: u64) -> Result<(), Error> {
    const ATTEMPTS: usize = 100;
    let device = loop_device(at)?;
    for _ in 0..ATTEMPTS {
        // Older kernels use the cached size of the file. This call renews it, unless a write is under way.
        run("losetup", &[], &[&device])?;
        run("losetup", &["--set-capacity"], &[&device])?;
        let capacity = File::open(&device).and_then(|mut it| it.seek(SeekFrom::End(0)));
        if capacity.map_err(Error::io("examine", &device))? >= size {
            return run("resize2fs", &[], &[&device]).map(drop);
        }
    }
    Err(Error::Refused(format!("{} does not take its new size", device.display())))
}

fn loop_device(at: &Path) -> Result<PathBuf, Error> {
    const LOOP_MAJOR: u32 = 7;
    let device = rustix::fs::stat(at).map_err(Error::io("examine", at))?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let target = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok();
    match target.as_deref().and_then(Path::file_name).filter(|_| major == LOOP_MAJOR) {
        Some(name) => Ok(Path::new("/dev").join(name)),
        None => Err(Error::Refused(format!("no mirrored volume is mounted at {}", at.display()))),
    }
}

fn find(program: &str) -> Option<PathBuf> {
    let own = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&own).chain(SYSTEM_PATH.map(PathBuf::from));
    directories.map(|it| it.join(program)).find(|it| it.is_absolute() && it.is_file())
}

/// Returns what the program has printed.
fn run(program: &'static str, options: &[&str], paths: &[&Path]) -> Result<String, Error> {
    let path = find(program).unwrap_or_else(|| program.into());
    let arguments = options.iter().map(OsStr::new).chain(paths.iter().map(|it| it.as_os_str()));
    let output = Command::new(&path).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(Error::io("start", &path))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    Err(Error::Tool { program, output: String::from_utf8_lossy(&output.stderr).trim().to_owned() })
}
