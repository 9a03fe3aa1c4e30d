//! The limits of a tenant's image store: its storage quota, and the addresses that its requests may reach.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use swarm_file::Budget;
use swarm_file::usage::charged_bytes_in;
use swarm_images::Fence;
use swarm_model::namespace::Namespace;
use swarm_model::tenant::{Confinement, Tenant};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::connection::Connection;

/// After a measurement, this fraction of the quota must be free. Otherwise each further write would measure again.
const SLACK_SHARE: u64 = 64;
/// The size of a folder whose directories are nested too deeply to be measured.
const UNMEASURABLE: u64 = 1 << 60;
/// Maximum number of a tenant's transfers at a time. Each holds threads for as long as its other end likes.
const TRANSFERS_MAX: usize = 8;

/// What distinguishes the store of a tenant from that of the cluster.
#[derive(Debug)]
pub(crate) struct Tenancy {
    pub(crate) tenant: Tenant,
    /// The folder with the store and the builds.
    pub(crate) dir: PathBuf,
    /// Cancelled when the tenant has been removed.
    pub(crate) retired: CancellationToken,
    /// Held by the one build that runs.
    pub(crate) turn: Semaphore,
    pub(crate) transfers: Arc<Semaphore>,
    /// The size of the tenant's volumes, writable layers and output.
    pub(crate) other_bytes: AtomicU64,
    cluster: Connection,
    namespace: OnceLock<Namespace>,
    size: Mutex<Size>,
}

/// An upper bound of the folder's size, so that most writes need no measurement.
#[derive(Debug, Default)]
struct Size {
    /// `None` if the folder has to be measured.
    measured: Option<u64>,
    /// What writers have reported since the measurement.
    written: u64,
}

impl Tenancy {
    pub(crate) fn new(tenant: Tenant, dir: PathBuf, cluster: Connection) -> Self {
        let (retired, other_bytes, namespace, size) = Default::default();
        Self {
            tenant,
            dir,
            retired,
            turn: Semaphore::new(1),
            transfers: Arc::new(Semaphore::new(TRANSFERS_MAX)),
            other_bytes,
            cluster,
            namespace,
            size,
        }
    }

    /// The tenant's settings; `None` if the replica does not have the tenant.
    pub(crate) fn confinement(&self) -> Option<Confinement> {
        let view = self.cluster.get().and_then(Weak::upgrade)?.view();
        if self.namespace.get().is_none() {
            let record = view.namespaces.iter().find(|it| it.tenant == Some(self.tenant))?;
            self.namespace.get_or_init(|| record.spec.name.clone());
        }
        view.namespaces
            .confinement(self.namespace.get()?)
            .filter(|it| it.tenant == Some(self.tenant))
    }

    fn size(&self) -> MutexGuard<'_, Size> {
        self.size.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The size of the folder. Blocks on the disk if anything has changed.
    pub(crate) fn bytes(&self) -> u64 {
        let mut size = self.size();
        let bytes = size
            .measured
            .filter(|_| size.written == 0)
            .unwrap_or_else(|| charged_bytes_in(&self.dir).unwrap_or(UNMEASURABLE));
        *size = Size { measured: Some(bytes), written: 0 };
        bytes
    }
}

impl Budget for Tenancy {
    fn take(&self, bytes: u64) -> bool {
        self.size().written += bytes;
        self.has_room(0)
    }

    fn has_room(&self, bytes: u64) -> bool {
        let Some(quota) = self.confinement().and_then(|it| it.storage) else {
            return !self.retired.is_cancelled();
        };
        let room =
            quota.0.saturating_sub(self.other_bytes.load(Ordering::Relaxed)).saturating_sub(bytes);
        let Size { measured, written } = *self.size();
        measured.is_some_and(|it| it + written <= room)
            || self.bytes() + quota.0 / SLACK_SHARE <= room
    }

    fn invalidate(&self) {
        self.size().measured = None;
    }
}

impl Fence for Tenancy {
    fn refusal(&self, address: IpAddr) -> Option<String> {
        let is_allowed = self
            .cluster
            .get()
            .and_then(Weak::upgrade)
            .is_some_and(|it| it.tenants_may_reach(address))
            || self.confinement().is_some_and(|it| !it.is_sandboxed());
        (!is_allowed).then(|| {
            format!(
                "a tenant may not connect to {address}, which is a local address or belongs to the cluster \
                 (an administrator can open a registry there with `swarm registry mirror`)"
            )
        })
    }
}
