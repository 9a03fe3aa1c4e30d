//! Improves command line errors: adds a short usage line, and advice for commands and options that swarm
//! lacks or names differently.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory as _, Error};

use crate::args::Cli;

/// Commands that swarm lacks. Each entry has the parent command, the names of the missing commands, and
/// what to use instead.
const COMMANDS: &[(&str, &[&str], &str)] = &[
    ("swarm", &["swarm"], "leave out the second word, as in `swarm init`"),
    (
        "swarm",
        &["ps", "task", "container"],
        "`swarm service ps SERVICE` shows the tasks of a service, `swarm node ps NODE` those of a node",
    ),
    ("swarm", &["run", "create"], "`swarm service create IMAGE` runs a service"),
    ("swarm", &["logs", "attach"], "`swarm service logs SERVICE` shows the output of its tasks"),
    ("swarm", &["stats"], "`swarm top` shows the resource use of tasks"),
    ("swarm", &["inspect"], "`swarm service inspect`, `swarm node inspect` and so on"),
    ("swarm", &["images"], "`swarm image ls`"),
    (
        "swarm",
        &["pull", "push", "load", "save", "import", "tag", "rmi"],
        "`swarm image` has the commands for images",
    ),
    (
        "swarm",
        &["build", "commit", "buildx"],
        "`swarm image build -t NAME .` builds an image from a Dockerfile",
    ),
    ("swarm", &["logout"], "use `swarm context rm`, or `swarm registry logout`"),
    (
        "swarm",
        &["deploy", "compose"],
        "`swarm stack deploy -c compose.yaml NAME` runs the services of a Compose file",
    ),
    (
        "swarm system",
        &["info", "events", "prune"],
        "`swarm status`, `swarm events`, or `swarm image prune`",
    ),
    ("swarm", &["stop", "kill", "rm"], "`swarm service scale SERVICE=0`, or `swarm service rm`"),
    ("swarm", &["restart"], "`swarm service update --force SERVICE` replaces its tasks"),
    (
        "swarm service",
        &["restart", "start"],
        "`swarm service update --force SERVICE` replaces its tasks",
    ),
    ("swarm service", &["stop"], "`swarm service scale SERVICE=0` stops its tasks"),
    (
        "swarm service",
        &["exec", "cp", "top"],
        "the command is `swarm exec`, `swarm cp` or `swarm top`",
    ),
    (
        "swarm node",
        &["add", "create"],
        "`swarm join-token worker` shows the command for a new machine",
    ),
    ("swarm registry", &["ls", "list"], "`swarm secret ls` shows the logins as registry-NAME"),
    (
        "swarm",
        &["tenant", "tenants", "ns"],
        "a tenant is a namespace with limits: see `swarm namespace create --help`",
    ),
    (
        "swarm",
        &["job", "cron"],
        "a job is a service: `swarm service create --mode replicated-job IMAGE`",
    ),
    ("swarm", &["token"], "`swarm join-token` is for nodes, `swarm access-token` for programs"),
    (
        "swarm",
        &["restore"],
        "`swarm backup restore` for the cluster, or `swarm volume backup restore`",
    ),
    ("swarm site", &["add", "create"], "`swarm site token` shows the command for a new site"),
    (
        "swarm stack",
        &["inspect", "status"],
        "`swarm stack services STACK`, or `swarm stack ps STACK`",
    ),
    ("swarm plan node", &["drain"], DRAIN_ADVICE),
];

/// Verbs with the same meaning, and the verbs to suggest for them. The first one that the noun has is suggested.
const VERBS: &[(&[&str], &[&str])] = &[
    (&["create", "add", "new"], &["create", "add", "invite", "deploy"]),
    (&["rm", "remove", "delete", "del", "revoke"], &["rm", "reset", "logout", "leave"]),
    (&["ls", "list", "get"], &["ls", "status"]),
    (&["inspect", "show", "describe", "status"], &["inspect", "status", "ls"]),
    (&["update", "set", "edit"], &["update", "set", "deploy"]),
];

const DRAIN_ADVICE: &str = "`swarm plan node update --availability drain NODE` previews a drain";

/// The options of `docker service logs` that change the prefix of each line.
const LOG_OPTIONS: &[&str] = &["--no-resolve", "--no-task-ids", "--details"];
const LOG_ADVICE: &str = "leave it out; --raw shows the lines without task and node";

/// Docker options that swarm lacks. Each entry has the command, the names of the option, and what to use instead.
const OPTIONS: &[(&str, &[&str], &str)] = &[
    ("swarm", &["--site", "--sites"], "put it before the command: `swarm --site NAME node ls`"),
    (
        "swarm service",
        &["--log-driver", "--log-opt"],
        "leave it out: nodes keep the output of their tasks, and `swarm service logs` shows it",
    ),
    (
        "swarm service",
        &["--endpoint-mode"],
        "leave it out: `swarm service endpoints SERVICE` lists the addresses of the tasks",
    ),
    ("swarm service update", &["--host-add"], "use --add-host"),
    ("swarm service update", &["--host-rm"], "use --rm-host"),
    ("swarm service update", &["--rollback"], "`swarm service rollback SERVICE`"),
    (
        "swarm service",
        &["--no-resolve-image"],
        "leave it out: every image is looked up once, for all nodes",
    ),
    ("swarm node drain", &["--dry-run"], DRAIN_ADVICE),
    ("swarm service logs", LOG_OPTIONS, LOG_ADVICE),
    ("swarm stack logs", LOG_OPTIONS, LOG_ADVICE),
    (
        "swarm",
        &["--no-resolve"],
        "leave it out; if the command has --format, use that option to choose the fields",
    ),
    (
        "swarm registry login",
        &["-p", "--password"],
        "--password-stdin reads the password from stdin",
    ),
    (
        "swarm service",
        &["--isolation", "--credential-spec"],
        "leave it out: it is only for Windows",
    ),
];

