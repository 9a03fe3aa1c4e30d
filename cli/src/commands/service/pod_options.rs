//! The options of `service create` and `service update` that make tasks pods.

use clap::Args;
use swarm_model::pod::Handler;
use swarm_model::probe::Check;
use swarm_model::runtime::RuntimeSpec;
use swarm_options::command;

use crate::exit::Failure;

/// Options for pods. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Hooks")]
pub(super) struct PodOptions {
    /// Run each task as a pod: its containers restart in place, and keep its address and anonymous volumes
    /// [default: false]
    #[arg(long, value_name = "true|false", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "true")]
    pod: Option<bool>,
    /// Command that runs in a pod's first container after each start; '' removes the command
    #[arg(long, value_name = "COMMAND")]
    post_start: Option<String>,
    /// Command that runs in a pod's first container before its stop signal; '' removes the command
    #[arg(long, value_name = "COMMAND")]
    pre_stop: Option<String>,
}

impl PodOptions {
    /// Applies the options to `runtime`.
    ///
    /// # Errors
    /// When a command is invalid, or an option needs a pod or an image.
    pub(super) fn apply(self, runtime: &mut RuntimeSpec) -> Result<(), Failure> {
        let pod = match (runtime, self.pod) {
            (RuntimeSpec::Process(_), Some(true)) => {
                return Err(Failure::usage("--pod needs an image"));
            }
            (RuntimeSpec::Process(_), _) => None,
            (RuntimeSpec::Container(container), wanted) => {
                if let Some(wanted) = wanted {
                    container.pod = wanted.then(|| container.pod.take().unwrap_or_default());
                }
                container.pod.as_mut()
            }
        };
        if self.post_start.is_none() && self.pre_stop.is_none() {
            return Ok(());
        }
        let own = &mut pod
            .ok_or_else(|| Failure::usage("--post-start and --pre-stop need --pod"))?
            .lifecycle;
        for (handler, text) in
            [(&mut own.post_start, self.post_start), (&mut own.pre_stop, self.pre_stop)]
        {
            if let Some(text) = text {
                let words = command::parse(&text).map_err(Failure::usage)?;
                *handler = (!words.is_empty()).then_some(Handler::Run(Check::Command(words)));
            }
        }
        Ok(())
    }
}
