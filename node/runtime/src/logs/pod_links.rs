//! The directories `pods` and `containers` in which log collectors of Kubernetes look for logs.
//!
//! They hold symbolic links to the uncompressed files of the rings, so no line is written twice. Only links into
//! the store are removed, because a kubelet or another node may use the same directories. Collectors may write
//! there, so no link is followed. All functions block on the disk.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, openat, readlinkat, symlinkat, unlinkat};
use rustix::io::Errno;
use swarm_model::id::TaskId;

use super::ring;

/// The longest name of a link without its suffix `.log`.
const STEM_MAX: usize = 251;
/// The levels of directories below `pods`.
const DEPTH: u8 = 2;

/// While the store has a file of this name, rotated files stay uncompressed, so that collectors can read them.
const COLLECTED: &str = "collected";

/// Whether the store of the ring in `dir` has links.
pub(super) fn are_collected(dir: &Path) -> bool {
    dir.with_file_name(COLLECTED).exists()
}

/// The log of one container.
#[derive(Debug, Clone)]
pub struct PodLog {
    /// The pod's namespace.
    pub namespace: String,
    /// The pod's name.
    pub pod: String,
    /// The pod's uid.
    pub uid: String,
    /// The container's name.
    pub container: String,
    /// The id of the container's ring.
    pub ring: TaskId,
}

/// The content of a directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Tree {
    links: BTreeMap<String, PathBuf>,
    directories: BTreeMap<String, Tree>,
}

/// The links that the logs of a node's pods need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodLinks {
    store: PathBuf,
    pods: Tree,
    containers: Tree,
}

impl PodLinks {
    /// Finds the files of `logs` in the directory `store`. Each run and each rotation begins a file with the next
    /// number, so a link never changes its target.
    pub fn of(store: &Path, logs: &[PodLog]) -> Self {
        let (mut pods, mut containers) = (Tree::default(), Tree::default());
        for PodLog { namespace, pod, uid, container, ring } in logs {
            let dir = store.join(ring.to_string());
            for segment in ring::segments(&dir).unwrap_or_default().iter().filter(|it| !it.packed) {
                let of_pod =
                    pods.directories.entry(format!("{namespace}_{pod}_{uid}")).or_default();
                let own = of_pod.directories.entry(container.clone()).or_default();
                own.links.insert(format!("{}.log", segment.before()), segment.path(&dir));

                let id = format!("{:032x}{:032x}", ring.raw(), segment.sequence);
                let stem = format!("{pod}_{namespace}_{container}-{id}");
                containers.links.insert(format!("{stem:.STEM_MAX$}.log"), segment.path(&dir));
            }
        }
        Self { store: store.to_owned(), pods, containers }
    }

    /// Creates the two directories in `root`, unless they exist.
    ///
    /// # Errors
    /// When `root` is missing or not writable.
    pub fn prepare(root: &Path) -> io::Result<[OwnedFd; 2]> {
        let root = OwnedFd::from(std::fs::File::open(root)?);
        Ok([make(&root, "pods")?, make(&root, "containers")?])
    }

    /// Creates the links in `root`, and removes all other links into the store.
    ///
    /// # Errors
    /// The first error of the disk. The other links are still made.
    pub fn write(&self, root: &Path) -> io::Result<()> {
        let [pods, containers] = Self::prepare(root)?;
        self.prune(&pods, &self.pods, DEPTH);
        self.prune(&containers, &self.containers, 0);
        let marked = match self.containers.links.is_empty() {
            true => swarm_file::remove_if_exists(&self.store.join(COLLECTED)),
            false => ring::create(&self.store.join(COLLECTED)).map(drop),
        };
        self.pods.create(&pods).and(self.containers.create(&containers)).and(marked)
    }

    /// Removes the links that `wanted` lacks, and the directories that this empties. Tells if there were any.
    fn prune(&self, dir: &OwnedFd, wanted: &Tree, depth: u8) -> bool {
        let (mut has_removed, nothing) = (false, Tree::default());
        for entry in Dir::read_from(dir).into_iter().flatten().flatten() {
            let Ok(name) = entry.file_name().to_str() else { continue };
            if let Ok(target) = readlinkat(dir, name, Vec::new()) {
                let is_own =
                    Path::new(OsStr::from_bytes(target.as_bytes())).starts_with(&self.store);
                if is_own && !wanted.links.contains_key(name) {
                    has_removed |= unlinkat(dir, name, AtFlags::empty()).is_ok();
                }
            } else if depth > 0
                && !name.starts_with('.')
                && let Ok(below) = open(dir, name)
            {
                let own = wanted.directories.get(name);
                if self.prune(&below, own.unwrap_or(&nothing), depth - 1) && own.is_none() {
                    has_removed |= unlinkat(dir, name, AtFlags::REMOVEDIR).is_ok();
                }
            }
        }
        has_removed
    }
}

impl Tree {
    fn create(&self, dir: &OwnedFd) -> io::Result<()> {
        let mut result = Ok(());
        for (name, target) in self.links.iter().filter(|it| !it.0.contains('/')) {
            result = result.and(unless_present(symlinkat(target, dir, name)));
        }
        for (name, tree) in self.directories.iter().filter(|it| !it.0.contains('/')) {
            result = result.and(make(dir, name).and_then(|below| tree.create(&below)));
        }
        result
    }
}

fn unless_present(result: Result<(), Errno>) -> io::Result<()> {
    if result == Err(Errno::EXIST) { Ok(()) } else { Ok(result?) }
}

fn open(dir: &OwnedFd, name: &str) -> io::Result<OwnedFd> {
    Ok(openat(dir, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?)
}

fn make(dir: &OwnedFd, name: &str) -> io::Result<OwnedFd> {
    unless_present(mkdirat(dir, name, Mode::from_raw_mode(0o755)))?;
    open(dir, name)
}
