//! `swarm alert silence`: sets, ends and lists silences.

use std::time::Duration;

use clap::{ArgGroup, Args};
use swarm_manifest::duration;
use swarm_model::alert::{AlertRule, AlertTarget};
use swarm_model::units::millis;
use swarm_native::types::{SilenceEntry, SilenceRequest, Written};

use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

/// Send no messages about some alerts for a while
///
/// Prints the silences that are in force afterwards. Without options, it changes nothing.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm alert silence --node edge-2 --for 4h --comment 'new disk'\n  \
    swarm alert silence --node edge-2 --end\n  swarm alert silence")]
#[command(group(ArgGroup::new("scope").multiple(true).args(["service", "node", "rule", "all"])))]
pub(crate) struct Silence {
    /// The alerts of this service
    #[arg(long, conflicts_with = "node")]
    service: Option<String>,
    /// The alerts of this node
    #[arg(long)]
    node: Option<String>,
    /// Only the alerts of this rule
    #[arg(long)]
    rule: Option<AlertRule>,
    /// The alerts of all objects
    #[arg(long, conflicts_with_all = ["service", "node"])]
    all: bool,
    /// How long the silence lasts
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
    #[arg(default_value = "2h", requires = "scope")]
    span: Duration,
    /// The reason
    #[arg(long, value_name = "TEXT", requires = "scope")]
    comment: Option<String>,
    /// End the silence that was set with the same object and rule
    #[arg(long, requires = "scope", conflicts_with_all = ["span", "comment"])]
    end: bool,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    show: ShowOptions,
}

const COLUMNS: [Column; 5] = [
    ("Object", "OBJECT", Cut::No),
    ("Rule", "RULE", Cut::No),
    ("Until", "UNTIL", Cut::No),
    ("By", "BY", Cut::No),
    ("Comment", "COMMENT", Cut::Text),
];

impl Row for SilenceEntry {
    const KEY: &str = "Name";

    fn cell(&self, field: &str) -> Option<String> {
        let Self { name, namespace, silence } = self;
        Some(match (field, silence.target) {
            ("Object", AlertTarget::Cluster) => "(all)".into(),
            ("Object", AlertTarget::Node(_)) => format!("node {name}"),
            ("Object", AlertTarget::Service(_)) => {
                format!("service {}/{name}", namespace.as_ref()?)
            }
            ("Rule", _) => silence.rule.map_or("(all)", AlertRule::name).into(),
            ("Until", _) => silence.until.to_string(),
            ("By", _) => silence.by.clone(),
            _ => silence.comment.clone(),
        })
    }
}

impl Silence {
    /// `wide` sees the namespaces that are listed.
    pub(super) async fn run(self, client: &Client, wide: &Client) -> Result<(), Failure> {
        const PATH: &str = "/v1/alerts/silences";
        let Self { service, node, rule, all, span, comment, end, scope, show } = self;
        if all || service.is_some() || node.is_some() || rule.is_some() {
            let (duration_ms, comment) =
                (if end { 0 } else { millis(span) }, comment.unwrap_or_default());
            let request = SilenceRequest { service, node, rule, duration_ms, comment };
            client.post::<_, Written>(PATH, &[], &request).await?;
        }
        let all: Vec<SilenceEntry> = scope.client(wide).get(PATH, &[("stale", "true")]).await?;
        list::show(&all, &COLUMNS, &show)
    }
}
