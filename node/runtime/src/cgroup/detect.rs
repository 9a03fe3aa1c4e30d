//! Finds this machine's cgroup hierarchies from the contents of `/proc/mounts` and `/proc/self/cgroup`. The files
//! are read as bytes, because the name of a mount need not be valid UTF-8.
//!
//! The functions are pure; [`super::Cgroups::probe`] checks whether the hierarchies are writable.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

/// One mounted hierarchy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hierarchy {
    /// Its mount point.
    pub(crate) mount: PathBuf,
    /// This process's group in the hierarchy, below `mount`.
    pub(crate) own: PathBuf,
}

/// The hierarchies that tasks use. On a hybrid machine, the v2 hierarchy exists but has no controllers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Hierarchies {
    pub(crate) unified: Option<Hierarchy>,
    pub(crate) cpu: Option<Hierarchy>,
    pub(crate) cpuacct: Option<Hierarchy>,
    pub(crate) cpuset: Option<Hierarchy>,
    pub(crate) memory: Option<Hierarchy>,
    pub(crate) pids: Option<Hierarchy>,
    pub(crate) freezer: Option<Hierarchy>,
    pub(crate) systemd: Option<Hierarchy>,
}

/// Parses `mounts`, the content of `/proc/mounts`, and `own`, the content of `/proc/self/cgroup`. Read-only mounts
/// are ignored.
pub(crate) fn detect(mounts: &[u8], own: &[u8]) -> Hierarchies {
    let mut found = Hierarchies::default();
    for line in lines(mounts) {
        let mut fields = line.split(|byte| *byte == b' ').skip(1);
        let (Some(path), Some(kind), Some(options)) = (fields.next(), fields.next(), fields.next())
        else {
            continue;
        };
        let options: Vec<&[u8]> = options.split(|byte| *byte == b',').collect();
        if options.contains(&b"ro".as_slice()) {
            continue;
        }
        let mount = PathBuf::from(unescape(path));
        let at = |controller: &str| {
            Some(Hierarchy { mount: mount.clone(), own: own_group(own, controller) })
        };
        match kind {
            b"cgroup2" => found.unified = found.unified.or_else(|| at("")),
            b"cgroup" => {
                for (name, slot) in [
                    ("cpu", &mut found.cpu),
                    ("cpuacct", &mut found.cpuacct),
                    ("cpuset", &mut found.cpuset),
                    ("memory", &mut found.memory),
                    ("pids", &mut found.pids),
                    ("freezer", &mut found.freezer),
                    ("name=systemd", &mut found.systemd),
                ] {
                    if slot.is_none() && options.contains(&name.as_bytes()) {
                        *slot = at(name);
                    }
                }
            }
            _ => {}
        }
    }
    found
}

/// The group of this process in the hierarchy that has `controller`, as a relative path. An empty `controller`
/// selects the v2 hierarchy.
fn own_group(own: &[u8], controller: &str) -> PathBuf {
    let group = lines(own).find_map(|line| {
        let [_id, controllers, path] = line.splitn(3, |byte| *byte == b':').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let mut names = controllers.split(|byte| *byte == b',');
        names.any(|name| name == controller.as_bytes()).then_some(path)
    });
    let group = Path::new(OsStr::from_bytes(group.unwrap_or(b"/")));
    group.strip_prefix("/").unwrap_or(Path::new("")).to_owned()
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
}

/// Decodes a field of `/proc/mounts`, in which spaces, line feeds and a few other characters are written as a
/// backslash and three octal digits.
fn unescape(field: &[u8]) -> OsString {
    let mut plain = Vec::new();
    let mut rest = field;
    while let Some((first, behind)) = rest.split_first() {
        let digits = behind.get(..3).filter(|_| *first == b'\\');
        let digits = digits.and_then(|digits| str::from_utf8(digits).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(byte) => {
                plain.push(byte);
                rest = &behind[3..];
            }
            None => {
                plain.push(*first);
                rest = behind;
            }
        }
    }
    OsString::from_vec(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(mount: &str, own: &str) -> Option<Hierarchy> {
        Some(Hierarchy { mount: mount.into(), own: own.into() })
    }

    #[test]
    fn a_unified_machine_has_v2_only() {
        let mounts = b"sysfs /sys sysfs rw 0 0\ncgroup2 /sys/fs/cgroup cgroup2 rw,nsdelegate 0 0\n";
        let found = detect(mounts, b"0::/system.slice/swarm.service\n");
        let unified = at("/sys/fs/cgroup", "system.slice/swarm.service");
        assert_eq!(found, Hierarchies { unified, ..Hierarchies::default() });
    }

    #[test]
    fn a_hybrid_machine_has_v1_and_v2_and_controllers_may_share_a_mount() {
        let mounts = b"cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,cpu,cpuacct 0 0\n\
                      cgroup /sys/fs/cgroup/memory cgroup rw,relatime,memory 0 0\n\
                      cgroup /sys/fs/cgroup/systemd cgroup rw,xattr,name=systemd 0 0\n\
                      cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n";
        let own = b"4:memory:/a/b\n2:cpu,cpuacct:/\n1:name=systemd:/c\n0::/d\n";
        let expect = Hierarchies {
            unified: at("/sys/fs/cgroup/unified", "d"),
            cpu: at("/sys/fs/cgroup/cpu,cpuacct", ""),
            cpuacct: at("/sys/fs/cgroup/cpu,cpuacct", ""),
            memory: at("/sys/fs/cgroup/memory", "a/b"),
            systemd: at("/sys/fs/cgroup/systemd", "c"),
            ..Hierarchies::default()
        };
        assert_eq!(detect(mounts, own), expect);
    }

    #[test]
    fn read_only_and_malformed_mounts_are_ignored() {
        let mounts = b"cgroup2 /sys/fs/cgroup cgroup2 ro,nosuid 0 0\nrubbish\n\n\
                      /dev/sdb1 /media/gr\xf6sse vfat rw 0 0\n\
                      cgroup /mnt/my\\040groups cgroup rw,pids 0 0\n";
        let expect = Hierarchies { pids: at("/mnt/my groups", ""), ..Hierarchies::default() };
        assert_eq!(detect(mounts, b"rubbish"), expect);
    }
}
