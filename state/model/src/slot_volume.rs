//! Storage that one slot mounts in place of its directory in a volume, like the PersistentVolume of a pod.
//!
//! These settings are not part of the template, so a further slot replaces no task. A task keeps those that it had
//! when it got its node.

use serde::{Deserialize, Serialize};

use crate::file_system::FileSystem;
use crate::fnv;
use crate::id::ObjectId;
use crate::mount::{BindSource, MountSource, VolumeSource};
use crate::placement::Constraint;
use crate::spec_error::SpecError;

/// The storage of one slot for one volume. With neither `directory` nor `share`, the slot waits.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SlotVolumeSpec {
    /// The name of a volume of the template, whose subpaths begin with the slot's directory.
    pub volume: String,
    /// The number of the slot; 0 for all slots without an entry of their own.
    pub slot: u32,
    /// A directory of the node.
    pub directory: Option<BindSource>,
    /// A network file system.
    pub share: Option<FileSystem>,
    /// The nodes that have the storage.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<String>))]
    pub constraints: Vec<Constraint>,
}

impl SlotVolumeSpec {
    /// Whether the slot has no storage yet.
    pub fn waits(&self) -> bool {
        self.directory.is_none() && self.share.is_none()
    }

    /// The mount that replaces `own`; `None` if `own` is a mount of another volume.
    pub fn in_place_of(&self, own: &VolumeSource) -> Option<MountSource> {
        if own.name != self.volume {
            return None;
        }
        let below = own.subpath.as_ref().and_then(|it| Some(it.split_once('/')?.1.to_owned()));
        if let Some(mut bind) = self.directory.clone() {
            bind.read_only |= own.read_only;
            bind.create |= below.is_some();
            bind.path.extend(below.iter().flat_map(|it| ["/", it]));
            return Some(MountSource::Bind(bind));
        }
        let share = self.share.clone()?;
        // A share needs an id only for its mount point.
        let id = fnv::hash128(share.device.bytes().chain([0]).chain(share.options.bytes()));
        Some(MountSource::Volume(VolumeSource {
            volume: Some(ObjectId::from_raw(id)),
            writable_by_all: below.is_some() && !own.read_only,
            subpath: below,
            file_system: Some(share),
            ..own.clone()
        }))
    }

    pub(crate) fn weight(&self) -> usize {
        let rules = self.constraints.iter().map(|it| it.to_string().len() + 1);
        let path = self.directory.as_ref().map(|it| it.path.len());
        let parts = rules.chain(path).chain(self.share.as_ref().map(FileSystem::weight));
        128 + self.volume.len() + parts.sum::<usize>()
    }

    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        let verdict =
            match (&self.directory, &self.share) {
                (None, None) => Ok(()),
                (Some(bind), None) if crate::mount::is_settled(&bind.path) => Ok(()),
                (None, Some(share)) if share.is_share() => share.check(),
                _ => Err("needs either an absolute path without \"..\" or a network file system"
                    .to_owned()),
            };
        verdict.map_err(|reason| SpecError::new("SlotVolumes", reason))
    }
}
