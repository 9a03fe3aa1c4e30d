//! `swarm plan`: uses the scheduler to show what a change would do, and prints the command that applies the
//! change.
//!
//! `swarm plan` takes the same options as the command that it previews, but changes nothing. In this module, a
//! plan is such a preview, not the result of one `reconcile`.

mod apply;
mod show;

use clap::{Args, Subcommand};
use serde_json::Value;
use swarm_manifest::words::quote;
use swarm_model::meta::Version;
use swarm_native::json;
use swarm_native::types::{PlanRequest, Planned};

use super::apply::Apply;
use super::node::update::NodeChanges;
use super::rebalance::Rebalance;
use super::service::create::CreateOptions;
use super::service::rm::RmOptions;
use super::service::rollback::RollbackOptions;
use super::service::scale::{ScaleOptions, scaled};
use super::service::update::ChangeOptions;
use super::shared::dry_run::DryRun;
use super::stack::{DeployOptions, Release};
use super::stale_query;
use super::volume::move_to::Move;
use crate::args::Global;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::format::Format;
use crate::output::{inspect, line, warning};

pub(crate) use swarm_native::types::Forecast;

pub(crate) use apply::planned;
pub(crate) use show::{judge, text};

/// Show what a change would do, without making it
///
/// Runs the scheduler on a copy of the cluster's state and shows which tasks would start, move, stop or wait, and
/// why. It assumes that tasks start at once and never end. The last line of the output is the command that makes
/// this change; that command fails if a spec, node or config has changed in the meantime. `swarm plan` exits with
/// 1 if something would not run.
///
/// `swarm plan COMMAND` is the same as `swarm COMMAND --dry-run`. The previews of fleets, moves, adoptions and
/// `rebalance` have their own output.
///
/// JSON fields: Revision Finished LastsMs LeftOut Services Steps Warnings Apply.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  \
    swarm plan service update --reserve-memory 2g web\n  \
    swarm plan node update --availability drain NODE")]
pub(crate) enum Plan {
    #[command(subcommand)]
    Service(Service),
    #[command(subcommand)]
    Node(Node),
    #[command(subcommand)]
    Stack(Stack),
    #[command(subcommand)]
    Fleet(Fleet),
    #[command(subcommand)]
    Volume(Volume),
    #[command(subcommand)]
    Adopt(Adopt),
    /// What `swarm apply` would do
    #[command(after_help = "Example:\n  swarm plan apply -f shop.yaml")]
    Apply(Box<Apply>),
    /// What `swarm rebalance` would do
    #[command(after_help = "Example:\n  swarm plan rebalance")]
    Rebalance(Rebalance),
}

/// Adoptions
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm plan adopt docker")]
pub(crate) enum Adopt {
    /// What `swarm adopt docker` would do
    #[command(after_help = "Example:\n  swarm plan adopt docker --skip jellyfin")]
    Docker(super::adopt::Docker),
}

/// Changes of fleets
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm plan fleet deploy -c compose.yaml pos")]
pub(crate) enum Fleet {
    /// What `swarm fleet deploy` would do
    #[command(after_help = "Example:\n  swarm plan fleet deploy -c compose.yaml --sites all pos")]
    Deploy(Box<super::fleet::plan::Plan>),
}

/// Changes of volumes
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm plan volume move pgdata")]
pub(crate) enum Volume {
    /// What `swarm volume move` would do
    #[command(after_help = "Example:\n  swarm plan volume move pgdata --to box2")]
    Move(Move),
}

/// Changes of services
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm plan service scale web=20")]
pub(crate) enum Service {
    /// What `swarm service create` would do
    #[command(after_help = "Example:\n  \
        swarm plan service create --name web --replicas 3 --runtime process -- /usr/bin/web")]
    Create(Box<PlanOf<CreateOptions>>),
    /// What `swarm service update` would do
    #[command(after_help = "Example:\n  swarm plan service update --reserve-cpu 2 web")]
    Update(Box<PlanOf<ChangeOptions>>),
    /// What `swarm service scale` would do
    #[command(after_help = "Example:\n  swarm plan service scale web=20 api=3")]
    Scale(PlanOf<ScaleOptions>),
    /// What `swarm service rollback` would do
    #[command(after_help = "Example:\n  swarm plan service rollback web")]
    Rollback(PlanOf<RollbackOptions>),
    /// What `swarm service rm` would do
    #[command(visible_alias = "remove", after_help = "Example:\n  swarm plan service rm web")]
    Rm(PlanOf<RmOptions>),
}

