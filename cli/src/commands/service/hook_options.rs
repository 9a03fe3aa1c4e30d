//! Hooks and sidecars in `service create` and `service update`.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::lifecycle::{DEFAULT_POST_TIMEOUT_MS, DEFAULT_PRE_TIMEOUT_MS, Hook, Sidecar};
use swarm_model::name::Name;
use swarm_model::runtime::Program;
use swarm_model::task_template::TaskTemplate;
use swarm_options::command;

use crate::exit::Failure;

/// An option whose value is a program with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Command(Vec<String>);

fn parse(text: &str) -> Result<Command, String> {
    command::parse(text).map(Command)
}

/// Parses `NAME=COMMAND`.
pub(super) fn sidecar(text: &str) -> Result<Sidecar, String> {
    let hint =
        || format!("\"{text}\" is not NAME=COMMAND: write it like proxy='/bin/proxy --port 1'");
    let (name, command) = text.split_once('=').ok_or_else(hint)?;
    let command = command::parse(command)?;
    if command.is_empty() {
        return Err(hint());
    }
    let name = name.parse().map_err(|error| format!("{name}: {error}"))?;
    Ok(Sidecar::new(name, command))
}

/// Options for hooks. An absent option changes nothing.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Hooks")]
pub(super) struct HookOptions {
    /// Command that runs in each task before the task's program; if the command fails, the task fails; '' removes
    /// the command
    #[arg(long, value_name = "COMMAND", value_parser = parse)]
    pre: Option<Command>,
    /// Time limit of --pre; after it, the command is killed and the task fails [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pre_timeout: Option<Duration>,
    /// Command that runs in each task after the task's program, even if the program failed; '' removes the command
    #[arg(long, value_name = "COMMAND", value_parser = parse)]
    post: Option<Command>,
    /// Time limit of --post; after it, the command is killed [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    post_timeout: Option<Duration>,
    /// Image for the command of --pre; '' is the image of the task
    #[arg(long, value_name = "IMAGE")]
    pre_image: Option<String>,
    /// Image for the command of --post; '' is the image of the task
    #[arg(long, value_name = "IMAGE")]
    post_image: Option<String>,
    /// Image of a sidecar; without a --sidecar of that name, the image's own program runs; may be
    /// repeated
    #[arg(long = "sidecar-image", value_name = "NAME=IMAGE", value_parser = sidecar_image)]
    sidecar_images: Vec<(Name, String)>,
}

/// Reads `NAME=IMAGE`.
fn sidecar_image(text: &str) -> Result<(Name, String), String> {
    let (name, image) = text.split_once('=').ok_or("write it like proxy=envoy:1")?;
    Ok((name.parse().map_err(|error| format!("{name}: {error}"))?, image.to_owned()))
}

/// Returns `image`, or `None` if it is empty, which selects the task's own image.
fn own(image: String) -> Option<String> {
    (!image.is_empty()).then_some(image)
}

/// Applies the options for one hook.
fn apply(
    name: &str,
    hook: &mut Option<Hook>,
    (command, timeout, image): (Option<Command>, Option<Duration>, Option<String>),
    default_ms: u64,
) -> Result<(), Failure> {
    if let (None, Some(image)) = (&hook, image.as_ref().filter(|_| command.is_none())) {
        // Without a command, the image's own program runs.
        *hook = own(image.clone())
            .map(|image| Hook { image: Some(image), ..Hook::new(Vec::new(), default_ms) });
    }
    if let Some(Command(command)) = command {
        let timeout_ms = hook.as_ref().map_or(default_ms, |hook| hook.timeout_ms);
        let image = hook.as_ref().and_then(|hook| hook.image.clone());
        let made = Hook { image, ..Hook::new(command, timeout_ms) };
        *hook = (!made.command.is_empty()).then_some(made);
    }
    if let (Some(hook), Some(image)) = (hook.as_mut(), image) {
        hook.image = own(image);
    }
    match (hook, timeout) {
        (Some(hook), Some(timeout)) => hook.timeout_ms = duration::millis(timeout),
        (Some(_), None) | (None, None) => {}
        (None, Some(_)) => {
            let message = format!("--{name}-timeout needs a hook: also give --{name}");
            return Err(Failure::usage(message));
        }
    }
    Ok(())
}

impl HookOptions {
    /// Applies the options to `template`.
    ///
    /// # Errors
    /// When a timeout is given without a hook.
    pub(super) fn apply(self, template: &mut TaskTemplate) -> Result<(), Failure> {
        let Program { pre, post, sidecars, .. } = template.runtime.program_mut();
        for (name, image) in self.sidecar_images {
            match sidecars.iter_mut().find(|sidecar| sidecar.name == name) {
                Some(sidecar) => sidecar.image = own(image),
                None => {
                    sidecars.push(Sidecar { image: own(image), ..Sidecar::new(name, Vec::new()) });
                }
            }
        }
        let options = (self.pre, self.pre_timeout, self.pre_image);
        apply("pre", pre, options, DEFAULT_PRE_TIMEOUT_MS)?;
        let options = (self.post, self.post_timeout, self.post_image);
        apply("post", post, options, DEFAULT_POST_TIMEOUT_MS)
    }
}
