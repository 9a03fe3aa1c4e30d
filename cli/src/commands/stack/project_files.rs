//! Sends the files that a stack mounts from its project directory, if its namespace may not mount that directory
//! on the nodes. Files become configs, or secrets if not everybody may read them. Empty folders become volumes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::labels::Labels;
use swarm_model::mount::{BindSource, Mount, MountSource, VolumeSource};
use swarm_model::name::Name;
use swarm_model::runtime::{ConfigReference, Program, SecretReference};
use swarm_model::secret::SecretSpec;
use swarm_model::tenant::Level;
use swarm_model::volume::VolumeSpec;
use swarm_native::types::{ApplyRequest, NamespaceEntry};
use swarm_node::gate::digest;

use crate::client::Client;
use crate::commands::shared::text_file;
use crate::exit::{Exit, Failure};
use crate::output;

/// The most files and directories of one mount.
const ENTRIES_MAX: usize = 100;

/// Replaces the bind mounts below `folder` that the request's tenant is not allowed.
pub(super) async fn send(
    client: &Client,
    stack: &Name,
    folder: &Path,
    request: &mut ApplyRequest,
) -> Result<(), Failure> {
    let folder = &normal(folder);
    let mut mounts =
        request.services.iter().flat_map(|it| &it.task_template.runtime.program().mounts);
    if !mounts.any(|it| of_project(it, folder).is_some()) {
        return Ok(());
    }
    let namespace = match client.get::<NamespaceEntry>("/v1/namespaces/-", &[]).await {
        Ok(it) if it.tenant.is_some() && it.spec.level > Level::Privileged => it.spec,
        Err(failure) if failure.exit != Exit::NotFound => return Err(failure),
        Ok(_) | Err(_) => return Ok(()),
    };
    let mut services = std::mem::take(&mut request.services);
    let mut project = Project { stack, folder, request };
    for service in &mut services {
        let program = service.task_template.runtime.program_mut();
        for mount in std::mem::take(&mut program.mounts) {
            let is_allowed =
                |bind: &BindSource| namespace.binds().any(|it| it.covers(&bind.path, true));
            let Some(bind) = of_project(&mount, folder).filter(|it| !is_allowed(it)) else {
                program.mounts.push(mount);
                continue;
            };
            project.replace(program, bind, &mount.target)?;
            service
                .failover
                .folders
                .iter_mut()
                .for_each(|all| all.retain(|it| *it != mount.target));
        }
    }
    request.services = services;
    Ok(())
}

fn normal(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |above, part| match part {
        Component::ParentDir => above.parent().unwrap_or(&above).to_owned(),
        _ => above.join(part),
    })
}

fn of_project<'a>(mount: &'a Mount, folder: &Path) -> Option<&'a BindSource> {
    let MountSource::Bind(bind) = &mount.source else { return None };
    let is_below = folder.parent().is_some() && normal(Path::new(&bind.path)).starts_with(folder);
    (is_below && !bind.path.contains("{{")).then_some(bind)
}

struct Project<'a> {
    stack: &'a Name,
    folder: &'a Path,
    request: &'a mut ApplyRequest,
}

impl Project<'_> {
    fn replace(
        &mut self,
        program: &mut Program,
        bind: &BindSource,
        target: &str,
    ) -> Result<(), Failure> {
        let source = normal(Path::new(&bind.path));
        let mut files = files(&source)?;
        if !bind.read_only && source.is_dir() {
            files.retain(|it| {
                ![".gitkeep", ".gitignore", ".keep"].iter().any(|name| it.ends_with(name))
            });
            // Copies of the files would hide the data in the volume, and leaving them out may break the service.
            if !files.is_empty() {
                return Err(Failure::usage(format!(
                    "{} has files, and is not on the nodes: add :ro to the mount to send them, or mount the \
                     volume {} to keep data in the cluster",
                    source.display(),
                    self.name(&source)?
                )));
            }
        }
        for file in &files {
            let target: PathBuf = Path::new(target)
                .components()
                .chain(file.components().skip(source.components().count()))
                .collect();
            self.add_file(program, file, target.display().to_string())?;
        }
        if !bind.read_only && !files.is_empty() {
            output::warning(&format!(
                "{}: the tasks get a read-only copy of this file",
                source.display()
            ));
        }
        if files.is_empty() {
            let name = self.name(&source)?;
            let volume = VolumeSource {
                name: name.to_string(),
                read_only: bind.read_only,
                ..VolumeSource::default()
            };
            program
                .mounts
                .push(Mount { target: target.to_owned(), source: MountSource::Volume(volume) });
            if self.request.volumes.iter().all(|it| it.name != name) {
                output::warning(&format!(
                    "{}: the tasks use the volume {name} for this folder",
                    source.display()
                ));
                self.request.volumes.push(VolumeSpec::new(name, Labels::new()));
            }
        }
        Ok(())
    }

    fn add_file(
        &mut self,
        program: &mut Program,
        file: &Path,
        target: String,
    ) -> Result<(), Failure> {
        let (own, data) = (self.name(file)?, text_file::bytes(file)?);
        let rights = fs::metadata(file).map_or(0, |it| it.permissions().mode());
        let (name, mode, id) =
            (own.to_string(), if rights & 0o100 == 0 { 0o444 } else { 0o555 }, ObjectId::default());
        if rights & 0o004 == 0 && !data.is_empty() {
            program.secrets.push(SecretReference {
                secret: id,
                name,
                target,
                uid: None,
                gid: None,
                mode,
                version: None,
            });
            self.request.secrets.retain(|it| it.name != own);
            self.request.secrets.push(SecretSpec::new(own, Labels::new(), data.into()));
        } else {
            program.configs.push(ConfigReference {
                config: id,
                name,
                target,
                uid: None,
                gid: None,
                mode,
                version: None,
            });
            self.request.configs.retain(|it| it.name != own);
            self.request.configs.push(ConfigSpec::new(own, Labels::new(), data.into()));
        }
        Ok(())
    }

    /// A name that depends only on the stack and on the path within the project, so it is the same on all laptops.
    fn name(&self, path: &Path) -> Result<Name, Failure> {
        let relative = path.strip_prefix(self.folder).unwrap_or(path);
        let whole = format!("{}_{}", self.stack, relative.display());
        let plain: String = whole
            .chars()
            .take(54)
            .map(|it| if it.is_ascii_alphanumeric() || it == '_' { it } else { '-' })
            .collect();
        let name = format!("{plain}-{}", &digest(whole.as_bytes())[..8]);
        name.parse().map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
    }
}

/// The regular files at or below `source`, sorted.
fn files(source: &Path) -> Result<Vec<PathBuf>, Failure> {
    let refuse = |path: &Path, why: &str| {
        Failure::usage(format!("{} cannot be sent to the cluster: {why}", path.display()))
    };
    let (mut all, mut next) = (vec![source.to_owned()], 0);
    while let Some(path) = all.get(next).cloned() {
        next += 1;
        if path.is_symlink() {
            return Err(refuse(&path, "it is a link"));
        }
        if path.is_dir() {
            let entries = fs::read_dir(&path)
                .and_then(|it| it.map(|it| Ok(it?.path())).collect::<std::io::Result<Vec<_>>>());
            all.extend(entries.map_err(|error| refuse(&path, &error.to_string()))?);
        }
        if all.len() > ENTRIES_MAX {
            return Err(refuse(
                source,
                "it has over 100 entries: copy them into the image, or into a volume",
            ));
        }
    }
    all.retain(|it| it.is_file());
    all.sort();
    Ok(all)
}
