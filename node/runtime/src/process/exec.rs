//! The daemon's side of `exec`: checks the request, and starts a keeper, which is the supervisor of an additional
//! program.

use std::io;
use std::process::Stdio;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;
use tokio::process::Command;

use super::account::Identity;
use super::container_records::{self, TERMINAL_KIND};
use super::launch_record::LaunchRecord;
use super::processes::ProcessRef;
use super::record::{Stage, StartRecord};
use super::watch::State;
use super::{Inner, blocking, control, exec_supervisor, prepare, resolve};
use crate::archive::Transfer;
use crate::chunk::{Chunk, ChunkReader, ChunkWriter, Size};
use crate::{Errand, ExecRequest, ExecSession, Failure};

/// The program that a keeper starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExecRecord {
    /// How to start the program. This is a copy of the launch record of the container's own program, with the
    /// changes that the request asks for.
    pub(super) launch: LaunchRecord,
    /// The main program of the task, or of the container that is entered. The keeper exits when this program
    /// exits.
    pub(super) task: ProcessRef,
    /// The size of the new program's terminal, if it has one.
    pub(super) terminal: Option<Size>,
    /// Whether the new program has standard input.
    pub(super) input: bool,
    /// If set, the keeper copies these files instead of running a program.
    pub(super) copy: Option<Transfer>,
}

/// Starts a keeper. `companion` names a sidecar or init container to enter instead of the task's own container.
pub(super) async fn exec(
    inner: Arc<Inner>,
    task: TaskId,
    companion: Option<String>,
    request: ExecRequest,
) -> Result<ExecSession, Failure> {
    let asked = Arc::clone(&inner);
    let record = blocking(move || record(&asked, task, companion.as_deref(), request)).await?;
    let failed = |source: io::Error| Failure::io("start a keeper".to_owned(), source);
    let mut keeper = Command::new(inner.supervisor().path())
        .arg0("swarm")
        .arg(exec_supervisor::ARGUMENT)
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(failed)?;
    let (Some(stdin), Some(stdout)) = (keeper.stdin.take(), keeper.stdout.take()) else {
        return Err(failed(io::ErrorKind::BrokenPipe.into()));
    };
    let mut session = ExecSession {
        input: ChunkWriter::new(Box::new(stdin)),
        output: ChunkReader::new(Box::new(stdout), &[]),
    };
    let record = serde_json::to_vec(&record).map_err(|error| failed(error.into()))?;
    session.input.send(&Chunk::Start(Bytes::from(record))).await.map_err(failed)?;
    Ok(session)
}

/// The launch record and the process of the container that is entered.
fn entered(
    inner: &Inner,
    task: TaskId,
    companion: Option<&str>,
) -> Result<(LaunchRecord, ProcessRef), Failure> {
    let dir = inner.run_dir(task);
    let start = match control::settled(&dir)? {
        // A companion can be entered at any stage of the task, because init containers run before the task's
        // program.
        State::Running { start, .. } if companion.is_some() => start,
        state => running(task, state)?,
    };
    let own =
        dir.launch().map_err(|error| Failure::at("read launch record in", dir.path(), error))?;
    let refuse = |state: String| Failure::NotRunning { task, state };
    if own.is_paused() {
        return Err(refuse("is paused: unpause it first".to_owned()));
    }
    let Some(name) = companion else { return Ok((own, start.program)) };
    let Some((_, apart)) = own.companions().find(|(known, _)| *known == name) else {
        let names: Vec<&str> = own.companions().map(|(name, _)| name).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        return Err(refuse(format!("has no sidecar or init container {name}: it has {names}")));
    };
    let process = dir.companion(name).ok().filter(|it| it.open().is_some()).ok_or_else(|| {
        refuse(format!(
            "has no running container {name}: it has not started yet, has ended, or was started by an older \
             version of swarm"
        ))
    })?;
    Ok((apart.map_or_else(|| own.clone(), |it| it.of(&own)), process))
}

/// Checks the request against this machine and the task.
fn record(
    inner: &Inner,
    task: TaskId,
    companion: Option<&str>,
    request: ExecRequest,
) -> Result<ExecRecord, Failure> {
    let (own, process) = entered(inner, task, companion)?;
    let mut env = own.env.clone();
    let mut account = own.account.clone();
    if let Some(user) = request.user.as_ref().filter(|_user| own.inside.is_none()) {
        let (other, identity) = prepare::whom(Some(user), &[])?;
        account = other;
        env.retain(|(name, _)| !Identity::VARIABLES.contains(&name.as_str()));
        env.extend(identity.variables().map(|(name, value)| (name.to_owned(), value)));
    }
    let mut set = |name: &str, value: String| {
        env.retain(|(known, _)| known != name);
        env.push((name.to_owned(), value));
    };
    if request.terminal.is_some() && !own.env.iter().any(|(name, _)| name == "TERM") {
        set("TERM", TERMINAL_KIND.to_owned());
    }
    for (name, value) in &request.env {
        set(name, value.clone());
    }
    if own.inside.is_some() {
        let launch = container_records::for_exec(own, &request, env)?;
        let copy = match request.errand {
            Errand::Run(_) => None,
            Errand::Copy(transfer) => Some(transfer),
        };
        let (terminal, input) = (request.terminal, request.input);
        return Ok(ExecRecord { launch, task: process, terminal, input, copy });
    }
    let workdir = request.workdir.as_deref().map(resolve::workdir).transpose()?;
    let own_workdir = own.own_workdir && workdir.is_none();
    let workdir = workdir.unwrap_or_else(|| own.workdir.clone());
    let (arguments, copy) = match request.errand {
        Errand::Run(arguments) => (arguments, None),
        Errand::Copy(transfer) => (vec![own.program.display().to_string()], Some(transfer)),
    };
    let name = arguments.first().ok_or(Failure::EmptyCommand)?;
    prepare::without_nul(&arguments, &env)?;
    let program = match copy {
        None => resolve::in_task(name, &env, &workdir)?,
        Some(_) => own.program.clone(),
    };
    Ok(ExecRecord {
        launch: LaunchRecord { program, arguments, env, account, workdir, own_workdir, ..own },
        task: process,
        terminal: request.terminal,
        input: request.input,
        copy,
    })
}

/// The start record of a running task.
pub(super) fn running(task: TaskId, state: State) -> Result<StartRecord, Failure> {
    let state = match state {
        State::Running { start, .. } => match start.stage {
            Stage::Program => return Ok(start),
            Stage::Pre => "does not run yet: its pre hook is running".to_owned(),
            Stage::Post(_) => "has ended, only its post hook is running".to_owned(),
        },
        State::NotStarted(_) => "has ended before its program was started".to_owned(),
        State::Unknown => return Err(Failure::UnknownTask { task }),
        State::Prepared => "does not run yet".to_owned(),
        State::Between => "is starting or stopping".to_owned(),
        State::Exited(exit) => {
            let how = exit.describe(&swarm_model::resources::Limits::default());
            let how = how.unwrap_or_else(|| "exit code 0".to_owned());
            format!("ended at {}: {how}", exit.at)
        }
        State::Lost { .. } => "has ended together with its supervisor".to_owned(),
    };
    Err(Failure::NotRunning { task, state })
}
