//! The files that a build step reads. They come from an *origin*: the build context, a stage or an image.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use swarm_images::Digest;
use swarm_images::build::{Hasher, Layer};

use super::executor::Executor;
use crate::error::Error;
use crate::files::{Selection, TreeNode, find, matching, text};
use crate::ignore::Ignore;
use crate::plan::{Action, Copy, MountKind, Part, Source};

/// The layers of an origin; `None` for the context.
pub(super) type Layers = Option<Vec<Layer>>;

impl Executor<'_> {
    /// The root of an origin, and its name for messages.
    fn origin(&self, origin: &Layers) -> Result<(TreeNode, &'static str), Error> {
        Ok(match origin {
            Some(layers) => (self.stack(layers)?.tree, "the stage or image that `from` names"),
            None => (TreeNode::of_directory(self.context)?, "the context"),
        })
    }

    /// The files at `part`, with symlinks in the path resolved.
    pub(super) fn part(&self, part: &Part, origins: &[Layers]) -> Result<Selection, Error> {
        let (root, root_name) = self.origin(&origins[part.origin])?;
        let node = find(&root, &part.path, root_name)?;
        let found = Selection::of(node.path.clone(), &node, &Ignore::default())?;
        Ok(found.ok_or_else(|| format!("{} is a socket", part.path))?)
    }

    /// The files that the result of `action` depends on: the sources of a copy, or the sources of the bind mounts.
    pub(super) fn inputs(
        &self,
        action: &Action,
        origins: &[Layers],
    ) -> Result<Vec<Selection>, Error> {
        match action {
            Action::Copy(copy) => self.sources(copy, &origins[0]),
            Action::Run(run) => {
                let parts = run.mounts.iter().filter_map(|mount| match &mount.kind {
                    MountKind::Bind { part, .. } => Some(self.part(part, origins)),
                    MountKind::Cache { .. }
                    | MountKind::Tmpfs { .. }
                    | MountKind::Secret { .. }
                    | MountKind::Script(_) => None,
                });
                parts.collect()
            }
            Action::Directory { .. } => Ok(Vec::new()),
        }
    }

    fn sources(&self, copy: &Copy, origin: &Layers) -> Result<Vec<Selection>, Error> {
        let ((root, root_name), mut all) = (self.origin(origin)?, Vec::new());
        for source in &copy.sources {
            let path = match source {
                Source::Path(path) => path,
                Source::Url(url) => {
                    all.extend(self.download(url, copy.checksum)?);
                    continue;
                }
                Source::Text { name, content } => {
                    all.push(text(name, content, self.mtime()));
                    continue;
                }
            };
            let hint = |error| match error {
                Error::Invalid(why)
                    if origin.is_none() && why.ends_with("is not in the context") =>
                {
                    Error::Invalid(why + ", or .dockerignore excludes it")
                }
                other => other,
            };
            // With `--parents`, the directories before `/./` are not kept.
            let pivot = path.split_once("/./").filter(|_| copy.has_parents);
            let skipped = pivot.map_or(0, |(start, _)| crate::pattern::names(start).len());
            for (path, node) in matching(&root, path, copy.has_parents, root_name).map_err(hint)? {
                let name = Path::new(path.file_name().unwrap_or_default());
                if node.is_directory() || !copy.exclude.excludes(name) {
                    let path: PathBuf = path.iter().skip(skipped).collect();
                    all.extend(Selection::of(path, &node, &copy.exclude)?);
                }
            }
        }
        if origin.is_none() {
            all.iter_mut().for_each(Selection::chown_to_root);
        }
        Ok(all)
    }

    /// The cache key of a step: the digest of `start`, and of the names, contents, modes and owners of `inputs`.
    /// `start` is a text that describes the step. Timestamps are ignored.
    pub(super) fn digest(&self, start: &str, inputs: &[Selection]) -> Result<Digest, Error> {
        let mut hasher = Hasher::new();
        hasher.update(start.as_bytes());
        {
            let mut out = self.cancellable(&mut hasher);
            inputs.iter().try_for_each(|input| input.pack(&input.path, false, &mut out))?;
            out.flush().map_err(|_cancelled| Error::Cancelled)?;
        }
        Ok(hasher.finish())
    }
}