/// Adds the usage line and advice to `error`, which was caused by the command line `words`.
pub(crate) fn explain(mut error: Error, words: &[String]) -> Error {
    if error.get(ContextKind::Usage).is_none() {
        return error;
    }
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        _ => String::new(),
    };
    let (unknown, option) = (text(ContextKind::InvalidSubcommand), text(ContextKind::InvalidArg));
    let mut root = Cli::command();
    root.build();
    let command = named(&mut root, words, &unknown);
    let usage = command.render_usage();
    // Replace clap's usage line, because it is too long: for each given option, it lists all options of that
    // option's group.
    error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    let place = command.get_bin_name().unwrap_or("swarm");
    let advice = match error.kind() {
        ErrorKind::InvalidSubcommand => COMMANDS
            .iter()
            .find(|(of, names, _)| *of == place && names.contains(&unknown.as_str()))
            .map(|(_, _, advice)| (*advice).to_owned())
            .or_else(|| own_verb(command, &unknown).map(|verb| format!("use `{place} {verb}`"))),
        ErrorKind::UnknownArgument => OPTIONS
            .iter()
            .find(|(of, names, _)| place.starts_with(of) && names.contains(&option.as_str()))
            .map(|(_, _, advice)| (*advice).to_owned())
            .or_else(|| add_option(command, &option)),
        _ => None,
    };
    if let Some(advice) = advice {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        let advice = vec![StyledStr::from(advice)];
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(advice));
    }
    error
}

/// The verb of `noun` that means the same as `unknown`.
fn own_verb(noun: &Command, unknown: &str) -> Option<&'static str> {
    // The commands at the top are no verbs of one noun: `swarm delete` does not mean `swarm leave`.
    if noun.get_name() == "swarm" {
        return None;
    }
    let (_, verbs) = VERBS.iter().find(|(synonyms, _)| synonyms.contains(&unknown))?;
    verbs.iter().copied().find(|verb| noun.find_subcommand(verb).is_some())
}

/// Advice for an `option` that `command` has only with the suffix `-add`, like `--env` in `service update`.
fn add_option(command: &Command, option: &str) -> Option<String> {
    let name = match option {
        "-e" => "env",
        "-l" => "label",
        "-p" => "publish",
        "-v" => "volume",
        long => long.strip_prefix("--")?,
    };
    let name = format!("{name}-add");
    let exists = command.get_arguments().any(|it| it.get_long() == Some(name.as_str()));
    exists.then(|| format!("use --{name}"))
}

/// The subcommand that `words` select, ignoring everything from the word `unknown` on.
fn named<'a>(root: &'a mut Command, words: &[String], unknown: &str) -> &'a mut Command {
    let mut command = root;
    for word in words.iter().take_while(|word| *word != unknown) {
        if command.find_subcommand(word).is_some() {
            command = command.find_subcommand_mut(word).expect("it was just found");
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    fn explained(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let error = Cli::try_parse_from(["swarm".to_owned()].iter().chain(&words));
        explain(error.expect_err("is wrong"), &words).to_string()
    }

    #[test]
    fn commands_of_other_tools_cause_advice() {
        for (line, advice) in [
            ("swarm init", "leave out the second word"),
            ("user create alice", "`swarm user invite`"),
            ("tenant create shop", "`swarm namespace create"),
            ("service delete web", "`swarm service rm`"),
            ("alert channel delete mail", "`swarm alert channel rm`"),
            ("grant create view", "`swarm grant add`"),
            ("ps", "`swarm service ps SERVICE`"),
            ("compose up -d", "`swarm stack deploy -c compose.yaml NAME`"),
            ("service restart web", "update --force"),
            ("--data-dir /tmp run -d nginx", "`swarm service create IMAGE`"),
            ("service create --log-driver syslog nginx", "`swarm service logs`"),
            ("registry login -u me -p secret", "--password-stdin"),
            ("service update --env A=2 web", "use --env-add"),
            ("service update --host-add db:10.0.0.7 web", "use --add-host"),
            ("service update --host-rm db web", "use --rm-host"),
            ("service update -p 80 web", "use --publish-add"),
            ("service logs --no-task-ids web", "--raw shows"),
            ("service update --rollback web", "`swarm service rollback SERVICE`"),
        ] {
            let text = explained(line);
            assert!(text.contains(advice) && text.matches("tip:").count() == 1, "{line}: {text}");
        }
        assert!(explained("servce ls").contains("'service'"), "clap's own advice is kept");
    }

    #[test]
    fn usage_fits_on_a_line() {
        let text =
            explained("service create --name web --user 1 --env A=1 --tmpfs /x --nonsense x");
        let usage = "Usage: swarm service create [OPTIONS] <IMAGE [CMD]>...\n";
        assert!(text.contains(usage), "{text}");
    }

    #[test]
    fn no_advice_is_given_for_existing_commands() {
        let mut root = Cli::command();
        root.build();
        for (place, names, _) in COMMANDS {
            let words: Vec<String> = place.split(' ').skip(1).map(str::to_owned).collect();
            let command = named(&mut root, &words, "");
            for name in *names {
                assert!(command.find_subcommand(name).is_none(), "{place} {name} exists");
            }
        }
    }
}
