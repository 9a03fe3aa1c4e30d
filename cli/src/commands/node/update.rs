//! `swarm node update`: changes a node.

use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_model::node::{Availability, NodeLink, Role};
use swarm_native::types::NodeUpdate;

use super::change;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::label_changes::LabelChanges;
use crate::commands::shared::dry_run::DryRun;
use crate::exit::Failure;
use crate::output::{line, note};

/// Change a node's availability, role, link or labels
///
/// With drain, the node's tasks move to other nodes, as with `swarm node drain`. With
/// pause, the node only refuses new tasks.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm node update --availability drain --deadline 5m NODE\n  \
    swarm node update --link metered NODE\n  \
    swarm node update --label-add zone=a --label-rm old NODE")]
pub(crate) struct Update {
    #[command(flatten)]
    pub(crate) options: NodeChanges,
    #[command(flatten)]
    guard: Guard,
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
}

// The changes to a node.
#[derive(Debug, Args)]
pub(crate) struct NodeChanges {
    /// Id, host name, or self
    pub(crate) node: String,
    /// Whether the node accepts tasks: active, pause or drain
    #[arg(long, value_name = "WORD")]
    availability: Option<Availability>,
    /// With --availability drain: stop tasks after this time even if their replacements do not run
    /// yet, as far as --min-available allows
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, requires = "availability")]
    deadline: Option<Duration>,
    /// New role: worker or manager
    #[arg(long, value_name = "WORD")]
    role: Option<Role>,
    /// Link of a worker: normal, or metered for a few megabytes a day. A metered node is down only after 90 s
    #[arg(long, value_name = "WORD")]
    link: Option<NodeLink>,
    #[command(flatten)]
    labels: LabelChanges,
}

impl Update {
    /// Changes the node and prints its id.
    ///
    /// # Errors
    /// When the node is not found, was changed meanwhile, or is the last manager.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let reference = self.options.node.clone();
        let update = self.options.declared()?;
        let mut guard = self.guard;
        let change = change(client, &reference, &update, &mut guard).await?;
        if !change.changed {
            note(&format!("nothing to change: node {reference} already has these settings"));
        }
        line(&change.before.id.to_string())
    }
}

impl NodeChanges {
    /// The options as a request to the API.
    ///
    /// # Errors
    /// When options contradict each other, or nothing is to be changed.
    pub(crate) fn declared(self) -> Result<NodeUpdate, Failure> {
        if self.deadline.is_some() && self.availability != Some(Availability::Drain) {
            return Err(Failure::usage("--deadline requires --availability drain"));
        }
        let update = NodeUpdate {
            role: self.role,
            link: self.link,
            availability: self.availability,
            labels_add: self.labels.label_add.into_iter().collect(),
            labels_remove: self.labels.label_rm,
            drain_deadline_ms: self.deadline.map(duration::millis),
        };
        if update == NodeUpdate::default() {
            return Err(Failure::usage("nothing to change: see `swarm node update --help`"));
        }
        Ok(update)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    #[derive(Debug, clap::Parser)]
    struct Line {
        #[command(flatten)]
        options: NodeChanges,
    }

    fn declared(line: &str) -> Result<NodeUpdate, String> {
        let line = Line::try_parse_from(line.split(' ')).map_err(|error| error.to_string())?;
        line.options.declared().map_err(|failure| failure.to_string())
    }

    #[test]
    fn labels_are_added_and_removed_and_nothing_else_changes() {
        let asked =
            "update --label-add zone=a --label-add rack=r=7 --label-rm old --label-rm x self";
        let expect = NodeUpdate {
            labels_add: [("zone", "a"), ("rack", "r=7")]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            labels_remove: vec!["old".to_owned(), "x".to_owned()],
            ..NodeUpdate::default()
        };
        assert_eq!(declared(asked), Ok(expect));
    }

    #[test]
    fn updates_without_a_change_or_with_an_invalid_option_are_refused() {
        for line in ["update self", "update --label-add =a self", "update --deadline 5s self"] {
            assert!(declared(line).is_err(), "{line}");
        }
    }
}
