//! `/v1/system/df`: what takes the space in the data directory of the node that serves the request.
//!
//! The route measures the directories and takes only names from the node's replica. It needs no quorum and writes
//! nothing, so it works on a full disk.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_access::{Action, Caller, resources};
use swarm_control::task_name;
use swarm_data::volume_users;
use swarm_distribution::{BUILDS, DIR as IMAGES};
use swarm_file::usage::{bytes_in, bytes_of_each};
use swarm_images::{ImageUsage, Reference, Usage};
use swarm_model::id::{ObjectId, ServiceId, TaskId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;

use crate::budget;
use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::types::{DiskGroup, DiskItem, DiskUsage, DiskUse};

const TASKS: &str = "tasks";
const CONTAINERS: &str = "containers";
const VOLUMES: &str = "volumes";
const LOGS: &str = "logs";
const STORE: &str = "store";

/// Shows what takes the space in this node's data directory.
#[cfg_attr(test, utoipa::path(get, path = "/v1/system/df", tag = "cluster",
    params(("type" = Option<DiskUse>, Query, description = "measure only this kind of data; may be repeated")),
    responses((status = 200, description = "the sizes", body = DiskUsage))))]
pub(crate) async fn show(api: &Call, kinds: Vec<DiskUse>) -> Result<DiskUsage, ApiError> {
    let has_layers = kinds.contains(&DiskUse::Images) || kinds.contains(&DiskUse::BuildCache);
    // A hub that has only tenants does not learn the names of the site's own images.
    let is_hidden = matches!(api.backend.caller(), Caller::Hub(_))
        && !api.backend.rights().allows(&Action::new(resources::LIST, resources::IMAGES, None));
    let images =
        api.backend.images(&Default::default()).ok().filter(|_images| has_layers && !is_hidden);
    let (dir, view) = (api.backend.facts().data_dir, api.backend.view());
    let measure = move || {
        let images = images.and_then(|it| it.here().usage().ok()).unwrap_or_default();
        Survey { dir, view, images }.usage(&kinds)
    };
    Ok(budget::blocking(&api.backend, measure).await)
}

/// The disk space of the writable layer of a service's task, in bytes. Blocks on the disk.
pub(crate) fn of_layer(data_dir: &Path, task: TaskId) -> u64 {
    bytes_in(&data_dir.join(TASKS).join(task.to_string()).join("upper"))
}

/// The inputs of one measurement. All methods block on the disk.
struct Survey {
    dir: PathBuf,
    view: Arc<View>,
    images: Usage,
}

/// The name of an item, and whether it is in use.
type Known = Option<(String, bool)>;

impl Survey {
    fn usage(&self, kinds: &[DiskUse]) -> DiskUsage {
        let disk = rustix::fs::statvfs(&self.dir).ok();
        DiskUsage {
            data_dir: self.dir.display().to_string(),
            capacity: disk.as_ref().map_or(0, |it| it.f_blocks.saturating_mul(it.f_frsize)),
            free: disk.as_ref().map_or(0, |it| it.f_bavail.saturating_mul(it.f_frsize)),
            inodes: disk.as_ref().map_or(0, |it| it.f_files),
            free_inodes: disk.as_ref().map_or(0, |it| it.f_ffree),
            groups: kinds.iter().map(|kind| self.group(*kind)).collect(),
        }
    }

    fn group(&self, kind: DiskUse) -> DiskGroup {
        let always = |name: &str| Some((name.to_owned(), true));
        let mut items = match kind {
            DiskUse::Images => self.images.images.iter().map(image).collect(),
            DiskUse::Containers => self.containers(),
            DiskUse::Volumes => self.items(VOLUMES, |id| self.volume(id)),
            DiskUse::Logs => self.items(LOGS, |id| self.task(id)),
            DiskUse::BuildCache => {
                let mounts = bytes_in(&self.dir.join(BUILDS));
                let parts = [("steps", self.images.cache_bytes), ("cache mounts", mounts)];
                let parts = parts.into_iter().filter(|(_, size)| *size > 0);
                parts.map(|(name, size)| item(name.to_owned(), size, None)).collect()
            }
            DiskUse::State => self.items(STORE, always),
            DiskUse::Other => self.others(),
        };
        items.order_by_key(|item: &DiskItem| Reverse(item.size));
        let all: u64 = items.iter().map(|item| item.size).sum();
        let unused = items.iter().filter(|item| !item.active).map(|item| item.size).sum();
        let (size, reclaimable) = match kind {
            DiskUse::Images => {
                let size = bytes_in(&self.dir.join(IMAGES)).saturating_sub(self.images.cache_bytes);
                (size, self.images.unused_bytes.min(size))
            }
            DiskUse::Containers | DiskUse::Volumes | DiskUse::BuildCache => (all, unused),
            DiskUse::Logs | DiskUse::State | DiskUse::Other => (all, 0),
        };
        DiskGroup { kind, size, reclaimable, items }
    }

