//! `create` and `update` of named objects.

use clap::Args;
use serde_json::json;
use swarm_model::kind::Declaration;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::ordering::IntoMap as _;
use swarm_model::service::Service;
use swarm_native::types::{ServiceEntry, Written};
use swarm_options::key_value;

use super::fields::has_content;
use super::{Entry, Fields, path};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::label_changes::LabelChanges;
use crate::commands::service::{Awaited, WaitOptions, wait_for_all};
use crate::exit::Failure;
use crate::output;

// The arguments of `create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name
    name: Name,
    /// Add a label; may be repeated
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = key_value::label)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    guard: Guard,
}

impl Create {
    /// Stores the object and prints its id.
    ///
    /// # Errors
    /// When the file cannot be read, or the name is taken.
    pub(crate) async fn run<S: Declaration>(self, client: &Client) -> Result<(), Failure> {
        let labels = self.labels.into_iter().into_map();
        let spec: S = self.fields.apply(json!({"Name": self.name, "Labels": labels}))?;
        let target = format!("/v1/{}s/create", S::KIND);
        let written: Written = client.post(&target, &self.guard.query(&[]), &spec).await?;
        written.warnings.iter().for_each(|warning| output::warning(warning));
        output::line(&written.id)
    }
}

// The arguments of `update`.
#[derive(Debug, Args)]
pub(crate) struct Update {
    /// Name or id
    #[arg(value_name = "NAME")]
    reference: String,
    #[command(flatten)]
    labels: LabelChanges,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    guard: Guard,
}

impl Update {
    /// Stores a new version of the object, prints the name or id that the user gave, and waits for the services
    /// that are updated to that version.
    ///
    /// # Errors
    /// When the file cannot be read, another user changed the object meanwhile, or the update of a service fails.
    pub(crate) async fn run<S: Declaration>(
        self,
        client: &Client,
        global: &Global,
    ) -> Result<(), Failure> {
        let Self { reference, labels: changes, fields, wait, guard } = self;
        if fields.is_empty() && changes.is_empty() {
            let kind = S::KIND;
            let message = format!("nothing to change: see `swarm {kind} update --help`");
            return Err(Failure::usage(message));
        }
        let found: Entry<S> = client.get(&path(S::KIND, &reference), &[]).await?;
        let Entry { id, meta, spec } = found;
        let mut labels = spec.all_labels().into_owned();
        changes.apply(&mut labels).iter().for_each(|warning| output::warning(warning));
        let mut spec = json!(spec);
        spec["Labels"] = json!(labels);
        let spec: S = fields.apply(spec)?;
        let version = meta.version.to_string();
        let target = format!("{}/update", path(S::KIND, &id.to_string()));
        let query = guard.query(&[("version", &version)]);
        let written: Written = client.post(&target, &query, &spec).await?;
        written.warnings.iter().for_each(|warning| output::warning(warning));
        if written.version == meta.version {
            output::note(&format!(
                "nothing to change: {} {reference} already has this content and \
                these labels",
                S::KIND
            ));
        }
        output::line(&reference)?;
        // The node names each service that it updates in a warning.
        if wait.detach || !has_content::<S>() || written.warnings.is_empty() {
            return Ok(());
        }
        Box::pin(wait_for_users(client, global, written.version, &wait)).await
    }
}

/// Waits for the updates that began together with this `version` of a config or secret.
async fn wait_for_users(
    client: &Client,
    global: &Global,
    version: Version,
    wait: &WaitOptions,
) -> Result<(), Failure> {
    let all: Vec<ServiceEntry> = client.get("/v1/services", &[]).await?;
    let follows = |service: &Service| {
        // An update that has failed at once is already being rolled back.
        service.update.as_ref().is_some_and(|it| it.to == version || it.from == version)
    };
    let awaited = |service: Service| Awaited {
        id: service.id.to_string(),
        name: service.spec.name.to_string(),
        update: Some(version),
        needs: Vec::new(),
    };
    let services: Vec<_> =
        all.into_iter().map(|it| it.service).filter(follows).map(awaited).collect();
    wait_for_all(client, global, &services, wait).await
}

