//! The counters of this machine from `/proc` and `/sys`, and their series with the names of node_exporter.
//!
//! All calls block. A value that the kernel lacks is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use rustix::param::clock_ticks_per_second;
use serde::{Deserialize, Serialize};

use crate::exposition::{Exposition, Labels};

/// The columns of a CPU in `/proc/stat`.
const MODES: [&str; 8] = ["user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal"];
const MEMORY: [&str; 7] =
    ["MemTotal", "MemAvailable", "MemFree", "Buffers", "Cached", "SwapTotal", "SwapFree"];

/// Memory or disk space in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    /// The size. For a disk, it excludes the free blocks that only root may use, like the percentage of `df`.
    pub total: u64,
    /// What programs can still get.
    pub available: u64,
}

impl Space {
    /// What is not available.
    pub fn used(self) -> u64 {
        self.total.saturating_sub(self.available)
    }
}

fn text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn numbers(text: &str) -> Vec<u64> {
    text.split_ascii_whitespace().map_while(|it| it.parse().ok()).collect()
}

/// The first number in the line that begins with `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|it| it.strip_prefix(name)?.strip_prefix([':', ' ']))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

/// The busy time of all CPUs in milliseconds, and their number.
pub(crate) fn cpu() -> Option<(u64, u64)> {
    let stat = text("/proc/stat");
    let [user, nice, system, _idle, _iowait, irq, softirq, ..] =
        numbers(stat.strip_prefix("cpu ")?)[..]
    else {
        return None;
    };
    let cores = stat.lines().skip(1).take_while(|it| it.starts_with("cpu")).count();
    Some(((user + nice + system + irq + softirq) * 1000 / clock_ticks_per_second(), cores as u64))
}

/// The memory of the machine.
pub fn memory() -> Option<Space> {
    let info = text("/proc/meminfo");
    Some(Space {
        total: field(&info, "MemTotal")? << 10,
        available: field(&info, "MemAvailable")? << 10,
    })
}

pub(crate) fn disk(dir: &Path) -> Option<Space> {
    let it = rustix::fs::statvfs(dir).ok().filter(|it| it.f_blocks > 0)?;
    let blocks = it.f_blocks.saturating_sub(it.f_bfree).saturating_add(it.f_bavail);
    Some(Space {
        total: blocks.saturating_mul(it.f_frsize),
        available: it.f_bavail.saturating_mul(it.f_frsize),
    })
}

/// The kernel's tables that tasks can fill: the setting with the limit, and the total and the available entries.
pub fn tables() -> Vec<(&'static str, (u64, u64))> {
    let number = |path: &str| numbers(&text(path)).first().copied();
    let threads =
        text("/proc/loadavg").split_once('/').and_then(|it| numbers(it.1).first().copied());
    let used = [
        ("kernel.pid_max", threads),
        ("kernel.threads-max", threads),
        ("fs.file-max", number("/proc/sys/fs/file-nr")),
        ("net.netfilter.nf_conntrack_max", number("/proc/sys/net/netfilter/nf_conntrack_count")),
    ];
    let table = |(setting, used): (&'static str, Option<u64>)| {
        let total = number(&format!("/proc/sys/{}", setting.replace('.', "/")))?;
        Some((setting, (total, total.saturating_sub(used?))))
    };
    used.into_iter().filter_map(table).collect()
}

/// The total and the available file descriptors of a process.
pub fn open_files(pid: u32) -> Option<(u64, u64)> {
    let total = field(&text(format!("/proc/{pid}/limits")), "Max open files")?;
    let used = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count();
    Some((total, total.saturating_sub(used as u64)))
}

pub(crate) fn oom_kills() -> Option<u64> {
    field(&text("/proc/vmstat"), "oom_kill")
}

/// The number of each thermal zone, and its temperature in degrees Celsius.
pub(crate) fn temperatures() -> Vec<(String, f32)> {
    let zone = |it: fs::DirEntry| {
        let number = it.file_name().to_str()?.strip_prefix("thermal_zone")?.to_owned();
        Some((number, text(it.path().join("temp")).trim().parse::<f32>().ok()? / 1000.0))
    };
    fs::read_dir("/sys/class/thermal").into_iter().flatten().flatten().filter_map(zone).collect()
}

/// The interfaces with their 8 columns for receiving and 8 for transmitting, except those of containers.
fn interfaces() -> Vec<(String, Vec<u64>)> {
    let table = text("/proc/net/dev");
    let rows = table.lines().filter_map(|it| it.trim_start().split_once(':'));
    let rows = rows
        .filter(|it| !it.0.starts_with("veth"))
        .map(|(name, row)| (name.to_owned(), numbers(row)));
    rows.filter(|it| it.1.len() == 16).collect()
}

/// Received and transmitted bytes. Bridges and tunnels repeat the traffic of the hardware, so they count only on a
/// machine without any, such as a container.
pub(crate) fn traffic() -> Option<[u64; 2]> {
    let is_hardware = |name: &str| Path::new(&format!("/sys/class/net/{name}/device")).exists();
    let all = interfaces().into_iter().filter(|it| it.0 != "lo");
    let (hardware, others): (Vec<_>, Vec<_>) = all.partition(|it| is_hardware(&it.0));
    let counted = if hardware.is_empty() { others } else { hardware };
    counted.iter().map(|(_, it)| [it[0], it[8]]).reduce(|sum, it| [sum[0] + it[0], sum[1] + it[1]])
}

