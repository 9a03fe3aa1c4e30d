//! Reads the files of an existing container, to list the container's changes, to export the container, or to
//! create an image from it.
//!
//! The container may be running. The container's layers are read in the same way as the layers of a build, so
//! symlinks are never followed.

use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use swarm_images::build::StepResult;
use swarm_images::memory::Reservation;
use swarm_images::{Digest, ImageConfig, Images, Platform, Reference, Unpacked};
use swarm_model::units::Timestamp;

use crate::dockerfile::Dockerfile;
use crate::error::Error;
use crate::files::{Archive, ChangeKind, TreeNode, Upper, diff, pack_tree};
use crate::options::Options;
use crate::plan::{Action, Bases, plan};

/// Maximum number of changes in a list.
const CHANGES_MAX: usize = 1_000_000;
/// Maximum total length of the changed paths, in bytes. The limit is needed because the container chooses the
/// paths, and each path can be 4 KiB long.
const PATHS_MAX: usize = 64 << 20;
/// A change is in memory as a path, as a part of the response, and in its JSON.
const CHANGE_COPIES: usize = 4;
/// The files that the runtime mounts in every container.
const RUNTIME_FILES: [&str; 3] = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];

/// The files of a container, without the files in the container's mounts. All functions block on disk I/O.
#[derive(Debug)]
pub struct ContainerFiles {
    /// The container's image.
    pub image: Unpacked,
    /// The directory of the container's writable layer; `None` if the container has never started.
    pub layer: Option<PathBuf>,
    /// The targets of the container's mounts.
    pub mounts: Vec<String>,
}

/// The settings of an image that is created from a container.
#[derive(Debug)]
pub struct Commit {
    /// The name of the new image.
    pub name: Option<Reference>,
    /// The image's default settings. If `None`, the settings of the container's image are used.
    pub config: Option<ImageConfig>,
    /// Instructions of a Dockerfile that change these defaults, like `ENV A=1`.
    pub changes: Vec<String>,
    /// The author of the new image.
    pub author: Option<String>,
    /// The comment for the new entry in the image's history.
    pub comment: String,
    /// The current time.
    pub now: Timestamp,
}

impl ContainerFiles {
    /// The writable layer, and the image below it.
    fn upper(&self) -> Result<Option<(Upper, TreeNode)>, Error> {
        let Some(layer) = &self.layer else { return Ok(None) };
        let below = TreeNode::of_layers(&self.image.layers)?;
        let targets: Vec<_> = self.mounts.iter().map(String::as_str).chain(RUNTIME_FILES).collect();
        Ok(Some((Upper::open(layer, &below, self.image.root, &targets)?, below)))
    }

    /// The files that differ from the image, by their absolute paths.
    ///
    /// # Errors
    /// When a file cannot be read, or there are too many changes.
    pub fn changes(&self) -> Result<Vec<(PathBuf, ChangeKind)>, Error> {
        let mut changes = Vec::new();
        let Some((upper, below)) = self.upper()? else { return Ok(changes) };
        let (mut length, mut memory) = (0, Reservation::default());
        diff(&upper, &below, &mut |path, kind, _size| {
            length += path.as_os_str().len();
            if changes.len() == CHANGES_MAX || length > PATHS_MAX {
                let count = changes.len();
                return Err(Error::Failed(format!("more than {count} files have changed")));
            }
            memory.grow(CHANGE_COPIES * (size_of::<PathBuf>() + path.as_os_str().len()))?;
            changes.push((Path::new("/").join(path), kind));
            Ok(())
        })?;
        Ok(changes)
    }

