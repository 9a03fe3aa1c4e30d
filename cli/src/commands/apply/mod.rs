//! `swarm apply`: creates and changes objects until they match a file.
//!
//! The node does the comparison and makes the changes. The `change` module sends the declared objects, prints the
//! result and waits for the services.

mod change;
mod digest;
mod older_node;
mod show;
mod sources;

use clap::Args;
use swarm_model::config::Data;
use swarm_model::name::Name;

use self::sources::{Content, Sources};
use crate::args::Global;
use crate::exit::Failure;
use crate::manifest::kube;
use crate::output::format::Format;
use crate::output::inspect;

pub(crate) use change::{Change, ChangeOptions, Declaration};
pub(crate) use digest::Digest;

/// Create and change the objects that a file declares
///
/// Creates missing objects and updates objects that differ from the file, in one atomic step. Then waits until the
/// services run. If no object differs, the command changes nothing.
///
/// FILE is JSON, YAML or TOML with the lists Configs, Secrets, Volumes, Networks and Services. Each entry has the
/// same form as Spec in the output of `inspect`. The content of a config is in File (a path relative to FILE),
/// Content or Data (base64). The content of a secret is in File.
///
/// The command also accepts Kubernetes manifests. Unsupported fields are refused with their line numbers, and
/// fields without effect get a warning.
///
/// JSON fields: Revision Objects Warnings Plan.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm apply shop.yaml\n  \
    swarm apply --dry-run shop.yaml\n  \
    swarm apply --set shop --prune shop.yaml\n  \
    swarm apply -f guestbook.yaml\n  \
    swarm apply -f k8s/ --dry-run\n\n\
    A FILE:\n  \
    Configs:\n  \
    - {Name: web.conf, File: web.conf}\n  \
    Services:\n  \
    - Name: web\n    \
      Mode: {Replicated: {Replicas: 3}}\n    \
      TaskTemplate:\n      \
        Runtime: {Process: {Command: [/usr/bin/web], Configs: [web.conf]}}")]
pub(crate) struct Apply {
    #[command(flatten)]
    sources: Sources,
    /// Name of the set that new objects belong to
    #[arg(long, value_name = "NAME")]
    set: Option<Name>,
    /// Remove the objects of the set that FILE no longer declares, except volumes
    #[arg(long, requires = "set")]
    prune: bool,
    /// Remove the Kubernetes objects that the files declare, except volumes
    #[arg(long, conflicts_with_all = ["prune", "set", "pull"])]
    delete: bool,
    /// Print what the files declare as JSON, without secrets; needs no node, and changes nothing
    #[arg(long, conflicts_with_all = ["delete", "dry_run"])]
    print: bool,
    /// Look up the tags of images again
    #[arg(long)]
    pull: bool,
    #[command(flatten)]
    pub(crate) change: ChangeOptions,
    #[command(flatten)]
    digest: Digest,
}

impl Apply {
    /// Applies the file, prints the changes, and waits until the services run.
    ///
    /// # Errors
    /// When the file is invalid (with the line), the node refuses, or the timeout expires.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut content = self.sources.read()?;
        if self.print {
            let mut request = match content {
                Content::Native(request) => *request,
                Content::Kubernetes(objects, _) => kube::preview(objects)?,
            };
            request.secrets.iter_mut().for_each(|secret| secret.data = Data::default());
            return inspect::one(&serde_json::json!(request), &Format::Json);
        }
        let digest = match &content {
            Content::Native(request) => self.digest.of_native(request)?,
            Content::Kubernetes(objects, _) => self.digest.of_manifests(objects)?,
        };
        let client = global.client()?;
        let request = match &mut content {
            Content::Native(_) if self.delete => {
                return Err(Failure::usage(
                    "--delete needs Kubernetes manifests: remove other objects with --set and --prune",
                ));
            }
            Content::Native(request) => Declaration::Native(request),
            Content::Kubernetes(_, request) => {
                request.delete = self.delete;
                Declaration::Manifests(request)
            }
        };
        let switches =
            [("prune", self.prune), ("pull", self.pull), ("dry-run", self.change.dry_run)];
        let switches = switches.into_iter().filter(|(_, is_set)| *is_set);
        let set = self.set.iter().map(|set| ("set", set.as_str()));
        let query: Vec<_> = switches.map(|(name, _)| (name, "true")).chain(set).collect();
        let change = Change {
            request,
            query: &query,
            guard: &self.change.guard,
            digest: Some(&digest),
            format: &self.change.format,
            wait: &self.change.wait,
        };
        change.make(&client, global).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::commands::fake_node::{self, FakeNode};
    use crate::exit::Exit;

