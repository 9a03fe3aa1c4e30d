//! Gives the containers of a pod their [inputs](swarm_model::inputs), and keeps their files current.

pub(crate) mod collector;
mod directory;
mod mounts;
mod sources;
mod values;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_file::blocking::Blocking;
use swarm_file::memory::memory_dir;
use swarm_file::usage::charged_bytes_in;
use swarm_model::companion::CompanionSpec;
use swarm_model::id::TaskId;
use swarm_model::inputs::{VALUES, expand};
use swarm_model::units::Bytes;
use swarm_runtime::process::TaskFiles;
use swarm_runtime::{ConfigFile, Launch, SHARED, tmpfs_bytes};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use self::directory::Owner;
use self::mounts::Places;
use self::values::Declared;

pub(crate) use self::sources::{Sources, TaskImages};

/// Time between two looks at the sources, while the cluster keeps changing.
const DEBOUNCE: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_secs(5);
/// Time between two measurements of a task that has a limit for its disk use.
const MEASURE: Duration = Duration::from_secs(15);
/// Maximum size of the files of a task.
const FILES_BYTES_MAX: u64 = 64 << 20;
/// The same in a tenant. The memory limit of the task applies too.
const TENANT_BYTES_MAX: u64 = 16 << 20;

/// Why a container has to wait.
#[derive(Debug)]
pub(crate) enum Missing {
    Files(String),
    Variables(String),
}

/// The inputs of one pod.
#[derive(Debug)]
pub(crate) struct Inputs {
    sources: Sources,
    data_dir: PathBuf,
    work: Blocking,
    /// Held while the files are read and written.
    turn: Arc<Semaphore>,
}

fn dir_of(data_dir: &Path, task: TaskId) -> PathBuf {
    memory_dir(data_dir).join("inputs").join(task.to_string())
}

/// Removes the files of a task. Blocking.
fn remove(data_dir: &Path, task: TaskId) {
    directory::remove(&dir_of(data_dir, task));
}

/// Removes the files of all tasks except `kept`. Blocking.
pub fn retain(data_dir: &Path, kept: &[TaskId]) {
    let entries =
        std::fs::read_dir(memory_dir(data_dir).join("inputs")).into_iter().flatten().flatten();
    let tasks = entries.filter_map(|it| it.file_name().to_str()?.parse::<TaskId>().ok());
    tasks.filter(|it| !kept.contains(it)).for_each(|it| remove(data_dir, it));
}

impl Inputs {
    pub(crate) fn new(sources: Sources, data_dir: &Path, work: Blocking) -> Self {
        Self { sources, data_dir: data_dir.to_owned(), work, turn: Arc::new(Semaphore::new(1)) }
    }

    /// Removes the files of a pod that has ended.
    pub(crate) async fn remove(&self) {
        let (_turn, data_dir, task) =
            (self.turn.acquire().await, self.data_dir.clone(), self.sources.task);
        self.work.run(move || remove(&data_dir, task)).await;
    }

    /// Completes the launch of a container, which already has its image, volumes and identity.
    pub(crate) async fn provide(
        &self,
        container: &CompanionSpec,
        launch: &mut Launch,
    ) -> Result<(), Missing> {
        let Some(mut isolation) = launch.container.clone() else { return Ok(()) };
        let (spec, record) = (self.sources.spec.clone(), self.sources.records.borrow().clone());
        let owner = isolation.sandbox.host_owner((0, spec.group.unwrap_or(0)));
        self.write_files(Some(owner)).await.map_err(Missing::Files)?;
        let mut places = Places {
            dir: dir_of(&self.data_dir, self.sources.task),
            run_dir: TaskFiles::of(&self.data_dir, self.sources.task).dir,
            mounts: container
                .own(&record.assignment.template.runtime.program().mounts, |it| &mut it.target),
            memory: record.assignment.template.resources.limits.memory,
            own: spec.containers.get(container.name.as_str()).cloned().unwrap_or_default(),
            spec,
        };
        if places.spec.containers.contains_key(container.name.as_str()) {
            self.set_variables(container, launch, &mut places).await.map_err(Missing::Variables)?;
        }
        let placed = self.work.run(move || places.apply(&mut isolation).map(|()| isolation)).await;
        launch.container = Some(placed.map_err(Missing::Files)?);
        Ok(())
    }

    /// The values travel like a secret, so that none of them is written to a disk.
    async fn set_variables(
        &self,
        container: &CompanionSpec,
        launch: &mut Launch,
        places: &mut Places,
    ) -> Result<(), String> {
        let items = places.own.defaults.iter().chain(&places.own.variables);
        let wanted = items.flat_map(|it| &it.source).collect();
        let tables = self.sources.read(wanted, false).await?;
        // Neither the variables nor the words of the image take part.
        let (env, mut given): (Vec<_>, Vec<_>) =
            launch.env.iter().cloned().partition(|it| container.env.contains_key(&it.0));
        given.retain(|it| it.0.starts_with(crate::identities::VARIABLE_PREFIX));
        let count = container.entrypoint.as_ref().map_or(0, Vec::len) + container.command.len();
        let words = launch
            .command
            .iter()
            .rev()
            .take(count)
            .filter(|it| it.contains('$'))
            .cloned()
            .collect();
        let declared = Declared { spec: places.own.clone(), env: env.into_iter().collect(), words };
        let (variables, content) = declared.resolve(&tables, &given)?;
        for path in places.own.subpaths.values_mut() {
            let expanded = expand(path, &variables).and_then(|it| String::from_utf8(it).ok());
            let is_inside = |it: &String| {
                !it.is_empty()
                    && !it.starts_with('/')
                    && !it.contains("$(")
                    && it.split('/').all(|it| it != "..")
            };
            *path = expanded
                .filter(is_inside)
                .ok_or_else(|| format!("{path} does not expand to a relative path"))?;
        }
        if !content.is_empty() {
            launch.secrets.push(ConfigFile {
                path: VALUES.to_owned(),
                content: content.into(),
                mode: 0o400,
                uid: None,
                gid: None,
            });
        }
        Ok(())
    }