/// Changes of nodes
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm plan node update --availability drain NODE")]
pub(crate) enum Node {
    /// What `swarm node update` would do
    #[command(after_help = "Examples:\n  \
        swarm plan node update --availability drain NODE\n  \
        swarm plan node update --label-add zone=b NODE")]
    Update(PlanOf<NodeChanges>),
}

/// Changes of stacks
#[derive(Debug, Subcommand)]
#[command(after_help = "Example:\n  swarm plan stack deploy -c compose.yaml shop")]
pub(crate) enum Stack {
    /// What `swarm stack deploy` would do
    #[command(after_help = "Example:\n  swarm plan stack deploy --prune -c compose.yaml shop")]
    Deploy(StackPlan<DeployOptions>),
    /// What `swarm stack rollback` would do
    #[command(after_help = "Example:\n  swarm plan stack rollback shop")]
    Rollback(StackPlan<Release>),
}

// The options of a change of a stack, and the format of the plan.
#[derive(Debug, Args)]
pub(crate) struct StackPlan<T: Args> {
    #[command(flatten)]
    options: T,
    /// table, json (one line) or a template like '{{.Revision}}'
    #[arg(long, value_name = "FORMAT", default_value = "table", hide_default_value = true)]
    format: Format,
}

// The options of the planned command, and the options of the plan itself.
#[derive(Debug, Args)]
pub(crate) struct PlanOf<T: Args> {
    #[command(flatten)]
    options: T,
    #[command(flatten)]
    show: PlanOptions,
}

impl<T: Args> PlanOf<T> {
    /// The plan of a command that was given `--dry-run`.
    pub(crate) fn new(options: T, dry_run: DryRun) -> Self {
        Self {
            options,
            show: PlanOptions { format: dry_run.format.unwrap_or_default(), stale: false },
        }
    }
}

// Options of a plan: where the state is read from, and how the plan is printed.
#[derive(Debug, Clone, Args)]
struct PlanOptions {
    /// table, json (one line) or a template like '{{.Revision}} {{.LastsMs}}'
    #[arg(long, value_name = "FORMAT", default_value = "table", hide_default_value = true)]
    format: Format,
    /// Use this node's own copy, without asking the leader
    #[arg(long)]
    stale: bool,
}

impl Plan {
    /// Shows the effects of the change.
    ///
    /// # Errors
    /// When the change would be refused, or a task would not run.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = &global.client()?;
        let mut program_words = 0;
        let (changes, show) = match self {
            Self::Fleet(Fleet::Deploy(plan)) => return Box::pin(plan.run(client)).await,
            Self::Volume(Volume::Move(command)) => return Box::pin(command.plan(client)).await,
            Self::Adopt(Adopt::Docker(mut command)) => {
                command.dry_run = true;
                return Box::pin(command.run(global)).await;
            }
            Self::Apply(mut command) => {
                command.change.dry_run = true;
                return Box::pin(command.run(global)).await;
            }
            Self::Rebalance(mut command) => {
                command.dry_run = true;
                return command.run(client).await;
            }
            Self::Stack(Stack::Deploy(StackPlan { options, format })) => {
                return options.make(client, global, &dry(format)).await;
            }
            Self::Stack(Stack::Rollback(StackPlan { options, format })) => {
                return options.make(client, global, &dry(format)).await;
            }
            Self::Service(Service::Create(of)) => {
                let PlanOf { options, show } = *of;
                program_words = options.words.len();
                let spec = Box::new(options.declared(client).await?);
                (vec![Planned::CreateService { spec }], show)
            }
            Self::Service(Service::Update(of)) => {
                let (entry, spec) = of.options.declared(client).await?;
                let (service, version) = (entry.service.id.to_string(), entry.service.meta.version);
                let (version, spec) = (Some(version), Box::new(spec));
                (vec![Planned::UpdateService { service, version, spec }], of.show)
            }
            Self::Service(Service::Scale(PlanOf { options, show })) => {
                let mut changes = Vec::new();
                for (service, number) in options.targets()? {
                    let (entry, spec) = scaled(client, &service, number).await?;
                    let (service, spec) = (entry.service.id.to_string(), Box::new(spec));
                    changes.push(Planned::UpdateService { service, version: None, spec });
                }
                (changes, show)
            }
            Self::Service(Service::Rollback(PlanOf { options, show })) => {
                let to = options.to.map(Version);
                (vec![Planned::RollbackService { service: options.service, to }], show)
            }
            Self::Service(Service::Rm(PlanOf { options, show })) => {
                let each = |service| Planned::RemoveService { service };
                (options.services.into_iter().map(each).collect(), show)
            }
            Self::Node(Node::Update(PlanOf { options, show })) => {
                let (node, update) = (options.node.clone(), options.declared()?);
                (vec![Planned::UpdateNode { node, update }], show)
            }
        };
        show.ask(client, PlanRequest { changes }, program_words).await
    }
}

