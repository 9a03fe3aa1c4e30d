//! The mounts of a container: empty directories, directories of the node, and persistent volume claims.

use swarm_model::inputs::{DirectorySpec, EnvironmentSpec, FileKind};
use swarm_model::mount::{BindSource, Mount, MountSource, Propagation, VolumeSource};
use swarm_model::name::Name;

use swarm_model::template::literal;
use swarm_model::units::Bytes;

use super::draft::Pod;
use crate::cursor::Cursor;

use crate::names::valid_name;
use crate::quantity;

/// Joins the parts of a path with single slashes.
pub(super) fn joined(parts: &[&str]) -> String {
    let names = parts.iter().flat_map(|part| part.split('/'));
    names.filter(|name| !matches!(*name, "" | ".")).collect::<Vec<_>>().join("/")
}

/// How a volume is mounted.
pub(super) struct MountOptions<'a> {
    pub(super) at: Cursor<'a>,
    /// The path within the volume that is mounted; empty for the whole volume. The path may contain placeholders
    /// such as `{{.Task.Index}}`.
    pub(super) subpath: String,
    pub(super) read_only: bool,
}

impl<'a> Pod<'a> {
    /// Adds the mounts of a container. `start` is put before each target path: it is empty for the pod's first
    /// container, and is the companion's directory for any other container.
    pub(super) fn mounts(
        &mut self,
        container: &Cursor<'a>,
        start: &str,
        env: &mut EnvironmentSpec,
    ) {
        for at in container.get("volumeMounts").items() {
            let (name, target) =
                (at.get("name"), format!("{start}/{}", joined(&[at.get("mountPath").str()])));
            let (inside, subpath) = (&target[start.len()..], literal(at.get("subPath").str()));
            if let Some(expression) = at.get("subPathExpr").non_empty() {
                env.subpaths.insert(inside.to_owned(), expression.to_owned());
            }
            let propagation = at.get("mountPropagation");
            if propagation.str() == "Bidirectional"
                && !container.get("securityContext.privileged").is_true()
            {
                propagation.refuse("Bidirectional is only for privileged containers");
            }
            let how = MountOptions {
                subpath: joined(&[&subpath]),
                read_only: at.get("readOnly").is_true(),
                at,
            };
            let templates = self.root.get("spec.volumeClaimTemplates").items();
            let volumes = self.spec.get("volumes").items();
            let template = templates.iter().find(|it| it.get("metadata.name").str() == name.str());
            let source = if let Some(template) = template {
                self.own_claim(template, how)
            } else if let Some(volume) =
                volumes.iter().find(|it| it.get("name").str() == name.str())
            {
                let kind =
                    file_kind(volume.get("hostPath.type").str()).filter(|_| subpath.is_empty());
                env.kinds.extend(kind.map(|it| (inside.to_owned(), it)));
                self.source(volume, &target, how)
            } else {
                name.refuse(format!("the pod has no volume called {}", name.str()));
                None
            };
            self.program.mounts.extend(source.map(|source| Mount { target, source }));
        }
    }

    fn source(
        &mut self,
        volume: &Cursor<'a>,
        target: &str,
        mut how: MountOptions<'a>,
    ) -> Option<MountSource> {
        let mut kinds = volume.fields();
        kinds.retain(|(name, at)| *name != "name" && at.node.is_some());
        if kinds.len() > 1 {
            volume.refuse("must have only one source");
        }
        match kinds.first() {
            Some(("hostPath", at)) => Some(bind(at, &how)),
            Some(("persistentVolumeClaim", at)) => {
                how.read_only |= at.get("readOnly").is_true();
                self.claim(&at.get("claimName"), how)
            }
            Some(("nfs", at)) => Some(self.nfs(at, Vec::new(), how)),
            Some(("emptyDir" | "ephemeral", _)) | None => Some(self.empty_dir(volume, how)),
            Some((kind, at)) => {
                let key = valid_name(volume.get("name").str());
                self.files(&key, kind, at, target, &how.subpath)
                    .then(|| anonymous(key, MountOptions { read_only: true, ..how }))
            }
        }
    }

    fn empty_dir(&mut self, volume: &Cursor<'a>, how: MountOptions<'a>) -> MountSource {
        let (key, in_memory) =
            (valid_name(volume.get("name").str()), !volume.get("emptyDir.medium").is_empty());
        let size =
            quantity::units(volume.get("emptyDir.sizeLimit").str()).filter(|it| *it > 0).map(Bytes);
        if in_memory || size.is_some() {
            self.inputs
                .directories
                .insert(key.clone(), DirectorySpec { files: None, in_memory, size });
        }
        anonymous(key, how)
    }
}

/// As in Kubernetes, a new volume is empty and all users may write to it.
pub(super) fn volume(name: &str, how: MountOptions<'_>) -> VolumeSource {
    VolumeSource {
        name: name.to_owned(),
        read_only: how.read_only,
        no_copy: true,
        writable_by_all: true,
        subpath: Some(how.subpath).filter(|it| !it.is_empty()),
        ..VolumeSource::default()
    }
}

pub(super) fn bind(source: &Cursor<'_>, how: &MountOptions<'_>) -> MountSource {
    let (kind, propagation) = (source.get("type"), how.at.get("mountPropagation"));
    if source.get("path").non_empty().is_some_and(|path| !path.starts_with('/')) {
        source.get("path").refuse("must be an absolute path");
    }
    MountSource::Bind(BindSource {
        path: format!("/{}", joined(&[&literal(source.get("path").str()), &how.subpath])),
        read_only: how.read_only,
        propagation: match propagation.str() {
            "HostToContainer" => Some(Propagation::Rslave),
            "Bidirectional" => Some(Propagation::Rshared),
            _ => None,
        },
        create: matches!(kind.str(), "" | "DirectoryOrCreate") || !how.subpath.is_empty(),
    })
}

fn anonymous(key: Name, how: MountOptions<'_>) -> MountSource {
    let subpath = Some(how.subpath).filter(|it| !it.is_empty());
    MountSource::Volume(VolumeSource {
        key: Some(key),
        subpath,
        read_only: how.read_only,
        ..VolumeSource::default()
    })
}

fn file_kind(name: &str) -> Option<FileKind> {
    Some(match name {
        "Directory" | "DirectoryOrCreate" => FileKind::Directory,
        "File" => FileKind::File,
        "FileOrCreate" => FileKind::NewFile,
        "Socket" => FileKind::Socket,
        "CharDevice" => FileKind::CharacterDevice,
        "BlockDevice" => FileKind::BlockDevice,
        _ => return None,
    })
}