    /// Brings the directories up to date. It creates them only with an `owner`. A directory whose source has
    /// vanished keeps its files.
    async fn write_files(&self, owner: Option<Owner>) -> Result<(), String> {
        let (spec, dir) = (self.sources.spec.clone(), dir_of(&self.data_dir, self.sources.task));
        if spec.directories.values().all(|it| it.files.is_none()) {
            return Ok(());
        }
        let turn = self.turn.clone().acquire_owned().await;
        let wanted = spec.files().flat_map(|it| &it.source).collect();
        let tables = self.sources.read(wanted, true).await?;
        let assignment = self.sources.records.borrow().assignment.clone();
        let of_tenant = assignment.confinement.filter(|it| it.tenant.is_some()).map(|it| {
            let memory = assignment.template.resources.limits_or(it.limits).memory;
            memory.map_or(TENANT_BYTES_MAX, |it| it.0.min(TENANT_BYTES_MAX))
        });
        let write = move || {
            let (_turn, mut left) = (turn, of_tenant.unwrap_or(FILES_BYTES_MAX));
            let failed =
                |error: io::Error| format!("cannot write the files of its volumes: {error}");
            if owner.is_some() {
                directory::create(&dir).map_err(failed)?;
                // A tenant must not fill the memory directory of the node. Two versions exist during a change.
                if of_tenant.is_some() || !directory::is_in_memory(&dir) {
                    directory::mount_memory(&dir, Some(2 * left), (0, 0), 0o711).map_err(failed)?;
                }
            }
            for (key, items) in
                spec.directories.iter().filter_map(|(key, it)| Some((key, it.files.as_ref()?)))
            {
                let path = dir.join(key.as_str());
                let known =
                    path.join(directory::CURRENT).metadata().ok().map(|it| (it.uid(), it.gid()));
                match (values::files(items, &tables), owner.or(known)) {
                    (Ok(files), Some(owner)) => {
                        let sizes = files.iter().map(|(path, (content, _mode))| {
                            let with_entries = content.len() + 2048 * path.split('/').count();
                            tmpfs_bytes(content.len()).max(with_entries as u64)
                        });
                        left = left
                            .checked_sub(sizes.sum())
                            .ok_or("the files of its volumes are too large")?;
                        directory::publish(&path, &files, owner).map_err(failed)?;
                    }
                    (Err(why), Some(_)) if known.is_none() => {
                        return Err(format!("volume {key}: {why}"));
                    }
                    (Err(_), _) | (_, None) => {}
                }
            }
            Ok::<(), String>(())
        };
        self.work.run(write).await
    }

    /// Keeps the files current while the pod lives. Returns the reason if the pod has to end.
    pub(crate) async fn keep(&self) -> String {
        let spec = &self.sources.spec;
        let follows = spec.files().any(|it| it.source.is_some());
        let is_limited = spec.disk_limit.is_some()
            || spec.directories.values().any(|it| it.size.is_some() && !it.in_memory);
        tokio::select! {
            never = self.follow(), if follows => match never {},
            why = self.measure(), if is_limited => why,
            else => std::future::pending().await,
        }
    }

    async fn follow(&self) -> std::convert::Infallible {
        let (mut sources, mut written, mut said) =
            (self.sources.clone(), Vec::new(), String::new());
        loop {
            sleep(DEBOUNCE).await;
            let stamp = sources.stamp();
            if stamp != written
                && !stamp.is_empty()
                && let Err(error) = self.write_files(None).await
            {
                if error != said {
                    tracing::warn!(task_id = %sources.task, error, "cannot update the files of a task");
                }
                said = error;
                sleep(RETRY).await;
                continue;
            }
            written = stamp;
            sources.changed().await;
        }
    }

    async fn measure(&self) -> String {
        let task = self.sources.task;

        loop {
            sleep(MEASURE).await;
            let (spec, data_dir) = (self.sources.spec.clone(), self.data_dir.clone());
            let excess = move || {
                let size = |task, name: &str| {
                    charged_bytes_in(&TaskFiles::of(&data_dir, task).dir.join(name)).unwrap_or(0)
                };
                let mut limits =
                    spec.directories.iter().filter_map(|(key, it)| Some((key, it.size?)));
                if let Some((key, limit)) =
                    limits.find(|(key, it)| size(task, &format!("{SHARED}{key}")) > it.0)
                {
                    return Some(format!("volume {key} exceeds its limit of {limit}"));
                }
                let limit = spec.disk_limit?;
                let used = Bytes(task.relatives().chain([task]).map(|it| size(it, "")).sum());
                (used > limit).then(|| format!("its files exceed the limit of {limit}"))
            };
            if let Some(why) = self.work.run(excess).await {
                return why;
            }
        }
    }
}
