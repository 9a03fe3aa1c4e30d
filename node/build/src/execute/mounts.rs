//! Prepares the mounts of a `RUN`.
//!
//! The source of a mount is either a path that this module has generated, or a path without symlinks in the build
//! context, which is immutable. The runtime resolves the mount targets inside the container.

use std::fs::{self, DirBuilder, File, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::thread;

use swarm_images::Digest;
use swarm_images::files::unpack;
use swarm_model::inputs::VALUES;
use swarm_model::units::Bytes;
use swarm_runtime::{Content, Mount, Propagation, Source};

use super::caches::{CacheGuard, CacheRequest};
use super::executor::Executor;
use super::inputs::Layers;
use super::shared::Scratch;
use crate::error::Error;
use crate::files::{Entry, Kind, Selection};
use crate::options::Secret;
use crate::plan::{Access, Cache, MountKind, Run};

/// The name of the mounted file or directory. Its parent directory is accessible only to root.
const CONTENT: &str = "content";

/// The mounts of one container. The mounted files exist until this value is dropped.
pub(super) struct Mounts<'a> {
    pub(super) mounts: Vec<Mount>,
    copies: Vec<Scratch>,
    _caches: CacheGuard<'a>,
}

/// The name of the directory of a cache. As in Docker, a different owner or mode selects a different cache.
fn name(cache: &Cache) -> String {
    let seed = cache.seed.as_ref().map(|seed| &seed.path);
    Digest::of(format!("{:?}", (&cache.id, cache.access, seed)).as_bytes()).hex()
}

fn bind(path: PathBuf, subpath: Option<PathBuf>, is_writable: bool) -> Source {
    Source::Bind { path, subpath, read_only: !is_writable, propagation: Propagation::Private }
}

/// A variable in the format of the file [`VALUES`].
fn value_entry(name: &str, value: &[u8]) -> Result<Vec<u8>, String> {
    if name.contains('\0') || value.contains(&0) {
        return Err(format!("the secret for {name} has a NUL byte: mount it as a file"));
    }
    Ok([name.as_bytes(), b"\0", value, b"\0"].concat())
}

