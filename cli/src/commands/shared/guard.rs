//! `--if-revision`: refuses a change if the cluster has changed since a revision.
//!
//! The node compares the revisions. This module only sends the option.

use clap::Args;
use swarm_native::types::Written;

/// Options for changes that must not be based on an outdated state.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Guard {
    /// Refuse the change if a spec, node or config has changed since this revision, which `swarm plan` shows
    #[arg(long, value_name = "REVISION", value_parser = revision)]
    if_revision: Option<String>,
}

/// Parses a revision and returns it in the form of the API.
fn revision(text: &str) -> Result<String, std::num::ParseIntError> {
    text.parse().map(|revision: u64| revision.to_string())
}

impl Guard {
    /// `query` with the revision added as a parameter.
    pub(crate) fn query<'a>(&'a self, query: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let seen = self.if_revision.iter().map(|seen| ("if-revision", seen.as_str()));
        query.iter().copied().chain(seen).collect()
    }

    /// Whether a revision was given.
    pub(crate) fn is_set(&self) -> bool {
        self.if_revision.is_some()
    }

    /// Advances the guard to the revision of `written`, a change that this command has made. The command's next
    /// change is then not refused because of `written`.
    pub(crate) fn follow(&mut self, written: &Written) {
        self.if_revision.iter_mut().for_each(|seen| *seen = written.revision.to_string());
    }
}

#[cfg(test)]
mod tests {
    use crate::args::Cli;
    use crate::commands::fake_node::{self, FakeNode};
    use clap::Parser as _;
    use serde_json::{Value, json};
    use swarm_model::id::ObjectId;
    use swarm_model::meta::Meta;

    fn answer(request: &str) -> Value {
        let (method, target) = request.split_once(' ').expect("a method and a target");
        match (method, target.split('/').nth(2).expect("a noun")) {
            ("GET", "services") => fake_node::service("Update", "Completed", ""),
            ("GET", "nodes") => fake_node::node(),
            ("GET", "configs") => {
                let (id, spec) = (ObjectId::from_raw(1), json!({"Name": "c", "Data": "aGk="}));
                json!({"ID": id, "Meta": Meta::default(), "Spec": spec})
            }
            (_, "rebalance?dry-run=false&max-moves=10&if-revision=7") => {
                json!({"Moves": [], "Applied": 0, "Refused": 0})
            }
            _ => fake_node::written(11),
        }
    }

    #[tokio::test]
    async fn every_command_that_changes_specs_sends_the_given_revision() {
        let node = FakeNode::new(answer);
        for line in [
            "service create --detach --runtime process --if-revision 7 -- x",
            "service update --detach --if-revision 7 --env-add A=1 web",
            "service scale --detach --if-revision 7 web=1 api=2",
            "service rollback --detach --if-revision 7 web",
            "service pause --if-revision 7 web",
            "service promote --detach --if-revision 7 web",
            "service resume --detach --if-revision 7 web",
            "service rm --detach --if-revision 7 web api",
            "service run --detach --if-revision 7 batch",
            "service stop-run --if-revision 7 batch 3",
            "node update --if-revision 7 --availability pause self",
            "node drain --detach --if-revision 7 self",
            "node promote --if-revision 7 n1 n2",
            "node demote --if-revision 7 n1 n2",
            "node rm --if-revision 7 n1 n2",
            "config create --if-revision 7 c /dev/null",
            "config update --if-revision 7 c /dev/null",
            "config rm --if-revision 7 c d",
            "rebalance --if-revision 7",
        ] {
            assert_eq!(node.run(line).await, Ok(()), "{line}");
            let guards: Vec<_> = node.changes();
            let guards = guards.iter().map(|change| change.split("if-revision=").nth(1));
            let guards: Vec<_> = guards.collect();
            let (first, more) = guards.split_first().expect(line);
            assert_eq!(*first, Some("7"), "{line}");
            assert!(more.iter().all(|guard| *guard == Some("11")), "{line}: later changes send 11");
            let wrong = line.replace('7', "soon");
            assert!(Cli::try_parse_from(format!("swarm {wrong}").split(' ')).is_err(), "{wrong}");
        }
    }
}
