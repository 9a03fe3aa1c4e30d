//! JSON types of `/v1/system/df`.

use serde::{Deserialize, Serialize};

/// What takes the space in a node's data directory. All sizes are bytes on the disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct DiskUsage {
    /// The data directory.
    pub data_dir: String,
    /// Size of its file system.
    pub capacity: u64,
    /// Free space of its file system.
    pub free: u64,
    /// The number of inodes of its file system; 0 if that has no limit.
    #[serde(default)]
    pub inodes: u64,
    /// The number of free inodes. Each file needs one.
    #[serde(default)]
    pub free_inodes: u64,
    /// The space of each kind of data.
    pub groups: Vec<DiskGroup>,
}

/// A kind of data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum DiskUse {
    /// Images, compressed and unpacked.
    Images,
    /// The files that tasks and standalone containers have written outside of volumes.
    Containers,
    /// Volumes.
    Volumes,
    /// The output of tasks.
    Logs,
    /// Cached steps and cache mounts of builds.
    BuildCache,
    /// The cluster's state, with the space that is reserved for it.
    State,
    /// Everything else in the data directory.
    Other,
}

/// The space of one kind of data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct DiskGroup {
    /// The kind.
    #[serde(rename = "Type")]
    pub kind: DiskUse,
    /// The total size. Data that several items share counts once.
    pub size: u64,
    /// The part of the size that can be removed without stopping anything.
    pub reclaimable: u64,
    /// The items, the largest first.
    pub items: Vec<DiskItem>,
}

/// The space of one image, container, volume, log or file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct DiskItem {
    /// Its id, or the name of its file.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its name; the id if the cluster does not know it.
    pub name: String,
    /// Its size.
    pub size: u64,
    /// The part of the size that other items have too.
    pub shared_size: u64,
    /// Whether it is in use.
    pub active: bool,
}

impl DiskUse {
    /// All kinds, in the order in which they are listed.
    pub const ALL: [Self; 7] = [
        Self::Images,
        Self::Containers,
        Self::Volumes,
        Self::Logs,
        Self::BuildCache,
        Self::State,
        Self::Other,
    ];

    /// The name in the JSON of the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::Images => "images",
            Self::Containers => "containers",
            Self::Volumes => "volumes",
            Self::Logs => "logs",
            Self::BuildCache => "build-cache",
            Self::State => "state",
            Self::Other => "other",
        }
    }
}

impl DiskUsage {
    /// The group of this kind, if it was measured.
    pub fn group(&self, kind: DiskUse) -> Option<&DiskGroup> {
        self.groups.iter().find(|group| group.kind == kind)
    }

    /// The item with this kind and id, if the node has data of it.
    pub fn item(&self, kind: DiskUse, id: &str) -> Option<&DiskItem> {
        self.group(kind)?.items.iter().find(|item| item.id == id)
    }
}
