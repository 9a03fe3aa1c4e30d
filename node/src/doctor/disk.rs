//! Checks whether the disk is durable and fast enough, and has enough space.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{StatVfs, statvfs};
use swarm_gate::remote::finding::Finding;
use tokio::time::Instant;

use crate::disk::RESERVE_BYTES;

/// Number of blocks that are written and synced.
const SYNCS: usize = 20;
/// Approximate size of a small write to the log.
const BLOCK: [u8; 4096] = [0x5a; 4096];
/// If a leader's median sync takes longer than this, the disk slows down every change.
const SLOW: Duration = Duration::from_millis(30);
/// If a leader's sync takes longer than this, the followers time out while they wait for the leader.
const STALLS: Duration = Duration::from_millis(500);
/// Below this much free space, the log and some snapshots still fit, but not for long.
const ROOMY_BYTES: u64 = 1 << 30;

pub(super) fn check(data_dir: &Path) -> Vec<Finding> {
    let mut findings = without_writing(data_dir);
    findings.extend(nearest(data_dir).map(|dir| match syncs(&dir) {
        Ok(times) => sync_times(times),
        Err(error) => unwritable(&dir, &error),
    }));
    findings
}

/// The checks that take no time, even on a slow disk.
pub(super) fn without_writing(data_dir: &Path) -> Vec<Finding> {
    let Some(dir) = nearest(data_dir) else {
        let found = format!("{}: no directory on this path exists", data_dir.display());
        return vec![Finding::bad("disk", found, "choose another --data-dir")];
    };
    // A mount may have a name that is not valid UTF-8.
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let mut findings = vec![kept(&dir, fs_type(&String::from_utf8_lossy(&mounts), &dir))];
    match statvfs(&dir) {
        Ok(stat) => findings.push(room(&dir, free(&stat))),
        Err(error) => findings.push(unreadable("disk room", &dir, &error.into())),
    }
    findings
}

/// The directory, or its nearest existing parent.
fn nearest(dir: &Path) -> Option<PathBuf> {
    let above = dir.ancestors().find(|it| it.exists())?;
    above.is_dir().then(|| fs::canonicalize(above).unwrap_or_else(|_| above.to_owned()))
}

fn unreadable(check: &str, dir: &Path, error: &io::Error) -> Finding {
    let found = format!("cannot be checked in {}: {error}", dir.display());
    Finding::warn(check, found, "run doctor as the user of the daemon")
}

/// The finding if no file can be written in `dir`.
fn unwritable(dir: &Path, error: &io::Error) -> Finding {
    const CHECK: &str = "disk sync";
    let found = format!("no file can be written in {}: {error}", dir.display());
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Finding::bad(
            CHECK,
            found,
            "free space there; if there is enough, the file system may be out of inodes: remove files",
        ),
        io::ErrorKind::ReadOnlyFilesystem => Finding::bad(
            CHECK,
            found,
            "mount it for writing; check the kernel's log for disk errors",
        ),
        _ => unreadable(CHECK, dir, error),
    }
}

/// The type of the file system that contains `dir`, according to the content of `/proc/self/mountinfo`. The
/// deepest mount above `dir` counts. If several mounts have the same mount point, the last one counts.
fn fs_type<'a>(mounts: &'a str, dir: &Path) -> &'a str {
    let found = mounts.lines().filter_map(|line| {
        let (mount, fs) = line.split_once(" - ")?;
        let (at, fs) = (Path::new(mount.split(' ').nth(4)?), fs.split(' ').next()?);
        dir.starts_with(at).then(|| (at.components().count(), fs))
    });
    found.max_by_key(|(depth, _)| *depth).map_or("unknown", |(_, fs)| fs)
}

fn kept(dir: &Path, fs: &str) -> Finding {
    const CHECK: &str = "disk kept";
    let found = format!("{} is on {fs}", dir.display());
    match fs {
        "tmpfs" | "ramfs" => Finding::bad(
            CHECK,
            format!("{found}: all data are lost in a power cut"),
            "choose a --data-dir on a disk",
        ),
        "nfs" | "nfs4" | "cifs" | "9p" | "fuse" | "fuse.sshfs" => Finding::warn(
            CHECK,
            format!("{found}: the server decides whether synced data are durable"),
            "choose a --data-dir on a disk of this machine",
        ),
        _ => Finding::ok(CHECK, found),
    }
}

fn free(stat: &StatVfs) -> u64 {
    stat.f_bavail.saturating_mul(stat.f_frsize)
}

fn room(dir: &Path, free: u64) -> Finding {
    const CHECK: &str = "disk room";
    let found = format!("{} MiB free in {}", free >> 20, dir.display());
    if free < RESERVE_BYTES {
        let found = format!("{found}: changes are refused below {} MiB", RESERVE_BYTES >> 20);
        return Finding::bad(
            CHECK,
            found,
            "free space there: `swarm system df` shows what takes it",
        );
    }
    if free < ROOMY_BYTES {
        return Finding::warn(CHECK, found, "leave 1 GiB for the log, snapshots and tasks' output");
    }
    Finding::ok(CHECK, found)
}

