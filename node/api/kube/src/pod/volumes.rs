//! The mounts of a container: empty directories, directories of the node, and persistent volume claims.

use swarm_model::labels::Labelled as _;
use swarm_model::mount::{BindSource, Mount, MountSource, Propagation, TmpfsSource, VolumeSource};
use swarm_model::service::ServiceMode;
use swarm_model::template::literal;
use swarm_model::units::Bytes;
use swarm_model::volume::VolumeSpec;

use super::draft::Pod;
use super::env::Env;
use crate::cursor::Cursor;
use crate::names::Names as _;
use crate::names::valid_name;
use crate::{claim, claim_template, quantity, scaling};

/// Joins the parts of a path with single slashes.
pub(super) fn joined(parts: &[&str]) -> String {
    let names = parts.iter().flat_map(|part| part.split('/'));
    names.filter(|name| !matches!(*name, "" | ".")).collect::<Vec<_>>().join("/")
}

/// How a volume is mounted.
struct MountOptions<'a> {
    at: Cursor<'a>,
    /// The path within the volume that is mounted; empty for the whole volume. The path may contain placeholders
    /// such as `{{.Task.Index}}`.
    subpath: String,
    read_only: bool,
}

impl<'a> Pod<'a> {
    /// Adds the mounts of a container. `start` is put before each target path: it is empty for the pod's first
    /// container, and is the companion's directory for any other container.
    pub(super) fn mounts(&mut self, container: &Cursor<'a>, start: &str, env: &Env) {
        for at in container.get("volumeMounts").items() {
            let (name, target) =
                (at.get("name"), format!("{start}/{}", joined(&[at.get("mountPath").str()])));
            let subpath = match at.get("subPathExpr").given() {
                Some(expression) => env.expand_path(&expression),
                None => literal(at.get("subPath").str()),
            };
            let how = MountOptions {
                subpath: joined(&[&subpath]),
                read_only: at.get("readOnly").is_true(),
                at,
            };
            let templates = self.root.get("spec.volumeClaimTemplates").items();
            let volumes = self.spec.get("volumes").items();
            let template = templates.iter().find(|it| it.get("metadata.name").str() == name.str());
            let source = if let Some(template) = template {
                Some(self.own_claim(template, how))
            } else if let Some(volume) =
                volumes.iter().find(|it| it.get("name").str() == name.str())
            {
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
            Some(("emptyDir", _)) | None => Some(self.empty_dir(volume, how)),
            Some((kind, at)) => self.files(kind, at, target, &how.subpath),
        }
    }

    fn empty_dir(&self, volume: &Cursor<'a>, how: MountOptions<'a>) -> MountSource {
        let (name, options) = (volume.get("name").str(), volume.get("emptyDir"));
        let uses = |containers: Vec<Cursor<'a>>| {
            let mounts = containers.into_iter().flat_map(|it| it.get("volumeMounts").items());
            mounts.filter(|it| it.get("name").str() == name).collect::<Vec<_>>()
        };
        let (medium, limit) = (options.get("medium"), options.get("sizeLimit"));
        if medium.non_empty().is_some() {
            if uses(self.containers()).len() == 1 && !how.read_only {
                let size = quantity::units(limit.str()).filter(|it| *it > 0).map(Bytes);
                return MountSource::Tmpfs(TmpfsSource { size, ..TmpfsSource::default() });
            }
            medium.warn("has no effect: a shared or read-only directory is stored on disk");
        }
        if !limit.is_empty() {
            limit.warn("has no effect: only directories in memory have a size limit");
        }
        let inits = uses(self.spec.get("initContainers").items());
        let may_write =
            |it: &Cursor<'_>| it.get("subPath").is_empty() && !it.get("readOnly").is_true();
        if !how.subpath.is_empty() && inits.iter().any(may_write) {
            let reason =
                "not supported: it is mounted before init containers run; mount the whole volume";
            how.at.get("subPath").refuse(reason);
        }
        let subpath = Some(how.subpath).filter(|it| !it.is_empty());
        let key = Some(valid_name(name));
        MountSource::Volume(VolumeSource {
            key,
            subpath,
            read_only: how.read_only,
            ..VolumeSource::default()
        })
    }

