//! The restrictions of a container that come from its namespace, and not from its service. Plain data.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_model::tenant::Tenant;

use crate::path_text;

/// The id that stands for any owner outside of a user namespace.
const NOBODY: u32 = 65_534;

/// Restrictions of all containers of a task. Part of the launch record: its fields are a disk format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sandbox {
    /// The tenant. Its containers can use neither raw sockets nor device nodes of their own.
    pub tenant: Option<Tenant>,
    /// The host's id for root of the task's user namespace. With `None`, the task has the host's ids.
    pub first_id: Option<u32>,
    /// Whether programs are refused if their user is root.
    pub refuses_root: bool,
    /// The sources of bind mounts whose path must have no symbolic link.
    #[serde(with = "path_text")]
    pub exact_sources: Vec<PathBuf>,
    /// Whether the task can neither create nor use programs that gain privileges. Users of the host could run
    /// such a program if it is in a bind mount.
    pub refuses_set_id: bool,
    /// The most bytes that one `fallocate` may take. That call fills a disk faster than any measurement.
    pub allocation_max: Option<u64>,
    /// The directory in which the node provides files for the task. Their owners are ids of the host.
    #[serde(with = "path_text")]
    pub inputs: Option<PathBuf>,
}

impl Sandbox {
    /// Whether the container has a user or group with this id.
    pub(crate) fn has_id(&self, id: u32) -> bool {
        self.first_id.is_none() || id < Tenant::IDS
    }

    /// The host's id for a user or group of the container. It is never the id of another tenant.
    pub(crate) fn host_id(&self, id: u32) -> u32 {
        self.first_id.unwrap_or(0) + if self.has_id(id) { id } else { NOBODY }
    }

    /// Like [`Self::host_id`], for the owner and the group of a file.
    pub fn host_owner(&self, (uid, gid): (u32, u32)) -> (u32, u32) {
        (self.host_id(uid), self.host_id(gid))
    }
}
