//! The command line as a whole: the tree of commands.
//!
//! The options of one command are in its own file under `commands/`.

use std::ffi::OsString;

use clap::{Parser, Subcommand};

use crate::commands;
use crate::commands::service::LogOptions;
pub(crate) use crate::global::Global;
use crate::help::Grouped as _;

/// Run services on a cluster of machines.
///
/// The same program is the daemon of a node, the scheduler, and this command line. By default, only managers
/// accept changes.
#[derive(Debug, Parser)]
#[command(
    name = "swarm",
    version,
    grouped(),
    after_help = "Examples:\n  \
        swarm init                                  # start a cluster on this machine\n  \
        swarm join --token SWMTKN-1-... 10.0.0.1    # join it from another\n  \
        swarm stack deploy -c compose.yaml shop     # run a Compose file\n  \
        swarm service create --name web --replicas 3 --publish 8080:80 nginx\n  \
        swarm service ps web\n  \
        swarm dev                                   # try a whole cluster on this machine\n\n\
        `swarm help COMMAND` shows the options of a command.\n\n\
        Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found, 4 conflict, 5 no quorum or\n\
        unreachable, 124 time-out."
)]
pub(crate) struct Cli {
    /// Options of every command.
    #[command(flatten)]
    pub(crate) global: Global,
    /// The command.
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses a command line, whose first word is the program.
    ///
    /// # Errors
    /// When the line is wrong, or asks for help.
    pub(crate) fn from_words(mut words: Vec<OsString>) -> Result<Self, clap::Error> {
        let error = match Self::try_parse_from(&words) {
            Err(error) if error.use_stderr() => error,
            parsed => return parsed,
        };
        // As in Docker, `logs -n 5` is `--tail`. Any value that `--tail` refuses is a namespace.
        let after_logs = words.iter().position(|word| word == "logs").unwrap_or(words.len());
        let is_namespace = |pair: &[OsString]| {
            pair[0] == "-n" && pair[1].to_str().is_some_and(|it| !LogOptions::is_tail(it))
        };
        if let Some(at) = words[after_logs..].windows(2).position(is_namespace) {
            words[after_logs + at] = "--namespace".into();
            return Self::from_words(words);
        }
        // `volume backup VOLUME` is short for `volume backup now VOLUME`, also if the volume is named like a verb.
        let mut rest = words.iter().enumerate().skip_while(|(_, word)| *word != "volume");
        let Some((at, _)) = rest.find(|(_, word)| *word == "backup") else { return Err(error) };
        words.insert(at + 1, "now".into());
        Self::try_parse_from(words).or(Err(error))
    }
}

/// The command.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Init(Box<commands::init::Init>),
    Join(Box<commands::join::Join>),
    #[command(subcommand)]
    Adopt(commands::adopt::Adopt),
    JoinToken(commands::join_token::JoinToken),
    Ca(commands::ca::Ca),
    Autolock(commands::autolock::Autolock),
    Unlock(commands::unlock::Unlock),
    UnlockKey(commands::unlock::UnlockKey),
    Leave(commands::leave::Leave),
    Start(commands::start::Start),
    Update(commands::update::Update),
    Upgrade(Box<commands::upgrade::Upgrade>),
    Recover(commands::recover::Recover),
    #[command(subcommand)]
    Backup(commands::backup::Backup),
    #[command(subcommand)]
    Node(commands::node::Node),
    #[command(subcommand)]
    Service(commands::service::Service),
    Apply(commands::apply::Apply),
    #[command(subcommand)]
    Stack(commands::stack::Stack),
    #[command(subcommand)]
    Site(commands::site::Site),
    #[command(subcommand)]
    Fleet(commands::fleet::Fleet),
    #[command(subcommand)]
    Hub(commands::hub::Hub),
    #[command(subcommand)]
    Bundle(commands::bundle::Bundle),
    #[command(subcommand)]
    Plan(commands::plan::Plan),
    Rebalance(commands::rebalance::Rebalance),
    #[command(flatten)]
    Object(commands::object::ObjectCommand),
    #[command(subcommand)]
    Image(commands::image::Image),
    #[command(subcommand)]
    Registry(commands::registry::Registry),
    #[command(subcommand)]
    Volume(commands::volume::Volume),
    #[command(subcommand)]
    System(commands::system::System),
    Exec(commands::exec::Exec),
    Cp(commands::cp::Cp),
    Forward(commands::forward::Forward),
    Top(commands::top::Top),
    #[command(subcommand)]
    Metrics(commands::metrics::Metrics),
    Events(commands::events::Events),
    #[command(subcommand)]
    Alert(commands::alert::Alert),
    Status(commands::status::Status),
    Dashboard(commands::dashboard::Dashboard),
    Info(commands::info::Info),
    Doctor(commands::doctor::Doctor),
    #[command(subcommand)]
    Context(commands::context::ContextCommand),
    Login(commands::login::Login),
    #[command(flatten)]
    Access(commands::access::Access),
    #[command(subcommand)]
    Trust(commands::trust::Trust),
    Audit(commands::audit::Audit),
    #[command(subcommand)]
    LogSink(commands::log_sink::LogSink),
    #[command(subcommand)]
    Address(commands::address::Address),
    #[command(subcommand)]
    Route(commands::route::Route),
    DockerEnv(commands::docker_env::DockerEnv),
    Kubeconfig(commands::kubeconfig::Kubeconfig),
    Version(commands::version::Version),
    Daemon(commands::daemon::Daemon),
    Dev(commands::dev::Dev),
    Completion(commands::completion::Completion),
    #[command(hide = true)]
    Man(commands::man::Man),
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_a_description_and_an_example() {
        fn check(command: &clap::Command, path: &str) {
            let path = format!("{path} {}", command.get_name());
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            assert!(!about.is_empty() && !about.starts_with("Options of"), "{path}: {about:?}");
            let example = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(example.contains("swarm"), "{path} shows no example");
            for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
                check(inner, &path);
            }
        }
        check(&Cli::command(), "");
    }

    #[test]
    fn the_namespace_is_global_but_logs_and_programs_keep_their_n() {
        for (line, want) in [
            ("-n shop service ls", Some("shop")),
            ("service ls -n shop", Some("shop")),
            ("apply -n shop -f x", Some("shop")),
            ("-n shop service logs -n 5 web", Some("shop")),
            ("stack logs -n 5 --namespace shop web", Some("shop")),
            ("service logs -n 5 web", None),
            ("service logs web -n shop", Some("shop")),
            ("stack logs -n 5 -n shop web", Some("shop")),
            ("stack logs -n all web", None),
            ("exec web head -n 5", None),
            ("service create --name a image head -n 5", None),
            ("service create --name a image -n 5", None),
        ] {
            let words = format!("swarm {line}").split(' ').map(OsString::from).collect();
            let cli = Cli::from_words(words).expect(line);
            let namespace = cli.global.namespace().expect(line).map(|it| it.to_string());
            assert_eq!(namespace.as_deref(), want, "{line}");
        }
    }

    #[test]
    fn help_is_a_command_too() {
        for line in [&["swarm", "help"][..], &["swarm", "help", "service", "create"]] {
            let error = Cli::try_parse_from(line).expect_err("shows help");
            assert_eq!(error.kind(), clap::error::ErrorKind::DisplayHelp, "{line:?}: {error}");
        }
    }
}
