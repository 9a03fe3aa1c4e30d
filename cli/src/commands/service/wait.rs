//! Waits until a service runs. The node decides when the service counts as running. This module only prints the
//! node's reports, and stops waiting on Ctrl-C or after a timeout.

use std::time::Duration;

use clap::{ArgAction, Args};
use swarm_manifest::duration;
use swarm_model::meta::Version;
use tokio::time::Instant;

use super::path;
use crate::args::Global;
use crate::client::Client;
use crate::commands::progress_watch::{Late, Watch};
use crate::exit::{Exit, Failure};
use crate::interrupt;
use crate::output;
use crate::output::progress::Progress;

/// Options of commands that wait until a service runs.
#[derive(Debug, Clone, Args)]
pub(crate) struct WaitOptions {
    /// Return at once instead of waiting until tasks run or have stopped
    #[arg(short, long, value_name = "true|false", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", action = ArgAction::Set)]
    #[arg(hide_default_value = true, hide_possible_values = true)]
    pub(crate) detach: bool,
    /// How long every task must keep running before the command succeeds
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "1s")]
    pub(crate) monitor: Duration,
    /// Time limit of the wait; after it, the command exits with 124 and the change continues
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    /// Show no progress
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

/// The update to wait for, if the change started one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Expect {
    /// The command waits only for updates that began at this version or later. With `None`, it waits for no
    /// update.
    since: Option<Version>,
    /// Whether the user requested a rollback, in which case a rollback counts as success.
    back: bool,
}

impl Expect {
    /// Waits until the service runs, regardless of its updates.
    pub(super) const RUNNING: Self = Self { since: None, back: false };

    /// Waits for the update, if any, that was started by the change with this `version`.
    pub(super) fn update(version: Version) -> Self {
        Self { since: Some(version), back: false }
    }

    /// Waits for the rollback that was started by the change with this `version`.
    pub(super) fn rollback(version: Version) -> Self {
        Self { since: Some(version), back: true }
    }

    /// Waits for the update that was resumed. `back` tells whether this update is a rollback.
    pub(super) fn resumed(back: bool) -> Self {
        Self { since: Some(Version(0)), back }
    }
}

/// Waits until all wanted tasks have run for the duration of `--monitor`. Ctrl-C ends only this command.
///
/// # Errors
/// When the timeout expires, the service cannot run any more, or the node does not answer.
pub(crate) async fn wait_until_running(
    client: &Client,
    global: &Global,
    service: &str,
    options: &WaitOptions,
) -> Result<(), Failure> {
    wait_for_update(client, global, service, options, Expect::RUNNING).await
}

/// Like [`wait_until_running`], but also waits for the update to end.
///
/// # Errors
/// The same as for [`wait_until_running`], and when the update is paused or rolled back.
pub(super) async fn wait_for_update(
    client: &Client,
    global: &Global,
    service: &str,
    options: &WaitOptions,
    expect: Expect,
) -> Result<(), Failure> {
    let hint = format!("see `{} service ps {service}`", global.invocation());
    let rest = format!("the change continues without this command: {hint}");
    interrupt::watch(watch_for(client, &hint, service, options, expect), &rest).await?
}

/// The same as [`wait_until_running`], without handling Ctrl-C. `hint` tells the user how to check the service
/// later.
///
/// # Errors
/// The same as for [`wait_until_running`].
pub(crate) async fn watch(
    client: &Client,
    hint: &str,
    service: &str,
    options: &WaitOptions,
) -> Result<(), Failure> {
    watch_for(client, hint, service, options, Expect::RUNNING).await
}

async fn watch_for(
    client: &Client,
    hint: &str,
    service: &str,
    options: &WaitOptions,
    expect: Expect,
) -> Result<(), Failure> {
    let progress = Progress::new(options.quiet);
    watch_beside(client, hint, service, options, expect, progress).await
}

/// The same as [`wait_for_update`], without handling Ctrl-C. Shows the progress in `progress`.
///
/// # Errors
/// The same as for [`wait_for_update`].
pub(super) async fn watch_beside(
    client: &Client,
    hint: &str,
    service: &str,
    options: &WaitOptions,
    expect: Expect,
    progress: Progress,
) -> Result<(), Failure> {
    let mut query = vec![("monitor-ms", options.monitor.as_millis().to_string())];
    query.extend(expect.since.map(|version| ("version", version.to_string())));
    query.extend(expect.back.then(|| ("rollback", "true".to_owned())));
    let mut watch = Watch::new(path(service), query, hint, progress);
    match watch.run_within(client, options.timeout).await? {
        Ok(end) => watch.finish(&end),
        Err(Late { span, state, is_job }) => {
            let verb = if is_job { "not complete" } else { "not running" };
            let message = format!("{verb} after {span}: {state}; the change continues: {hint}");
            return Err(Failure::new(Exit::TimedOut, message));
        }
    }
    Ok(())
}

/// Waits until the removed `services` are gone, with their tasks. Each is given by its id and its name.
///
/// # Errors
/// When the timeout expires, or the node does not answer.
pub(crate) async fn wait_until_removed(
    client: &Client,
    services: &[(String, String)],
    options: &WaitOptions,
) -> Result<(), Failure> {
    let began = Instant::now();
    for (id, name) in services {
        let query = vec![("removed", "true".to_owned())];
        let mut watch = Watch::new(path(id), query, "", Progress::new(options.quiet));
        let rest = format!("service {name} is removed, and its tasks stop without this command");
        let left = options.timeout.map(|limit| limit.saturating_sub(began.elapsed()));
        match interrupt::watch(watch.run_within(client, left), &rest).await? {
            Ok(Ok(_removed)) => {}
            Ok(Err(Late { state, .. })) => {
                return Err(Failure::new(Exit::TimedOut, format!("{state}; {rest}")));
            }
            // An older daemon does not know the parameter.
            Err(failure) if failure.exit == Exit::Usage => output::warning(&rest),
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}

impl Default for WaitOptions {
    fn default() -> Self {
        Self { detach: false, monitor: Duration::from_secs(1), timeout: None, quiet: false }
    }
}

impl WaitOptions {
    /// Waits for at most `span`, with default settings otherwise.
    pub(crate) fn at_most(span: Duration) -> Self {
        Self { timeout: Some(span), ..Self::default() }
    }
}

#[cfg(test)]
#[path = "wait_tests.rs"]
mod tests;
