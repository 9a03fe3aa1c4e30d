//! The daemon's side of pods: connects the run of a container to the files and cgroups of its sandbox.
//!
//! The caller starts and restarts the containers. Each one has its own supervisor, log and run directory.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::StreamExt as _;
use swarm_model::id::TaskId;

use super::launch_record::LaunchRecord;
use super::record::RunDir;
use super::{Inner, blocking};
use crate::cgroup::Group;
use crate::logs::LogQuery;
use crate::{
    Container, Failure, Launch, Mount, PodRecord, Propagation, SHARED, Sandbox, Source, container,
};

/// The file in a container's run directory that takes the program's last message.
const MESSAGE: &str = "message";
/// Size limits of a message from that file, and from the log. The kubelet has the same.
const MESSAGE_BYTES: u64 = 4096;
const LOG_BYTES: usize = 2048;
const LOG_LINES: usize = 80;

/// Completes the settings of a run in a pod. For a container, returns the cgroups of its sandbox.
pub(super) fn place(
    inner: &Inner,
    task: TaskId,
    spec: &mut Container,
) -> Result<Option<Group>, Failure> {
    let Some(pod) = &mut spec.pod else { return Ok(None) };
    if pod.task == task {
        let path = &inner.config.mount_points;
        let failed = || Failure::at("create", path, io::ErrorKind::StorageFull.into());
        spec.layers = vec![container::make_mount_points(path).ok_or_else(failed)?];
        return Ok(None);
    }
    let found = dirs(inner, pod.task).find_map(|dir| dir.launch().ok());
    let Some(LaunchRecord { group, inside: Some(inside), .. }) = found else {
        return Err(Failure::UnknownTask { task: pod.task });
    };
    for mount in &mut spec.mounts {
        if let Source::Bind { path, .. } = &mut mount.source
            && path.to_str().is_some_and(|it| it.starts_with(SHARED) && !it.contains('/'))
        {
            *path = inside.dir.join(&path);
            make_shared(path).map_err(|source| Failure::at("create", path, source))?;
        }
    }
    // All containers have the same users, even if the settings of their namespace have changed.
    let Sandbox { refuses_root, exact_sources, inputs, .. } = std::mem::take(&mut spec.sandbox);
    spec.sandbox = Sandbox { refuses_root, exact_sources, inputs, ..inside.spec.sandbox };
    (spec.network, pod.dir) = (inside.spec.network, inside.dir);
    Ok(Some(group))
}

/// The places where the sandbox of a pod can be. While the disk is full, its containers restart in memory.
fn dirs(inner: &Inner, pod: TaskId) -> impl Iterator<Item = RunDir> {
    let roots = [&inner.config.root].into_iter().chain(&inner.config.former_root);
    roots.map(move |root| RunDir::new(root.join(pod.to_string())))
}

fn make_shared(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made.and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o777))),
    }
}

/// Creates the cgroups of a container, below those of `sandbox` if it is in a pod.
pub(super) fn group(
    inner: &Inner,
    launch: &Launch,
    spec: &Container,
    sandbox: Option<&Group>,
) -> Result<Group, Failure> {
    let below = sandbox.map(|it| inner.cgroups().below(it));
    let cgroups = below.as_ref().unwrap_or(inner.cgroups());
    let cpu = spec.kept.as_ref().map(|kept| kept.cpu.clone()).unwrap_or_default();
    let mut group = cgroups.create_with(launch.task, &launch.limits, &cpu)?;
    if spec.pod.is_some() && sandbox.is_none() {
        // A sandbox has only the v1 groups of its limits, which all its containers join.
        cgroups.complete(
            &mut Group { unified: group.unified.clone(), ..Group::default() },
            launch.task,
        );
    } else {
        cgroups.complete(&mut group, launch.task);
    }
    if let Some(shares) = spec.pod.as_ref().and_then(|it| it.cpu_shares) {
        cgroups.weigh(&mut group, launch.task, shares);
    }
    if let Some(dir) = group.unified.as_ref().filter(|_| sandbox.is_some()) {
        // As in Kubernetes, a container that runs out of memory ends as a whole. Only cgroup v2 has this file.
        fs::write(dir.join("memory.oom.group"), "1").ok();
    }
    Ok(group)
}

/// The mount of the file for a container's last message.
pub(super) fn message_mount(dir: &RunDir, spec: &Container) -> Option<Mount> {
    let target = spec.pod.as_ref()?.message_path.clone()?;
    let (path, propagation) = (message_file(dir), Propagation::Private);
    // The file must not be created among the node's devices.
    let is_taken = spec
        .mounts
        .iter()
        .any(|it| it.target == target || it.target == "/dev" && target.starts_with("/dev/"));
    (!is_taken).then_some(Mount {
        target,
        source: Source::Bind { path, subpath: None, read_only: false, propagation },
    })
}

/// Creates the source of [`message_mount`].
pub(super) fn create_message(dir: &RunDir) -> io::Result<()> {
    File::create(message_file(dir))?.set_permissions(Permissions::from_mode(0o666))
}

fn message_file(dir: &RunDir) -> PathBuf {
    dir.path().join(MESSAGE)
}

/// The last message of an ended container.
pub(super) async fn last_message(inner: Arc<Inner>, task: TaskId, or_log: bool) -> String {
    let dir = inner.run_dir(task);
    let read = blocking(move || {
        let mut text = Vec::new();
        File::open(message_file(&dir))
            .and_then(|it| it.take(MESSAGE_BYTES).read_to_end(&mut text))
            .ok();
        Ok((text, dir.start().ok().map(|it| it.at)))
    });
    let (mut text, since) = read.await.unwrap_or_default();
    if text.is_empty() && or_log {
        let mut lines = inner
            .config
            .logs
            .query(task, LogQuery { since, tail: Some(LOG_LINES), ..LogQuery::default() });
        while let Some(Ok(line)) = lines.next().await {
            text.extend(line.text.iter().chain((!line.partial).then_some(&b'\n')));
            text.drain(..text.len().saturating_sub(LOG_BYTES));
        }
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Reads what is stored with a sandbox. Blocking.
pub(super) fn record(inner: &Inner, task: TaskId) -> Result<PodRecord, Failure> {
    let dir = inner.run_dir(task);
    let launch =
        dir.launch().map_err(|error| Failure::at("read launch record in", dir.path(), error))?;
    let Container { mounts, hosts, .. } = launch.inside.map(|it| it.spec).unwrap_or_default();
    let statuses = dirs(inner, task).find_map(|it| it.statuses().ok()).unwrap_or_default();
    Ok(PodRecord { mounts, env: launch.env, hosts, statuses })
}
