//! Sends declared objects to the node, prints what was done, and waits until the services run.

use std::time::Duration;

use clap::Args;
use serde_json::Value;
use swarm_model::meta::Revision;
use swarm_node::api::json;
use swarm_node::api::types::{ApplyAnswer, ApplyRequest, ObjectChange};
use tokio::time::{sleep, timeout};

use super::show;
use crate::args::Global;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::commands::plan;
use crate::commands::service::{Awaited, WaitOptions, shell_words, wait_for_all};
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
    pub(crate) request: &'a ApplyRequest,
    /// The parameters of `/v1/apply`.
    pub(crate) query: &'a [(&'a str, &'a str)],
    pub(crate) guard: &'a Guard,
    pub(crate) format: &'a Format,
    pub(crate) wait: &'a WaitOptions,
    /// Builds the command line that applies a plan, given the revision of the plan.
    pub(crate) again: fn(Revision) -> String,
}

impl Change<'_> {
    /// Makes the change and waits until the services run. If the query asks for a plan, only shows the plan.
    ///
    /// # Errors
    /// When the node refuses, or the timeout expires.
    pub(crate) async fn make(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let query = self.guard.query(self.query);
        let object: Value = client.post("/v1/apply", &query, self.request).await?;
        let answer = understood(object.clone())?;
        self.warn(&answer);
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
        wait_for_all(client, global, &self.awaited(&answer), self.wait).await?;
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
                answer = understood(client.post("/v1/apply", &query, self.request).await?)?;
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
        let again = (self.again)(forecast.revision);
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

    /// Prints the node's warnings. Also warns about arguments like `$PORT`, which stay literal because no shell
    /// expands them.
    fn warn(&self, answer: &ApplyAnswer) {
        answer.warnings.iter().for_each(|warning| output::warning(warning));
        for spec in &self.request.services {
            let changed = answer.objects.iter().any(|object| {
                object.kind == "service"
                    && object.name == spec.name.as_str()
                    && object.change != ObjectChange::Unchanged
            });
            if let Some(warning) = shell_words::warning(spec).filter(|_| changed) {
                output::warning(&format!("service {}: {warning}", spec.name));
            }
        }
    }

    /// The services to wait for. A job that did not change is left out, since its last run may have failed long
    /// ago.
    fn awaited(&self, answer: &ApplyAnswer) -> Vec<Awaited> {
        let declared = self.request.services.iter().filter_map(|spec| {
            let mut objects = answer.objects.iter().filter(|object| object.kind == "service");
            let object = objects.find(|object| object.name == spec.name.as_str())?;
            let is_changed = object.change != ObjectChange::Unchanged;
            let update = object.version.filter(|_| object.change == ObjectChange::Updated);
            let name = object.name.clone();
            (is_changed || !spec.mode.is_job()).then(|| Awaited {
                id: object.id.clone(),
                name,
                update,
                needs: spec.depends_on.iter().map(ToString::to_string).collect(),
            })
        });
        declared.collect()
    }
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