    /// The volume of a StatefulSet's claim template. Each pod has a directory in this volume. The labels of the
    /// claims are stored on the volume, because the claims outlive the StatefulSet.
    fn own_claim(&self, template: &Cursor<'a>, how: MountOptions<'a>) -> MountSource {
        let (key, name) = (self.root.key(), template.get("metadata.name").str());
        claim::check_released(self.world, &self.root, &key.part(self.world.view, name));
        let subpath = joined(&["{{.Task.Index}}", &how.subpath]);
        let mut labels = template.get("metadata.labels").map();
        labels.extend(self.root.get("spec.selector.matchLabels").map());
        // A mount carries the fields of the volume that it creates as labels.
        let mut spec = VolumeSpec::new(key.part(self.world.view, name), labels);
        (spec.released_at, spec.claim_template) = (None, Some(name.to_owned()));
        spec.owner.resource = Some(Box::new(key.clone()));
        let labels = spec.all_labels().into_owned();
        MountSource::Volume(VolumeSource {
            labels,
            ..volume(key.part(self.world.view, name).as_str(), MountOptions { subpath, ..how })
        })
    }

    fn claim(&mut self, name: &Cursor<'a>, how: MountOptions<'a>) -> Option<MountSource> {
        if claim_template::refuses_mount(self.world, name) {
            return None;
        }
        let claim = self.world.find("PersistentVolumeClaim", name, false)?;
        claim::check_single_pod(self.world, &claim, name, self.has_several_pods());
        if let Some(bound) = claim::bound(self.world, &claim) {
            let read_only = how.read_only || bound.get("spec.mountOptions").texts().contains(&"ro");
            let how = MountOptions { read_only, ..how };
            self.volume_affinities.push(bound.get("spec.nodeAffinity.required"));
            let path =
                bound.get("spec.hostPath").given().or_else(|| bound.get("spec.local").given());
            return Some(bind(&path?, &how));
        }
        // A claim in the same request cancels its own deletion, or is refused.
        if claim.is_recorded() {
            claim::check_new_user(
                self.world,
                &self.root,
                name,
                &claim.key().native(self.world.view),
            );
        }
        if self.has_several_pods() && !self.is_on_one_node() {
            let reason =
                "pods on different nodes would have different data: run one pod, or set nodeName";
            if self.world.view.nodes.len() > 1 { name.refuse(reason) } else { name.warn(reason) }
        }
        Some(MountSource::Volume(volume(claim.key().native(self.world.view).as_str(), how)))
    }

    fn has_several_pods(&self) -> bool {
        match self.mode {
            ServiceMode::Replicated { replicas } => {
                replicas > 1 || scaling::is_scaled(self.world, &self.root)
            }
            ServiceMode::ReplicatedJob { completions, .. } => completions > 1,
            ServiceMode::Global {} | ServiceMode::GlobalJob {} => true,
        }
    }

    fn is_on_one_node(&self) -> bool {
        let selector = self.spec.get("nodeSelector").map();
        !self.spec.get("nodeName").is_empty() || selector.contains_key("kubernetes.io/hostname")
    }
}

/// As in Kubernetes, a new volume is empty and all users may write to it.
fn volume(name: &str, how: MountOptions<'_>) -> VolumeSource {
    VolumeSource {
        name: name.to_owned(),
        read_only: how.read_only,
        no_copy: true,
        writable_by_all: true,
        subpath: Some(how.subpath).filter(|it| !it.is_empty()),
        ..VolumeSource::default()
    }
}

fn bind(source: &Cursor<'_>, how: &MountOptions<'_>) -> MountSource {
    let (kind, propagation) = (source.get("type"), how.at.get("mountPropagation"));
    if propagation.str() == "Bidirectional" {
        propagation.refuse("not supported: mounts of a pod do not propagate to the node");
    }
    if kind.str() == "FileOrCreate" {
        kind.warn("the file is not created: the pod does not start on a node without it");
    }
    if source.get("path").non_empty().is_some_and(|path| !path.starts_with('/')) {
        source.get("path").refuse("must be an absolute path");
    }
    MountSource::Bind(BindSource {
        path: format!("/{}", joined(&[&literal(source.get("path").str()), &how.subpath])),
        read_only: how.read_only,
        propagation: (propagation.str() == "HostToContainer").then_some(Propagation::Rslave),
        create: matches!(kind.str(), "" | "DirectoryOrCreate"),
    })
}
