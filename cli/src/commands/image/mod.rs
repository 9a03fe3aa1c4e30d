//! `swarm image`: manages the container images of a node.

mod build;
mod import;
mod inspect;
mod load;
mod ls;
mod prune;
mod pull;
mod push;
mod removed;
mod rm;
mod save;
mod tag;
mod transfer;

use clap::Subcommand;

pub(crate) use self::build::Request as BuildRequest;
use crate::client::Client;
use crate::exit::Failure;

/// Manage the container images of this node
///
/// Images in a registry are pulled automatically when a service needs them. An image that was loaded on one
/// manager can run on all nodes, too.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm image load -i app.tar\n  \
    swarm service create --name web --replicas 3 app:1")]
pub(crate) enum Image {
    Build(build::Build),
    Import(import::Import),
    Inspect(inspect::Inspect),
    Load(load::Load),
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    Prune(prune::Prune),
    Pull(pull::Pull),
    Push(push::Push),
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    Save(save::Save),
    Tag(tag::Tag),
}

impl Image {
    /// Runs the command.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Build(command) => command.run(client).await,
            Self::Import(command) => command.run(client).await,
            Self::Inspect(command) => command.run(client).await,
            Self::Load(command) => command.run(client).await,
            Self::Ls(command) => command.run(client).await,
            Self::Prune(command) => command.run(client).await,
            Self::Pull(command) => command.run(client).await,
            Self::Push(command) => command.run(client).await,
            Self::Rm(command) => command.run(client).await,
            Self::Save(command) => command.run(client).await,
            Self::Tag(command) => command.run(client).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::commands::fake_node::FakeNode;

    fn answer(request: &str) -> Value {
        let image = json!({"Name": "app:1", "ID": "sha256:00"});
        match request.split(['/', '?']).nth(3) {
            Some("load") => json!([image]),
            Some("prune" | "images") | None => {
                json!({"Untagged": [], "Deleted": [], "SpaceReclaimed": 0})
            }
            Some("tag") => json!({
                "ID": "sha256:00", "RepoTags": [], "RepoDigests": [], "Platforms": [],
                "CreatedAt": null, "Size": 0
            }),
            Some(_) if request.starts_with("DELETE") => {
                json!({"Untagged": [], "Deleted": [], "SpaceReclaimed": 0})
            }
            Some(_) => image,
        }
    }

    #[tokio::test]
    async fn each_verb_asks_the_node_for_one_thing() {
        let node = FakeNode::new(answer);
        for (line, request) in [
            ("tag app:1 host:5000/app:1", "POST /v1/images/tag"),
            ("rm host:5000/app:1", "DELETE /v1/images?name=host%3A5000%2Fapp%3A1"),
            ("rm -f app:2", "DELETE /v1/images?name=app%3A2"),
            ("prune -af", "POST /v1/images/prune?all=true"),
            ("load -i /dev/null", "POST /v1/images/load"),
            ("import /dev/null app:1", "POST /v1/images/import?name=app%3A1"),
            ("pull -q app:1", "POST /v1/images/pull"),
            ("push -q app:1", "POST /v1/images/push"),
        ] {
            assert_eq!(node.run(&format!("image {line}")).await, Ok(()), "{line}");
            assert_eq!(node.changes(), [request], "{line}");
        }
        let missing =
            node.run("image load -i /no/such/file").await.expect_err("the file does not exist");
        assert!(missing.message.contains("cannot read /no/such/file"), "{missing}");
        assert!(node.changes().is_empty());
    }
}
