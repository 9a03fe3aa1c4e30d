//! Checks the settings of a container before anything is created. Settings that depend on the image are checked
//! when the container starts.

use std::path::{Component, Path};

use rustix::process::geteuid;

use super::spec::{Container, Device, Mount, Source};
use super::{capabilities, companions, limits, seccomp};

/// The maximum number of layers that overlayfs supports.
pub(super) const LAYERS_MAX: usize = 500;

/// Checks that this machine can run a container with this spec.
///
/// # Errors
/// The reason, and what to do.
pub(crate) fn check(spec: &Container) -> Result<(), String> {
    check_user()?;
    layers(spec)?;
    check_names(spec)?;
    let held = capabilities::of(spec)?;
    seccomp::filter(spec, held).map_err(|why| format!("seccomp profile: {why}"))?;
    spec.ulimits.iter().try_for_each(limits::check_ulimit)?;
    spec.mounts.iter().try_for_each(mount)?;
    spec.devices.iter().try_for_each(device)?;
    let words = spec.hosts.iter().map(|(name, _)| name).chain(&spec.dns.search);
    match words.chain(&spec.dns.options).find(|word| !is_word(word)) {
        Some(word) => Err(format!("{word:?} is not a valid host name, domain or resolver option")),
        None => Ok(()),
    }
}

/// Checks that this process may run containers.
///
/// # Errors
/// The reason, and what to do.
pub fn check_user() -> Result<(), String> {
    if geteuid().is_root() {
        return Ok(());
    }
    let uid = geteuid().as_raw();
    Err(format!(
        "the daemon runs as uid {uid}, and only root can mount an image: run the daemon as root, or \
         use --runtime process"
    ))
}

/// Checks that the capabilities exist and that the container may set its kernel parameters. The result is the same
/// on all machines.
///
/// # Errors
/// The first name that is refused, and the reason.
pub fn check_names(spec: &Container) -> Result<(), String> {
    capabilities::of(spec)?;
    let sharing = spec.sharing();
    spec.sysctls.keys().try_for_each(|name| {
        limits::check_sysctl(name, spec.network)?;
        let is_shared = if name.starts_with("net.") {
            sharing.network.is_some()
        } else if name == limits::DOMAIN_NAME {
            sharing.host_uts
        } else {
            // Every other valid parameter belongs to the IPC namespace.
            sharing.ipc.is_some()
        };
        match is_shared {
            true => Err(format!(
                "sysctl {name} cannot be set for a container that shares its namespace"
            )),
            false => Ok(()),
        }
    })
}

fn layers(spec: &Container) -> Result<(), String> {
    match spec.layers.len() {
        0 => return Err("its image has no layers".to_owned()),
        count if count > LAYERS_MAX => {
            return Err(format!("its image has {count} layers; the maximum is {LAYERS_MAX}"));
        }
        _ => {}
    }
    match spec.layers.iter().find(|layer| !layer.is_dir()) {
        Some(layer) => {
            Err(format!("layer {} of its image is missing: pull the image again", layer.display()))
        }
        None => Ok(()),
    }
}

/// Whether `word` can be written as one field of `/etc/hosts` or `/etc/resolv.conf`: it is not empty, and has no
/// character that would end the field or the line.
fn is_word(word: &str) -> bool {
    !word.is_empty() && !word.contains(|c: char| c.is_whitespace() || c.is_control() || c == '#')
}

fn mount(mount: &Mount) -> Result<(), String> {
    let Mount { target, source } = mount;
    let path = Path::new(target);
    let mut names = path.components().skip(1);
    let first = names.next();
    let is_plain = first.into_iter().chain(names).all(|name| matches!(name, Component::Normal(_)));
    if !path.is_absolute() || !is_plain || first.is_none() || target.contains('\0') {
        return Err(format!("mount target {target} is not an absolute path below /"));
    }
    if first == Some(Component::Normal("proc".as_ref())) {
        return Err(format!("nothing can be mounted at {target}: /proc is the container's own"));
    }
    match source {
        Source::Bind { path, .. } if companions::is_shared(path) => Ok(()),
        Source::Bind { path, .. } | Source::Volume { path, .. }
            if !path.is_absolute() || !path.exists() =>
        {
            Err(format!(
                "{} does not exist on this node: create it before mounting it",
                path.display()
            ))
        }
        Source::Bind { .. }
        | Source::Volume { .. }
        | Source::Own {}
        | Source::Tmpfs { .. }
        | Source::File { .. } => Ok(()),
    }
}

fn device(device: &Device) -> Result<(), String> {
    let Device { path, target, permissions } = device;
    if !path.exists() {
        return Err(format!("device {} does not exist on this node", path.display()));
    }
    let below = target.strip_prefix("/dev/").map(Path::new);
    let is_plain = |path: &Path| path.components().all(|name| matches!(name, Component::Normal(_)));
    if !below.is_some_and(|path| !path.as_os_str().is_empty() && is_plain(path)) {
        return Err(format!("device target {target} is not a path below /dev"));
    }
    if permissions.is_empty() || permissions.contains(|c| !matches!(c, 'r' | 'w' | 'm')) {
        return Err(format!("permissions {permissions:?} of device {target}: use r, w and m"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check as whole;
    use super::*;
    use crate::container::spec::{Sharing, StandaloneState};

    #[test]
    fn the_domain_name_is_not_set_in_the_namespace_of_the_host() {
        for host_uts in [false, true] {
            let sharing = Sharing { host_uts, ..Sharing::default() };
            let spec = Container {
                sysctls: [(limits::DOMAIN_NAME.to_owned(), "example".to_owned())].into(),
                kept: Some(StandaloneState { sharing, ..StandaloneState::default() }),
                ..Container::default()
            };
            assert_eq!(check_names(&spec).is_err(), host_uts);
        }
    }

    #[test(needs(ROOT))]
    fn invalid_settings_of_a_container_are_refused_with_the_reason() {
        let check = |change: &dyn Fn(&mut Container), expect: &str| {
            let mut spec = Container::new(["/usr"]);
            change(&mut spec);
            let found = whole(&spec);
            assert!(found.as_ref().is_err_and(|why| why.contains(expect)), "{found:?}");
        };
        let tmpfs = |target: &str| Mount {
            target: target.to_owned(),
            source: Source::Tmpfs { size: None, mode: 0o755, noexec: false, owner: (0, 0) },
        };
        assert_eq!(whole(&Container::new(["/usr"])), Ok(()));
        check(&|it| it.layers.clear(), "no layers");
        check(&|it| it.layers = vec!["/no/such".into()], "/no/such of its image is missing");
        check(&|it| it.mounts = vec![tmpfs("data")], "not an absolute path");
        check(&|it| it.mounts = vec![tmpfs("/")], "not an absolute path");
        check(&|it| it.mounts = vec![tmpfs("/a/../proc")], "not an absolute path");
        check(&|it| it.mounts = vec![tmpfs("/proc/sys")], "the container's own");
        check(&|it| it.dns.search = vec!["a\nnameserver 1".to_owned()], "not a valid host name");
        let device = |target: &str, permissions: &str| Device {
            path: "/dev/null".into(),
            target: target.to_owned(),
            permissions: permissions.to_owned(),
        };
        check(&|it| it.devices = vec![device("/etc/null", "r")], "below /dev");
        check(&|it| it.devices = vec![device("/dev/../x", "r")], "below /dev");
        check(&|it| it.devices = vec![device("/dev/x", "x")], "use r, w and m");
    }
}