    /// A file with the service `web`.
    fn file() -> tempfile::NamedTempFile {
        let file = tempfile::Builder::new().suffix(".yaml").tempfile().expect("a file");
        let text = "Services: [{Name: web, Mode: global, TaskTemplate: {Runtime: {Process: {Command: [x]}}}}]";
        std::fs::write(file.path(), text).expect("written");
        file
    }

    #[tokio::test]
    async fn options_become_the_query_and_the_services_are_awaited() {
        let node = FakeNode::new(|request| match request.split_once(' ') {
            Some(("POST", _)) => json!({
                "Revision": 11, "Warnings": [], "Plan": null, "Objects": [{
                    "Kind": "service", "Name": "web", "ID": "0".repeat(25), "Version": 11,
                    "Change": "updated", "Differences": []
                }]
            }),
            Some((_, target)) if target.contains("/progress?") => {
                fake_node::progress("done", "converged", "converged: 2 of 2 tasks run", &[])
            }
            _ => fake_node::service("Update", "Completed", ""),
        });
        let file = file();
        let path = file.path().display();
        let line = format!(
            "apply --set shop --prune --pull --if-revision 7 --monitor 0s --timeout 9s {path}"
        );
        assert_eq!(node.run(&line).await, Ok(()));
        let changes = node.changes();
        assert_eq!(changes, ["POST /v1/apply?prune=true&pull=true&set=shop&if-revision=7"]);
    }

    #[tokio::test]
    async fn services_that_depend_on_a_failed_one_are_not_waited_for() {
        let node = FakeNode::new(|request| {
            let object = |name: &str| {
                json!({"Kind": "service", "Name": name, "ID": name, "Version": 11, "Change": "created",
                    "Differences": []})
            };
            match request.split_once(' ') {
                Some(("POST", _)) => json!({
                    "Revision": 11, "Warnings": [], "Plan": null,
                    "Objects": [object("web"), object("client")]
                }),
                Some((_, target)) if target.contains("/web/progress?") => {
                    fake_node::progress("failed", "given_up", "service web does not run", &[])
                }
                Some((_, target)) if target.contains("/progress?") => {
                    fake_node::progress("starting", "", "0 of 1 tasks of client run", &[])
                }
                _ => {
                    let mut service = fake_node::service("Update", "Completed", "");
                    service["ServiceStatus"]["RunningTasks"] = json!(0);
                    service
                }
            }
        });
        let file = file();
        let service = |name: &str, needs: &str| {
            format!(
                "{{Name: {name}, DependsOn: [{needs}], Mode: global, TaskTemplate: {{Runtime: {{Process: \
                 {{Command: [x]}}}}}}}}"
            )
        };
        let text = format!("Services: [{}, {}]", service("web", ""), service("client", "web"));
        std::fs::write(file.path(), text).expect("written");
        let failed = node.run(&format!("apply --timeout 30s {}", file.path().display())).await;
        let failed = failed.expect_err("web does not run");
        assert_eq!(failed.message, "service web does not run");
        assert_eq!(
            failed.others,
            ["gave up waiting for service client: its dependency web failed"]
        );
    }