impl Executor<'_> {
    /// The mounts of `run`. `inputs` are the files of its bind mounts, in the order of the mounts. `origins` has
    /// an entry for each place that a mount can take files from: the layers of a stage or image, or `None` for the
    /// build context.
    pub(super) fn mounts(
        &self,
        run: &Run,
        inputs: &[Selection],
        origins: &[Layers],
    ) -> Result<Mounts<'_>, Error> {
        let mut wanted = CacheRequest::new();
        for mount in &run.mounts {
            if let MountKind::Cache { cache, is_locked, .. } = &mount.kind {
                *wanted.entry(name(cache)).or_default() |= is_locked;
            }
        }
        let _caches = self.shared.caches.acquire(wanted, &self.caller.cancel)?;
        let mut all = Mounts { mounts: Vec::new(), copies: Vec::new(), _caches };
        let (mut inputs, mut values) = (inputs.iter(), Vec::new());
        for mount in &run.mounts {
            let source = match &mount.kind {
                MountKind::Bind { part, is_writable } => {
                    let files = inputs.next().expect("each bind mount has an input");
                    if origins[part.origin].is_none() && !is_writable && is_plain(&files.top) {
                        let subpath = Path::new(".").join(&files.path);
                        bind(self.context.to_owned(), Some(subpath), false)
                    } else {
                        all.bind_copy(self.copied(files)?, *is_writable)
                    }
                }
                MountKind::Cache { cache, is_writable, .. } => {
                    bind(self.cache(cache, origins)?, None, *is_writable)
                }
                MountKind::Tmpfs { size } => Source::Tmpfs {
                    size: size.map(Bytes),
                    mode: 0o1777,
                    noexec: false,
                    owner: (0, 0),
                },
                MountKind::Script(text) => {
                    let mut file = crate::files::text("", text, 0);
                    file.top.mode = 0o755;
                    all.bind_copy(self.copied(&file)?, false)
                }
                MountKind::Secret { id, variable, is_required, access } => {
                    let Some(Secret(content)) = self.secret(id, *is_required)? else { continue };
                    if let Some(name) = variable {
                        values.extend(value_entry(name, content)?);
                    }
                    let Access { mode, uid, gid } = *access;
                    Source::File { content: Content(content.clone().into()), uid, gid, mode }
                }
            };
            all.mounts.extend(mount.target.clone().map(|target| Mount { target, source }));
        }
        if !values.is_empty() {
            // The runtime stores a step's variables on the disk, but keeps mounted files in memory.
            let content = Content(values.into());
            let source = Source::File { content, uid: 0, gid: 0, mode: 0o400 };
            all.mounts.push(Mount { target: VALUES.to_owned(), source });
        }
        Ok(all)
    }

    fn secret(&self, id: &str, is_required: bool) -> Result<Option<&Secret>, String> {
        match self.options.secrets.get(id) {
            None if is_required => {
                Err(format!("the secret {id} is missing: use --secret id={id},src=FILE"))
            }
            found => Ok(found),
        }
    }

    /// Copies `files` to [`CONTENT`] in a new scratch directory.
    fn copied(&self, files: &Selection) -> Result<Scratch, Error> {
        if !is_plain(&files.top) {
            return Err(format!("{} is not a file or directory", files.path.display()).into());
        }
        let scratch = Scratch::new(self.scratch.path())?;
        let (reader, mut writer) =
            std::io::pipe().map_err(|why| Error::file("fill", scratch.path(), why))?;
        let (packed, unpacked) = thread::scope(|scope| {
            let packing = scope.spawn(move || {
                let _memory = self.shared.images.memory().enter();
                files.pack(Path::new(CONTENT), true, &mut self.cancellable(&mut writer))
            });
            let unpacked =
                unpack(reader, scratch.path(), self.shared.reserve()).map_err(Error::from);
            (packing.join().expect("packing does not panic"), unpacked)
        });
        unpacked.and(packed).map(|()| scratch)
    }

    /// The directory of a cache; it is created if it is missing.
    fn cache(&self, cache: &Cache, origins: &[Layers]) -> Result<PathBuf, Error> {
        let dir = self.shared.caches.dir.join(name(cache));
        let failed = |why| Error::file("prepare the cache", &dir, why);
        if !dir.join(CONTENT).exists() {
            let empty = Selection::single(PathBuf::new(), Entry::new(Kind::Directory, (0, 0), 0));
            let seed = cache.seed.as_ref().map_or(Ok(empty), |seed| self.part(seed, origins))?;
            if !seed.top.is_directory() {
                return Err(
                    format!("the source of the cache {} is not a directory", cache.id).into()
                );
            }
            let (copy, Access { mode, uid, gid }) = (self.copied(&seed)?, cache.access);
            let content = copy.path().join(CONTENT);
            chown(&content, Some(uid), Some(gid)).map_err(failed)?;
            fs::set_permissions(&content, Permissions::from_mode(mode)).map_err(failed)?;
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&self.shared.caches.dir)
                .map_err(failed)?;
            // Another step may have created the cache meanwhile.
            if let Err(why) = fs::rename(copy.path(), &dir)
                && !dir.join(CONTENT).exists()
            {
                return Err(failed(why));
            }
        }
        File::open(&dir).and_then(|dir| dir.set_modified(self.now())).map_err(failed)?;
        Ok(dir.join(CONTENT))
    }
}

impl Mounts<'_> {
    fn bind_copy(&mut self, copy: Scratch, is_writable: bool) -> Source {
        let source = bind(copy.path().join(CONTENT), None, is_writable);
        self.copies.push(copy);
        source
    }
}

/// Whether an entry can be bind-mounted. A symlink cannot be bind-mounted, because the kernel would follow it on
/// the host.
fn is_plain(entry: &Entry) -> bool {
    matches!(entry.kind, Kind::Directory | Kind::File(_) | Kind::Text(_))
}
