//! `swarm ca`: shows and replaces the cluster's certificate authority (CA).

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use swarm_manifest::duration;
use swarm_native::types::{CaNode, CaStatus};

use crate::client::Client;
use crate::commands::progress_watch::{Late, Watch};
use crate::exit::{Exit, Failure};
use crate::interrupt;
use crate::output::progress::Progress;
use crate::output::{line, note, warning};

/// Show or replace the cluster's certificate authority (CA)
///
/// Without options, shows the certificate of the CA, and lists the nodes whose certificates are from an earlier
/// CA. --rotate replaces the CA without downtime: each node gets a new certificate, then the old CA becomes
/// invalid. Nodes that are down get their certificates when they come back. All join tokens change.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm ca\n  \
    swarm node rm --force NODE && swarm ca --rotate     # after a manager was stolen")]
pub(crate) struct Ca {
    /// Replace the CA, and wait until it is done
    #[arg(long)]
    rotate: bool,
    /// Return at once instead of waiting
    #[arg(short, long, requires = "rotate")]
    detach: bool,
    /// Time limit of the wait; after it, the command exits with 124 and the replacement continues
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, requires = "rotate")]
    timeout: Option<Duration>,
    /// Show no progress
    #[arg(short, long, requires = "rotate")]
    quiet: bool,
}

impl Ca {
    /// Shows or replaces the CA.
    ///
    /// # Errors
    /// When the node refuses, does not answer, or the replacement takes too long.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !self.rotate {
            let status: CaStatus = client.get("/v1/ca", &[]).await?;
            line(status.certificate.trim_end())?;
            if !status.outdated.is_empty() {
                note(&format!(
                    "Nodes with certificates from an earlier CA: {}",
                    names(&status.outdated)
                ));
            }
            return Ok(());
        }
        // An older node has no such route, and no sites.
        let sites: BTreeMap<String, bool> =
            client.get("/v1/site-access", &[]).await.unwrap_or_default();
        let begun: CaStatus = client.post("/v1/ca/rotate", &[], &()).await?;
        let offline: Vec<_> = sites.into_iter().filter(|it| !it.1).map(|it| it.0).collect();
        if !offline.is_empty() {
            warning(&format!(
                "these sites trust the hub's former key until their next link or bundle: {}. If a manager was \
                 stolen, let them leave and join again",
                offline.join(", ")
            ));
        }
        if self.detach {
            return line(&format!("The CA is being replaced: see `swarm ca`. {TOKENS}"));
        }
        let query = vec![("number", begun.number.to_string())];
        let progress = Progress::new(self.quiet);
        let mut watch = Watch::new("/v1/ca".to_owned(), query, "see `swarm ca`", progress);
        match interrupt::watch(watch.run_within(client, self.timeout), REST).await?? {
            Ok(end) => {
                drop(watch);
                line(&format!("Done: {end}.\n{TOKENS}"))
            }
            Err(Late { span, state, .. }) => {
                let message = format!("the CA is not yet replaced after {span}: {state}; {REST}");
                Err(Failure::new(Exit::TimedOut, message))
            }
        }
    }
}

const TOKENS: &str = "All join tokens have changed: see `swarm join-token`.";
const REST: &str = "the replacement continues without this command: see `swarm ca`";

fn names(nodes: &[CaNode]) -> String {
    nodes.iter().map(|node| node.hostname.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::commands::fake_node::{FakeNode, progress};

    const WAITING: &str = "new certificates: waiting for pi1";

    /// A fake node that replaces its CA. If `end` is `None`, the replacement never finishes.
    fn node(end: Option<Value>) -> FakeNode {
        FakeNode::new(move |request| match request {
            "GET /v1/site-access" => json!({}),
            "POST /v1/ca/rotate" => {
                json!({"Certificate": "", "Number": 3, "IsBeingReplaced": true, "Outdated": []})
            }
            "GET /v1/ca/progress?number=3" => {
                let mut lines = vec![progress("updating", "", WAITING, &[])];
                lines.extend(end.clone());
                json!(lines)
            }
            other => unreachable!("{other}"),
        })
    }

    #[tokio::test]
    async fn a_rotation_waits_for_the_end_that_the_node_reports() {
        let done = progress("done", "ca_replaced", "the CA was replaced", &[]);
        assert_eq!(node(Some(done)).run("ca --rotate").await, Ok(()));
        let late = node(None).run("ca --rotate --timeout 1s").await.expect_err("times out");
        assert_eq!(late.exit, Exit::TimedOut);
        let want =
            format!("the CA is not yet replaced after 1s: {WAITING}; the replacement continues");
        assert!(late.message.starts_with(&want), "{late}");
        assert_eq!(node(None).run("ca --rotate --detach").await, Ok(()));
    }
}