#[cfg(test)]
mod tests {
    use swarm_model::meta::Meta;

    use super::*;
    use crate::commands::fake_node::{self, FakeNode};
    use crate::exit::Exit;

    /// A fake node with an object whose version is 7 before an update. The update changes the version to `after`.
    fn node(after: u64) -> FakeNode {
        FakeNode::new(move |request| match request.split_once(' ') {
            Some(("GET", _)) => {
                let at = "2026-01-01T00:00:00Z";
                let meta = json!({"Version": 7, "CreatedAt": at, "UpdatedAt": at});
                json!({"ID": "0".repeat(25), "Meta": meta, "Spec": {"Name": "x", "Data": "aGk="}})
            }
            _ => {
                let mut written = fake_node::written(11);
                written["Version"] = after.into();
                written
            }
        })
    }

    #[tokio::test]
    async fn configs_and_secrets_are_written_alike() {
        for kind in ["config", "secret"] {
            let update = format!("{kind} update --label-add a=b x");
            let change = format!("POST /v1/{kind}s/{}/update?version=7", "0".repeat(25));
            for (after, said) in [
                (9, vec![]),
                (
                    7,
                    vec![format!(
                        "nothing to change: {kind} x already has this content and these labels"
                    )],
                ),
            ] {
                let node = node(after);
                output::notes::take();
                assert_eq!(node.run(&update).await, Ok(()));
                assert_eq!((node.changes(), output::notes::take()), (vec![change.clone()], said));
            }
            let refused = node(9).run(&format!("{kind} update x")).await.expect_err("no change");
            assert_eq!(refused.exit, Exit::Usage);
            let node = node(9);
            assert_eq!(node.run(&format!("{kind} create x Cargo.toml")).await, Ok(()));
            assert_eq!(node.changes(), [format!("POST /v1/{kind}s/create")]);
        }
    }

    #[tokio::test]
    async fn an_update_fails_if_a_service_that_follows_it_is_rolled_back() {
        // The update of the fake service has the version 7.
        for (version, detach, fails) in [(7, "", true), (7, " --detach", false), (8, "", false)] {
            let node = FakeNode::new(move |request| match request.split_once(' ') {
                Some(("POST", _)) => {
                    json!({"ID": "0", "Version": version, "Revision": 11, "Warnings": ["web follows"]})
                }
                Some((_, target)) if target.starts_with("/v1/configs") => {
                    json!({"ID": "0".repeat(25), "Meta": Meta::default(), "Spec": {"Name": "x", "Data": "aGk="}})
                }
                Some((_, target)) if target.contains("/progress") => {
                    fake_node::progress("failed", "rolled_back", "service web was rolled back", &[])
                }
                Some((_, "/v1/services")) => json!([fake_node::service("Update", "Rolling", "")]),
                _ => fake_node::service("Update", "Rolling", ""),
            });
            let ended = node.run(&format!("config update{detach} x Cargo.toml")).await;
            let failure = ended.err().map(|it| it.message.contains("rolled back"));
            assert_eq!(failure, fails.then_some(true), "{version}{detach}");
        }
    }

    #[tokio::test]
    async fn a_content_that_is_too_small_or_too_large_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("content");
        for (kind, size, is_allowed) in [
            ("config", 0, true),
            ("config", 1000 * 1024, true),
            ("config", 1000 * 1024 + 1, false),
            ("secret", 0, false),
            ("secret", 1, true),
            ("secret", 500 * 1024 + 1, false),
        ] {
            std::fs::write(&file, vec![b'x'; size]).expect("written");
            for verb in ["create", "update"] {
                let ended = node(9).run(&format!("{kind} {verb} x {}", file.display())).await;
                let exit = ended.err().map(|failure| failure.exit);
                assert_eq!(exit, (!is_allowed).then_some(Exit::Usage), "{kind} {verb} {size}");
            }
        }
    }
}