    /// The total size of the added and modified files, in bytes.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn size(&self) -> Result<u64, Error> {
        let mut total = 0_u64;
        let Some((upper, below)) = self.upper()? else { return Ok(total) };
        diff(&upper, &below, &mut |_path, _kind, size| {
            total = total.saturating_add(size);
            Ok(())
        })?;
        Ok(total)
    }

    /// Writes all files as a tar archive.
    ///
    /// # Errors
    /// When a file cannot be read, or `out` fails. The archive is incomplete in that case.
    pub fn export(&self, out: &mut dyn Write) -> Result<(), Error> {
        let layers: Vec<_> = self.layer.iter().chain(&self.image.layers).cloned().collect();
        let mut archive = Archive::new(out);
        pack_tree(&TreeNode::of_layers(&layers)?, &mut archive)?;
        archive.finish()
    }

    /// Stores an image that has the changes as an additional layer. Returns the image's digest.
    ///
    /// # Errors
    /// When an instruction is invalid, or the disk fails. No image is created in that case.
    pub fn commit(&self, images: &Images, commit: Commit) -> Result<Digest, Error> {
        let workspace = images.workspace()?;
        let mut draft = workspace.base(self.image.digest, &workspace.platform())?;
        let mut config = commit.config.unwrap_or_else(|| draft.config.clone());
        if config.shell.is_empty() {
            config.shell = std::mem::take(&mut draft.config.shell);
        }
        config.volumes.append(&mut draft.config.volumes);
        let command = [&config.entrypoint[..], &config.cmd].concat().join(" ");
        draft.config = changed(config, &commit.changes, &draft.platform)?;
        draft.author = commit.author;
        let layer = match self.upper()? {
            Some((upper, _below)) if !upper.is_empty()? => {
                let mut writer = workspace.writer()?;
                {
                    let mut out = BufWriter::new(&mut writer);
                    let mut archive = Archive::new(&mut out);
                    upper.pack(&mut archive)?;
                    archive.finish()?;
                }
                Some(writer.finish()?)
            }
            Some(_) | None => None,
        };
        let made = StepResult { layer, created: commit.now.to_string() };
        draft.add_commit(self.image.digest, (&command, &commit.comment), made);
        Ok(workspace.commit(&draft, commit.name.as_slice())?)
    }
}

/// Supplies the same image configuration for every base image that a plan asks for.
struct Base(ImageConfig);

impl Bases for Base {
    fn image(
        &mut self,
        _: &str,
        platform: &Platform,
        _: bool,
    ) -> Result<(usize, ImageConfig, Platform), Error> {
        Ok((0, self.0.clone(), platform.clone()))
    }
}

/// Returns `config` with `changes` applied. `changes` must be Dockerfile instructions that change no files.
fn changed(
    mut config: ImageConfig,
    changes: &[String],
    platform: &Platform,
) -> Result<ImageConfig, Error> {
    if changes.is_empty() {
        return Ok(config);
    }
    let file = Dockerfile::parse("changes", &format!("FROM container\n{}\n", changes.join("\n")))?;
    // The planner would run the `ONBUILD` triggers, but a commit only stores them.
    let mut triggers = std::mem::take(&mut config.on_build);
    let mut base = Base(config);
    let stage = plan(&file, &Options::default(), platform, &mut base)?.stages.pop();
    // `WORKDIR` counts as a setting, because the runtime creates a missing working directory.
    let is_setting = |action: &Action| matches!(action, Action::Directory { .. });
    match stage.filter(|_stage| file.stages.len() == 1) {
        Some(stage) if stage.steps.iter().flat_map(|step| &step.action).all(is_setting) => {
            let mut config = stage.config;
            triggers.append(&mut config.on_build);
            Ok(ImageConfig { on_build: triggers, ..config })
        }
        Some(_) | None => {
            let why = "FROM, RUN, COPY and ADD cannot change a container's image: use a Dockerfile";
            Err(Error::Invalid(why.to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_instructions_that_only_change_settings() {
        let config = ImageConfig { env: vec!["PATH=/bin".to_owned()], ..ImageConfig::default() };
        let changed = |text: &str| changed(config.clone(), &[text.to_owned()], &Platform::here());
        let new = changed("ENV A=\"1 2\" PATH=/opt:$PATH\nWORKDIR /srv\nCMD [\"run\"]").unwrap();
        assert!(["A=1 2", "PATH=/opt:/bin"].iter().all(|it| new.env.contains(&(*it).to_owned())));
        assert_eq!((&*new.working_dir, &new.cmd[..]), ("/srv", &["run".to_owned()][..]));
        for refused in ["RUN true", "COPY a b", "FROM other", "PAINT it"] {
            assert!(matches!(changed(refused), Err(Error::Invalid(_))), "{refused}");
        }
    }

    #[test]
    fn changes_keep_the_triggers_and_do_not_run_them() {
        let on_build = vec!["RUN make".to_owned(), "USER app".to_owned()];
        let config = ImageConfig { on_build, ..ImageConfig::default() };
        let new = changed(config, &["ONBUILD RUN test".to_owned()], &Platform::here()).unwrap();
        assert_eq!(new.on_build, ["RUN make", "USER app", "RUN test"]);
        assert_eq!(new.user, "");
    }
}
