//! `swarm config`, `swarm secret`, and the commands for the remaining kinds of named objects (`Kind::NAMED`).
//!
//! In the help texts, KIND stands for the name of the kind. Volumes have their own commands, and networks have one
//! additional command.

use clap::builder::{Resettable, StyledStr};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args as _, Command, Error, FromArgMatches, Subcommand};
use futures::future::LocalBoxFuture;
use swarm_model::kind::{Declaration, Kind, SpecVisitor};

use super::fields::{Fields, has_content};
use super::network_status::NetworkStatus;
use super::write::{Create, Update};
use super::{Inspect, Rm, list};
use crate::args::Global;
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::exit::Failure;
use crate::output::list::ListOptions;

/// Examples of `create` for kinds that have content.
const CONTENT_EXAMPLES: &str = "Examples:\n  \
    swarm KIND create my-KIND ./my-KIND.txt\n  \
    openssl rand -base64 20 | swarm KIND create --label team=a my-KIND -";

/// The command that only networks have.
const STATUS: &str = "status";

#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  swarm KIND ls\n  swarm KIND inspect my-KIND")]
enum Verb {
    /// Create a KIND
    Create(Create),
    /// Show KINDs as JSON
    #[command(after_help = "Examples:\n  \
        swarm KIND inspect my-KIND\n  \
        swarm KIND inspect --format '{{.Meta.Version}}' my-KIND")]
    Inspect(Inspect),
    /// List the KINDs
    ///
    /// Filters: id, name, label.
    #[command(visible_alias = "list")]
    #[command(after_help = "Examples:\n  swarm KIND ls\n  swarm KIND ls -q --filter label=team=a")]
    Ls {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        options: ListOptions,
    },
    /// Remove KINDs that no service uses
    #[command(visible_alias = "remove", after_help = "Example:\n  swarm KIND rm my-KIND")]
    Rm(Rm),
    /// Store a new version of a KIND
    ///
    /// Services keep their version of the KIND until they are updated with `--force`. Services with `--on-change
    /// restart` are updated at once, and the command waits for them; with `--on-change signal`, running tasks get
    /// the new version.
    #[command(after_help = "Example:\n  swarm KIND update --label-add team=b my-KIND")]
    Update(Update),
}

impl Verb {
    async fn run<S: Declaration>(self, client: &Client, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Create(command) => command.run::<S>(client).await,
            Self::Inspect(command) => command.run(client, S::KIND).await,
            Self::Ls { scope, options } => list::<S>(client, scope, options).await,
            Self::Rm(command) => command.run(client, S::KIND).await,
            Self::Update(command) => command.run::<S>(client, global).await,
        }
    }
}

/// The kinds that use these generic commands because they have no commands of their own.
fn kinds() -> impl Iterator<Item = Kind> {
    Kind::NAMED.iter().copied().filter(|kind| *kind != Kind::Volume)
}

/// Replaces the word KIND in the texts of a command and its subcommands.
fn with_name(command: Command, kind: Kind) -> Command {
    let text = |text: Option<&StyledStr>| {
        let text = text.map(|text| text.to_string().replace("KIND", &kind.to_string()));
        Resettable::<StyledStr>::from(text.map(StyledStr::from))
    };
    let (about, long) = (text(command.get_about()), text(command.get_long_about()));
    let examples = text(command.get_after_help());
    let command = command.about(about).long_about(long).after_help(examples);
    command.mut_subcommands(|inner| with_name(inner, kind))
}

/// Creates the command of a kind.
struct Describe;

impl SpecVisitor for Describe {
    type Output = Command;

    fn visit<S: Declaration>(self) -> Command {
        let about = format!("Manage KINDs: {}", S::ABOUT);
        let short = about.split("\n\n").next().unwrap_or_default().to_owned();
        let command = Verb::augment_subcommands(Command::new(S::KIND.to_string()))
            .subcommand_required(true)
            .arg_required_else_help(true)
            .about(short)
            .long_about(about);
        let command = command
            .mut_subcommand("create", |create| {
                let create = Fields::add_options::<S>(create, true);
                let examples = match has_content::<S>() {
                    true => CONTENT_EXAMPLES.to_owned(),
                    false => example(&create),
                };
                create.after_help(examples)
            })
            .mut_subcommand("update", |update| {
                let update = Fields::add_options::<S>(update, false);
                let about = "Change the labels and settings of a KIND";
                if has_content::<S>() {
                    return update;
                }
                // No service follows an object without content, so there is nothing to wait for.
                let hide = |update: Command, id| update.mut_arg(id, |it| it.hide(true));
                let update =
                    ["detach", "monitor", "timeout", "quiet"].into_iter().fold(update, hide);
                update.about(about).long_about(about)
            });
        let command = with_name(command, S::KIND);
        match S::KIND {
            Kind::Network => {
                let status = NetworkStatus::augment_args(Command::new(STATUS));
                command.visible_alias("net").subcommand(status)
            }
            _ => command,
        }
    }
}

/// An example of `create` for a kind without content, with the options that the kind requires.
fn example(create: &Command) -> String {
    let required = create.get_arguments().filter(|option| option.is_required_set());
    let written = required.filter_map(|option| {
        Some(format!("--{} {} ", option.get_long()?, option.get_value_names()?.first()?))
    });
    format!("Example:\n  swarm KIND create {}--label team=a my-KIND", written.collect::<String>())
}

type Run = for<'a> fn(Verb, &'a Client, &'a Global) -> LocalBoxFuture<'a, Result<(), Failure>>;

fn run<'a, S: Declaration>(
    verb: Verb,
    client: &'a Client,
    global: &'a Global,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(verb.run::<S>(client, global))
}

/// Finds the function that runs the commands of a kind.
struct Runner;

impl SpecVisitor for Runner {
    type Output = Run;

    fn visit<S: Declaration>(self) -> Run {
        run::<S>
    }
}

/// A command about objects of one kind.
#[derive(Debug)]
pub(crate) struct ObjectCommand(Given);

#[derive(Debug)]
enum Given {
    /// A command that all kinds have.
    Common(Verb, Run),
    /// `swarm network status`.
    NetworkStatus(NetworkStatus),
}

impl ObjectCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// When the node refuses or does not answer.
    pub(crate) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        match self.0 {
            Given::Common(verb, run) => run(verb, client, global).await,
            Given::NetworkStatus(command) => command.run(client).await,
        }
    }
}

impl Subcommand for ObjectCommand {
    fn augment_subcommands(command: Command) -> Command {
        command.subcommands(kinds().filter_map(|kind| kind.visit(Describe)))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        kinds().any(|kind| kind.to_string() == name)
    }
}

impl FromArgMatches for ObjectCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let given = matches.subcommand().and_then(|(name, matches)| {
            let kind = kinds().find(|kind| kind.to_string() == name)?;
            Some((kind.visit(Runner)?, matches))
        });
        let (run, matches) = given.ok_or_else(|| Error::new(ErrorKind::MissingSubcommand))?;
        if let Some((STATUS, matches)) = matches.subcommand() {
            let status = NetworkStatus::from_arg_matches(matches)?;
            return Ok(Self(Given::NetworkStatus(status)));
        }
        Ok(Self(Given::Common(Verb::from_arg_matches(matches)?, run)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
