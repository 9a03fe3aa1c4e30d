//! The options for the service account of a service's tasks.

use clap::Args;
use swarm_model::access::identity::{IdentitySpec, TokenMount};

use crate::exit::Failure;

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct IdentityOptions {
    /// Service account of the tasks, in the service's namespace; "" removes it
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Serve Docker's API at /var/run/docker.sock, with the rights of --account
    #[arg(long, value_name = "true|false", num_args = 0..=1)]
    #[arg(require_equals = true, default_missing_value = "true")]
    api_socket: Option<bool>,
}

impl IdentityOptions {
    pub(super) fn apply(self, identity: &mut Option<IdentitySpec>) -> Result<(), Failure> {
        if let Some(account) = self.account {
            let old = identity.take().unwrap_or_default();
            *identity = (!account.is_empty()).then_some(IdentitySpec {
                account,
                token: TokenMount::Always,
                ..old
            });
        }
        match (identity, self.api_socket) {
            (Some(identity), Some(is_on)) => identity.api_socket = is_on,
            (None, Some(true)) => return Err(Failure::usage("--api-socket needs --account NAME")),
            (_, None | Some(false)) => {}
        }
        Ok(())
    }
}
