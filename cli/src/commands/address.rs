//! `swarm address`: floating addresses.

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use swarm_model::traffic::AddressRange;
use swarm_native::AddressEntry;
use swarm_native::types::Written;

use crate::client::{Client, encode};
use crate::exit::{Failure, for_each};
use crate::global::Global;
use crate::output;
use crate::output::inspect::{self, InspectOptions};
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

const PATH: &str = "/v1/addresses";
/// How often `create` asks for the holders, and the pause in between.
const POLLS: (u32, Duration) = (40, Duration::from_millis(250));

/// Manage floating addresses, which move to another node when their node fails
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  swarm address create 192.168.1.50\n  swarm address ls")]
pub(crate) enum Address {
    /// Add an address at which published ports answer, or a range for Services of the type LoadBalancer
    #[command(after_help = "Examples:\n  swarm address create 192.168.1.50\n  \
        swarm address create 192.168.1.60-192.168.1.69")]
    Create {
        /// A free IPv4 or IPv6 address in the LAN of the nodes, or FIRST-LAST
        address: AddressRange,
    },
    /// List the addresses and the nodes that hold them
    ///
    /// JSON fields: Address Range Holder Standby UsedBy Error Nodes.
    #[command(alias = "list", after_help = "Example:\n  swarm address ls")]
    Ls {
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Show the state of addresses on each node
    #[command(after_help = "Example:\n  swarm address inspect 192.168.1.50")]
    Inspect {
        /// Addresses or ranges
        #[arg(required = true)]
        addresses: Vec<String>,
        #[command(flatten)]
        options: InspectOptions,
    },
    /// Remove addresses or whole ranges
    #[command(alias = "remove", after_help = "Example:\n  swarm address rm 192.168.1.50")]
    Rm {
        /// Addresses or ranges, as they were created
        #[arg(required = true)]
        addresses: Vec<String>,
    },
}

const COLUMNS: [Column; 6] = [
    ("Address", "ADDRESS", Cut::No),
    ("Holder", "HOLDER", Cut::No),
    ("Standby", "STANDBY", Cut::No),
    ("Range", "RANGE", Cut::No),
    ("UsedBy", "USED BY", Cut::No),
    ("Error", "ERROR", Cut::No),
];

impl Row for AddressEntry {
    const KEY: &str = "Address";

    fn cell(&self, field: &str) -> Option<String> {
        match field {
            "UsedBy" => Some(self.used_by.join(", ")),
            "Range" if self.range == self.address => Some(String::new()),
            _ => None,
        }
    }
}

fn path(address: &str) -> String {
    format!("{PATH}/{}", encode(address))
}

impl Address {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = &global.client()?.everywhere();
        match self {
            Self::Create { address } => create(client, &address.to_string()).await,
            Self::Ls { show } => {
                let all: Vec<AddressEntry> = client.get(PATH, &[]).await?;
                list::show(&all, &COLUMNS, &show)
            }
            Self::Inspect { addresses, options } => {
                let mut found = Vec::<Value>::new();
                for address in &addresses {
                    let part: Vec<Value> = client.get(&path(address), &[]).await?;
                    found.extend(part);
                }
                inspect::show(&found, &options)
            }
            Self::Rm { addresses } => {
                let remove = async |address: String| {
                    client.delete(&path(&address), &[]).await?;
                    output::line(&address)
                };
                for_each(&addresses, remove).await
            }
        }
    }
}

/// Returns when the addresses answer, or warns with the reason why they do not.
async fn create(client: &Client, range: &str) -> Result<(), Failure> {
    let written: Written = client.post(&path("create"), &[], &json!({"Range": range})).await?;
    written.warnings.iter().for_each(|it| output::warning(it));
    for poll in 1..=POLLS.0 {
        tokio::time::sleep(POLLS.1).await;
        let all: Vec<AddressEntry> = client.get(&path(range), &[]).await.unwrap_or_default();
        let Some(open) = all.iter().find(|it| it.holder.is_empty()) else { break };
        if poll == POLLS.0 {
            output::warning(&format!("no node holds {}: {}", open.address, open.error));
        }
    }
    output::line(range)
}
