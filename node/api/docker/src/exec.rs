//! `/containers/{id}/exec` and `/exec`: runs additional programs in a running container.
//!
//! A client creates an exec instance, starts it on an upgraded connection, and then inspects it for the exit code.

use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use swarm_native::ExecSpec;
use swarm_runtime::chunk::Size;
use tokio::sync::watch;

use super::call::Call;
use super::detach::DetachKeys;
use super::error::Error;
use super::execs::{Config, Exec};
use super::reply::{self, Reply};
use super::session::{InputRelay, Streams};
use super::{canonical, containers};

/// Creates an exec instance for a running container.
pub(crate) async fn create(call: &mut Call, container: &str) -> Result<Reply, Error> {
    let config = call.body::<Config>().await?.value;
    let entry = containers::find(&call.node, container).await?;
    let task = containers::running(&entry)?;
    if entry.paused {
        let message = format!("Container {container} is paused, unpause the container before exec");
        return Err(Error::conflict(message));
    }
    if config.cmd.is_empty() {
        return Err(Error::invalid("No exec command specified"));
    }
    if config.privileged {
        return Err(Error::unsupported(
            "exec --privileged",
            ": programs have the rights of their container",
        ));
    }
    let size = config.console_size.filter(|(rows, _)| *rows > 0);
    let size = watch::Sender::new(
        size.map_or_else(Size::default, |(rows, columns)| Size { rows, columns }),
    );
    let exec = Exec { container: entry.id, task, config, size, exit_code: None, is_started: false };
    reply::json(StatusCode::CREATED, &json!({ "Id": call.execs.add(exec) }))
}

/// Shows whether a program runs, and its exit code.
pub(crate) fn inspect(call: &Call, id: &str) -> Result<Reply, Error> {
    let shown = call.execs.with(id, |exec| {
        let config = &exec.config;
        // A program is killed when its client is gone.
        let killed = (exec.is_started && !exec.is_running()).then_some(137);
        json!({
            "ID": id,
            "ContainerID": exec.container,
            "Running": exec.is_running(),
            "ExitCode": exec.exit_code.or(killed),
            "Pid": 0,
            "CanRemove": false,
            "DetachKeys": "",
            "OpenStdin": config.attach_stdin,
            "OpenStdout": config.attach_stdout,
            "OpenStderr": config.attach_stderr,
            "ProcessConfig": {
                "tty": config.tty,
                "user": config.user,
                "privileged": false,
                "entrypoint": config.cmd.first(),
                "arguments": config.cmd.get(1..),
            },
        })
    })?;
    reply::ok(&shown)
}

/// Changes the size of a program's terminal.
pub(crate) fn resize(call: &Call, id: &str) -> Result<Reply, Error> {
    let size = call.query.size()?;
    call.execs.with(id, |exec| exec.size.send_replace(size))?;
    Ok(reply::empty(StatusCode::OK))
}

/// The body of `POST /exec/{id}/start`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Start {
    detach: bool,
    /// Whether the client wants raw output without frames.
    tty: bool,
}

/// Starts an exec instance, and attaches the client to it.
pub(crate) async fn start(call: &mut Call, id: &str) -> Result<Reply, Error> {
    let Start { detach, tty } = call.body().await?.value;
    let keys = DetachKeys::parse(&call.execs.with(id, |exec| exec.config.detach_keys.clone())?)?;
    let (was_started, task, config, sizes) = call.execs.with(id, |exec| {
        let was_started = std::mem::replace(&mut exec.is_started, true);
        (was_started, exec.task, exec.config.clone(), exec.size.subscribe())
    })?;
    if was_started {
        let message = format!("exec {id} has already run");
        if detach || call.upgrade.is_some() {
            return Err(Error::conflict(message));
        }
        // Docker reports this error in the output, not with an HTTP status. `compose watch` relies on this
        // behaviour, because it starts each instance twice.
        return Ok(reply::with_body(StatusCode::OK, "application/vnd.docker.raw-stream", message));
    }
    let streams = Streams {
        stdin: config.attach_stdin && !detach,
        stdout: config.attach_stdout,
        stderr: config.attach_stderr,
        has_terminal: config.tty,
        has_frames: !tty,
    };
    let spec = ExecSpec {
        command: config.cmd,
        // A name without `=` is a variable that is unset on the client.
        env: config.env.into_iter().filter(|text| text.contains('=')).collect(),
        user: canonical::user(&config.user),
        work_dir: Some(config.working_dir).filter(|dir| !dir.is_empty()),
        terminal: config.tty.then(|| *sizes.borrow()),
        input: streams.stdin,
        container: None,
    };
    let (input, output) = call.node.ask().exec(&task.to_string(), spec).await?.connect()?;
    let (execs, id, alive) = (call.execs.clone(), id.to_owned(), sizes.clone());
    let ended = move |code| drop((execs.with(&id, |exec| exec.exit_code = Some(code)), alive));
    let output = streams.output(output, Box::new(ended));
    if detach {
        call.node.0.spawn("docker exec", output.count().map(drop).boxed());
        return Ok(reply::empty(StatusCode::OK));
    }
    Ok(streams.connect(
        call,
        Some(InputRelay { to: input, sizes, keys, outlasts_client: true }),
        output,
    ))
}
