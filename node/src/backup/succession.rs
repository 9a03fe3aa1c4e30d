//! The second half of a restore from a target: which new machine follows which lost one, and which data are due.
//!
//! The command `backup restore` takes these steps. A file in the data directory lets it continue later.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_data::data_set;
use swarm_data::lost_data;
use swarm_data::tags;
use swarm_model::epoch::Epoch;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::kind::Kind;
use swarm_model::labels::Labelled as _;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

const FILE: &str = "restore.json";

/// What the restored state no longer says.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Succession {
    /// The latest acceptable instant of a volume's backup.
    pub at: Option<Timestamp>,
    /// The epoch of the backup.
    pub epoch: Option<Epoch>,
    /// The members in the backup.
    pub former: Vec<Former>,
    /// Why the images are not restored.
    pub damage: Option<String>,
}

/// A member in the backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Former {
    /// Its id.
    pub id: NodeId,
    /// Its host name.
    pub hostname: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The new node with its host name.
    pub heir: Option<NodeId>,
}

impl Succession {
    pub(super) fn new(view: &View, at: Option<Timestamp>) -> Self {
        let former =
            view.nodes.values().filter(|it| it.spec.role != Role::Witness).map(|it| Former {
                id: it.id,
                hostname: it.description.hostname.clone(),
                labels: it.spec.all_labels().into_owned(),
                heir: None,
            });
        Self { at, epoch: tags::epoch(view), former: former.collect(), damage: None }
    }

    /// The unfinished restore of a data directory.
    pub fn load(data_dir: &Path) -> Option<Self> {
        crate::config::NodeConfig::load(data_dir).ok()?;
        serde_json::from_slice(&swarm_file::read(&data_dir.join(FILE)).ok()?).ok()
    }

    /// Stores the progress.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        swarm_file::write(&data_dir.join(FILE), &serde_json::to_vec(self)?)
    }

    /// Marks the restore as complete. A file that stays does no harm.
    pub fn finish(data_dir: &Path) {
        swarm_file::remove(&data_dir.join(FILE)).ok();
    }

    /// Gives one more lost member the new node with its host name, and returns that node with its labels.
    pub fn next_heir(&mut self, view: &View) -> Option<(NodeId, BTreeMap<String, String>)> {
        let taken: BTreeSet<_> = self.former.iter().map(|it| it.heir.unwrap_or(it.id)).collect();
        let mut open = self
            .former
            .iter_mut()
            .filter(|it| it.heir.is_none() && !view.nodes.contains_key(&it.id));
        open.find_map(|former| {
            let mut new = view
                .nodes
                .values()
                .filter(|it| !taken.contains(&it.id) && it.spec.role != Role::Witness);
            let heir = new.find(|it| it.description.hostname == former.hostname)?.id;
            Some((*former.heir.insert(heir), former.labels.clone()))
        })
    }

    /// The lost data that have backups: each lost node with volumes that must go to one node. Those with an heir
    /// come first, so that no other data take their place.
    pub fn due(&self, view: &View) -> Vec<(NodeId, Vec<ObjectId>)> {
        let (mut all, lost) =
            (BTreeSet::new(), |id| lost_data::removed_holders(view, id).map(|it| it.0));
        for &id in view.backups.keys() {
            for node in lost(id) {
                let mut group = data_set::volumes(view, id);
                group.retain(|it| view.backups.contains_key(it) && lost(*it).any(|it| it == node));
                all.insert((self.heir(node).is_none(), node, group));
            }
        }
        all.into_iter().map(|it| (it.1, it.2)).collect()
    }

    /// The new node with the host name of `lost`.
    pub fn heir(&self, lost: NodeId) -> Option<NodeId> {
        self.former.iter().find(|it| it.id == lost)?.heir
    }

    /// The names of the lost volumes and folders that have no backups.
    pub fn unsaved(&self, view: &View) -> BTreeSet<String> {
        let volumes = view.objects_of(Kind::Volume).filter(|it| !view.backups.contains_key(&it.id));
        let volumes = volumes.filter(|it| lost_data::removed_holders(view, it.id).next().is_some());
        let is_unsaved = |id: ObjectId| {
            !view.backups.contains_key(&id) && lost_data::removed_holders(view, id).next().is_some()
        };
        let folders = swarm_data::folders::all(view).into_iter().filter(|(id, _)| is_unsaved(*id));
        let folders = folders.map(|(_, it)| format!("folder {}", it.path));
        volumes.map(|it| format!("volume {}", it.spec.name())).chain(folders).collect()
    }
}
