//! The command reference in docs/reference/cli.md, generated from the text of `--help`.

use std::fmt::Write as _;
use std::{env, fs};

use clap::{Arg, Command, CommandFactory as _};

use crate::args::Cli;

/// The command that regenerates the page.
const HOW: &str = "SWARM_WRITE_DOCS=1 cargo test -p swarm reference";
/// Start of the line in the page after which the reference begins.
const MARK: &str = "<!-- What follows is made from --help by a test";
/// Path of the page.
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");

/// `text` on one line, escaped for a table cell.
fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

/// A paragraph, wrapped to lines of at most 160 characters.
fn wrapped(paragraph: &str) -> String {
    let mut lines = vec![String::new()];
    for word in paragraph.split_whitespace() {
        let line = lines.last().map_or(0, |line| line.chars().count());
        if line + word.chars().count() >= 160 {
            lines.push(String::new());
        }
        if let Some(line) = lines.last_mut() {
            line.extend((!line.is_empty()).then_some(' '));
            line.push_str(word);
        }
    }
    lines.join("\n")
}

/// The argument as it is typed.
fn name(argument: &Arg) -> String {
    let names: Vec<_> =
        argument.get_value_names().into_iter().flatten().map(|it| it.as_str()).collect();
    let value = names.join(" ");
    let short = argument.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    match argument.get_long() {
        Some(long) if argument.get_action().takes_values() => format!("{short}--{long} {value}"),
        Some(long) => format!("{short}--{long}"),
        None => value,
    }
}

/// The table row of an argument.
fn row(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).map(ToString::to_string);
    let mut help = help.unwrap_or_default();
    let defaults: Vec<_> =
        argument.get_default_values().iter().map(|it| it.to_string_lossy()).collect();
    if !defaults.is_empty() && defaults != ["false"] {
        help = format!("{help} [default: {}]", defaults.join(" "));
    }
    let shorts =
        argument.get_visible_short_aliases().into_iter().flatten().map(|it| format!("-{it}"));
    let longs = argument.get_visible_aliases().into_iter().flatten().map(|it| format!("--{it}"));
    let aliases = Vec::from_iter(shorts.chain(longs));
    if !aliases.is_empty() {
        help = format!("{help} [also: {}]", aliases.join(", "));
    }
    format!("| `{}` | {} |\n", cell(&name(argument)), cell(&help))
}

/// Appends the sections for `command` and its subcommands to `text`. A `swarm plan …` command has the same options
/// as the command that it plans, so the page does not repeat them.
fn describe(command: &mut Command, path: &str, root: &Command, text: &mut String) {
    let usage = command.render_usage().to_string();
    let usage = cell(usage.trim_start_matches("Usage: ")).replace("\\|", "|");
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
    let about = about.unwrap_or_default();
    let about = about.split("\n\n").map(wrapped).collect::<Vec<_>>().join("\n\n");
    write!(text, "\n### `{path}`\n`{usage}`\n\n{about}\n")
        .expect("writing to a string cannot fail");
    let planned = path.strip_prefix("swarm plan ").and_then(|rest| {
        rest.split(' ').try_fold(root, |command, word| command.find_subcommand(word))
    });
    let is_new = |argument: &&Arg| {
        let stands_there =
            |planned: &Command| planned.get_arguments().any(|it| it.get_id() == argument.get_id());
        let is_common =
            argument.is_global_set() || ["help", "version"].contains(&argument.get_id().as_str());
        !argument.is_hide_set() && !is_common && !planned.is_some_and(stands_there)
    };
    let rows: String = command.get_arguments().filter(is_new).map(row).collect();
    if !rows.is_empty() {
        write!(text, "\n| option | meaning |\n|---|---|\n{rows}")
            .expect("writing to a string cannot fail");
    }
    for inner in
        command.get_subcommands_mut().filter(|it| !it.is_hide_set() && it.get_name() != "help")
    {
        let path = format!("{path} {}", inner.get_name());
        describe(inner, &path, root, text);
    }
}

#[test]
fn the_reference_matches_the_help_texts() {
    let mut cli = Cli::command();
    cli.build();
    let root = cli.clone();
    let mut made = String::new();
    for command in
        cli.get_subcommands_mut().filter(|it| !it.is_hide_set() && it.get_name() != "help")
    {
        let path = format!("swarm {}", command.get_name());
        describe(command, &path, &root, &mut made);
    }
    let page = fs::read_to_string(PAGE).expect("the page");
    let mark = format!("{MARK}: {HOW} -->\n");
    let (before, reference) = page.split_once(&mark).expect("the page has the mark");
    if env::var_os("SWARM_WRITE_DOCS").is_some() {
        fs::write(PAGE, format!("{before}{mark}{made}")).expect("the page can be written");
        return;
    }
    let differs = made.lines().zip(reference.lines()).find(|(made, there)| made != there);
    assert!(made == reference, "docs/reference/cli.md differs from --help: run {HOW}\n{differs:?}");
}
