//! Sends declared objects to the node, prints what was done, and waits until the services run.

use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_fleet::render::Content;
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;
use swarm_native::json;
use swarm_native::types::{
    ApplyAnswer, ApplyRequest, ManifestRequest, ObjectChange, ServiceEntry, StackRequest,
};
use tokio::time::{sleep, timeout};

use super::{older_node, show};
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::plan;
use crate::commands::service::{Awaited, WaitOptions, wait_for_all, wait_until_removed};
use crate::exit::{Exit, Failure};
use crate::interrupt;
use crate::output::format::Format;
use crate::output::progress::Progress;
use crate::output::{self, inspect, line};

/// Pause between two attempts to remove objects that are still in use by stopping tasks.
const PAUSE: Duration = Duration::from_millis(200);

// Whether and how declared objects are applied. Not a doc comment: clap would use it as help.
#[derive(Debug, Args)]
pub(crate) struct ChangeOptions {
    /// Show what would change and which tasks would start, move or stop, but change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// table, json (one line) or a template like '{{.Revision}}'
    #[arg(long, value_name = "FORMAT", default_value = "table", hide_default_value = true)]
    pub(crate) format: Format,
    #[command(flatten)]
    pub(crate) wait: WaitOptions,
    #[command(flatten)]
    pub(crate) guard: Guard,
}

/// Declared objects, and how they are applied.
#[derive(Debug)]
pub(crate) struct Change<'a> {
    pub(crate) request: Declaration<'a>,
    /// The parameters of `/v1/apply`.
    pub(crate) query: &'a [(&'a str, &'a str)],
    pub(crate) guard: &'a Guard,
    /// The digest of the files, for the command that a plan prints.
    pub(crate) digest: Option<&'a str>,
    pub(crate) format: &'a Format,
    pub(crate) wait: &'a WaitOptions,
}

