//! The result of applying a command. The result is the same on every node.

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, ObjectId, ServiceId, TokenId};
pub use crate::kind::Kind;
use crate::meta::{Revision, Version};
use crate::spec_error::SpecError;

/// The prefix that marks a task in the list of users in [`Rejection::InUse`].
pub const TASK: &str = "task ";

/// The answer to a command: what was done, or why nothing changed.
pub type Outcome = Result<Done, Rejection>;

/// The result of a successful command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The command has no result to report.
    Nothing,
    /// A service now has this version.
    Service(ServiceId, Version),
    /// A named object, such as a config or a secret, now has this version.
    #[serde(rename = "Config")]
    Object(ObjectId, Version),
    /// A node now has this version.
    Node(NodeId, Version),
    /// A token was created.
    Token(TokenId),
    /// A plan was applied.
    Plan {
        /// Number of changes that were applied.
        applied: u32,
        /// Number of changes refused because their object had changed.
        refused: u32,
    },
}

fn no_such(given: Option<Version>, kept: &[Version]) -> String {
    let kept: Vec<_> = kept.iter().map(ToString::to_string).collect();
    match given {
        _ if kept.is_empty() => "was never updated, so it has no earlier version".to_owned(),
        Some(given) => {
            format!("has no version {given} in its history: it keeps {}", kept.join(", "))
        }
        None => "has no earlier version that ran: `swarm service rollback --to VERSION` returns to any version in \
                 `swarm service history`"
            .to_owned(),
    }
}

fn moved_on(have: Revision, given: Revision) -> String {
    if given < have {
        format!("the cluster changed at revision {have}, after {given}")
    } else {
        format!("there is no revision {given} yet; specs, nodes and configs last changed at {have}")
    }
}

fn no_run(given: Option<u64>) -> String {
    match given {
        Some(number) => format!(" with the number {number}"),
        None => String::new(),
    }
}

/// Translates the verb in [`Rejection::NoUpdate`] into the action that the user asked for. The verbs themselves
/// cannot be reworded, because they are part of the replicated state.
fn action(verb: &str) -> &str {
    match verb {
        "stop" => "pause",
        "go on" => "resume",
        "be promoted" => "promote",
        other => other,
    }
}

/// The advice for an object that is in use. If only tasks use the object, no service refers to it any more, and
/// those tasks are already stopping.
fn freed_by(users: &[String]) -> &'static str {
    match users.iter().all(|user| user.starts_with(TASK)) {
        true => "try again when it has stopped",
        false => "remove it there first",
    }
}

