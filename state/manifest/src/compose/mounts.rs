//! The mounts of a service: volumes, bind mounts and tmpfs.

use std::path::Path;

use swarm_model::failover::ALL_DATA;
use swarm_model::labels::Labelled as _;
use swarm_model::mount::{BindSource, Mount, MountSource, TmpfsSource, VolumeSource};
use swarm_model::service::ServiceSpec;

use super::diagnostic::{Fault, Notes};
use super::host::Host;
use super::item::{Item, Value};
use super::keys::{BIND, MOUNT, TMPFS, VOLUME_USE};
use super::objects::{Objects, Volume, backup_rule};
use super::paths::{WAS_RELATIVE, is_path};
use super::section::Section;
use crate::docker::mounts::{Options, file_mode, tmpfs};
use crate::docker::parse_propagation;
use crate::docker::templates::{UNEXPANDED, expanded, is_unexpanded};
use crate::quantity;

/// All mounts of a service. If several mounts have the same target, the last mount wins.
pub(super) fn mounts(
    service: &Section<'_>,
    objects: &Objects,
    host: &dyn Host,
    notes: &mut Notes,
) -> Vec<Mount> {
    let mut mounts: Vec<Mount> = Vec::new();
    let mut add = |mount: Mount| {
        let plain = |mount: &Mount| mount.target.trim_end_matches('/').to_owned();
        mounts.retain(|other| plain(other) != plain(&mount));
        mounts.push(mount);
    };
    for item in service.item("volumes").map(Item::items).unwrap_or_default() {
        let mount = match &item.value {
            Value::Fields(_) => long(service, item, objects, host, notes),
            _ => short(item, objects, host, notes),
        };
        let mount = mount.and_then(|mount| settled(mount, item, notes));
        let mount = mount.map_err(|fault| fault.within("volumes"));
        let mount = mount.map_err(|fault| service.fault(&fault.place, &fault.reason));
        notes.kept(mount).into_iter().for_each(&mut add);
    }
    let memory = service.read("tmpfs", notes, |item, _| {
        item.items().iter().map(|item| item.parsed(tmpfs)).collect::<Result<Vec<_>, _>>()
    });
    memory.into_iter().flatten().for_each(&mut add);
    mounts
}

/// Adds to `spec` which of its mounts are data, and how they are backed up.
pub(super) fn declare_data(
    spec: &mut ServiceSpec,
    service: &Section<'_>,
    objects: &Objects,
    notes: &mut Notes,
) {
    let (failover, program) = (&mut spec.failover, spec.task_template.runtime.program_mut());
    failover.folders = take_folders(&mut program.mounts);
    failover.scratch = service.texts("x-swarm-scratch", notes);
    let rules = program
        .volumes()
        .filter_map(|it| Some((it.name.clone(), objects.backups.get(&it.name)?.clone())));
    failover.backups =
        rules.chain(backup_rule(service, notes).map(|it| (ALL_DATA.to_owned(), it))).collect();
}

/// The targets of the writable bind mounts whose source is relative in its file; `None` if nothing is writable.
/// Removes the marks from the sources.
fn take_folders(mounts: &mut [Mount]) -> Option<Vec<String>> {
    let mut folders: Option<Vec<String>> = None;
    for mount in mounts {
        let MountSource::Bind(bind) = &mut mount.source else { continue };
        let plain = bind.path.strip_suffix(WAS_RELATIVE).map(str::to_owned);
        if !bind.read_only && (plain.is_some() || bind.create) {
            let folders = folders.get_or_insert_default();
            folders.extend(plain.is_some().then(|| mount.target.clone()));
            folders.sort();
        }
        if let Some(plain) = plain {
            bind.path = plain;
        }
    }
    folders
}

/// Finishes a bind mount: checks templates like `{{.Node.ID}}` in its source path. Other mounts are returned
/// unchanged.
fn settled(mut mount: Mount, item: &Item, notes: &mut Notes) -> Result<Mount, Fault> {
    if let MountSource::Bind(bind) = &mut mount.source {
        if is_unexpanded(&bind.path) {
            notes.warn(&item.place, format!("volumes: {UNEXPANDED}"));
        }
        bind.path = expanded(&bind.path).map_err(|reason| item.fault(reason))?;
    }
    Ok(mount)
}

/// The source of a mount of the volume `name`.
fn volume(
    name: &str,
    options: VolumeSource,
    item: &Item,
    objects: &Objects,
) -> Result<MountSource, Fault> {
    match objects.volumes.get(name) {
        Some(Volume::Named(declared)) => {
            // Copy the volume's labels to the mount, as Docker's client does. This matters when a stack from
            // Docker's client is redeployed here: without the labels, the mount would differ, and the stack's
            // tasks would be replaced.
            let mut labels = declared.spec.as_ref().map(|it| it.all_labels().into_owned()).unwrap_or_default();
            labels.extend(options.labels);
            let name = declared.name.to_string();
            let file_system = declared.spec.as_ref().and_then(|it| it.file_system.clone());
            Ok(MountSource::Volume(VolumeSource { name, labels, file_system, ..options }))
        }
        Some(Volume::Template(declared)) => {
            let VolumeSource { name, mut labels, file_system, .. } = declared.clone();
            labels.extend(options.labels);
            Ok(MountSource::Volume(VolumeSource { name, labels, file_system, ..options }))
        }
        Some(Volume::Directory { path, read_only }) => {
            let (path, read_only) = (path.clone(), *read_only || options.read_only);
            Ok(MountSource::Bind(BindSource { path, read_only, ..BindSource::default() }))
        }
None if name.is_empty() => Err(item.fault("the source is empty: name one, or set its variable")),
        None => Err(item.fault(format!(
            "the volume {name} is not declared: add it to volumes at the top of the file, or write ./{name} for a \
             directory"
        ))),
    }
}

