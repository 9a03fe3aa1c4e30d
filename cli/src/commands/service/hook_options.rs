//! Hooks and sidecars in `service create` and `service update`.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::companion::CompanionSpec;
use swarm_model::lifecycle::{DEFAULT_POST_TIMEOUT_MS, DEFAULT_PRE_TIMEOUT_MS};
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
pub(super) fn sidecar(text: &str) -> Result<CompanionSpec, String> {
    let hint =
        || format!("\"{text}\" is not NAME=COMMAND: write it like proxy='/bin/proxy --port 1'");
    let (name, command) = text.split_once('=').ok_or_else(hint)?;
    let command = command::parse(command)?;
    if command.is_empty() {
        return Err(hint());
    }
    let name = name.parse().map_err(|error| format!("{name}: {error}"))?;
    Ok(CompanionSpec::sidecar(name, command))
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

/// Applies the options for one hook. `blank` is that hook with its defaults.
fn apply(
    hook: &mut Option<Box<CompanionSpec>>,
    (command, timeout, image): (Option<Command>, Option<Duration>, Option<String>),
    blank: CompanionSpec,
) -> Result<(), Failure> {
    let name = blank.name.clone();
    match command {
        Some(Command(command)) if command.is_empty() => *hook = None,
        Some(Command(command)) => hook.get_or_insert(blank.into()).command = command,
        // Without a command, the image's own program runs.
        None if hook.is_none() && image.as_ref().is_some_and(|it| !it.is_empty()) => {
            *hook = Some(blank.into())
        }
        None => {}
    }
    if let (Some(hook), Some(image)) = (hook.as_mut(), image) {
        hook.image = image;
    }
    match (hook, timeout) {
        (Some(hook), Some(timeout)) => hook.lifecycle.timeout_ms = Some(duration::millis(timeout)),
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
                Some(sidecar) => sidecar.image = image,
                None => {
                    sidecars
                        .push(CompanionSpec { image, ..CompanionSpec::sidecar(name, Vec::new()) });
                }
            }
        }
        let options = (self.pre, self.pre_timeout, self.pre_image);
        apply(pre, options, CompanionSpec::pre(Vec::new(), DEFAULT_PRE_TIMEOUT_MS))?;
        let options = (self.post, self.post_timeout, self.post_image);
        apply(post, options, CompanionSpec::post(Vec::new(), DEFAULT_POST_TIMEOUT_MS))
    }
}
