//! Replaces mounts of the project directory, for nodes that do not have it. Files become configs, or secrets if
//! not everybody may read them. Empty folders become volumes.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::labels::Labels;
use swarm_model::mount::{BindSource, Mount, MountSource, VolumeSource};
use swarm_model::name::Name;
use swarm_model::ordering::OrderBy as _;
use swarm_model::runtime::{ConfigReference, Program, SecretReference};
use swarm_model::secret::SecretSpec;
use swarm_model::volume::VolumeSpec;

use super::host::Host;
use crate::native::Declared;

/// The regular files at or below a path, by their relative paths. The path itself is `""`.
pub type Listing = BTreeMap<String, Rights>;

/// The permissions of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rights {
    /// Whether its owner may execute it.
    pub executable: bool,
    /// Whether other users may not read it.
    pub private: bool,
}

/// A project directory.
#[expect(missing_debug_implementations, reason = "functions have none")]
pub struct Project<'a> {
    /// The name of the stack.
    pub stack: &'a Name,
    /// The absolute path.
    pub folder: &'a Path,
    /// Reads the files.
    pub host: &'a dyn Host,
    /// Lists the source of a mount.
    pub list: &'a dyn Fn(&Path) -> Result<Listing, String>,
    /// SHA-256 in hexadecimal.
    pub digest: fn(&[u8]) -> String,
}

/// A path without `..`.
pub fn normal(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |above, part| match part {
        Component::ParentDir => above.parent().unwrap_or(&above).to_owned(),
        _ => above.join(part),
    })
}

/// `file` of a [`Listing`] below `folder`.
fn below(folder: &Path, file: &str) -> PathBuf {
    folder.components().chain(Path::new(file).components()).collect()
}

/// The paths at which a program has a mount, a config or a secret.
fn targets(program: &Program) -> Vec<PathBuf> {
    let files = program
        .configs
        .iter()
        .map(|it| &it.target)
        .chain(program.secrets.iter().map(|it| &it.target));
    program.mounts.iter().map(|it| &it.target).chain(files).map(PathBuf::from).collect()
}

impl Project<'_> {
    /// Replaces the chosen bind mounts, and returns warnings.
    ///
    /// # Errors
    /// When a source cannot be read, or is a writable folder with files.
    pub fn embed(
        &self,
        declared: &mut Declared,
        is_chosen: &dyn Fn(&BindSource) -> bool,
    ) -> Result<Vec<String>, String> {
        let (mut services, mut warnings) = (std::mem::take(&mut declared.services), Vec::new());
        for service in &mut services {
            let program = service.task_template.runtime.program_mut();
            let targets = targets(program);
            for mount in std::mem::take(&mut program.mounts) {
                if let MountSource::Bind(bind) = &mount.source
                    && is_chosen(bind)
                {
                    // A mistake does not end the work, so a trial with more chosen mounts costs no less.
                    warnings.extend(
                        self.replace(declared, program, bind, &mount.target, &targets).transpose(),
                    );
                    let folders =
                        service.failover.folders.iter_mut().chain([&mut service.failover.scratch]);
                    folders.for_each(|all| all.retain(|it| *it != mount.target));
                } else {
                    program.mounts.push(mount);
                }
            }
        }
        declared.services = services;
        warnings.into_iter().collect()
    }

    fn replace(
        &self,
        declared: &mut Declared,
        program: &mut Program,
        bind: &BindSource,
        target: &str,
        all_targets: &[PathBuf],
    ) -> Result<Option<String>, String> {
        let source = normal(Path::new(&bind.path));
        let (mut files, shown) = ((self.list)(&source)?, source.display());
        if !bind.read_only && !files.contains_key("") {
            let markers = [".gitkeep", ".gitignore", ".keep"];
            files.retain(|it, _| !markers.iter().any(|name| Path::new(it).ends_with(name)));
            // Copies of the files would hide the data in the volume, and leaving them out may break the service.
            if !files.is_empty() {
                return Err(format!(
                    "{shown} has files, and is not on the nodes: add :ro to the mount to send them, or mount the \
                     volume {} to keep data in the cluster",
                    self.name(&source)?
                ));
            }
        }
        let mut files = Vec::from_iter(files);
        files.order_by(|one, other| Path::new(&one.0).cmp(Path::new(&other.0)));
        let inner = Vec::from_iter(
            all_targets
                .iter()
                .filter_map(|it| it.strip_prefix(target).ok())
                .filter(|it| !it.is_empty()),
        );
        let is_hidden = |file: &String| inner.iter().any(|it| Path::new(file).starts_with(it));
        for (file, rights) in files.iter().filter(|(file, _)| !is_hidden(file)) {
            let target = below(Path::new(target), file).display().to_string();
            self.add_file(declared, program, &below(&source, file), *rights, target)?;
        }
        if !files.is_empty() {
            let warning = format!("{shown}: the tasks get a read-only copy of this file");
            return Ok((!bind.read_only).then_some(warning));
        }
        let (name, read_only) = (self.name(&source)?, bind.read_only);
        let volume = VolumeSource { name: name.to_string(), read_only, ..VolumeSource::default() };
        program
            .mounts
            .push(Mount { target: target.to_owned(), source: MountSource::Volume(volume) });
        if declared.volumes.iter().any(|it| it.name == name) {
            return Ok(None);
        }
        let warning = format!("{shown}: the tasks use the volume {name} for this folder");
        declared.volumes.push(VolumeSpec::new(name, Labels::new()));
        Ok(Some(warning))
    }

    fn add_file(
        &self,
        declared: &mut Declared,
        program: &mut Program,
        file: &Path,
        rights: Rights,
        target: String,
    ) -> Result<(), String> {
        let (own, data) = (self.name(file)?, self.host.bytes(file)?);
        let mode = if rights.executable { 0o555 } else { 0o444 };
        let (name, id, uid, gid, version) =
            (own.to_string(), ObjectId::default(), None, None, None);
        if rights.private && !data.is_empty() {
            program.secrets.push(SecretReference {
                secret: id,
                name,
                target,
                uid,
                gid,
                mode,
                version,
            });
            declared.secrets.retain(|it| it.name != own);
            declared.secrets.push(SecretSpec::new(own, Labels::new(), data.into()));
        } else {
            program.configs.push(ConfigReference {
                config: id,
                name,
                target,
                uid,
                gid,
                mode,
                version,
            });
            declared.configs.retain(|it| it.name != own);
            declared.configs.push(ConfigSpec::new(own, Labels::new(), data.into()));
        }
        Ok(())
    }

    /// A name that depends only on the stack and on the path within the project, so it is the same on all laptops.
    ///
    /// # Errors
    /// If it is no valid name.
    pub fn name(&self, path: &Path) -> Result<Name, String> {
        let relative = path.strip_prefix(self.folder).unwrap_or(path);
        let whole = format!("{}_{}", self.stack, relative.display());
        let plain = |it: char| if it.is_ascii_alphanumeric() || it == '_' { it } else { '-' };
        let plain: String = whole.chars().take(54).map(plain).collect();
        let name = format!("{plain}-{}", &(self.digest)(whole.as_bytes())[..8]);
        name.parse().map_err(|error| format!("{}: {error}", path.display()))
    }
}