/// Why a command changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Rejection {
    /// The object does not exist.
    #[error("{kind} {reference} not found{}", kind.where_to_look())]
    NotFound {
        /// Its kind.
        kind: Kind,
        /// The name or id that was given.
        reference: String,
    },
    /// Another object has this name.
    #[error("{kind} {name} already exists: choose another name, or update it")]
    NameTaken {
        /// Its kind.
        kind: Kind,
        /// The name.
        name: String,
    },
    /// The object has changed in the meantime.
    #[error(
        "{kind} {name} was changed meanwhile (version {have}, you gave {given}): read it again, \
         then update"
    )]
    VersionConflict {
        /// Its kind.
        kind: Kind,
        /// Its name.
        name: String,
        /// Its version.
        have: Version,
        /// The version that was expected.
        given: Version,
    },
    /// Services or tasks use the object.
    #[error("{kind} {name} is in use by {}: {}", users.join(", "), freed_by(users))]
    InUse {
        /// Its kind.
        kind: Kind,
        /// Its name.
        name: String,
        /// The services that use the object. If there are none, the tasks that still use the object.
        users: Vec<String>,
    },
    /// The spec is invalid.
    #[error("invalid {kind}: {error}")]
    Invalid {
        /// Its kind.
        kind: Kind,
        /// The field and the reason.
        error: SpecError,
    },
    /// The node is not down.
    #[error("node {node} cannot be removed while it runs: run `swarm leave` on it, or use --force")]
    NodeNotDown {
        /// The node.
        node: NodeId,
    },
    /// No manager would be left.
    #[error("node {node} is the last manager: promote another node first")]
    LastManager {
        /// The node.
        node: NodeId,
    },
    /// The token is used up or has expired.
    #[error("the join token is no longer valid: get a new one with `swarm join-token`")]
    TokenExpired,
    /// The cluster exists already.
    #[error("the cluster is already initialised")]
    AlreadyInitialised,
    /// The plan comes from a former leader.
    #[error("the plan is from term {given}, but the log is at term {have}")]
    StaleTerm {
        /// The term of the log entry.
        have: crate::meta::Term,
        /// The term of the plan.
        given: crate::meta::Term,
    },
    /// The service's history does not have the requested version.
    #[error("service {service} {}", no_such(*given, kept))]
    NoSuchVersion {
        /// The service's name.
        service: String,
        /// The requested version; `None` means the previous version.
        given: Option<Version>,
        /// The versions that are kept.
        kept: Vec<Version>,
    },
    /// The service has no update that can be paused, resumed or promoted.
    #[error("service {service} has no update to {}: {state}; see `swarm service ps`", action(verb))]
    NoUpdate {
        /// The service's name.
        service: String,
        /// The requested action: `stop` for pause, `go on` for resume, or `be promoted` for promote.
        verb: String,
        /// The state of the newest update.
        state: String,
    },
    /// A spec, a node or a config has changed since the revision that the caller gave.
    #[error("{}: run `swarm plan` again, and give the revision that it shows", moved_on(*have, *given))]
    RevisionConflict {
        /// The revision of the last such change.
        have: Revision,
        /// The revision that the caller gave.
        given: Revision,
    },
    /// The service is not a job, so it has no runs.
    #[error(
        "service {service} is not a job: only replicated-job and global-job services have runs"
    )]
    NotAJob {
        /// The service's name.
        service: String,
    },
    /// The job has an active run already.
    #[error(
        "run {run} of {service} is still active: wait for it, or stop it with `swarm service stop-run \
         {service}`"
    )]
    RunActive {
        /// The service's name.
        service: String,
        /// The run's number.
        run: u64,
    },
    /// The job has no such active run.
    #[error("{service} has no active run{}: see `swarm service runs {service}`", no_run(*given))]
    NoRun {
        /// The service's name.
        service: String,
        /// The requested number; `None` for any run.
        given: Option<u64>,
    },
    /// Removing the node would lose the data of its volumes.
    #[error(
        "node {node} is down and has data of {}: start the node again to save the data, or discard the data \
         with --force",
        volumes.join(", ")
    )]
    LosesVolumes {
        /// The node.
        node: NodeId,
        /// The volumes, as `volume NAME`.
        volumes: Vec<String>,
    },
    /// The secret was encrypted with a key that a former manager knows. Encrypt the secret again and repeat the
    /// request.
    #[error("the key for secrets was just replaced: try again")]
    KeyReplaced,
    /// Another service has published the port, and at least one of the two services publishes it on all nodes.
    #[error(
        "port {port} is in use by service {service}: choose another one, or first remove it there with `swarm \
         service update --publish-rm {port} {service}`"
    )]
    PortTaken {
        /// The port, like `80/tcp`.
        port: String,
        /// The name of the other service.
        service: String,
    },
    /// A change of accounts, credentials, roles or grants does not fit the existing ones.
    #[error("{reason}")]
    Access {
        /// What exists already, or no longer.
        reason: String,
    },
    /// The change was computed from objects that have changed since. Nothing changed; compute it again.
    #[error("objects that the change depends on were changed meanwhile: try again")]
    Outdated,
    /// The command's admission does not hold. The answer is not stored, because the leader judges again.
    #[error("the namespace was changed meanwhile: try again")]
    NotAdmitted,
}
