//! Decides which runs need a lease on their network shares, and says why they wait. The runtime holds the lease.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_file::shared::{is_shared, kind};
use swarm_model::anchor::{moves_with_state, written_shares};
use swarm_model::assignment::Assignment;
use swarm_model::fnv;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::slot::Slot;
use swarm_model::view::View;
use swarm_net::views::Views;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::{Launch, LeaseState, ShareLease, Source, TaskRuntime};
use swarm_volumes::exact;

use crate::container::Order;

/// The pause before the process that holds a lease is started again.
const RETRY: Duration = Duration::from_secs(2);
/// The error of a run that was killed for its lease.
pub(crate) const LOST: &str = "the task has lost the lease on its share";

/// File systems in user space do not count: many have no atomic rename, or hide the writes of other nodes.
fn is_shared_directory(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|it| is_shared(kind(&it))) && path.is_dir()
}

/// The directories of one run that may be on shares, and their lease.
#[derive(Debug)]
pub(crate) struct Shares {
    task: TaskId,
    service: ServiceId,
    slot: Slot,
    /// Names the slot. It has no service id, so that it also holds for a service that was deployed anew.
    key: String,
    /// Each path, and whether it must have no links.
    paths: Vec<(PathBuf, bool)>,
    work: Blocking,
    runtime: Arc<dyn TaskRuntime>,
    views: Views,
    lease: Option<Box<ShareLease>>,
    pub(crate) is_lost: bool,
}

impl Shares {
    /// `None` if the task can never need a lease.
    pub(crate) fn of(
        assignment: &Assignment,
        (launch, order): (&Launch, &Order),
        runtime: Arc<dyn TaskRuntime>,
        views: Views,
    ) -> Option<Box<Self>> {
        let Assignment { task, service, slot, .. } = *assignment;
        let can_move = slot.ordinal().is_some() && order.spec.standalone.is_none();
        written_shares(&assignment.template).next().filter(|_| can_move)?;

        let tenant = order.confinement.as_ref().filter(|it| it.tenant.is_some());
        let mut paths = Vec::new();
        for mount in &launch.container.as_ref()?.mounts {
            if let Source::Bind { path, read_only: false, .. } = &mount.source
                && path.is_absolute()
            {
                paths.push((path.clone(), tenant.is_some()));
            }
        }
        let volumes =
            order.spec.program.volumes().filter(|it| !it.read_only && it.file_system.is_some());
        paths.extend(volumes.filter_map(|it| Some((order.volumes.mounts.path(it.volume?), false))));

        let namespace = tenant.map(|it| it.namespace.to_string()).unwrap_or_default();
        let key = format!("{namespace}/{}/{slot}", assignment.service_name);
        let (work, lease, is_lost) = (order.volumes.work, None, false);
        Some(Box::new(Self {
            task,
            service,
            slot,
            key,
            paths,
            work,
            runtime,
            views,
            lease,
            is_lost,
        }))
    }

    /// Whether the slot must have one writer; `None` if the replica lacks the service.
    fn is_exclusive(&self, view: &View) -> Option<bool> {
        Some(moves_with_state(view, view.services.get(&self.service)?, self.slot))
    }

    async fn shared_dirs(&self) -> Vec<PathBuf> {
        let paths = self.paths.clone();
        let shared = |(path, is_exact): (PathBuf, bool)| {
            let path = if is_exact { path } else { path.canonicalize().ok()? };
            exact::passes(&path, is_exact, is_shared_directory).then_some(path)
        };
        let find = move || BTreeSet::from_iter(paths.into_iter().filter_map(shared));
        Vec::from_iter(self.work.run(find).await)
    }

    /// Asks for the lease, and returns the name of its file.
    async fn request(&mut self, dirs: Vec<PathBuf>) -> Result<String, String> {
        let cluster = self.views.peek().cluster.as_ref().map(|it| it.id.to_string());
        let cluster = cluster.ok_or("the node does not have the cluster's state yet")?;
        let name =
            format!(".swarm-lease-{:016x}", fnv::hash64(cluster.bytes().chain(self.key.bytes())));
        let requested = self.runtime.lease(self.task, name.clone(), dirs);
        self.lease = requested.await.map_err(|it| it.to_line())?;
        Ok(name)
    }

    /// Waits until the prepared run may start. `announce` gets each reason for the wait.
    ///
    /// # Errors
    /// Why the start has to be repeated.
    pub(crate) async fn acquire(&mut self, mut announce: impl FnMut(String)) -> Result<(), String> {
        if self.is_exclusive(&self.views.peek()) == Some(false) {
            return Ok(());
        }
        let dirs = self.shared_dirs().await;
        if dirs.is_empty() {
            return Ok(());
        }
        // A drill would get the lease between two tasks of the site, and lock the site out.
        let is_drill = self.views.peek().backups.values().any(|it| it.is_read_only);
        if is_drill {
            announce(
                "the share may be that of the original cluster, so a drill does not write to it"
                    .to_owned(),
            );
            pending::<()>().await;
        }
        let name = self.request(dirs).await?;
        while let Some(lease) = &mut self.lease {
            match lease.changed().await {
                Some(LeaseState::Held) => break,
                Some(LeaseState::Busy) => announce(
                    "an earlier task still writes to the share: reconnect its node, or turn it off"
                        .to_owned(),
                ),
                Some(LeaseState::Foreign | LeaseState::Expiring) => {
                    announce("an earlier task's lease on the share has not expired yet".to_owned());
                }
                Some(LeaseState::Failed(why)) => {
                    announce(format!("cannot write {name} on the share: {why}"))
                }
                Some(LeaseState::Lost) | None => {
                    return Err("cannot hold the lease on the share".to_owned());
                }
            }
        }
        Ok(())
    }

    /// Follows the lease of a started run. A run without one gets it when it needs it, as after an upgrade.
    pub(crate) async fn follow(&mut self) -> Infallible {
        loop {
            while let Some(lease) = &mut self.lease {
                let Some(state) = lease.changed().await else { break };
                tracing::info!(task_id = %self.task, ?state, "the lease on a share has changed");
                self.is_lost |= state == LeaseState::Lost;
            }
            self.release().await;
            tokio::time::sleep(RETRY).await;

            let (dirs, mut views) = (self.shared_dirs().await, self.views.clone());
            let is_needed = |view: &Arc<View>| self.is_exclusive(view) == Some(true);
            if dirs.is_empty() || views.wait_for(is_needed).await.is_err() {
                pending::<!>().await;
            }
            if let Err(error) = self.request(dirs).await {
                tracing::warn!(task_id = %self.task, error, "cannot lease a share, retrying");
            }
        }
    }

    /// Waits briefly until the lease of an ended or unstarted run is free.
    pub(crate) async fn release(&mut self) {
        if let Some(mut lease) = self.lease.take() {
            lease.end().await;
        }
    }
}
