//! QEMU's process for one guest. It emulates the processor, so this machine needs no virtualization.

use std::fs;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use crate::command::{Background, Result, ensure, run};
use crate::lan;
use crate::wait::{self, BOOT_PATIENCE};

/// The drivers of devices that no test uses take a good part of a boot.
const KERNEL_OPTIONS: &str = "root=/dev/vda ro console=ttyS0 mitigations=off cryptomgr.notests \
    systemd.mask=modprobe@drm.service \
    modprobe.blacklist=ata_piix,ata_generic,floppy,pcspkr,i2c_piix4,psmouse,serio_raw,evdev,button,kvm_amd";

/// How a guest starts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Start<'a> {
    /// Boots from its disk, with these additional options for the kernel.
    Boot(&'a str),
    /// Replaces its disk with this snapshot, and continues from the state in it.
    Resume(&'a Path),
}

/// Dropping the emulator cuts the guest's power. It also ends when the guest shuts down or reboots.
pub(crate) struct Emulator {
    process: Background,
    disks: PathBuf,
    number: u8,
}

/// Creates the disk of a guest in `disks`. It stores only the differences from the image.
pub(crate) fn create_disk(disks: &Path, image: &Path, number: u8) -> Result {
    let base = image.join("disk");
    let create = format!("qemu-img create -q -f qcow2 -F raw -b '{}'", base.display());
    run(disks, &format!("{create} {number}.qcow2")).map(drop)
}

/// The place of a guest's snapshot. Another version of QEMU may not be able to resume it.
pub(crate) fn snapshot_file(image: &Path, number: u8) -> Result<PathBuf> {
    let version = run(image, "qemu-system-x86_64 --version | awk 'NR == 1 { print $4 }'")?.text;
    Ok(image.join(format!("guest{number}-qemu-{version}.qcow2")))
}

impl Emulator {
    /// Writes the guest's console to the file `console`.
    pub(crate) fn start(
        disks: &Path,
        image: &Path,
        number: u8,
        start: Start<'_>,
        console: &Path,
    ) -> Result<Self> {
        let (options, load) = match start {
            Start::Boot(options) => (options, ""),
            Start::Resume(snapshot) => {
                fs::copy(snapshot, disks.join(format!("{number}.qcow2")))?;
                ("", "-loadvm booted")
            }
        };
        let (image, mac) = (image.display(), lan::mac(number));
        let line = format!(
            "nice -n 5 qemu-system-x86_64 -accel tcg -m 1536 -nodefaults -display none -no-reboot {load} \
             -serial stdio -monitor unix:{number}.monitor,server,nowait \
             -kernel '{image}/kernel' -initrd '{image}/initrd' -drive file={number}.qcow2,if=virtio,cache=unsafe \
             -append '{KERNEL_OPTIONS} systemd.hostname=guest{number} {options}' \
             -netdev tap,id=lan,ifname=port{number},script=no,downscript=no \
             -device virtio-net-pci,netdev=lan,mac={mac},romfile= -device virtio-rng-pci"
        );
        let process = Background::start(disks, &line, console)?;
        Ok(Self { process, disks: disks.to_owned(), number })
    }

    pub(crate) fn await_end(&mut self) -> Result {
        wait::within(BOOT_PATIENCE, || {
            ensure!(self.process.has_ended(), "guest{} has not shut down", self.number);
            Ok(())
        })
    }

    /// Stops the guest, and moves its disk and its memory to the file `snapshot`.
    pub(crate) fn save(mut self, snapshot: &Path) -> Result {
        // The path of a socket is limited to 107 bytes.
        let dir = fs::File::open(&self.disks)?;
        let path = format!("/proc/self/fd/{}/{}.monitor", dir.as_raw_fd(), self.number);
        let mut monitor = UnixStream::connect(path)?;
        monitor.write_all(b"savevm booted\nquit\n")?;
        io::copy(&mut monitor, &mut io::sink())?;
        self.await_end()?;
        let disk = format!("{}.qcow2", self.number);
        run(&self.disks, &format!("qemu-img snapshot -l {disk}"))?.has("booted")?;
        Ok(fs::rename(self.disks.join(disk), snapshot)?)
    }
}
