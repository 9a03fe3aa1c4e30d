//! The service account of a service's tasks, and the files through which they use it.

use serde::{Deserialize, Serialize};

use super::subject::AccountName;
use crate::namespace::Namespace;
use crate::spec_error::SpecError;

/// The account of pods that name none.
pub const DEFAULT_ACCOUNT: &str = "default";
/// The start of the link with which a resource that waits names the account of its future tasks.
pub const RUNS_AS: &str = "runs-as ";
/// Maximum number of projected files of a task, and of audiences of a token.
pub const PROJECTIONS_MAX: usize = 16;
/// The longest audience, in bytes.
pub const AUDIENCE_MAX: usize = 256;

/// The identity of a task in the APIs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct IdentitySpec {
    /// A service account in the service's namespace. An account that does not exist has no rights.
    pub account: String,
    /// When the task gets a token at the place where clients of Kubernetes look for one.
    pub token: TokenMount,
    /// Whether `/var/run/docker.sock` serves Docker's API with the account's rights.
    pub api_socket: bool,
    /// Further files.
    pub projections: Vec<Projection>,
}

/// When a task gets its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum TokenMount {
    /// At each start.
    #[default]
    Always,
    /// If the account has a grant when the task starts. A pod always gets it, but otherwise does not wait for it.
    IfGranted,
    /// Only through projections.
    Never,
}

/// A file that the task's node keeps up to date.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Projection {
    /// An absolute path in the container.
    pub target: String,
    /// What the file holds.
    pub content: Projected,
}

/// The content of a [`Projection`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Projected {
    /// The token for the cluster's APIs.
    Token,
    /// A token for this audience.
    TokenFor(String),
    /// The certificates of the API's CA.
    Authority,
}

impl IdentitySpec {
    /// The account, for a service in `namespace`.
    pub fn account_in(&self, namespace: &Namespace) -> AccountName {
        AccountName { namespace: Some(namespace.clone()), name: self.account.clone() }
    }

    /// Total size of the strings in bytes, at most.
    pub(crate) fn weight(&self) -> usize {
        self.account.len()
            + self.projections.iter().map(|it| it.target.len() + AUDIENCE_MAX).sum::<usize>()
    }

    pub(crate) fn validate(&self, is_standalone: bool) -> Result<(), SpecError> {
        let refuse = |field: &str, reason: &str| {
            Err(SpecError::new(&format!("TaskTemplate.Runtime.Container.Identity.{field}"), reason))
        };
        if is_standalone {
            return refuse("Account", "a standalone container has no account: create a service");
        }
        if format!("user:{}", self.account).parse::<AccountName>().is_err() {
            return refuse("Account", "name a service account of the service's namespace, like ci");
        }
        if self.projections.len() > PROJECTIONS_MAX {
            return refuse("Projections", &format!("at most {PROJECTIONS_MAX} are allowed"));
        }
        for Projection { target, content } in &self.projections {
            let is_plain = |path: &str| path.split('/').all(|it| !matches!(it, "" | "." | ".."));
            if !target.strip_prefix('/').is_some_and(is_plain) || target.contains('\0') {
                return refuse("Projections", "a target is an absolute path without . and ..");
            }
            if matches!(content, Projected::TokenFor(it) if !(1..=AUDIENCE_MAX).contains(&it.len()))
            {
                return refuse(
                    "Projections",
                    &format!("an audience has 1 to {AUDIENCE_MAX} bytes"),
                );
            }
        }
        Ok(())
    }
}
