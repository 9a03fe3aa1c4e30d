//! `swarm stack rm`: removes stacks.

use clap::Args;
use swarm_model::name::Name;
use swarm_native::types::ApplyRequest;

use super::lookup::{filter, unknown};
use crate::args::Global;
use crate::client::Client;
use crate::commands::apply::Change;
use crate::commands::guard::Guard;
use crate::commands::list_query;
use crate::commands::service::WaitOptions;
use crate::exit::{Failure, for_each};
use crate::output::format::Format;
use crate::output::list::filters_json;

/// Remove stacks: their services, networks, configs and secrets
///
/// Volumes are kept, because they hold the data: see `swarm volume rm`. The command waits until the tasks have
/// stopped.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm stack rm shop")]
pub(crate) struct Rm {
    /// Names of stacks
    #[arg(required = true, value_name = "STACK")]
    stacks: Vec<Name>,
    #[command(flatten)]
    wait: WaitOptions,
}

impl Rm {
    /// Removes the stacks and prints what was removed.
    ///
    /// # Errors
    /// The first failure. The other stacks are still removed.
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        for_each(&self.stacks, async |stack| remove(client, global, &stack, &self.wait).await).await
    }
}

async fn remove(
    client: &Client,
    global: &Global,
    stack: &Name,
    wait: &WaitOptions,
) -> Result<(), Failure> {
    if !exists(client, stack).await? {
        return Err(unknown(stack));
    }
    let change = Change {
        request: crate::commands::apply::Declaration::Native(&ApplyRequest::default()),
        query: &[("stack", stack.as_str()), ("prune", "true")],
        guard: &Guard::default(),
        digest: None,
        format: &Format::Table,
        wait,
    };
    change.make(client, global).await
}

/// Whether the stack has objects that can be removed.
async fn exists(client: &Client, stack: &Name) -> Result<bool, Failure> {
    let filters = filters_json(&[filter(stack)]);
    let query = list_query(filters.as_deref(), false);
    for kind in ["services", "networks", "configs", "secrets"] {
        let objects: Vec<serde_json::Value> = client.get(&format!("/v1/{kind}"), &query).await?;
        if !objects.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