impl PlanOptions {
    /// The last `program_words` words of the command line belong to the service's program.
    async fn ask(
        self,
        client: &Client,
        request: PlanRequest,
        program_words: usize,
    ) -> Result<(), Failure> {
        let query = stale_query(self.stale);
        let mut object: Value = client.ask("/v1/plan", query, &request).await?;
        let forecast: Forecast = json::from_value(&object).map_err(|error| {
            Failure::failed(format!("the node's answer is not understood: {error}"))
        })?;
        forecast.warnings.iter().for_each(|text| warning(text));
        let name = request.changes.iter().find_map(|change| match change {
            Planned::CreateService { spec } => Some(spec.name.as_str()),
            Planned::UpdateService { .. }
            | Planned::RollbackService { .. }
            | Planned::RemoveService { .. }
            | Planned::UpdateNode { .. } => None,
        });
        let words = apply::own_words();
        let (own, program) = words.split_at(words.len().saturating_sub(program_words));
        let apply = apply::command(own, forecast.revision, name.map(|it| ["--name", it]));
        let apply = program.iter().fold(apply, |line, word| format!("{line} {}", quote(word)));
        match &self.format {
            Format::Table => line(&text(&forecast, &apply))?,
            Format::Json | Format::Template(_) | Format::TemplateTable(_) => {
                if let Some(fields) = object.as_object_mut() {
                    fields.insert("Apply".to_owned(), Value::String(apply));
                }
                inspect::one(&object, &self.format)?;
            }
        }
        judge(&forecast)
    }
}

fn dry(format: Format) -> super::apply::ChangeOptions {
    let (wait, guard) = Default::default();
    super::apply::ChangeOptions { dry_run: true, format, wait, guard }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::Cli;

    #[test]
    fn a_plan_takes_the_options_of_its_command_but_does_not_wait() {
        for (line, fits) in [
            ("service create --name web --priority 60 --env A=1 --runtime process -- x -d", true),
            ("service create --runtime process --format json --stale -- x", true),
            ("service create --mode global-job --schedule @daily --runtime process -- x", true),
            ("service update --max-concurrent 2 --job-deadline 1m batch", true),
            ("service run batch", false),
            ("service update --update-parallelism 4 --args '-x' web", true),
            ("service scale web=3 api=2", true),
            ("service rollback --to 7 web", true),
            ("service rm web api", true),
            ("node update --availability drain --deadline 5m self", true),
            ("service create --detach --runtime process -- x", false),
            ("service update --timeout 5s web", false),
            ("service scale web=3 --if-revision 4", false),
            ("service pause web", false),
            ("service promote web", false),
            ("node rm self", false),
        ] {
            let given = Cli::try_parse_from(format!("swarm plan {line}").split(' '));
            assert_eq!(given.is_ok(), fits, "{line}: {:?}", given.err());
        }
    }
}
