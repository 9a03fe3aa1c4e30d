//! The AppArmor profile of containers.
//!
//! The kernel gives an unconfined process the host's profile for the path of its program, even if that path is in
//! a container. A profile that children inherit prevents this. The default profile does not take back what the
//! options of a container grant: capabilities and the system call filter decide about mounts and tracing.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use swarm_file::system_text;

use super::setup_error::{Of as _, Part, Result};
use super::spec::Container;

/// The name of the default profile.
pub const DEFAULT_PROFILE: &str = "swarm-default";
/// AppArmor's name for having no profile.
pub const UNCONFINED: &str = "unconfined";
/// The name of Docker's default profile, which stands for the default profile here.
const OF_DOCKER: &str = "docker-default";

/// The loaded profiles. The file exists only if the kernel enforces AppArmor.
const LOADED: &str = "/sys/kernel/security/apparmor/profiles";
/// The usual places of the program that compiles and loads profiles.
const PARSERS: [&str; 3] =
    ["/usr/sbin/apparmor_parser", "/sbin/apparmor_parser", "/usr/bin/apparmor_parser"];
/// The feature set for which the rules are written. AppArmor 2 has no such file, and no syntax to name it.
const FEATURES: &str = "/etc/apparmor.d/abi/3.0";

/// The rule `file` lets programs execute any file, and keeps them in the profile.
const RULES: &str = "
    file, capability, network, unix, dbus, signal, ptrace, mount, umount, pivot_root,
    deny /proc/{kcore,sysrq-trigger} rwklx,
    deny /proc/sys/kernel/{core_pattern,hotplug,modprobe,poweroff_cmd} wkl,
    deny /sys/kernel/uevent_helper wkl,
    deny /sys/kernel/security/** wklx,
    deny /sys/firmware/** wklx,
";

/// Whether the kernel enforces AppArmor.
pub fn is_enforced() -> bool {
    Path::new(LOADED).exists()
}

/// Loads the default profile, unless the kernel has it already or does not enforce AppArmor. Blocking.
///
/// # Errors
/// The reason why the profile cannot be loaded, for users.
pub fn load_default() -> std::result::Result<(), String> {
    static LOADING: Mutex<()> = Mutex::new(());
    if !is_enforced() {
        return Ok(());
    }
    let _one_at_a_time = LOADING.lock().unwrap_or_else(PoisonError::into_inner);
    let loaded = system_text::read(LOADED).ok_or("the list of profiles cannot be read")?;
    if loaded.lines().any(|line| line.split(' ').next() == Some(DEFAULT_PROFILE)) {
        return Ok(());
    }
    let parser = PARSERS.into_iter().find(|path| Path::new(path).exists());
    let parser = parser.ok_or("apparmor_parser is not installed")?;
    parse(parser).map_err(|error| format!("{parser} failed: {error}"))
}

fn parse(parser: &str) -> io::Result<()> {
    let features = if Path::new(FEATURES).exists() { "abi <abi/3.0>,\n" } else { "" };
    let flags = "attach_disconnected,mediate_deleted";
    let text = format!("{features}profile {DEFAULT_PROFILE} flags=({flags}) {{{RULES}}}\n");
    let (input, mut writer) = io::pipe()?;
    // The text is smaller than the buffer of a pipe, so the write does not block.
    writer.write_all(text.as_bytes())?;
    drop(writer);
    let mut command = Command::new(parser);
    command.args(["--replace", "--skip-cache"]).stdin(input).stdout(Stdio::null());
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

/// The profile that the container asks for; `None` if it runs without one.
fn wanted(spec: &Container) -> Option<&str> {
    match spec.apparmor_profile.as_deref() {
        None if spec.privileged => None,
        None | Some(OF_DOCKER) => Some(DEFAULT_PROFILE),
        Some(UNCONFINED) => None,
        Some(name) => Some(name),
    }
}

/// The profile that the container names although this kernel does not enforce AppArmor. As in Docker, such a
/// container runs without it.
pub(crate) fn unenforced(spec: &Container) -> Option<&str> {
    wanted(spec).filter(|profile| *profile != DEFAULT_PROFILE && !is_enforced())
}

/// Makes the next program that this process or its fork executes start in the container's profile. The host's
/// `/proc` and `/sys` must still be mounted, so that no file of the container can take the request.
pub(crate) fn enter_at_exec(spec: &Container) -> Result {
    let Some(profile) = wanted(spec).filter(|_profile| is_enforced()) else { return Ok(()) };
    match fs::write("/proc/self/attr/apparmor/exec", format!("exec {profile}")) {
        // The node cannot load the default profile, and has logged the reason.
        Err(error) if profile == DEFAULT_PROFILE && is_refusal(&error) => Ok(()),
        entered => entered.of(Part::Profile),
    }
}

/// Whether the kernel lacks the profile, or the daemon's own profile does not let it change to another.
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profiles_are_chosen_as_in_docker() {
        let check = |privileged, asked: Option<&str>, expect| {
            let apparmor_profile = asked.map(str::to_owned);
            let spec = Container { privileged, apparmor_profile, ..Container::default() };
            assert_eq!(wanted(&spec), expect, "{privileged} {asked:?}");
        };
        check(false, None, Some(DEFAULT_PROFILE));
        check(false, Some("docker-default"), Some(DEFAULT_PROFILE));
        check(false, Some("unconfined"), None);
        check(true, None, None);
        check(true, Some("own"), Some("own"));
    }
}