/// The source of a mount of a volume without a name. Such a volume supports none of the `options`.
fn anonymous(options: &VolumeSource, item: &Item, notes: &mut Notes) -> Result<MountSource, Fault> {
    for (key, is_set) in [("read_only", options.read_only), ("subpath", options.subpath.is_some())]
    {
        if is_set {
            return Err(item.fault(format!("{key} needs a named volume: add a source")));
        }
    }
    for (key, is_set) in [("nocopy", options.no_copy), ("labels", !options.labels.is_empty())] {
        if is_set {
            let reason = format!("volumes: {key} has no effect on a volume without a source");
            notes.warn(&item.place, reason);
        }
    }
    Ok(MountSource::Volume(VolumeSource::default()))
}

/// Whether a node that lacks the source of a bind mount creates it as a directory, as Docker Compose does.
///
/// An empty directory replaces neither a socket nor the project's files that a service reads. A node without them
/// rejects the task, which then moves to a node that has them.
fn is_created(source: &str, read_only: bool, host: &dyn Host) -> bool {
    let in_project = source.strip_suffix(WAS_RELATIVE).filter(|_| read_only);
    let is_input = in_project.is_some_and(|path| host.has_content(Path::new(path)));
    !is_input && !source.ends_with(".sock")
}

/// Reads `[SOURCE:]TARGET[:OPTIONS]`.
fn short(
    item: &Item,
    objects: &Objects,
    host: &dyn Host,
    notes: &mut Notes,
) -> Result<Mount, Fault> {
    let text = item.text()?;
    let mut parts = text.split(':');
    let first = parts.next().unwrap_or_default();
    if first.len() == 1
        && first != "/"
        && text[1..].starts_with([':'])
        && text[2..].starts_with(['\\', '/'])
        && !objects.volumes.contains_key(first)
    {
        return Err(item.fault(format!("\"{text}\" is a Windows path")));
    }
    let Some(target) = parts.next() else {
        let source = MountSource::Volume(VolumeSource::default());
        return Ok(Mount { target: first.to_owned(), source });
    };
    let (Options { read_only, no_copy, propagation }, unknown) = Options::parse(parts);
    for option in unknown {
        notes.warn(&item.place, format!("volumes: the option {option} has no effect"));
    }
    let source = if is_path(first) {
        let create = is_created(first, read_only, host);
        MountSource::Bind(BindSource { path: first.to_owned(), read_only, propagation, create })
    } else {
        volume(
            first,
            VolumeSource { read_only, no_copy, ..VolumeSource::default() },
            item,
            objects,
        )?
    };
    Ok(Mount { target: target.to_owned(), source })
}

/// Reads a mount in the long syntax (an object).
fn long(
    service: &Section<'_>,
    item: &Item,
    objects: &Objects,
    host: &dyn Host,
    notes: &mut Notes,
) -> Result<Mount, Fault> {
    let section = service.entry("volumes", item, MOUNT, notes);
    let target = section.item("target").ok_or_else(|| item.fault("target is missing"))?;
    let target = target.text()?.to_owned();
    let read_only = section.flag("read_only", notes);
    let given = section.text("source", notes).unwrap_or_default();
    let source = match section.text("type", notes).as_deref() {
        Some("bind") => {
            let bind = section.section("bind", BIND, notes);
            let propagation = bind.parsed("propagation", notes, parse_propagation);
            if given.is_empty() {
                return Err(item.fault("source is missing"));
            }
            // Docker Compose creates the source by default, although its specification says otherwise.
            let create = match bind.item("create_host_path") {
                Some(_) => bind.flag("create_host_path", notes),
                None => is_created(&given, read_only, host),
            };
            MountSource::Bind(BindSource { path: given, read_only, propagation, create })
        }
        Some("volume") | None => {
            let options = section.section("volume", VOLUME_USE, notes);
            let options = VolumeSource {
                read_only,
                no_copy: options.flag("nocopy", notes),
                subpath: options.text("subpath", notes),
                labels: options.labels("labels", notes),
                ..VolumeSource::default()
            };
            match given.as_str() {
                "" => anonymous(&options, item, notes)?,
                name => volume(name, options, item, objects)?,
            }
        }
        Some("tmpfs") => {
            if read_only {
                notes.warn(&item.place, "volumes: read_only has no effect on a tmpfs".to_owned());
            }
            let options = section.section("tmpfs", TMPFS, notes);
            let size = options.parsed("size", notes, quantity::bytes);
            let mode = options.read("mode", notes, |item, _| item.parsed(file_mode));
            MountSource::Tmpfs(TmpfsSource { size, mode, ..TmpfsSource::default() })
        }
        Some(other) => {
            return Err(item.fault(format!(
                "mounts of type {other} are not supported: use volume, bind or tmpfs"
            )));
        }
    };
    Ok(Mount { target, source })
}
