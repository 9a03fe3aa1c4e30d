//! `swarm man`: the manual pages, generated from the text of `--help`.
//!
//! The command is hidden from the list of commands in `--help`, since it is mainly for packagers.

use std::path::PathBuf;

use clap::Args;

use crate::exit::Failure;
use crate::output;

/// Write manual pages
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm man | man -l -\n  \
    swarm man service create | man -l -\n  \
    swarm man --out-dir /usr/local/share/man/man1       # a page for each command")]
pub(crate) struct Man {
    /// Command whose page is written to stdout [default: swarm itself]
    #[arg(value_name = "COMMAND")]
    words: Vec<String>,
    /// Write the pages of all commands into this directory instead
    #[arg(long, value_name = "DIR", conflicts_with = "words", hide = true)]
    out_dir: Option<PathBuf>,
}

impl Man {
    /// Writes the page of one command, or the pages of all commands. `swarm` is clap's definition of the whole
    /// command line.
    ///
    /// # Errors
    /// When the command does not exist, or the pages cannot be written.
    pub(crate) fn run(self, swarm: clap::Command) -> Result<(), Failure> {
        if let Some(dir) = &self.out_dir {
            return clap_mangen::generate_to(swarm, dir).map_err(|error| {
                Failure::failed(format!("cannot write pages to {}: {error}", dir.display()))
            });
        }
        output::raw(&page(swarm, &self.words)?)
    }
}

fn page(mut all: clap::Command, words: &[String]) -> Result<Vec<u8>, Failure> {
    all.build();
    let mut command = &all;
    for word in words {
        command = command.find_subcommand(word).ok_or_else(|| {
            let message = format!("there is no command {}: see `swarm help`", words.join(" "));
            Failure::usage(message)
        })?;
    }
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).render(&mut page)?;
    Ok(page)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn every_command_has_a_page() {
        let words = ["service", "create"].map(str::to_owned);
        let text = String::from_utf8(page(Cli::command(), &words).expect("is a command"))
            .expect("is text");
        assert!(text.contains("swarm\\-service\\-create"), "{text}");
        assert!(text.contains("replicas\\-max\\-per\\-node"), "{text}");
        let failure = page(Cli::command(), &["serve".to_owned()]).expect_err("is not a command");
        assert_eq!(failure.exit, crate::exit::Exit::Usage);
        let home = tempfile::tempdir().expect("is made");
        let man = Man { words: Vec::new(), out_dir: Some(home.path().to_owned()) };
        man.run(Cli::command()).expect("is writable");
        for name in ["swarm.1", "swarm-service-create.1", "swarm-node-ls.1"] {
            assert!(home.path().join(name).exists(), "{name}");
        }
    }
}
