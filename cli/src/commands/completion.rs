//! `swarm completion`: a completion script for a shell.

use clap::Args;
use clap_complete::Shell;

use crate::exit::Failure;
use crate::output;

/// Write a completion script for a shell
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm completion bash > /etc/bash_completion.d/swarm\n  \
    swarm completion zsh > ~/.zfunc/_swarm\n  \
    swarm completion fish > ~/.config/fish/completions/swarm.fish")]
pub(crate) struct Completion {
    /// The shell
    shell: Shell,
}

impl Completion {
    /// Writes the completion script to stdout. `swarm` is the definition of all commands and options.
    ///
    /// # Errors
    /// When stdout is closed.
    pub(crate) fn run(self, swarm: &mut clap::Command) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, swarm, "swarm", &mut script);
        output::raw(&script)
    }
}
