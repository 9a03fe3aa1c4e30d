//! `swarm alert channel`: the receivers of alerts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use swarm_model::alert::ChannelKind;
use swarm_model::name::Name;
use swarm_native::types::{ChannelEntry, ChannelRequest, Written};

use crate::client::{Client, encode};
use crate::commands::text_file;
use crate::exit::{Failure, for_each};
use crate::output::list::{self, Column, Cut, Row, ShowOptions};
use crate::{clock, output};

const PATH: &str = "/v1/alerts/channels";
/// Longer than the node waits for a receiver.
const TEST_DEADLINE: Duration = Duration::from_secs(90);

/// Manage the receivers of alerts
///
/// In a tenant, these are the tenant's own channels, which get only its alerts.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm alert channel add phone ntfy https://ntfy.example/site7\n  swarm alert channel test phone")]
pub(crate) enum Channel {
    /// Add a channel
    ///
    /// The cluster stores the URL encrypted, and no command shows it. A heartbeat gets no alerts: its URL is
    /// called every minute, so that an outside monitor notices when the whole site is dead.
    #[command(
        visible_alias = "create",
        after_help = "Examples:\n  \
        swarm alert channel add phone ntfy https://ntfy.example/site7\n  \
        swarm alert channel add mail email smtp://mail.example --from site7@example.org --to ops@example.org"
    )]
    Add {
        /// The name of the channel
        name: Name,
        /// webhook, ntfy, slack (also for Discord), teams, email or heartbeat
        kind: ChannelKind,
        /// The URL, with USER:PASSWORD@ for a login; - reads it from stdin
        url: String,
        /// The sender of e-mail
        #[arg(long, value_name = "ADDRESS")]
        from: Option<String>,
        /// A recipient of e-mail; can be repeated
        #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
        to: Vec<String>,
        /// The server's CA certificates, in place of those of the managers' machines
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
    },
    /// List channels, with their waiting messages and errors
    #[command(visible_alias = "list", after_help = "Examples:\n  swarm alert channel ls")]
    Ls {
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Remove channels
    #[command(visible_alias = "remove", after_help = "Examples:\n  swarm alert channel rm phone")]
    Rm {
        /// The channels
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Send a test message from this manager
    #[command(after_help = "Examples:\n  swarm alert channel test phone")]
    Test {
        /// The channel
        name: Name,
    },
}

const COLUMNS: [Column; 6] = [
    ("Name", "NAME", Cut::No),
    ("Kind", "KIND", Cut::No),
    ("Host", "HOST", Cut::No),
    ("Waiting", "WAITING", Cut::No),
    ("DeliveredAt", "LAST MESSAGE", Cut::No),
    ("Error", "ERROR", Cut::No),
];

impl Row for ChannelEntry {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        (field == "DeliveredAt").then(|| {
            match self.kind == ChannelKind::Heartbeat && self.error.is_empty() {
                true => "every minute".to_owned(),
                false => self.delivered_at.map(clock::ago).unwrap_or_default(),
            }
        })
    }
}

impl Channel {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Add { name, kind, mut url, from, to, ca } => {
                if url == "-" {
                    text_file::read(Path::new("-"))?.trim().clone_into(&mut url);
                }
                let authorities =
                    ca.as_deref().map(text_file::read).transpose()?.unwrap_or_default();
                let request = ChannelRequest {
                    name,
                    kind,
                    url,
                    from: from.unwrap_or_default(),
                    to,
                    authorities,
                };
                client.post::<_, Written>(PATH, &[], &request).await?;
                output::line(request.name.as_str())
            }
            Self::Ls { show } => {
                let all: Vec<ChannelEntry> = client.get(PATH, &[("stale", "true")]).await?;
                list::show(&all, &COLUMNS, &show)
            }
            Self::Rm { names } => {
                for_each(&names, async |name: String| {
                    client.delete(&format!("{PATH}/{}", encode(&name)), &[]).await?;
                    output::line(&name)
                })
                .await
            }
            Self::Test { name } => {
                let path = format!("{PATH}/{name}/test");
                client.post_within::<_, Value>(&path, &[], &json!({}), TEST_DEADLINE).await?;
                output::line(&format!("{name} has accepted a test message"))
            }
        }
    }
}
