//! `swarm hub update`: changes what this site permits its hub, and where it dials.

use std::path::PathBuf;

use clap::Args;
use swarm_federation::link::membership::HubChange;
use swarm_model::access::hub::HubRights;
use swarm_native::types::Written;

use crate::commands::shared::text_file;
use crate::exit::Failure;
use crate::global::Global;
use crate::output;

/// Change what the hub may do here, or where this site dials
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm hub update --rights view")]
#[group(required = true)]
pub(crate) struct Update {
    /// What the hub may do here: everything, anything within the namespaces that it creates, or only read
    #[arg(long, value_name = "admin|tenants|view")]
    rights: Option<HubRights>,
    /// Accept only releases that are signed for this public key
    #[arg(long, value_name = "FILE")]
    require_key: Option<PathBuf>,
    /// Accept unsigned releases again
    #[arg(long, conflicts_with = "require_key")]
    no_require_key: bool,
    /// Dial this address before those that the hub announces; may be repeated. `auto` means only those
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    address: Option<Vec<String>>,
}

impl Update {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let key = self.require_key.as_deref().map(text_file::read).transpose()?;
        // For the API, an empty key means none.
        if key.as_deref() == Some("") {
            return Err(Failure::usage("the file of --require-key is empty"));
        }
        let change = HubChange {
            rights: self.rights,
            require_key: key.or(self.no_require_key.then(String::new)),
            addresses: self.address.map(|all| all.into_iter().filter(|it| it != "auto").collect()),
        };
        let written: Written =
            global.client()?.everywhere().post("/v1/hub/update", &[], &change).await?;
        written.warnings.iter().for_each(|it| output::warning(it));
        output::line(&written.id)
    }
}
