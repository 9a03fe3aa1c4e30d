//! File systems for nodes. One kind is ext4 on a loop device, which supports simulated power cuts. The other kind
//! is a small in-memory file system that can be filled. Dropping a disk unmounts it.
//!
//! To simulate a power cut, ext4 is shut down without flushing its journal, as file system test suites do. From
//! then on, no unsynced data reaches the device. The next mount replays the journal.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

/// A Perl script that calls `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH` on all given directories. A
/// single process makes all calls, so that the file systems stop within a millisecond of each other.
const SHUTDOWN: &str = r#"for my $at (@ARGV) { open(my $fh, "<", $at) or die "$at: $!";
    my $flags = pack("L", 2); ioctl($fh, 0x8004587D, $flags) or die "$at: $!"; }"#;
/// The directory that holds the disk images, if the machine has enough memory. The images need no real disk, since
/// only the file systems on them are under test.
const MEMORY: &str = "/dev/shm";
/// Minimum size of `MEMORY`. It is enough for the disks of every cluster in the tests.
const MEMORY_MIB: u64 = 2048;
/// Number of attempts to unmount a file system that is in use, one every 100 ms.
const BUSY_LOOKS: u32 = 100;

/// The file system of a node.
#[derive(Debug)]
pub struct Disk {
    at: PathBuf,
    image: Option<PathBuf>,
    mounted: bool,
}

impl Disk {
    /// Creates an empty ext4 file system of `mib` MiB at `at`. Its power can be cut.
    ///
    /// # Errors
    /// When the file system cannot be created.
    pub fn ext4(at: &Path, mib: u64) -> Result<Self> {
        Self::format(at, mib, Command::new("mkfs.ext4").args(["-q", "-F"]))
    }

    /// Creates an empty btrfs file system of `mib` MiB at `at`. Its files can share blocks.
    ///
    /// # Errors
    /// When the file system cannot be created.
    pub fn btrfs(at: &Path, mib: u64) -> Result<Self> {
        Self::format(at, mib, Command::new("mkfs.btrfs").arg("-q"))
    }

    fn format(at: &Path, mib: u64, mkfs: &mut Command) -> Result<Self> {
        let tail = at.to_string_lossy().replace('/', "_");
        let image = Self::images().join(format!("swarm_chaos{tail}.img"));
        fs::create_dir_all(at)?;
        fs::File::create(&image)?.set_len(mib * 1024 * 1024)?;
        let mut disk = Self { at: at.to_owned(), image: Some(image.clone()), mounted: false };
        run(mkfs.arg(&image))?;
        disk.mount()?;
        Ok(disk)
    }

    /// The directory for the images.
    pub fn images() -> PathBuf {
        let memory = rustix::fs::statvfs(MEMORY).map(|it| it.f_blocks.saturating_mul(it.f_frsize));
        match memory {
            Ok(size) if size >= MEMORY_MIB * 1024 * 1024 => PathBuf::from(MEMORY),
            _ => std::env::temp_dir(),
        }
    }

    /// Creates an empty file system of `mib` MiB in memory at `at`.
    ///
    /// # Errors
    /// When the file system cannot be created.
    pub fn small(at: &Path, mib: u64) -> Result<Self> {
        fs::create_dir_all(at)?;
        let size = format!("size={mib}m");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at))?;
        Ok(Self { at: at.to_owned(), image: None, mounted: true })
    }

    /// The mount point.
    pub fn at(&self) -> &Path {
        &self.at
    }

    /// Mounts the image.
    ///
    /// # Errors
    /// When the file system cannot be mounted.
    pub fn mount(&mut self) -> Result<()> {
        let image = self.image.as_ref().context("this disk is in memory and has no image")?;
        // A mount namespace of another test can keep the stopped file system mounted, and its loop device then
        // writes old blocks at any later time. So each mount gets a new copy of the image, and a new device.
        let copy = image.with_extension("new");
        run(Command::new("cp").arg("--sparse=always").args([image, &copy]))?;
        fs::rename(&copy, image)?;
        let device = output(Command::new("losetup").args(["--find", "--show"]).arg(image))?;
        let mounted = run(Command::new("mount").arg(device.trim_end()).arg(&self.at));
        self.mounted = mounted.is_ok();
        // Detaching right away is safe: a device that is in use is only released when its last user is gone.
        run(Command::new("losetup").args(["--detach", device.trim_end()])).and(mounted)
    }

    /// Cuts the power of the file systems at these mount points.
    ///
    /// # Errors
    /// When a file system cannot be stopped.
    pub fn stop_all(places: &[PathBuf]) -> Result<()> {
        run(Command::new("perl").args(["-e", SHUTDOWN]).args(places))
    }

    /// Unmounts the file system when it is no longer in use.
    ///
    /// # Errors
    /// When the file system remains in use.
    pub fn unmount(&mut self) -> Result<()> {
        for _ in 0..BUSY_LOOKS {
            if run(Command::new("umount").arg(&self.at)).is_ok() {
                self.mounted = false;
                return Ok(());
            }
            // Killed processes need a moment to close their files.
            let _interrupted = rustix::thread::nanosleep(&rustix::thread::Timespec {
                tv_sec: 0,
                tv_nsec: 100_000_000,
            });
        }
        bail!("{} is still in use", self.at.display())
    }

    /// Fills the file system completely with an additional file.
    ///
    /// # Errors
    /// When the file system does not become full.
    pub fn fill(&self) -> Result<Filler> {
        let filler = Filler(self.at.join("filler"));
        filler.grow()?;
        Ok(filler)
    }
}

/// The file that fills a file system. Dropping it removes the file.
#[derive(Debug)]
pub struct Filler(PathBuf);

impl Filler {
    /// Fills the space that has become free in the meantime.
    ///
    /// # Errors
    /// When the file system does not become full.
    pub fn grow(&self) -> Result<()> {
        let mut dd = Command::new("dd");
        dd.args(["if=/dev/zero", "bs=4096", "status=none", "oflag=append", "conv=notrunc"]);
        dd.arg(format!("of={}", self.0.display()));
        let full = dd.stderr(Stdio::null()).status().context("run dd")?;
        ensure!(!full.success(), "the disk of {} did not fill up", self.0.display());
        Ok(())
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.0) {
            tracing::error!(file = %self.0.display(), %error, "the disk stays full");
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.mounted
            && let Err(error) = self.unmount()
        {
            tracing::error!(at = %self.at.display(), %error, "could not unmount the disk");
        }
        if let Some(image) = &self.image
            && let Err(error) = fs::remove_file(image)
        {
            tracing::error!(image = %image.display(), %error, "could not remove the disk image");
        }
    }
}

fn run(command: &mut Command) -> Result<()> {
    output(command).map(drop)
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("{command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim_end());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
