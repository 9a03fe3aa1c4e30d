//! `swarm exec`: runs a command in a running task.

use std::future::pending;
use std::io;

use bytes::Bytes;
use clap::Args;
use swarm_native::ExecSpec;
use swarm_options::key_value;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::chunk::{Chunk, ChunkWriter, DATA_MAX, Ended};
use tokio::io::{AsyncReadExt as _, AsyncWrite};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::client::{Client, Session, lost};
use crate::commands::exit_signals::ExitSignals;
use crate::commands::{only_task, shell_variable};
use crate::exit::{Exit, Failure};
use crate::output;
use crate::output::terminal::{self, RawTerminal};

/// Run a command in a running task
///
/// The command runs on the task's node, with the task's limits, user, directory, environment and host name. The
/// command is stopped when the task or `swarm exec` exits. `swarm exec` returns the command's exit code, or 126 if
/// the command cannot be executed, 127 if it does not exist, and 128 + N if signal N killed it.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm exec web.1 ps aux\n  \
    swarm exec -it web.1 bash\n  \
    swarm exec -i -e PGUSER=admin db.1 psql < dump.sql")]
pub(crate) struct Exec {
    /// Pass stdin to the program
    #[arg(short, long)]
    interactive: bool,
    /// Give the program a terminal
    #[arg(short, long)]
    tty: bool,
    /// Run in this sidecar or companion of the task, with its files, user and privileges
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Run as this user instead of the task's
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Use this working directory instead of the task's; an absolute path
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Set an environment variable; KEY alone copies the value from your shell; may be repeated
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    env: Vec<String>,
    /// Name (web.1) or id of the task, or a service that runs one task
    #[arg(value_name = "TASK|SERVICE")]
    task: String,
    /// Program and arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    #[arg(value_name = "CMD")]
    command: Vec<String>,
}

impl Exec {
    /// Runs the command until it exits.
    ///
    /// # Errors
    /// When the program's exit code is not 0, when the API refuses the request, or when no node responds
    /// (`Exit::Unreachable`).
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.tty && self.interactive && !terminal::is_input() {
            let hint = "leave out -t, or run the command on a terminal";
            return Err(Failure::usage(format!("-t with -i: stdin is not a terminal; {hint}")));
        }
        // Listen before the size is read, so that no later change is missed.
        let resized = self.tty.then(|| signal(SignalKind::window_change()).ok()).flatten();
        let session = only_task::open_session(client, &self.task, "exec", &self.spec()?).await?;
        let failed =
            |error: io::Error| Failure::failed(format!("cannot set up the terminal: {error}"));
        let mut quit = ExitSignals::new().map_err(failed)?;
        // The terminal is restored before any message is printed.
        let raw = match self.tty && self.interactive {
            true => RawTerminal::take().map_err(failed)?,
            false => None,
        };
        let ended = tokio::select! {
            ended = transfer(session, self.interactive, resized) => ended,
            signal = quit.asked() => Err(Failure::new(Exit::Program(128 + signal), "")),
        };
        drop(raw);
        match ended? {
            Ended { code: 0, message } if message.is_empty() => Ok(()),
            Ended { code, message } => Err(Failure::new(Exit::Program(code), message)),
        }
    }

    fn spec(&self) -> Result<ExecSpec, Failure> {
        // With a terminal, `TERM` is copied from the user's environment.
        let term = self.tty.then_some("TERM");
        let given = term.into_iter().chain(self.env.iter().map(String::as_str));
        let mut env = Vec::new();
        for text in given {
            let pair = key_value::env(text, shell_variable::read)
                .map_err(|reason| Failure::usage(format!("--env: {reason}")))?;
            env.extend(pair.map(|(name, value)| format!("{name}={value}")));
        }
        Ok(ExecSpec {
            command: self.command.clone(),
            env,
            user: self.user.clone(),
            work_dir: self.workdir.clone(),
            terminal: self.tty.then(|| terminal::size().unwrap_or_default()),
            input: self.interactive,
            container: self.container.clone(),
        })
    }
}

/// Transfers input and output until the program exits.
async fn transfer(
    session: Session,
    input: bool,
    resized: Option<Signal>,
) -> Result<Ended, Failure> {
    let Session { mut reader, writer } = session;
    let sending = send_input(writer, input, resized);
    let result = async {
        loop {
            match reader.next().await {
                // Output is written on a separate thread, so signals are still handled if stdout blocks.
                Ok(Some(Chunk::Output(data))) => {
                    Blocking::Threads.run(move || output::deliver(&data)).await?;
                }
                Ok(Some(Chunk::Errors(data))) => {
                    Blocking::Threads.run(move || output::raw_error(&data)).await;
                }
                Ok(Some(Chunk::Ended(ended))) => return Ok(ended),
                Ok(Some(_)) => {}
                Ok(None) => return Err(lost("the stream ended early")),
                Err(error) => return Err(lost(&error.to_string())),
            }
        }
    };
    tokio::select! {
        ended = result => ended,
        never = sending => match never {},
    }
}

/// Sends stdin and the terminal's size. Errors are ignored, since the reading side reports a lost connection.
async fn send_input<W: AsyncWrite + Unpin>(
    mut to: ChunkWriter<W>,
    input: bool,
    mut resized: Option<Signal>,
) -> std::convert::Infallible {
    let mut stdin = tokio::io::stdin();
    let mut open = input;
    let mut part = vec![0; DATA_MAX];
    loop {
        let chunk = tokio::select! {
            read = stdin.read(&mut part), if open => match read {
                Ok(count) if count > 0 => Chunk::Input(Bytes::copy_from_slice(&part[..count])),
                Ok(_) | Err(_) => {
                    open = false;
                    Chunk::InputEnd
                }
            },
            true = next(&mut resized) => match terminal::size() {
                Some(size) => Chunk::Resize(size),
                None => continue,
            },
            else => pending().await,
        };
        if to.send(&chunk).await.is_err() {
            pending::<!>().await;
        }
    }
}

/// Waits for the signal. If `signal` is `None`, waits forever.
async fn next(signal: &mut Option<Signal>) -> bool {
    match signal {
        Some(signal) => signal.recv().await.is_some(),
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        exec: Exec,
    }

    #[test]
    fn options_after_the_task_belong_to_the_program() {
        let line = ["exec", "-it", "-eA=1", "web.1", "ls", "-t", "--user", "x"];
        let exec = Line::try_parse_from(line).expect("is valid").exec;
        assert!(exec.interactive && exec.tty && exec.user.is_none());
        assert_eq!(exec.command, ["ls", "-t", "--user", "x"]);
        let spec = exec.spec().expect("is valid");
        assert!(spec.env.contains(&"A=1".to_owned()) && spec.input && spec.terminal.is_some());
        let line = Line::try_parse_from(["exec", "-c", "proxy", "web.1", "sh", "-c", "id"]);
        let spec = line.expect("is valid").exec.spec().expect("is valid");
        assert_eq!((spec.container.as_deref(), spec.command.len()), (Some("proxy"), 3));
        assert!(Line::try_parse_from(["exec", "web.1"]).is_err(), "a command is required");
        let nameless = Line::try_parse_from(["exec", "-e", "=1", "web.1", "ls"]).expect("is valid");
        let refused = nameless.exec.spec().expect_err("a value without a name");
        assert_eq!(refused.exit, Exit::Usage);
    }
}
