//! The image stores of tenants. Each tenant has a whole store and builder in `tenants/NUMBER`, and shares no file,
//! token or connection with others. A digest or a crafted manifest therefore leads nowhere outside that store.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use swarm_file::blocking::Blocking;
use swarm_model::tenant::Tenant;
use swarm_model::view::View;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use crate::tasks::TENANTS;
use crate::{BUILDS, NodeImages};

/// The folder of `tenant`.
pub(crate) fn dir_of(data_dir: &Path, tenant: Tenant) -> PathBuf {
    data_dir.join(TENANTS).join(tenant.0.to_string())
}

/// The tenants that have a folder.
pub(crate) fn stored(data_dir: &Path) -> Vec<Tenant> {
    let entries = std::fs::read_dir(data_dir.join(TENANTS)).into_iter().flatten().flatten();
    entries.filter_map(|it| it.file_name().to_str()?.parse().ok().map(Tenant)).collect()
}

/// The folders that may hold containers of builds.
pub fn build_dirs(data_dir: &Path) -> Vec<PathBuf> {
    let homes =
        stored(data_dir).into_iter().map(|it| dir_of(data_dir, it)).chain([data_dir.to_owned()]);
    homes.map(|it| it.join(BUILDS)).filter(|it| it.exists()).collect()
}

impl NodeImages {
    fn tenants(&self) -> MutexGuard<'_, BTreeMap<Tenant, Self>> {
        self.0.tenants.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The tenant that owns these images; `None` for the cluster.
    pub fn tenant(&self) -> Option<Tenant> {
        self.0.tenancy.as_ref().map(|it| it.tenant)
    }

    /// A token that is cancelled when this tenant's store is deleted; `None` for the cluster's store.
    pub fn retirement(&self) -> Option<CancellationToken> {
        self.0.tenancy.as_ref().map(|it| it.retired.clone())
    }

    /// Given the cluster's images, those of `tenant`. The first call for a tenant creates its store.
    ///
    /// # Errors
    /// When the store cannot be opened.
    pub fn of_tenant(&self, tenant: Option<Tenant>) -> Result<Self, String> {
        let Some(tenant) = tenant else { return Ok(self.clone()) };
        let (mut all, site) = (self.tenants(), &self.0.site);
        if let Some(found) = all.get(&tenant) {
            return Ok(found.clone());
        }
        if self.cluster().is_some_and(|it| it.view().namespaces.is_retired(tenant)) {
            return Err("the namespace has been removed".to_owned());
        }
        let failed =
            |why: String| format!("this node cannot store the images of the namespace: {why}");
        // Layers have set-user-ID programs of root.
        let made =
            DirBuilder::new().recursive(true).mode(0o700).create(dir_of(&site.data_dir, tenant));
        made.map_err(|why| failed(why.to_string()))?;
        let opened =
            Self::open_at(site.clone(), Some(tenant)).map_err(|why| failed(why.to_string()))?;
        Ok(all.entry(tenant).or_insert(opened).clone())
    }

    /// Like [`Self::of_tenant`], but creates no store.
    pub fn existing(&self, tenant: Option<Tenant>) -> Option<Self> {
        tenant.map_or_else(|| Some(self.clone()), |it| self.tenants().get(&it).cloned())
    }

    /// The stores of the cluster and of all tenants.
    pub fn all(&self) -> Vec<Self> {
        [self].into_iter().chain(self.tenants().values()).cloned().collect()
    }

    /// Waits until the owner of these images may begin another transfer. The transfer has to keep the result.
    pub async fn transfer_permit(&self) -> Option<OwnedSemaphorePermit> {
        let transfers = self.0.tenancy.as_ref()?.transfers.clone();
        transfers.acquire_owned().await.ok()
    }

    /// The disk space of a tenant's images and builds. Blocks on the disk.
    pub fn size_of(&self, tenant: Tenant) -> u64 {
        self.existing(Some(tenant)).and_then(|it| it.0.tenancy.clone()).map_or(0, |it| it.bytes())
    }

    /// Sets how much of its storage quota a tenant uses for other data than images and builds.
    pub fn set_other_bytes(&self, tenant: Tenant, bytes: u64) {
        if let Some(tenancy) = self.existing(Some(tenant)).and_then(|it| it.0.tenancy.clone()) {
            tenancy.other_bytes.store(bytes, Ordering::Relaxed);
        }
    }

    /// Whether this node has the store of a tenant that has been removed.
    pub fn has_retired(&self, view: &View) -> bool {
        self.tenants().keys().any(|it| view.namespaces.is_retired(*it))
    }

    /// Deletes the stores of removed tenants. After a failure, the next call tries again.
    pub async fn delete_retired(&self, view: &View) {
        for images in self.all() {
            let Some(tenancy) =
                images.0.tenancy.as_ref().filter(|it| view.namespaces.is_retired(it.tenant))
            else {
                continue;
            };
            tenancy.retired.cancel();
            let _no_build_runs = tenancy.turn.acquire().await;
            images.builder().recover().await;
            let dir = tenancy.dir.clone();
            match Blocking::Threads.run(move || swarm_runtime::remove_tree(&dir)).await {
                Ok(()) => drop(self.tenants().remove(&tenancy.tenant)),
                Err(error) => {
                    tracing::warn!(%error, "cannot delete the images of a removed namespace yet")
                }
            }
        }
    }
}