/// Adds the series of node_exporter. `hostname` is the node's name in the cluster.
pub fn expose(out: &mut Exposition, node: &Labels, hostname: &str, data_dir: &Path) {
    let (stat, info, system) = (text("/proc/stat"), text("/proc/meminfo"), rustix::system::uname());
    for (cpu, row) in stat.lines().skip(1).filter_map(|it| it.strip_prefix("cpu")?.split_once(' '))
    {
        for (mode, ticks) in MODES.iter().zip(numbers(row)) {
            let (labels, seconds) = (
                node.with("cpu", cpu).with("mode", mode),
                ticks as f64 / clock_ticks_per_second() as f64,
            );
            out.add("node_cpu_seconds_total", "Time of a CPU in a mode.", &labels, seconds);
        }
    }
    for (name, help, value) in [
        ("node_boot_time_seconds", "When the machine booted.", field(&stat, "btime")),
        ("node_context_switches_total", "Context switches.", field(&stat, "ctxt")),
        ("node_intr_total", "Interrupts.", field(&stat, "intr")),
        ("node_vmstat_oom_kill", "Processes killed for lack of memory.", oom_kills()),
    ] {
        value.into_iter().for_each(|it| out.add(name, help, node, it));
    }
    for (name, kib) in MEMORY.iter().filter_map(|it| Some((it, field(&info, it)?))) {
        out.add(&format!("node_memory_{name}_bytes"), "A field of /proc/meminfo.", node, kib << 10);
    }
    for (minutes, load) in [1, 5, 15].iter().zip(text("/proc/loadavg").split_whitespace()) {
        out.add(&format!("node_load{minutes}"), "Load average.", node, load);
    }
    let labels =
        node.with("nodename", hostname).with("sysname", system.sysname().to_string_lossy());
    let labels = labels.with("release", system.release().to_string_lossy());
    out.add(
        "node_uname_info",
        "The kernel.",
        &labels.with("machine", system.machine().to_string_lossy()),
        1,
    );
    for (zone, celsius) in temperatures() {
        let kind = text(format!("/sys/class/thermal/thermal_zone{zone}/type"));
        let labels = node.with("zone", zone).with("type", kind.trim());
        out.add("node_thermal_zone_temp", "Temperature in degrees Celsius.", &labels, celsius);
    }
    for (device, row) in interfaces() {
        for (direction, columns) in ["receive", "transmit"].iter().zip(row.chunks(8)) {
            for (unit, value) in ["bytes", "packets", "errs", "drop"].iter().zip(columns) {
                let name = format!("node_network_{direction}_{unit}_total");
                out.add(&name, "A column of /proc/net/dev.", &node.with("device", &device), value);
            }
        }
    }
    expose_disks(out, node);
    expose_file_systems(out, node, data_dir);
}

fn expose_disks(out: &mut Exposition, node: &Labels) {
    for disk in fs::read_dir("/sys/block").into_iter().flatten().flatten() {
        let device = disk.file_name().to_string_lossy().into_owned();
        if ["loop", "ram", "zram"].iter().any(|it| device.starts_with(it)) {
            continue;
        }
        let [reads, _, read, _, writes, _, written, ..] =
            numbers(&text(disk.path().join("stat")))[..]
        else {
            continue;
        };
        let labels = node.with("device", device);
        out.add("node_disk_read_bytes_total", "Bytes read.", &labels, read * 512);
        out.add("node_disk_written_bytes_total", "Bytes written.", &labels, written * 512);
        out.add("node_disk_reads_completed_total", "Reads.", &labels, reads);
        out.add("node_disk_writes_completed_total", "Writes.", &labels, writes);
    }
}

/// The file systems on local disks, and that of the data directory. A network file system could block forever.
fn expose_file_systems(out: &mut Exposition, node: &Labels, data_dir: &Path) {
    let (table, mut mounts, mut devices) = (text("/proc/mounts"), BTreeMap::new(), BTreeSet::new());
    for line in table.lines() {
        if let [device, point, kind, ..] = line.split(' ').collect::<Vec<_>>()[..] {
            mounts.insert(point.replace("\\040", " "), (device, kind));
        }
    }
    let own = mounts.keys().rfind(|it| data_dir.starts_with(it));
    for (point, (device, kind)) in &mounts {
        let is_disk =
            device.starts_with("/dev/") && *kind != "squashfs" && !kind.starts_with("fuse");
        if (is_disk || own == Some(point))
            && devices.insert(device)
            && let Ok(it) = rustix::fs::statvfs(point.as_str())
        {
            let labels = node.with("device", device).with("fstype", kind).with("mountpoint", point);
            for (name, blocks) in
                [("size", it.f_blocks), ("free", it.f_bfree), ("avail", it.f_bavail)]
            {
                let name = format!("node_filesystem_{name}_bytes");
                out.add(
                    &name,
                    "Space of a file system.",
                    &labels,
                    blocks.saturating_mul(it.f_frsize),
                );
            }
            out.add("node_filesystem_files", "Inodes.", &labels, it.f_files);
            out.add("node_filesystem_files_free", "Free inodes.", &labels, it.f_ffree);
        }
    }
}
