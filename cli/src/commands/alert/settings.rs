//! `swarm alert settings`: when messages are sent, and what they contain.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::alert::AlertSettingsSpec;
use swarm_model::units::millis;
use swarm_native::types::Written;

use crate::client::Client;
use crate::commands::update::switch;
use crate::exit::Failure;
use crate::output::{self, table};

/// Show or change when messages are sent, and what they contain
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  swarm alert settings\n  swarm alert settings --repeat 4h --log-lines off"
)]
pub(crate) struct Settings {
    /// What messages call this cluster
    #[arg(long)]
    name: Option<String>,
    /// How long a message waits for more alerts
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    group: Option<Duration>,
    /// How long a problem is absent before its alert is resolved
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    resolve: Option<Duration>,
    /// The time after which a firing alert is sent again
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    repeat: Option<Duration>,
    /// Beyond this number, alerts are collected into a digest every 15 minutes
    #[arg(long, value_name = "N")]
    messages_per_hour: Option<u32>,
    /// Whether messages contain the last error line of a task: on or off
    #[arg(long, value_name = "WORD", value_parser = switch)]
    log_lines: Option<bool>,
    /// The address of the dashboard, for links; if empty, the API port of the sending manager
    #[arg(long)]
    url: Option<String>,
}

impl Settings {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        const PATH: &str = "/v1/alerts/settings";
        let change = AlertSettingsSpec {
            group_ms: self.group.map(millis),
            resolve_ms: self.resolve.map(millis),
            repeat_ms: self.repeat.map(millis),
            messages_per_hour: self.messages_per_hour,
            log_lines: self.log_lines,
            url: self.url,
            name: self.name,
        };
        if change != AlertSettingsSpec::default() {
            client.post::<_, Written>(PATH, &[], &change).await?;
        }
        let spec: AlertSettingsSpec = client.get(PATH, &[("stale", "true")]).await?;
        let time = |ms| duration::format(Duration::from_millis(ms));
        let rows = [
            ("name", spec.name),
            ("group", spec.group_ms.map(time)),
            ("resolve", spec.resolve_ms.map(time)),
            ("repeat", spec.repeat_ms.map(time)),
            ("messages-per-hour", spec.messages_per_hour.map(|it| it.to_string())),
            ("log-lines", spec.log_lines.map(|it| if it { "on" } else { "off" }.to_owned())),
            ("url", spec.url),
        ];
        let rows = rows.map(|(name, value)| vec![name.to_owned(), value.unwrap_or_default()]);
        output::exact(&table::render(&["SETTING", "VALUE"], &rows))
    }
}
