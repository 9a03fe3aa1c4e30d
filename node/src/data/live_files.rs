//! Finds the live files of a volume or of a folder on this node. All calls block.

use std::path::{Path, PathBuf};

use swarm_agent::data::folders::is_confined;
use swarm_data::folders::of_plan;
use swarm_model::backup::{BackupFolder, BackupTarget};
use swarm_model::id::ObjectId;
use swarm_model::view::View;
use swarm_volumes::{Folder, exact, marks};

use crate::core::Core;
use crate::worker::Worker;

/// Files that are fit for a copy.
pub(super) struct LiveFiles {
    /// Valid while this value exists.
    pub(super) path: PathBuf,
    /// The sources of the mounts through which tasks write to them.
    pub(super) sources: Vec<PathBuf>,
    _folder: Option<Folder>,
}

impl LiveFiles {
    pub(super) fn of(worker: &Worker, id: ObjectId) -> Result<Self, String> {
        let view = worker.consensus.view();
        let Some(folder) = of_plan(&view, id) else {
            worker.volumes.find(id).ok_or("the volume's directory is missing on its node")?;
            let path = worker.volumes.files(id).map_err(|it| it.to_string())?;
            return Ok(Self { sources: vec![path.clone()], path, _folder: None });
        };
        let real = resolve(worker, &view, folder)?;
        // The bare mount point of a missing disk must not become the newest backup.
        if !exact::passes(&real, is_confined(&view, &folder.namespace), marks::renew_mark) {
            return Err(format!("folder {} has vanished from its node", folder.path));
        }
        let open = Folder::open(&real).map_err(|it| it.to_string())?;
        Ok(Self {
            path: open.path(),
            sources: vec![real, folder.path.clone().into()],
            _folder: Some(open),
        })
    }
}

/// The path that backups and restores of `folder` use. The links of a tenant are not followed.
pub(super) fn resolve(core: &Core, view: &View, folder: &BackupFolder) -> Result<PathBuf, String> {
    let path = PathBuf::from_iter(Path::new(&folder.path).components());
    let real = if is_confined(view, &folder.namespace) { path } else { without_links(&path) };
    let targets = view.backups.values().flat_map(|plan| plan.policy.targets());
    let targets = targets.filter_map(|it| {
        if let BackupTarget::Directory(dir) = it { Some(dir.into()) } else { None }
    });
    match targets.chain([without_links(&core.data_dir)]).find(|it: &PathBuf| it.starts_with(&real))
    {
        Some(inner) => Err(format!(
            "folder {} contains {}, which belongs to the cluster: declare it as scratch, or use --backup-off",
            folder.path,
            inner.display()
        )),
        None => Ok(real),
    }
}

/// Resolves the part of `path` that exists.
fn without_links(path: &Path) -> PathBuf {
    let below =
        || path.parent().zip(path.file_name()).map(|(above, name)| without_links(above).join(name));
    path.canonicalize().ok().or_else(below).unwrap_or_else(|| path.to_owned())
}
