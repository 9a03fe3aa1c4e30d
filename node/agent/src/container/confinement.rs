//! Applies the settings of a namespace to a container.
//!
//! The leader has judged the spec, perhaps under earlier settings, and such a service must still restart. This
//! module checks only what the leader cannot see: links, and the directories of this node.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::io::Errno;
use swarm_model::container::ContainerSpec;
use swarm_model::mount::{BindSource, MountSource};
use swarm_model::tenant::{Confinement, Level, Tenant};
use swarm_runtime::{Launch, Network, Propagation, Source};
use swarm_volumes::exact::Exact;
use swarm_volumes::{create_subpath, marks};

/// Like the data directory, these give control of the node or have the files of other tasks.
const OF_NODE: [&str; 5] = ["/proc", "/sys", "/dev", "/run/swarm", "/run/swarm-volumes"];
/// Many Compose files mount this link of the host.
const TIME_ZONE: &str = "/etc/localtime";

/// The settings that restrict the container. A privileged container is left over from the level `privileged`.
pub(super) fn restricting<'a>(
    spec: &ContainerSpec,
    confinement: Option<&'a Confinement>,
) -> Option<&'a Confinement> {
    confinement.filter(|it| it.level > Level::Privileged && !spec.is_privileged())
}

/// Whether a namespace with these settings may mount any file of a node.
pub(crate) fn is_unconfined(confinement: Option<&Confinement>) -> bool {
    confinement.is_none_or(|it| it.level == Level::Privileged && it.tenant.is_none())
}

/// Sets the sandbox of the launch's container.
pub(super) fn sandbox(
    launch: &mut Launch,
    spec: &ContainerSpec,
    confinement: Option<&Confinement>,
) {
    let restricting = restricting(spec, confinement);
    if let Some(confinement) = restricting {
        launch.confine(confinement);
    }
    let Some(container) = &mut launch.container else { return };
    let sandbox = &mut container.sandbox;
    sandbox.refuses_root =
        restricting.is_some_and(|it| it.level == Level::Restricted) && is_restricted(spec);
    if spec.own_users {
        // No tenant has the number 0.
        sandbox.first_id =
            Some(confinement.and_then(|it| it.tenant).unwrap_or(Tenant(0)).first_id());
    }
    if sandbox.tenant.is_none() {
        return;
    }
    // A task without the mount could get a descriptor from a task that has it.
    sandbox.refuses_set_id = restricting.is_some_and(|it| it.binds.iter().any(|it| !it.read_only));
    sandbox.refuses_set_id |= spec.program.mounts.iter().any(|mount| match &mount.source {
        MountSource::Bind(bind) => !bind.read_only,
        MountSource::Volume(volume) => !volume.read_only && volume.file_system.is_some(),
        MountSource::Tmpfs(_) | MountSource::Image(_) => false,
    });
    if spec.network.is_none() {
        container.network = Network::None;
    }
    for mount in &mut container.mounts {
        if let Source::Bind { propagation: shared @ Propagation::Shared, .. } = &mut mount.source {
            *shared = Propagation::Slave;
        }
    }
}

/// Whether the level `restricted` admits the privileges of this spec. Any other spec is older than the level.
fn is_restricted(spec: &ContainerSpec) -> bool {
    let is_all = |name: &String| name.to_ascii_uppercase().trim_start_matches("CAP_") == "ALL";
    let user = spec.program.user.as_deref().and_then(|it| it.split(':').next());
    spec.capability_drop.iter().any(is_all)
        && !spec.new_privileges
        && !matches!(user, Some("0" | "root"))
}

/// Whether the node checks a path. Outside of tenants, a path without an allowance is older than the level.
pub(super) fn guards(confinement: &Confinement, path: &str) -> bool {
    confinement.tenant.is_some() || confinement.binds.iter().any(|it| it.covers(path, true))
}

/// Checks the source of a bind mount, creates it if that is asked for, and returns the path to mount. `path` has
/// its templates expanded. The runtime refuses a link that appears later. Blocking.
pub(super) fn bind_source(
    asked: &BindSource,
    mut path: PathBuf,
    confinement: &Confinement,
    data_dir: &Path,
) -> Result<PathBuf, String> {
    let text = path.to_string_lossy().into_owned();
    let allows = |read_only| confinement.binds.iter().any(|it| it.covers(&text, read_only));
    if text != asked.path && !allows(asked.read_only) {
        return Err(format!(
            "cannot mount {text}: namespace {} is not allowed this path",
            confinement.namespace
        ));
    }
    if text == TIME_ZONE && asked.read_only {
        path = path.canonicalize().ok().filter(|it| it.starts_with("/usr/share")).unwrap_or(path);
    }
    check_place(&path, data_dir)?;
    let is_missing = Exact::open(&path).is_err_and(|it| it.kind() == ErrorKind::NotFound);
    if is_missing && asked.create && allows(false) {
        create_subpath(Path::new("/"), Path::new(text.trim_start_matches('/')))
            .map_err(|error| error.to_string())?;
        marks::mark_created(&open(&path)?.path());
    }
    open(&path).map(|_found| path)
}

/// Checks the directory that the options of a volume bind. Blocking.
pub(super) fn check_device(device: &Path, data_dir: &Path) -> Result<Exact, String> {
    check_place(device, data_dir).and_then(|()| open(device))
}

/// Whether `mounted` shows the directory that was checked, and not the target of a newer link. Blocking.
pub(super) fn is_same(checked: &Exact, mounted: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    identity(mounted).is_some_and(|it| Some(it) == identity(&checked.path()))
}

fn check_place(path: &Path, data_dir: &Path) -> Result<(), String> {
    let real = data_dir.canonicalize().unwrap_or_default();
    let mut own = OF_NODE.iter().map(Path::new).chain([data_dir, &real]);
    if path.components().any(|it| it == Component::ParentDir)
        || own.any(|it| it.starts_with(path) || path.starts_with(it))
    {
        return Err(format!(
            "cannot mount {}: it has files of the node itself, which only the level privileged may mount",
            path.display()
        ));
    }
    Ok(())
}

fn open(path: &Path) -> Result<Exact, String> {
    Exact::open(path).map_err(|error| match (Errno::from_io_error(&error), path.display()) {
        (Some(Errno::LOOP), path) => format!(
            "cannot mount {path}: the path has a symbolic link; mount the link's target instead"
        ),
        (Some(Errno::NOENT), path) => {
            format!("{path} does not exist on this node: create it before mounting it")
        }
        (_, path) => format!("cannot mount {path}: {error}"),
    })
}
