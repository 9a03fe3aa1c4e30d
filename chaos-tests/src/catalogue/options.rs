//! The options of a chaos run: the number of rounds, the seed, and the directory for histories.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// The options of a run.
#[derive(Debug, Clone)]
pub struct Ask {
    /// The name of the scenario, which is also part of file names.
    pub name: String,
    /// The seed for all random choices.
    pub seed: u64,
    /// Whether this is a short run, with fewer rounds than a full run.
    pub short: bool,
    /// The number of rounds, if it differs from the default of the scenario.
    pub rounds: Option<usize>,
    /// The directory for histories, the files that record the clients' operations.
    pub out: PathBuf,
}

impl Ask {
    /// The number of rounds: the user's choice if there is one, otherwise `short` in a short run and `full` in a
    /// full run.
    pub fn rounds(&self, full: usize, short: usize) -> usize {
        self.rounds.unwrap_or(if self.short { short } else { full })
    }

    /// The duration: `full` seconds, or `short` in a short run. If a number of rounds was given, the duration is
    /// ten seconds per round.
    pub fn seconds(&self, full: u64, short: u64) -> Duration {
        let asked = self.rounds.map(|rounds| 10 * u64::try_from(rounds).unwrap_or(u64::MAX / 10));
        Duration::from_secs(asked.unwrap_or(if self.short { short } else { full }))
    }

    /// The path of a history file. `part` ends the file name, and distinguishes the histories of one run.
    ///
    /// # Errors
    /// When its directory cannot be created.
    pub fn history(&self, part: &str) -> Result<PathBuf> {
        std::fs::create_dir_all(&self.out)
            .with_context(|| format!("create {}", self.out.display()))?;
        Ok(self.out.join(format!("{}-{}-{part}.jsonl", self.name, std::process::id())))
    }
}
