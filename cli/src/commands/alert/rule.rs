//! `swarm alert rule`: the settings of the built-in rules.

use std::time::Duration;

use clap::{ArgGroup, Subcommand};
use swarm_manifest::duration;
use swarm_model::alert::{AlertRule, AlertRuleSpec};
use swarm_model::units::millis;
use swarm_native::types::{AlertRuleEntry, Written};

use crate::client::Client;
use crate::exit::Failure;
use crate::output;
use crate::output::list::{self, Column, Cut, Row, ShowOptions};

const PATH: &str = "/v1/alerts/rules";

/// Adjust the built-in rules
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  swarm alert rule ls\n  swarm alert rule set node-down --for 10m"
)]
pub(crate) enum Rule {
    /// List the rules with their settings
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  swarm alert rule ls --service web"
    )]
    Ls {
        /// Show the settings of this service
        #[arg(long)]
        service: Option<String>,
        #[command(flatten)]
        show: ShowOptions,
    },
    /// Change a rule for the cluster or for one service
    #[command(after_help = "Examples:\n  \
        swarm alert rule set disk-usage --threshold 80\n  swarm alert rule set restarts --service web --off")]
    #[command(group(ArgGroup::new("change").required(true).multiple(true)))]
    Set {
        /// The rule
        rule: AlertRule,
        /// Change it only for this service
        #[arg(long)]
        service: Option<String>,
        /// How long a problem lasts before its alert fires
        #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse, group = "change")]
        delay: Option<Duration>,
        /// The number in the rule's condition
        #[arg(long, value_name = "N", group = "change")]
        threshold: Option<u32>,
        /// Turn the rule on
        #[arg(long, group = "change", conflicts_with = "off")]
        on: bool,
        /// Turn the rule off
        #[arg(long, group = "change")]
        off: bool,
    },
    /// Undo the changes of a rule
    #[command(after_help = "Examples:\n  swarm alert rule reset restarts --service web")]
    Reset {
        /// The rule
        rule: AlertRule,
        /// Let this service follow the cluster's settings again
        #[arg(long)]
        service: Option<String>,
    },
}

const COLUMNS: [Column; 5] = [
    ("Rule", "RULE", Cut::No),
    ("Enabled", "ENABLED", Cut::No),
    ("Severity", "SEVERITY", Cut::No),
    ("ForMs", "FOR", Cut::No),
    ("Condition", "CONDITION", Cut::No),
];

impl Row for AlertRuleEntry {
    const KEY: &str = "Rule";

    fn cell(&self, field: &str) -> Option<String> {
        (field == "ForMs").then(|| duration::format(Duration::from_millis(self.for_ms)))
    }
}

impl Rule {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (Self::Ls { service, .. } | Self::Set { service, .. } | Self::Reset { service, .. }) =
            &self;
        let mut query = Vec::from_iter(service.as_deref().map(|it| ("service", it)));
        match self {
            Self::Ls { ref show, .. } => {
                query.push(("stale", "true"));
                list::show(&client.get::<Vec<AlertRuleEntry>>(PATH, &query).await?, &COLUMNS, show)
            }
            Self::Set { rule, delay, threshold, on, off, .. } => {
                let spec = AlertRuleSpec {
                    enabled: (on || off).then_some(on),
                    for_ms: delay.map(millis),
                    threshold,
                };
                client
                    .post::<_, Written>(&format!("{PATH}/{}", rule.name()), &query, &spec)
                    .await?;
                output::line(rule.name())
            }
            Self::Reset { rule, .. } => {
                client.delete(&format!("{PATH}/{}", rule.name()), &query).await?;
                output::line(rule.name())
            }
        }
    }
}
