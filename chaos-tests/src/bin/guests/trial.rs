//! One run of a scenario: its directories, its transcript and its verdict.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::command::Result;
use crate::lan::Lan;
use crate::wait;

/// What a scenario works with.
pub(crate) struct Trial<'a> {
    pub(crate) lan: &'a Lan,
    /// The directory of the image.
    pub(crate) image: &'a Path,
    /// The directory for the disks of the guests, which is removed after the run.
    pub(crate) disks: PathBuf,
    /// The directory for the consoles and the transcript, which is kept.
    pub(crate) logs: PathBuf,
    transcript: File,
    began: Instant,
    has_failed: Cell<bool>,
}

impl<'a> Trial<'a> {
    pub(crate) fn new(
        lan: &'a Lan,
        image: &'a Path,
        disks: PathBuf,
        logs: PathBuf,
    ) -> Result<Self> {
        crate::make_empty(&disks)?;
        crate::make_empty(&logs)?;
        let transcript = File::create(logs.join("transcript"))?;
        let (began, has_failed) = (wait::now(), Cell::new(false));
        Ok(Self { lan, image, disks, logs, transcript, began, has_failed })
    }

    /// Adds an entry to the transcript.
    pub(crate) fn note(&self, text: &str) {
        // The verdict does not depend on the transcript.
        let _written = writeln!(&self.transcript, "[{:4} s] {text}\n", self.seconds());
    }

    /// Reports the result of a check. The scenario continues after a failure, because each boot is expensive.
    pub(crate) fn check<T>(&self, claim: &str, result: Result<T>) {
        let line = match result {
            Ok(_) => format!("ok      {claim}"),
            Err(error) => {
                self.has_failed.set(true);
                format!("FAILED  {claim}\n{error}").replace('\n', "\n                  ")
            }
        };
        self.note(&line);
        say!("{:6} s  {line}", self.seconds());
    }

    fn seconds(&self) -> u64 {
        self.began.elapsed().as_secs()
    }

    /// Removes the disks, and returns whether all checks have passed.
    pub(crate) fn finish(self) -> Result<bool> {
        fs::remove_dir_all(&self.disks)?;
        if self.has_failed.get() {
            say!("all commands and consoles are in {}", self.logs.display());
        }
        Ok(!self.has_failed.get())
    }
}