    /// An item for each entry of `folder`. `known` looks up the name of an entry.
    fn items(&self, folder: &str, known: impl Fn(&str) -> Known) -> Vec<DiskItem> {
        let entries = bytes_of_each(&self.dir.join(folder), |_name| true).into_iter();
        let describe = |(id, size): (String, u64)| {
            let known = known(&id);
            item(id, size, known)
        };
        entries.map(describe).filter(|item| item.size > 0 || item.name != item.id).collect()
    }

    /// The run directories of tasks. That of a standalone container is added to the container's own files.
    fn containers(&self) -> Vec<DiskItem> {
        let mut own = self.items(CONTAINERS, |id| self.container(id));
        let mut tasks = Vec::new();
        for task in self.items(TASKS, |id| self.task(id)) {
            match own.iter_mut().find(|container| container.name == task.name) {
                Some(container) => container.size += task.size,
                None => tasks.push(task),
            }
        }
        [own, tasks].concat()
    }

    fn others(&self) -> Vec<DiskItem> {
        let counted = [IMAGES, BUILDS, TASKS, CONTAINERS, VOLUMES, LOGS, STORE];
        let entries = bytes_of_each(&self.dir, |name| !counted.contains(&name)).into_iter();
        let entries = entries.filter(|(_, size)| *size > 0);
        entries.map(|(name, size)| DiskItem { active: true, ..item(name, size, None) }).collect()
    }

    fn task(&self, id: &str) -> Known {
        let task = self.view.tasks.get(&id.parse::<TaskId>().ok()?)?;
        let service = self.view.services.get(&task.service);
        let name = match service.filter(|it| it.template.standalone().is_some()) {
            Some(container) => container.spec.name.to_string(),
            None => task_name(&self.view, task),
        };
        Some((name, task.holds_node()))
    }

    fn container(&self, id: &str) -> Known {
        let service = self.view.services.get(&id.parse::<ServiceId>().ok()?)?;
        let runs = self.view.tasks_of(service.id).any(|task| task.holds_node());
        Some((service.spec.name.to_string(), runs))
    }

    fn volume(&self, id: &str) -> Known {
        let volume = self.view.objects.get(&id.parse::<ObjectId>().ok()?)?;
        let is_used = volume_users::services(&self.view, volume.id).next().is_some()
            || volume_users::claimant(&self.view, volume).is_some();
        Some((volume.spec.name().to_string(), is_used))
    }
}

fn item(id: String, size: u64, known: Known) -> DiskItem {
    let (name, active) = known.unwrap_or_else(|| (id.clone(), false));
    DiskItem { id, name, size, shared_size: 0, active }
}

fn image(usage: &ImageUsage) -> DiskItem {
    let tags: Vec<_> = usage.image.tags.iter().map(Reference::familiar).collect();
    let id = usage.image.digest.to_string();
    let name = if tags.is_empty() { id.clone() } else { tags.join(", ") };
    DiskItem { id, name, size: usage.bytes, shared_size: usage.shared_bytes, active: usage.is_used }
}

/// The kinds that the words name; all if there is none.
pub(crate) fn kinds(wanted: &[&str]) -> Result<Vec<DiskUse>, ApiError> {
    let words = DiskUse::ALL.map(DiskUse::word);
    if let Some(unknown) = wanted.iter().find(|word| !words.contains(word)) {
        let known = words.join(", ");
        return Err(ApiError::invalid(format!(
            "parameter type: \"{unknown}\" is not one of: {known}"
        )));
    }
    let mut kinds = DiskUse::ALL.to_vec();
    kinds.retain(|kind| wanted.is_empty() || wanted.contains(&kind.word()));
    Ok(kinds)
}
