//! Checks that all nouns take the same verbs and options. Each rule walks the whole tree of commands, so a new
//! command either follows the rule or is named here as an exception.

use std::collections::BTreeMap;

use clap::{Command, CommandFactory as _};

use crate::args::Cli;

/// Lists of things that belong to the cluster or to a machine.
const WITHOUT_NAMESPACE: [&str; 16] = [
    "address ls",
    "alert channel ls",
    "alert rule ls",
    "autolock",
    "backup ls",
    "backup passwords",
    "context ls",
    "image ls",
    "log-sink ls",
    "namespace ls",
    "network status",
    "node ls",
    "route logs",
    "route ls",
    "site ls",
    "site token ls",
];

/// Nouns whose `ls --format json` shows all that there is. A stack has `services` and `ps` instead.
const WITHOUT_INSPECT: [&str; 13] = [
    "access-token",
    "alert",
    "alert channel",
    "alert rule",
    "backup",
    "context",
    "grant",
    "route",
    "site token",
    "stack",
    "trust",
    "user",
    "volume backup",
];

/// All commands by their words, like `service ls`.
fn all() -> BTreeMap<String, Command> {
    fn walk(command: &Command, prefix: &str, all: &mut BTreeMap<String, Command>) {
        for inner in command.get_subcommands() {
            let path = format!("{prefix}{}", inner.get_name());
            walk(inner, &format!("{path} "), all);
            all.insert(path, inner.clone());
        }
    }
    let mut all = BTreeMap::new();
    walk(&Cli::command(), "", &mut all);
    all
}

/// Whether `command` takes each of `options`, like `-q --quiet`.
fn takes(command: &Command, options: &str) -> bool {
    let mut known = Vec::new();
    for option in command.get_arguments() {
        let longs = option.get_all_aliases().into_iter().flatten().chain(option.get_long());
        let shorts = option.get_all_short_aliases().into_iter().flatten().chain(option.get_short());
        known.extend(
            longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}"))),
        );
    }
    options.split(' ').all(|option| known.iter().any(|it| it == option))
}

fn is_list(command: &Command) -> bool {
    ["ls", "ps"].contains(&command.get_name()) || takes(command, "--no-trunc --quiet")
}

/// The commands that break a rule.
fn breaking(is_broken: impl Fn(&str, &Command) -> bool) -> Vec<String> {
    all().into_iter().filter(|(path, it)| is_broken(path, it)).map(|(path, _)| path).collect()
}

const NONE: [&str; 0] = [];

#[test]
fn all_lists_take_the_same_options() {
    let options = "-f --filter --format -q --quiet --no-trunc";
    assert_eq!(breaking(|_, it| is_list(it) && !takes(it, options)), NONE);
}

#[test]
fn lists_of_namespaced_objects_can_show_all_namespaces() {
    let is_of_one_object = |it: &Command| it.get_positionals().any(clap::Arg::is_required_set);
    let lacking =
        breaking(|_, it| is_list(it) && !is_of_one_object(it) && !takes(it, "-A --all-namespaces"));
    assert_eq!(lacking, WITHOUT_NAMESPACE);
}

#[test]
fn what_is_listed_can_be_inspected() {
    let has = |noun: &Command, verb| noun.find_subcommand(verb).is_some();
    assert_eq!(breaking(|_, it| has(it, "ls") && !has(it, "inspect")), WITHOUT_INSPECT);
    assert_eq!(breaking(|_, it| it.get_name() == "inspect" && !takes(it, "-f --format")), NONE);
}

#[test]
fn short_verbs_have_their_long_forms() {
    for pair in [["ls", "list"], ["rm", "remove"]] {
        let has_one =
            |noun: &Command| pair.iter().filter_map(|verb| noun.find_subcommand(verb)).count() == 1;
        assert_eq!(breaking(|_, it| has_one(it)), NONE, "{pair:?}");
    }
}

#[test]
fn every_preview_is_both_a_plan_and_a_dry_run() {
    let plans = breaking(|path, it| path.starts_with("plan ") && !it.has_subcommands());
    let dry_runs = breaking(|path, it| !path.starts_with("plan ") && takes(it, "--dry-run"));
    assert_eq!(plans, Vec::from_iter(dry_runs.iter().map(|path| format!("plan {path}"))));
}

#[test]
fn compose_files_are_named_alike() {
    let options = "-c --compose-file -f --file";
    assert_eq!(breaking(|_, it| takes(it, "--profile") && !takes(it, options)), NONE);
}

#[test]
fn one_thing_has_one_spelling() {
    for (part, spelling) in
        [("zone", "timezone"), ("passphrase", "password-file"), ("password-file", "password-file")]
    {
        let deviating = breaking(|_, command| {
            let mut longs = command.get_arguments().filter_map(clap::Arg::get_long);
            let is_right =
                |long: &str| long.ends_with(spelling) && takes(command, &format!("--{spelling}"));
            longs.any(|long| long.contains(part) && !is_right(long))
        });
        assert_eq!(deviating, NONE, "--{spelling}");
    }
}

#[test]
fn volumes_have_the_backup_verbs_of_the_cluster() {
    let all = all();
    let lacking = breaking(|path, _| {
        path.starts_with("backup ") && !all.contains_key(&format!("volume {path}"))
    });
    // `volume export` writes a volume to a file, and one list has all passwords.
    assert_eq!(lacking, ["backup create", "backup passwords"]);
}

#[test]
fn released_spellings_mean_the_same_as_the_current_ones() {
    let parsed = |line: &str| {
        let words = Vec::from_iter(format!("swarm {line}").split(' ').map(Into::into));
        format!("{:?}", Cli::from_words(words).expect(line))
    };
    for (released, current) in [
        ("backup create --passphrase-file x y", "backup create --password-file x y"),
        ("backup update --backup-time-zone UTC", "backup update --timezone UTC"),
        ("volume update v --backup-password-file x", "volume update v --password-file x"),
        ("fleet deploy pos -f x", "fleet deploy pos -c x"),
        // These volumes are named like verbs.
        ("volume backup restore --check", "volume backup now restore --check"),
        ("volume backup now", "volume backup now now"),
    ] {
        assert_eq!(parsed(released), parsed(current));
    }
}
