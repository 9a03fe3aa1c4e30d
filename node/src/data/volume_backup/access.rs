//! Connects to the targets of a plan.

use std::sync::Arc;

use swarm_data::targets;
use swarm_gate::backup_target;
use swarm_model::backup::{BackupKeys, BackupPlan, BackupTarget};
use swarm_model::id::ObjectId;
use swarm_model::ordering::OrderBy as _;
use swarm_repository::{Backend, Control, Error, Repository, Snapshot};
use tokio::runtime::Handle;

use super::keys;
use super::peer::Peer;
use crate::data::part::Custody;

pub(super) const OFF: &str = "backups are off: set a target with --backup-to";

/// What it takes to open the repositories of a plan.
#[derive(Clone)]
pub(super) struct Access {
    pub(super) custody: Arc<Custody>,
    pub(super) id: ObjectId,
    pub(super) plan: Arc<BackupPlan>,
    pub(super) keys: BackupKeys,
    pub(super) control: Control,
}

impl Access {
    /// The rate of the policy applies only if `is_limited`.
    pub(super) async fn new(
        custody: &Arc<Custody>,
        id: ObjectId,
        lent: Option<BackupKeys>,
        is_limited: bool,
    ) -> Result<Self, String> {
        let plan = custody.consensus.view().backups.get(&id).cloned().ok_or(OFF)?;
        let keys = match lent {
            Some(keys) => keys,
            None => keys::of(custody, id, &plan).await?,
        };
        let control = Control::new(if is_limited { plan.policy.rate_bytes } else { 0 })
            .with_keys(custody.backups.keys.clone());
        Ok(Self { custody: custody.clone(), id, plan, keys, control })
    }

    /// This sends nothing yet.
    pub(super) fn backend(&self, place: &BackupTarget) -> Result<Arc<dyn Backend>, String> {
        let BackupTarget::Node(node) = *place else {
            return backup_target::outside(place, &self.keys, &self.control);
        };
        if !self.custody.consensus.view().nodes.contains_key(&node) {
            return Err(
                "the node with the backups was removed: set another target with --backup-to"
                    .to_owned(),
            );
        }
        Ok(Arc::new(Peer {
            custody: self.custody.clone(),
            id: self.id,
            node,
            runtime: Handle::current(),
        }))
    }

    /// Blocking.
    pub(super) fn open(&self, backend: Arc<dyn Backend>, path: &str) -> Result<Repository, Error> {
        Repository::open(backend, path, &self.keys.password, self.control.clone())
    }

    /// The backup `name` in the repository `path`, at whichever place has it. Blocking.
    pub(super) fn find(&self, path: &str, name: &str) -> Result<(Repository, Snapshot), Error> {
        let view = self.custody.consensus.view();
        let mut places = Vec::from_iter(
            self.plan.policy.targets().flat_map(|it| targets::for_reading(&view, it)),
        );
        places.order_by_key(|it| {
            (matches!(it, BackupTarget::S3 { .. }), !targets::is_known(&self.plan, it))
        });
        let mut failure = Error::Files(format!("backup {name} no longer exists"));
        for place in places {
            let opened =
                self.backend(&place).map_err(Error::Unavailable).and_then(|it| self.open(it, path));
            let found = opened.and_then(|it| {
                Ok((it.snapshots()?.into_iter().find(|it| it.id.starts_with(name)), it))
            });
            match found {
                Ok((Some(backup), repository)) => return Ok((repository, backup)),
                Ok((None, _)) | Err(Error::Missing) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}
