//! Performs `COPY`, `ADD` and `WORKDIR`.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use swarm_images::build::Layer;
use swarm_images::files::{inflate, unpack};

use super::executor::Executor;
use super::shared::Scratch;
use crate::error::Error;
use crate::files::{Changes, Entry, Kind, Selection, TreeNode, owner};
use crate::ignore::Ignore;
use crate::plan::Copy;

impl Executor<'_> {
    /// The layer that creates the directory `path`; `None` if the directory already exists. `tree` has the files
    /// of the image so far.
    pub(super) fn directory(
        &self,
        path: &str,
        user: &str,
        tree: &TreeNode,
    ) -> Result<Option<Layer>, Error> {
        if tree.find(Path::new(path))?.is_some_and(|node| node.is_directory()) {
            return Ok(None);
        }
        let mut changes = Changes::new(tree, owner(tree, user)?, self.mtime());
        let (real, _is_directory) = changes.resolve(Path::new(path))?;
        changes.directory(&real)?;
        self.layer(&|archive| changes.pack(archive)).map(Some)
    }

    /// The layer that adds `sources` to `tree`; `None` if there are no sources.
    pub(super) fn copy(
        &self,
        copy: &Copy,
        sources: &[Selection],
        tree: &TreeNode,
    ) -> Result<Option<Layer>, Error> {
        let ids = copy.owner.as_deref().map(|text| owner(tree, text)).transpose()?;
        let adjust = |entry: &Entry| {
            let mode = copy.mode.as_ref().filter(|_| !matches!(entry.kind, Kind::Link(_)));
            let mode = mode.map_or(entry.mode, |mode| mode.apply(entry.mode, entry.is_directory()));
            Entry { mode, owner: ids.unwrap_or(entry.owner), ..entry.clone() }
        };
        let mut changes = Changes::new(tree, ids.unwrap_or_default(), self.mtime());
        let mut unpacked = Vec::new();
        for source in sources {
            let kept = if copy.has_parents { source.path.as_path() } else { Path::new("") };
            let (target, is_directory) = changes.resolve(&Path::new(&copy.target).join(kept))?;
            if let Some((scratch, files)) = self.unpacked(source, copy)? {
                unpacked.push(scratch);
                changes.directory(&target)?;
                // A directory with mtime 0 has no entry in the archive: it was created only as the parent of other
                // entries.
                let is_listed = |entry: &Entry| !entry.is_directory() || entry.mtime != 0;
                changes.merge(&files, &target, &|entry| is_listed(entry).then(|| adjust(entry)))?;
            } else if source.top.is_directory() {
                if is_directory.is_none() && copy.has_parents {
                    changes.put(&target, adjust(&source.top))?;
                } else if is_directory.is_none() {
                    let new = Entry::new(Kind::Directory, (0, 0), source.top.mtime);
                    changes.put(&target, adjust(&new))?;
                }
                changes.directory(&target)?;
                changes.merge(source, &target, &|entry| Some(adjust(entry)))?;
            } else if !copy.has_parents && (copy.is_into || is_directory == Some(true)) {
                let name = source.path.file_name().unwrap_or_default();
                changes.put(&target.join(name), adjust(&source.top))?;
            } else if !copy.has_parents && sources.len() > 1 {
                return Err("with several sources, the destination has to end with /"
                    .to_owned()
                    .into());
            } else if is_directory == Some(true) {
                return Err(
                    format!("a file cannot replace the directory /{}", target.display()).into()
                );
            } else {
                changes.put(&target, adjust(&source.top))?;
            }
        }
        (!changes.is_empty()).then(|| self.layer(&|archive| changes.pack(archive))).transpose()
    }

    /// The files in `source`, if it is a tar archive that `copy` unpacks.
    fn unpacked(
        &self,
        source: &Selection,
        copy: &Copy,
    ) -> Result<Option<(Scratch, Selection)>, Error> {
        let (Kind::File(stored), true) = (&source.top.kind, copy.unpacks) else { return Ok(None) };
        let (name, mut header) = (source.path.display().to_string(), [0; 512]);
        match inflate(stored.open()?).and_then(|mut content| content.read_exact(&mut header)) {
            Err(why) if why.kind() == io::ErrorKind::Unsupported => {
                return Err(
                    format!("{name} cannot be unpacked: {why}, or copy it with COPY").into()
                );
            }
            Ok(()) if is_tar(&header) => {}
            Ok(()) | Err(_) => return Ok(None),
        }
        let scratch = Scratch::new(self.scratch.path())?;
        let dir = scratch.path().join("files");
        std::fs::create_dir(&dir).map_err(|why| Error::file("create", &dir, why))?;
        unpack(stored.open()?, &dir, self.shared.reserve())
            .map_err(|why| Error::from(why).at(&name))?;
        let files =
            Selection::of(PathBuf::new(), &TreeNode::of_directory(&dir)?, &Ignore::default())?;
        Ok(files.map(|files| (scratch, files)))
    }
}

/// Whether a block has the checksum of a tar header.
fn is_tar(block: &[u8; 512]) -> bool {
    let header = tar::Header::from_byte_slice(block);
    let mut again = header.clone();
    again.set_cksum();
    header.cksum().is_ok_and(|sum| again.cksum().is_ok_and(|own| own == sum))
}
