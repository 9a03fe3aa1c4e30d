//! Checks that this machine can run a `Launch`, which describes a task's program and its settings. Then writes
//! everything that the task's supervisor needs.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::{Path, PathBuf};

use rustix::process::{getegid, geteuid, getgroups};
use swarm_model::runtime::Namespace;

use super::account::{self, Identity};
use super::launch_record::{Account, CompanionRecord, LaunchRecord, Secrets, StopRecord};
use super::record::RunDir;
use super::volatile::{self, Volatile};
use super::{Inner, container_records, files, network, resolve, scratch, search_permission};
use crate::{Companion, Failure, Launch, ports};

/// Creates the task's run directory. Blocking. On failure nothing is left.
pub(super) fn prepare(inner: &Inner, launch: &Launch) -> Result<(), Failure> {
    let dir = inner.run_dir(launch.task);
    let _pinned = volatile::pin();
    if dir.was_started() {
        return Err(Failure::AlreadyStarted { task: launch.task });
    }
    if launch.interface.is_some() && geteuid().is_root() {
        network::check(&inner.config.data_plane)?;
    }
    if let Some(container) = &launch.container {
        return container_records::prepare(inner, launch, container);
    }
    if launch.namespaces.contains(&Namespace::Pid) && !geteuid().is_root() {
        let why = "only a daemon that runs as root can create them".to_owned();
        return Err(Failure::NotIsolated { names: Namespace::Pid.to_string(), why });
    }
    if launch.interface.is_some() && !geteuid().is_root() {
        let what = "connect the task to the cluster's networks: only a daemon that runs as root can do that";
        return Err(Failure::PermissionDenied { what: what.to_owned() });
    }
    let (account, identity) = whom(launch.user.as_deref(), &launch.groups)?;
    let own_workdir = launch.workdir.is_none();
    let workdir = match &launch.workdir {
        Some(asked) => resolve::workdir(asked)?,
        None => dir.work(),
    };
    let (files, secrets) = (inner.files_dir(launch.task), inner.secrets_dir(launch.task));
    let env = environment(launch, identity, &files, &secrets);
    let finder = Finder { env: &env, workdir: &workdir };
    let pre = launch.pre.as_ref().map(|hook| finder.companion(hook, false)).transpose()?;
    let has_pre = pre.is_some();
    let post = launch.post.as_ref().map(|hook| finder.companion(hook, has_pre)).transpose()?;
    let sidecars = launch.sidecars.iter().map(|sidecar| finder.companion(sidecar, has_pre));
    let sidecars = sidecars.collect::<Result<_, _>>()?;
    let program = finder.find(&launch.command, has_pre)?;
    let secrets = Secrets::of(launch, secrets, account.as_ref())?;
    let group = inner.cgroups().create(launch.task, &launch.limits)?;
    let ports = ports::translated(launch, &group);
    let record = LaunchRecord {
        task: launch.task,
        program,
        arguments: launch.command.clone(),
        env,
        account,
        workdir,
        own_workdir,
        hostname: launch.hostname.clone(),
        namespaces: launch.namespaces.clone(),
        group,
        refuge: inner.cgroups().refuge().to_vec(),
        log_dir: inner.config.logs.ring(launch.task),
        log: launch.log,
        inits: Vec::new(),
        pre,
        post,
        sidecars,
        stop: Some(StopRecord::of(launch)),
        inside: None,
        secrets,
        interface: inner.interface(launch),
        files_version: launch.files_version.clone(),
        ports,
        owner: None,
    };
    write(inner, &dir, &files, launch, &record).inspect_err(|_failed| {
        Volatile::of(&inner.config, launch.task).remove().ok();
        record.group.remove().ok();
        files::remove(&files).ok();
        record.secrets.as_ref().map(Secrets::remove);
        scratch::keep_only(dir.path()).ok();
    })
}

/// Finds the programs of a task on this machine.
struct Finder<'a> {
    env: &'a [(String, String)],
    workdir: &'a Path,
}

