//! Options with a single value that `service create` and `service update` share.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Arg, ArgAction, Args};
use swarm_manifest::{duration, quantity};
use swarm_model::normalization::check_hostname;
use swarm_model::restart::{Reschedule, RestartCondition};
use swarm_model::runtime::{Namespace, Signal};
use swarm_model::task_template::{OnChange, TaskTemplate};
use swarm_model::units::{Bytes, MilliCpu};

/// The delay before a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RestartDelay {
    /// The first restart is immediate. Then the delay doubles from 100 ms to 30 s.
    Auto,
    /// Always this delay.
    Fixed(Duration),
}

fn restart_delay(text: &str) -> Result<RestartDelay, String> {
    if text == "auto" {
        return Ok(RestartDelay::Auto);
    }
    duration::parse(text).map(RestartDelay::Fixed)
}

fn isolation(text: &str) -> Result<BTreeSet<Namespace>, String> {
    if text == "none" {
        return Ok(BTreeSet::new());
    }
    let all = text.split(',').map(|one| one.trim().parse::<Namespace>());
    all.collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// Parses the host name of a task.
fn hostname(text: &str) -> Result<String, String> {
    check_hostname(text).map(|()| text.to_owned()).map_err(|error| error.reason)
}

/// An option that is accepted for compatibility with Docker scripts but has no effect. In Docker, the option sends
/// the registry login to the nodes.
pub(crate) fn with_registry_auth() -> Arg {
    Arg::new("with_registry_auth")
        .long("with-registry-auth")
        .help("Accepted without effect: all nodes have the logins of `swarm registry login`")
        .action(ArgAction::SetTrue)
        .hide(true)
}

/// Options for single fields of the task template. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
#[command(arg(with_registry_auth()))]
pub(super) struct TemplateOptions {
    /// Run as user, uid, user:group or uid:gid; '' is the image's user, or the daemon's user for a host program
    #[arg(short, long, value_name = "USER[:GROUP]", help_heading = "Process")]
    user: Option<String>,
    /// Working directory; '' is the image's working directory, or the task's own directory for a host program
    #[arg(short, long, value_name = "DIR", help_heading = "Process")]
    workdir: Option<String>,
    /// Host name of the task, at most 64 bytes; templates like web-{{.Task.Slot}} are expanded
    #[arg(long, value_name = "NAME", value_parser = hostname, help_heading = "Process")]
    hostname: Option<String>,
    /// Give each task its own namespaces, like mount,pid,net,ipc; none: share all namespaces with the machine
    #[arg(long, value_name = "WHAT", value_parser = isolation, help_heading = "Process")]
    isolate: Option<BTreeSet<Namespace>>,
    /// Signal that stops a task [default: SIGTERM]
    #[arg(long, value_name = "SIGNAL", help_heading = "Process")]
    stop_signal: Option<Signal>,
    /// Time between the stop signal and SIGKILL [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help_heading = "Process")]
    stop_grace_period: Option<Duration>,
    /// What happens to running tasks when a config or secret has a new version: none, restart, signal [default:
    /// none]
    #[arg(long, value_name = "WORD", help_heading = "Process")]
    on_change: Option<OnChange>,
    /// Signal for new configs and secrets with --on-change signal [default: SIGHUP]
    #[arg(long, value_name = "SIGNAL", help_heading = "Process")]
    reload_signal: Option<Signal>,
    /// CPUs reserved for each task, like 0.5
    #[arg(long, value_name = "CPUS", value_parser = quantity::cpus, help_heading = "Resources")]
    reserve_cpu: Option<MilliCpu>,
    /// Memory reserved for each task, like 64m
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes, help_heading = "Resources")]
    reserve_memory: Option<Bytes>,
    /// CPU limit of each task; 0 is no limit
    #[arg(long, value_name = "CPUS", value_parser = quantity::cpus, help_heading = "Resources")]
    limit_cpu: Option<MilliCpu>,
    /// Memory limit of each task, including swap; 0 is no limit
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes, help_heading = "Resources")]
    limit_memory: Option<Bytes>,
    /// Limit of processes and threads of each task; 0 is no limit
    #[arg(long, value_name = "N", help_heading = "Resources")]
    limit_pids: Option<u64>,
    /// When an ended task is restarted: any, on-failure, none [default: any]
    #[arg(long, value_name = "WORD", help_heading = "Restart")]
    restart_condition: Option<RestartCondition>,
    /// Delay before each restart; auto: no delay for the first restart, then 100ms, doubling up to 30s [default:
    /// auto]
    #[arg(long, value_name = "DURATION", value_parser = restart_delay, help_heading = "Restart")]
    restart_delay: Option<RestartDelay>,
    /// Maximum number of restarts of a slot within the window; 0 is no limit [default: 0]
    #[arg(long, value_name = "N", help_heading = "Restart")]
    restart_max_attempts: Option<u32>,
    /// Time window of --restart-max-attempts; 0 counts all restarts [default: 0]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help_heading = "Restart")]
    restart_window: Option<Duration>,
    /// Whether tasks of a lost node run elsewhere: always, never [default: always]
    #[arg(long, value_name = "WORD", help_heading = "Restart")]
    reschedule: Option<Reschedule>,
    /// Maximum number of tasks of the service on one node; 0 is no limit [default: 0]
    #[arg(long, value_name = "N", help_heading = "Placement")]
    replicas_max_per_node: Option<u32>,
}

/// Sets `field` if there is a value.
fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

/// Sets `field` if there is a value. Zero or an empty string clears the field.
fn set_or_clear<T: Default + PartialEq>(field: &mut Option<T>, value: Option<T>) {
    if let Some(value) = value {
        *field = (value != T::default()).then_some(value);
    }
}

impl TemplateOptions {
    /// The given restart condition.
    pub(super) fn restart_condition(&self) -> Option<RestartCondition> {
        self.restart_condition
    }

    /// Applies the options to `template`.
    pub(super) fn apply(self, template: &mut TaskTemplate) {
        let process = template.runtime.program_mut();
        set_or_clear(&mut process.user, self.user);
        set_or_clear(&mut process.workdir, self.workdir);
        set_or_clear(&mut process.hostname, self.hostname);
        set(&mut process.namespaces, self.isolate);
        set(&mut template.stop_signal, self.stop_signal);
        set(&mut template.stop_grace_ms, self.stop_grace_period.map(duration::millis));
        set(&mut template.on_change, self.on_change);
        template.reload_signal = self.reload_signal.or(template.reload_signal);
        let resources = &mut template.resources;
        set(&mut resources.reservations.cpu, self.reserve_cpu);
        set(&mut resources.reservations.memory, self.reserve_memory);
        set_or_clear(&mut resources.limits.cpu, self.limit_cpu);
        set_or_clear(&mut resources.limits.memory, self.limit_memory);
        set_or_clear(&mut resources.limits.pids, self.limit_pids);
        let restart = &mut template.restart_policy;
        set(&mut restart.condition, self.restart_condition);
        set(
            &mut restart.delay_ms,
            self.restart_delay.map(|delay| match delay {
                RestartDelay::Auto => None,
                RestartDelay::Fixed(span) => Some(duration::millis(span)),
            }),
        );
        set_or_clear(&mut restart.max_attempts, self.restart_max_attempts);
        set_or_clear(&mut restart.window_ms, self.restart_window.map(duration::millis));
        set(&mut restart.reschedule, self.reschedule);
        set(&mut template.placement.max_replicas_per_node, self.replicas_max_per_node);
    }
}