/// What is sent to the node.
#[derive(Debug)]
pub(crate) enum Declaration<'a> {
    Native(&'a ApplyRequest),
    Manifests(&'a ManifestRequest),
    Stack(&'a Name, &'a Content),
    Rollback(&'a Name),
}

impl Declaration<'_> {
    async fn post(
        &self,
        client: &Client,
        query: &[(&str, &str)],
        wait: &WaitOptions,
    ) -> Result<Value, Failure> {
        match self {
            Self::Native(request) => older_node::post(client, query, request).await,
            Self::Manifests(request) => {
                crate::manifest::kube::post(client, query, request, wait.timeout).await
            }
            Self::Stack(name, content) => {
                let request = StackRequest { content: content.encode().into() };
                match client.post(&format!("/v1/stacks/{name}"), query, &request).await {
                    Err(failure) if failure.message.contains("there is no POST /v1/stacks") => {
                        older_node::post_stack(client, query, name, (*content).clone()).await
                    }
                    Err(failure) if failure.exit == Exit::Usage => Err(
                        crate::manifest::kube::refused(&Vec::from_iter(failure.message.lines())),
                    ),
                    answer => answer,
                }
            }
            Self::Rollback(name) => {
                client.post(&format!("/v1/stacks/{name}/rollback"), query, &()).await
            }
        }
    }

    /// The declared services. Only the node knows those of manifests and stacks.
    async fn services(
        &self,
        client: &Client,
        answer: &ApplyAnswer,
    ) -> Result<Vec<ServiceSpec>, Failure> {
        if let Self::Native(request) = self {
            return Ok(request.services.clone());
        }
        if let Self::Stack(name, _) | Self::Rollback(name) = self {
            let all = crate::commands::stack::services_of(client, name, false).await?;
            let position = |spec: &ServiceSpec| {
                answer.objects.iter().position(|it| {
                    it.kind == "service"
                        && it.name == spec.name.as_str()
                        && it.change != ObjectChange::Removed
                })
            };
            let declared = all.iter().filter_map(|it| {
                Some((position(&it.service.spec)?, ServiceSpec::clone(&it.service.spec)))
            });
            return Ok(std::collections::BTreeMap::from_iter(declared).into_values().collect());
        }
        let mut specs = Vec::new();
        for object in answer
            .objects
            .iter()
            .filter(|it| it.kind == "service" && it.change != ObjectChange::Removed)
        {
            let entry: ServiceEntry =
                client.get(&format!("/v1/services/{}", object.id), &[]).await?;
            specs.push(ServiceSpec::clone(&entry.service.spec));
        }
        Ok(specs)
    }
}

impl Change<'_> {
    /// Makes the change and waits until the services run. If the query asks for a plan, only shows the plan.
    ///
    /// # Errors
    /// When the node refuses, or the timeout expires.
    pub(crate) async fn make(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let query = self.guard.query(self.query);
        let object = self.request.post(client, &query, self.wait).await?;
        let answer = understood(object.clone())?;
        answer.warnings.iter().for_each(|warning| output::warning(warning));
        if let Some(forecast) = &answer.plan {
            return self.show_plan(&answer, forecast, object);
        }
        match self.format {
            Format::Table if answer.objects.is_empty() => {}
            Format::Table => line(&show::text(&answer.objects))?,
            Format::Json | Format::Template(_) | Format::TemplateTable(_) => {
                inspect::one(&object, self.format)?;
            }
        }
        if self.wait.detach {
            for object in ending(&answer) {
                output::warning(&format!(
                    "{object} is still there: repeat the command to remove it"
                ));
            }
            return Ok(());
        }
        let awaited = Box::pin(self.awaited(client, &answer)).await?;
        wait_for_all(client, global, &awaited, self.wait).await?;
        let removed = answer.objects.iter();
        let removed =
            removed.filter(|it| it.kind == "service" && it.change == ObjectChange::Removed);
        let removed: Vec<_> = removed.map(|it| (it.id.clone(), it.name.clone())).collect();
        Box::pin(wait_until_removed(client, &removed, self.wait)).await?;
        self.complete(client, answer).await
    }

    /// Repeats the request until all removals are complete. An object cannot be removed while a stopping task
    /// still uses it.
    async fn complete(&self, client: &Client, mut answer: ApplyAnswer) -> Result<(), Failure> {
        let progress = Progress::new(self.wait.quiet);
        let rest = "repeat the command to remove the other networks";
        let mut state = ending(&answer).join(", ");
        // The retries omit `pull`, so that the services keep the images that they already have.
        let query: Vec<_> = self.query.iter().copied().filter(|(key, _)| *key != "pull").collect();
        let work = async {
            while !state.is_empty() {
                progress.show(&format!("{state}: waiting for the tasks to stop"));
                sleep(PAUSE).await;
                let next = understood(self.request.post(client, &query, self.wait).await?)?;
                for warning in next.warnings.iter().filter(|it| !answer.warnings.contains(it)) {
                    output::warning(warning);
                }
                answer = next;
                state = ending(&answer).join(", ");
            }
            Ok(())
        };
        let limit = self.wait.timeout.unwrap_or(Duration::MAX);
        match interrupt::watch(timeout(limit, work), rest).await? {
            Ok(done) => done,
            Err(_elapsed) => {
                let message = format!("tasks have not ended yet: {rest}");
                Err(Failure::new(Exit::TimedOut, message))
            }
        }
    }

    fn show_plan(
        &self,
        answer: &ApplyAnswer,
        forecast: &plan::Forecast,
        mut object: Value,
    ) -> Result<(), Failure> {
        let again = plan::planned(forecast.revision, self.digest);
        match self.format {
            Format::Table if answer.objects.is_empty() => {}
            Format::Table => {
                line(&show::differences(&answer.objects))?;
                if answer.objects.iter().any(|it| it.change != ObjectChange::Unchanged) {
                    line(&format!("\n{}", plan::text(forecast, &again)))?;
                }
            }
            Format::Json | Format::Template(_) | Format::TemplateTable(_) => {
                if let Some(fields) = object.as_object_mut() {
                    fields.insert("Apply".to_owned(), Value::String(again));
                }
                inspect::one(&object, self.format)?;
            }
        }
        plan::judge(forecast)
    }

    /// The services to wait for. A job that did not change is left out, unless it has no schedule and its last run
    /// has failed. The wait then reports that failure, so repeating a failed command does not make it succeed.
    async fn awaited(
        &self,
        client: &Client,
        answer: &ApplyAnswer,
    ) -> Result<Vec<Awaited>, Failure> {
        let mut awaited = Vec::new();
        for spec in &self.request.services(client, answer).await? {
            let mut objects = answer.objects.iter().filter(|object| object.kind == "service");
            let Some(object) = objects.find(|object| object.name == spec.name.as_str()) else {
                continue;
            };
            let is_job = spec.mode.is_job();
            let has_failed =
                is_job && spec.schedule.is_none() && last_run_failed(client, &object.id).await?;
            if is_job && object.change == ObjectChange::Unchanged && !has_failed {
                continue;
            }
            // An update may start no run. Without a version, the wait reports on the job's last run.
            let is_update = object.change == ObjectChange::Updated && !has_failed;
            awaited.push(Awaited {
                id: object.id.clone(),
                name: object.name.clone(),
                update: object.version.filter(|_| is_update),
                needs: spec.depends_on.iter().map(ToString::to_string).collect(),
            });
        }
        Ok(awaited)
    }
}

/// Whether the last run of the job with this id has failed. A run that an earlier schedule started does not count.
async fn last_run_failed(client: &Client, id: &str) -> Result<bool, Failure> {
    let entry = client.get::<ServiceEntry>(&format!("/v1/services/{id}"), &[]).await?;
    Ok(entry.run_status.is_some_and(|run| run.state == "failed" && run.due.is_none()))
}

/// The objects whose removal is waiting for their tasks to exit.
fn ending(answer: &ApplyAnswer) -> Vec<String> {
    let objects = answer.objects.iter().filter(|object| object.change == ObjectChange::Ending);
    objects.map(|object| format!("{} {}", object.kind, object.name)).collect()
}

fn understood(object: Value) -> Result<ApplyAnswer, Failure> {
    json::from_value(&object)
        .map_err(|error| Failure::failed(format!("the node's answer is not understood: {error}")))
}