    #[tokio::test]
    async fn an_unchanged_service_fails_while_its_failed_update_is_paused() {
        for (reason, is_ok) in [("1 of 3 tasks failed", false), ("a user asked for it", true)] {
            let node = FakeNode::new(move |request| match request.split_once(' ') {
                Some(("POST", _)) => json!({
                    "Revision": 11, "Warnings": [], "Plan": null, "Objects": [{
                        "Kind": "service", "Name": "web", "ID": "0".repeat(25), "Version": 9,
                        "Change": "unchanged", "Differences": []
                    }]
                }),
                Some((_, target)) if target.contains("version=0") => {
                    fake_node::progress("failed", "update_paused", "updating web is paused", &[])
                }
                Some((_, target)) if target.contains("/progress?") => {
                    fake_node::progress("done", "converged", "converged: 3 of 3 tasks run", &[])
                }
                _ => fake_node::service("Update", "Paused", reason),
            });
            let file = file();
            let result = node.run(&format!("apply --timeout 9s {}", file.path().display())).await;
            assert_eq!(result.is_ok(), is_ok, "{reason}: {result:?}");
        }
    }

    #[tokio::test]
    async fn a_job_without_a_schedule_fails_while_its_last_run_has_failed() {
        for (change, state, schedule, is_ok) in [
            ("unchanged", "failed", "", false),
            ("updated", "failed", "", false),
            ("unchanged", "complete", "", true),
            ("unchanged", "active", "", true),
            ("unchanged", "failed", "Schedule: {Cron: '0 3 * * *'}, ", true),
        ] {
            let node = FakeNode::new(move |request| match request.split_once(' ') {
                Some(("POST", _)) => json!({
                    "Revision": 11, "Warnings": [], "Plan": null, "Objects": [{
                        "Kind": "service", "Name": "web", "ID": "0".repeat(25), "Version": 9,
                        "Change": change, "Differences": []
                    }]
                }),
                Some((_, target)) if target.contains("version=9") => {
                    fake_node::progress("done", "no_run", "applies from the next run on", &[])
                }
                Some((_, target)) if target.contains("/progress?") => {
                    fake_node::progress("failed", "run_failed", "run 2 of web failed", &[])
                }
                _ => {
                    let mut service = fake_node::service("Update", "Completed", "");
                    service["RunStatus"] = json!({
                        "Number": 2, "Began": 7, "State": state, "Reason": "", "Completions": 1,
                        "Succeeded": 0, "Running": 0, "Failures": 1, "TemplateVersion": 1,
                        "StartedAt": "2026-01-01T00:00:00Z", "EndedAt": null, "Due": null
                    });
                    service
                }
            });
            let file = file();
            let text = format!(
                "Services: [{{Name: web, Mode: {{GlobalJob: {{}}}}, {schedule}TaskTemplate: {{Runtime: \
                 {{Process: {{Command: [x]}}}}}}}}]"
            );
            std::fs::write(file.path(), text).expect("written");
            let result = node.run(&format!("apply --timeout 9s {}", file.path().display())).await;
            let expected = if is_ok { Ok(()) } else { Err(Exit::Failed) };
            assert_eq!(result.map_err(|it| it.exit), expected, "{change} {state} {schedule}");
        }
    }

    #[tokio::test]
    async fn an_invalid_file_is_refused_without_a_request_to_the_node() {
        let node = FakeNode::new(|_request| json!({}));
        let file = file();
        std::fs::write(file.path(), "Services: [{Nam: web}]").expect("written");
        let refused = node.run(&format!("apply {}", file.path().display())).await;
        let refused = refused.expect_err("Name is misspelt");
        assert_eq!(refused.exit, Exit::Usage);
        assert!(refused.message.contains(".yaml, line 1: Services["), "{refused}");
        assert!(node.changes().is_empty());
    }

    #[tokio::test]
    async fn a_dry_run_without_a_quorum_gets_a_warning() {
        let node = FakeNode::new(
            |_request| json!({"Revision": 11, "Warnings": [], "Plan": null, "Objects": [], "Swarm-Stale": true}),
        );
        let file = file();
        crate::output::notes::take();
        assert_eq!(node.run(&format!("apply --dry-run {}", file.path().display())).await, Ok(()));
        let said = crate::output::notes::take();
        assert!(said.iter().any(|line| line.contains("may be outdated")), "{said:?}");
    }
}
