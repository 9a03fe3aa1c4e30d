//! Shows the progress of a waiting command. On a terminal, one line is updated in place. Without a terminal, that
//! line is not shown.
//!
//! Messages that explain why no task is running yet are printed once each, even without a terminal. All texts are
//! reduced to one line, because they may contain errors from tasks.

use std::collections::BTreeSet;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::{escape, is_watched, note};

/// The progress line. Dropping it removes the line.
#[derive(Debug)]
pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    said: BTreeSet<String>,
    quiet: bool,
    /// The beginning of the final message.
    name: String,
}

/// A group of progress lines that are shown at the same time.
#[derive(Debug, Default)]
pub(crate) struct Group(MultiProgress);

impl Progress {
    /// A progress line that is still empty. With `quiet`, nothing is ever shown.
    pub(crate) fn new(quiet: bool) -> Self {
        let bar = (!quiet && is_watched()).then(|| {
            let bar = ProgressBar::new_spinner();
            if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}") {
                bar.set_style(style);
            }
            bar
        });
        Self { bar, said: BTreeSet::new(), quiet, name: String::new() }
    }

    /// A progress line in a group. The final message begins with `name`.
    pub(crate) fn among(group: &Group, quiet: bool, name: String) -> Self {
        let mut progress = Self::new(quiet);
        progress.bar = progress.bar.take().map(|bar| group.0.add(bar));
        progress.name = name;
        progress
    }

    /// Updates the line.
    pub(crate) fn show(&self, text: &str) {
        if let Some(bar) = &self.bar {
            bar.set_message(escape::one_line(text));
            bar.tick();
        }
    }

    /// Prints a message, unless it was printed before.
    pub(crate) fn say(&mut self, text: &str) {
        if self.quiet || !self.said.insert(text.to_owned()) {
            return;
        }
        let line = escape::one_line(text);
        match &self.bar {
            Some(bar) => bar.suspend(|| note(&line)),
            None => note(&line),
        }
    }

    /// Removes the progress line and prints a final message. Does nothing without a terminal.
    pub(crate) fn finish(self, text: &str) {
        if let Some(bar) = &self.bar {
            bar.suspend(|| note(&escape::one_line(&format!("{}{text}", self.name))));
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