impl Finder<'_> {
    /// Finds the program that `command` names. If a pre hook runs first and the program is given by its path, the
    /// program need not exist yet, because the hook may create it.
    fn find(&self, command: &[String], behind_hook: bool) -> Result<PathBuf, Failure> {
        let name = command.first().ok_or(Failure::EmptyCommand)?;
        without_nul(command, self.env)?;
        match resolve::in_task(name, self.env, self.workdir) {
            Err(Failure::NotFound { .. }) if behind_hook && name.contains('/') => {
                Ok(self.workdir.join(name))
            }
            Ok(file) if super::file_format::has_windows_interpreter_line(&file) => {
                let why =
                    "its #! line ends with CRLF: save the script with Unix line ends".to_owned();
                Err(Failure::NotExecutable { program: file.display().to_string(), why })
            }
            found => found,
        }
    }

    fn companion(&self, it: &Companion, behind_hook: bool) -> Result<CompanionRecord, Failure> {
        Ok(CompanionRecord::new(it, self.find(&it.command, behind_hook)?, None))
    }
}

fn write(
    inner: &Inner,
    dir: &RunDir,
    files: &Path,
    launch: &Launch,
    record: &LaunchRecord,
) -> Result<(), Failure> {
    let failed = |source: io::Error| Failure::at("create run directory", dir.path(), source);
    let root = &inner.config.root;
    search_permission::make(root)
        .and_then(|()| search_permission::make(dir.path()))
        .and_then(|()| Volatile::of(&inner.config, launch.task).link(!launch.configs.is_empty()))
        .map_err(failed)?;
    let work = dir.work();
    match DirBuilder::new().mode(0o700).create(&work) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        made => made.map_err(failed)?,
    }
    if let Some(Account { uid, gid, .. }) = record.account {
        chown(&work, Some(uid), Some(gid)).map_err(failed)?;
        if uid != 0 && record.own_workdir {
            // If this fails, the task still runs, but cannot use the path of its directory.
            search_permission::open(root).ok();
        }
    }
    if !launch.configs.is_empty() {
        files::write(&volatile::resolve(files), &launch.configs, record.account.as_ref())?;
    }
    if let Some(secrets) = &record.secrets {
        secrets.make_room()?;
    }
    if record.pre.is_some() {
        dir.want().map_err(failed)?;
    }
    dir.write_launch(record).map_err(failed)
}

/// Refuses arguments and variables that contain a NUL, because the kernel would truncate them at the NUL.
pub(super) fn without_nul(command: &[String], env: &[(String, String)]) -> Result<(), Failure> {
    let mut texts = command.iter().chain(env.iter().flat_map(|(name, value)| [name, value]));
    if !texts.any(|text| text.contains('\0')) {
        return Ok(());
    }
    let program = command.first().cloned().unwrap_or_default();
    let why = "its arguments or environment contain a NUL character".to_owned();
    Err(Failure::NotExecutable { program, why })
}

/// Returns the program's account and the environment variables that describe the user. The account is `None` if no
/// change of user is needed.
pub(super) fn whom(
    user: Option<&str>,
    more: &[String],
) -> Result<(Option<Account>, Identity), Failure> {
    let read = |path| fs::read(path).unwrap_or_default();
    let (passwd, group) = (read("/etc/passwd"), read("/etc/group"));
    let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
    let asked = user.map_or_else(|| format!("{uid}:{gid}"), str::to_owned);
    let mut found = account::look_up(&asked, more, &passwd, &group)?;
    if user.is_none() && more.is_empty() {
        return Ok((None, found.identity));
    }
    if user.is_none() {
        let own = getgroups().unwrap_or_default();
        found.account.groups.extend(own.into_iter().map(rustix::process::Gid::as_raw));
    }
    if uid == 0 {
        return Ok((Some(found.account), found.identity));
    }
    if found.account.uid == uid && found.account.gid == gid && more.is_empty() {
        return Ok((None, found.identity));
    }
    let what = format!("run as {asked}: the daemon runs as uid {uid}, only root may change user");
    Err(Failure::PermissionDenied { what })
}

/// The launch's environment, with the variables that every program expects.
fn environment(
    launch: &Launch,
    identity: Identity,
    files: &Path,
    secrets: &Path,
) -> Vec<(String, String)> {
    let mut env = launch.env.clone();
    let mut default = |name: &str, value: String| {
        if !launch.env.iter().any(|(known, _)| known == name) {
            env.push((name.to_owned(), value));
        }
    };
    default("PATH", resolve::DEFAULT_PATH.to_owned());
    identity.variables().for_each(|(name, value)| default(name, value));
    default("SWARM_TASK_ID", launch.task.to_string());
    if let Some(hostname) = &launch.hostname {
        default("HOSTNAME", hostname.clone());
    }
    if !launch.configs.is_empty() {
        default("SWARM_CONFIGS_DIR", files.display().to_string());
    }
    if !launch.secrets.is_empty() {
        default("SWARM_SECRETS_DIR", secrets.display().to_string());
    }
    env
}