/// Removes the file when dropped.
struct Trial(PathBuf);

impl Drop for Trial {
    fn drop(&mut self) {
        fs::remove_file(&self.0).ok();
    }
}

fn syncs(dir: &Path) -> io::Result<Vec<Duration>> {
    let path = dir.join(format!(".swarm-doctor-{}", std::process::id()));
    let mut file: File = OpenOptions::new().write(true).create_new(true).open(&path)?;
    let _removed = Trial(path);
    let one = |file: &mut File| {
        let began = Instant::now();
        file.write_all(&BLOCK)?;
        file.sync_data()?;
        Ok(began.elapsed())
    };
    (0..SYNCS).map(|_| one(&mut file)).collect()
}

fn sync_times(mut times: Vec<Duration>) -> Finding {
    const CHECK: &str = "disk sync";
    times.sort();
    let (Some(median), Some(worst)) = (times.get(times.len() / 2), times.last()) else {
        return Finding::warn(CHECK, "nothing was measured", "");
    };
    let millis = |time: &Duration| time.as_secs_f64() * 1000.0;
    let found = format!(
        "syncing 4 KiB takes {:.1} ms (worst of {SYNCS}: {:.1})",
        millis(median),
        millis(worst)
    );
    let fix = "use a disk with faster syncs: an SSD or a better flash card; move programs that write a lot to \
               another disk";
    match (median, worst) {
        (_, worst) if *worst > STALLS => {
            Finding::warn(CHECK, format!("{found}: longer than other nodes wait for a leader"), fix)
        }
        (median, _) if *median > SLOW => {
            Finding::warn(CHECK, format!("{found}: every change waits for a sync"), fix)
        }
        _ => Finding::ok(CHECK, found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_gate::remote::finding::Verdict;

    #[test]
    fn the_deepest_mount_above_a_directory_is_used() {
        let mounts = "21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n\
                      22 21 0:20 / /run rw,nosuid shared:2 - tmpfs tmpfs rw\n\
                      23 21 8:2 / /run/data rw - xfs /dev/sdb rw\n";
        assert_eq!(fs_type(mounts, Path::new("/var/lib/swarm")), "ext4");
        assert_eq!(fs_type(mounts, Path::new("/run/swarm")), "tmpfs");
        assert_eq!(fs_type(mounts, Path::new("/run/data/swarm")), "xfs");
        assert_eq!(fs_type(mounts, Path::new("/runner")), "ext4");
        assert_eq!(fs_type("", Path::new("/")), "unknown");
    }

    #[test]
    fn file_systems_in_memory_or_on_a_server_may_lose_data() {
        let verdict = |fs| kept(Path::new("/d"), fs).verdict;
        assert_eq!((verdict("tmpfs"), verdict("nfs4")), (Verdict::Bad, Verdict::Warn));
        assert_eq!((verdict("ext4"), verdict("overlay")), (Verdict::Ok, Verdict::Ok));
    }

    #[test]
    fn free_disk_space_is_compared_with_the_reserve() {
        let verdict = |free| room(Path::new("/d"), free).verdict;
        assert_eq!(verdict(RESERVE_BYTES - 1), Verdict::Bad);
        assert_eq!(verdict(RESERVE_BYTES), Verdict::Warn);
        assert_eq!(verdict(ROOMY_BYTES), Verdict::Ok);
    }

    #[test]
    fn an_unwritable_disk_is_bad_and_a_directory_of_another_user_only_a_warning() {
        let verdict = |kind: io::ErrorKind| unwritable(Path::new("/d"), &kind.into()).verdict;
        assert_eq!(verdict(io::ErrorKind::StorageFull), Verdict::Bad);
        assert_eq!(verdict(io::ErrorKind::ReadOnlyFilesystem), Verdict::Bad);
        assert_eq!(verdict(io::ErrorKind::PermissionDenied), Verdict::Warn);
    }

    #[test]
    fn slow_syncs_are_distinguished_from_single_stalls() {
        let times = |usual, worst| {
            let mut times = vec![Duration::from_millis(usual); SYNCS - 1];
            times.push(Duration::from_millis(worst));
            sync_times(times)
        };
        assert_eq!(times(1, 20).verdict, Verdict::Ok);
        assert!(times(40, 41).found.contains("every change waits"), "{:?}", times(40, 41));
        assert!(times(1, 600).found.contains("wait for a leader"), "{:?}", times(1, 600));
    }

    #[test]
    fn the_check_leaves_no_file_and_uses_the_parent_of_a_missing_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let findings = check(&dir.path().join("not/there/yet"));
        assert_eq!(findings.len(), 3, "{findings:?}");
        assert!(findings.iter().all(|it| it.check != "disk sync" || it.found.contains("4 KiB")));
        assert_eq!(fs::read_dir(dir.path()).expect("readable").count(), 0);
        let file = dir.path().join("file");
        fs::write(&file, "").expect("written");
        assert_eq!(check(&file.join("below"))[0].verdict, Verdict::Bad);
    }
}
