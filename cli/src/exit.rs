//! How a command fails: an exit code and a message for the user.
//!
//! `main` prints the message.

use std::collections::BTreeSet;
use std::fmt;
use std::io;

/// Exit codes other than 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    /// The action was tried and failed.
    Failed,
    /// The tasks of a service keep failing.
    Crashing,
    /// The command line or the input is wrong.
    Usage,
    /// The named object does not exist.
    NotFound,
    /// Several objects match the name.
    Ambiguous,
    /// Another user changed the object, the name is taken, or the object is in use.
    Conflict,
    /// The cluster changed after the revision given with `--if-revision`.
    Outdated,
    /// The node or the cluster's majority cannot be reached.
    Unreachable,
    /// The timeout expired.
    TimedOut,
    /// The user pressed Ctrl-C while the command was waiting. The work that it waited for continues.
    Interrupted,
    /// The program that ran in a task exited with this code.
    Program(u8),
    /// The reader of an endless output has read enough. This is a success.
    Unread,
}

impl Exit {
    /// The exit code of the process.
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Failed | Self::Crashing | Self::Interrupted => 1,
            Self::Unread => 0,
            Self::Usage => 2,
            Self::NotFound | Self::Ambiguous => 3,
            Self::Conflict | Self::Outdated => 4,
            Self::Unreachable => 5,
            Self::TimedOut => 124,
            Self::Program(code) => code,
        }
    }

    /// The exit code for one of the API's error codes.
    pub(crate) fn of_api_code(code: &str) -> Self {
        match code {
            "invalid" => Self::Usage,
            "not_found" => Self::NotFound,
            "ambiguous" => Self::Ambiguous,
            "name_taken" | "version_conflict" | "in_use" | "conflict" | "outdated" => {
                Self::Conflict
            }
            "revision_conflict" => Self::Outdated,
            "locked" | "no_quorum" | "unavailable" | "site_offline" | "unknown_outcome" => {
                Self::Unreachable
            }
            _ => Self::Failed,
        }
    }
}

/// An exit code other than 0, and its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The exit code.
    pub(crate) exit: Exit,
    /// The message for the user; empty if there is nothing to add.
    pub(crate) message: String,
    /// Messages of further failures, if the command had several things to do.
    pub(crate) others: Vec<String>,
}

impl Failure {
    /// If `has_begun`, adds that the command has left `what` incomplete.
    pub(crate) fn of_partial(mut self, what: &str, has_begun: bool) -> Self {
        if has_begun && !self.message.is_empty() && !self.message.contains("is incomplete") {
            self.message = format!("{}; {what} is incomplete", self.message);
        }
        self
    }

    /// A failure with this exit code.
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), others: Vec::new() }
    }

    /// An action that was tried and failed.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// An invalid command line or input.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Whether the object does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        self.exit == Exit::NotFound
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// A closed pipe (`swarm … | head`) ends a command silently.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::failed("")
        } else {
            Self::failed(format!("cannot write the output: {error}"))
        }
    }
}

/// Calls `action` once for each distinct reference (the name or id of an object), even after failures. Ctrl-C
/// skips the remaining references.
///
/// # Errors
/// The first failure, together with the messages of the other failures.
pub(crate) async fn for_each<T: Clone + Ord + fmt::Display>(
    references: &[T],
    mut action: impl AsyncFnMut(T) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut failed: Option<Failure> = None;
    let mut seen = BTreeSet::new();
    let mut distinct = references.iter().filter(|reference| seen.insert(*reference));
    while let Some(reference) = distinct.next() {
        let Err(mut failure) = action(reference.clone()).await else { continue };
        if failure.exit == Exit::Interrupted {
            let rest: Vec<_> = distinct.by_ref().map(ToString::to_string).collect();
            let rest = (!rest.is_empty()).then(|| format!("not changed: {}", rest.join(", ")));
            failure.others.extend(rest);
        }
        match &mut failed {
            Some(first) => first.others.extend([failure.message].into_iter().chain(failure.others)),
            None => failed = Some(failure),
        }
    }
    failed.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_code_has_its_exit_code() {
        for (code, number) in [
            ("invalid", 2),
            ("not_found", 3),
            ("ambiguous", 3),
            ("name_taken", 4),
            ("version_conflict", 4),
            ("revision_conflict", 4),
            ("in_use", 4),
            ("no_quorum", 5),
            ("unavailable", 5),
            ("internal", 1),
            ("something new", 1),
        ] {
            assert_eq!(Exit::of_api_code(code).code(), number, "{code}");
        }
        assert_eq!(Exit::TimedOut.code(), 124);
    }

    #[tokio::test]
    async fn a_reference_that_is_given_twice_is_handled_once() {
        let mut done = Vec::new();
        let names = ["a", "b", "a"].map(str::to_owned);
        for_each(&names, async |name| {
            done.push(name);
            Ok(())
        })
        .await
        .expect("nothing fails");
        assert_eq!(done, ["a", "b"]);
    }

    #[tokio::test]
    async fn an_interruption_ends_the_series_and_names_the_rest() {
        let names = ["a", "b", "c", "d", "c"].map(str::to_owned);
        let mut done = Vec::new();
        let ended = for_each(&names, async |name| {
            done.push(name.clone());
            match name.as_str() {
                "a" => Err(Failure::new(Exit::NotFound, "no a")),
                _ => Err(Failure::new(Exit::Interrupted, "interrupted")),
            }
        });
        let failure = ended.await.expect_err("both fail");
        assert_eq!((failure.exit, done), (Exit::NotFound, vec!["a".to_owned(), "b".to_owned()]));
        assert_eq!(failure.others, ["interrupted", "not changed: c, d"]);
    }

    #[tokio::test]
    async fn each_failure_is_reported_and_the_first_one_sets_the_exit_code() {
        let names = ["a", "b", "c"].map(str::to_owned);
        let failed = for_each(&names, async |name| match name.as_str() {
            "a" => Ok(()),
            "b" => Err(Failure::new(Exit::NotFound, "no b")),
            _ => Err(Failure::failed("no c")),
        });
        let failure = failed.await.expect_err("two fail");
        assert_eq!((failure.exit, failure.message.as_str()), (Exit::NotFound, "no b"));
        assert_eq!(failure.others, ["no c"]);
    }
}
