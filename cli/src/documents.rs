//! Checks the commands that pages and messages advise against the real command line.

use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};
use swarm_gate::advice::{Advice, Verb};
use swarm_net::ca::JoinToken;

use crate::args::Cli;

/// The words of the command at the start of `text`, split as a shell would split them. The command ends before
/// `;`, `|` and similar characters.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (Some(_), _) => word.get_or_insert_default().push(c),
            (None, '"' | '\'') => {
                word.get_or_insert_default();
                quote = Some(c);
            }
            (None, ';' | '|' | '&' | '(' | ')' | '<' | '>' | '#' | '`') => break,
            (None, _) if c.is_whitespace() => words.extend(word.take()),
            (None, _) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

/// The mistake in a command; `None` if the command and all its options exist.
fn mistake(root: &clap::Command, words: &[String]) -> Option<String> {
    let mut command = root;
    let mut arguments = 0;
    let mut words = words.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let is_placeholder = word.chars().all(|c| c.is_uppercase() || "[]._".contains(c));
        if word == "--" || (command.has_subcommands() && (is_placeholder || word == "help")) {
            return None;
        }
        let Some(name) = word.strip_prefix('-').filter(|name| !name.is_empty()) else {
            match command.find_subcommand(word) {
                Some(inner) => command = inner,
                None if command.has_subcommands() && command.get_positionals().next().is_none() => {
                    return Some(format!("no command {word}"));
                }
                None => arguments += 1,
            }
            // All further words belong to the program that is run.
            let mut positionals = command.get_positionals();
            if positionals.any(clap::Arg::is_trailing_var_arg_set) && arguments > 1 {
                return None;
            }
            continue;
        };
        let (name, has_value) =
            name.split_once('=').map_or((name, false), |(name, _)| (name, true));
        let has_name = |option: &&clap::Arg| match name.strip_prefix('-') {
            Some(long) => option
                .get_all_aliases()
                .into_iter()
                .flatten()
                .chain(option.get_long())
                .any(|it| it == long),
            None => option
                .get_short_and_visible_aliases()
                .into_iter()
                .flatten()
                .any(|it| name.starts_with(it)),
        };
        let option = command.get_arguments().chain(root.get_arguments()).find(has_name);
        match option {
            None if matches!(name, "-help" | "-version" | "h" | "V") => {}
            None => return Some(format!("{} has no option {word}", command.get_name())),
            Some(option) if option.get_action().takes_values() && !has_value => {
                words.next();
            }
            Some(_) => {}
        }
    }
    None
}

fn parse(words: &[String]) -> Result<Cli, clap::Error> {
    Cli::from_words(["swarm".into()].into_iter().chain(words.iter().map(Into::into)).collect())
}

/// Why the parser refuses a command. A text may leave out the end of a command, or have placeholders for values.
fn refusal(words: &[String]) -> Option<String> {
    let error = parse(words).err().filter(clap::Error::use_stderr)?;
    let is_open = |word: &String| {
        word.contains(|c: char| c.is_uppercase() || "$…[\\".contains(c)) || word.contains("...")
    };
    let is_excused = match error.kind() {
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => true,
        _ => words.iter().any(is_open) || error.to_string().contains("none was supplied"),
    };
    (!is_excused).then(|| error.to_string().lines().next().unwrap_or_default().to_owned())
}

/// The commands that the texts of a Rust file advise. `X` stands for each value that the program fills in.
fn advised(source: &str) -> Vec<String> {
    let source = source.split("#[cfg(test)]\nmod tests").next().unwrap_or(source);
    let mut code = String::new();
    for line in source
        .lines()
        .map(str::trim_start)
        .filter(|it| !it.starts_with("//") || it.starts_with("///"))
    {
        let line = line.trim_start_matches("/// ");
        code += &line.strip_suffix('\\').map_or_else(|| format!("{line} "), str::to_owned);
    }
    // `Namespace::command` gives the value of `swarm`.
    let code = code.replace("`{swarm} ", "`swarm ");
    let commands = code.split("`swarm ").skip(1).filter_map(|it| Some(it.split_once('`')?.0));
    let filled = |command: &str| {
        let mut pieces = command.split('{');
        let start = pieces.next().unwrap_or_default().to_owned();
        pieces.fold(start, |text, it| text + "X" + it.split_once('}').map_or(it, |it| it.1))
    };
    commands.filter(|it| !it.contains('…')).map(filled).collect()
}

#[test]
fn messages_advise_only_commands_that_parse() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut cli = Cli::command();
    cli.build();
    let (mut seen, mut wrong) = (0, Vec::new());
    let is_test = |path: &Path| {
        path.strip_prefix(&root).is_ok_and(|it| it.to_string_lossy().contains("tests"))
    };
    for path in
        ["cli", "net", "node", "raft", "state"].into_iter().flat_map(|it| files(&root.join(it)))
    {
        if path.extension().is_none_or(|it| it != "rs")
            || is_test(&path)
            || path.ends_with(file!())
            || path.ends_with("output/advice.rs")
        {
            continue;
        }
        for command in advised(&fs::read_to_string(&path).expect("is text")) {
            seen += 1;
            let words = words(&command);
            if let Some(mistake) = mistake(&cli, &words).or_else(|| refusal(&words)) {
                wrong.push(format!("{}: {mistake}: swarm {command}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(seen > 300, "only {seen} commands were found");
}

#[test]
fn the_advice_of_each_problem_parses_with_its_site_and_namespace() {
    let namespace = "shop".parse().expect("is valid");
    for &verb in Verb::ALL {
        let line = Advice { site: Some("berlin"), ..verb.within(&namespace, "web") }.to_string();
        let global = parse(&words(&line)[1..]).expect(&line).global;
        assert_eq!(global.namespace().ok().flatten().as_ref(), Some(&namespace), "{line}");
        assert_eq!(global.site.expect(&line).as_str(), "berlin");
    }
    let odd = "/srv/it's a folder; ls";
    assert_eq!(
        Verb::BackUpVolume.of(odd).to_string(),
        r"swarm volume backup now '/srv/it'\''s a folder; ls'"
    );
}

/// The text after each `swarm` that begins a command in `line`.
fn commands(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices("swarm ").filter_map(|(at, found)| {
        let before = line[..at].trim_end().trim_end_matches("sudo").trim_end();
        let begins = before.is_empty() || before.ends_with(['`', '(', ';', '|', '&']);
        begins.then_some(&line[at + found.len()..])
    })
}

/// The files in `folder` and below it.
fn files(folder: &Path) -> Vec<PathBuf> {
    let paths =
        fs::read_dir(folder).expect("is a folder").map(|entry| entry.expect("is readable").path());
    let paths = paths.filter(|path| !path.ends_with("node_modules"));
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn documents_show_only_commands_and_options_that_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut pages = files(&root.join("docs"));
    // The design pages quote labels of file formats that begin with `swarm`.
    pages.retain(|page| !page.starts_with(root.join("docs/design")));
    pages.push(root.join("README.md"));
    let mut cli = Cli::command();
    cli.build();
    let (mut seen, mut wrong) = (0, Vec::new());
    for page in pages.iter().filter(|page| page.extension().is_some_and(|it| it == "md")) {
        let text = fs::read_to_string(page).expect("is text");
        for (line, command) in
            text.lines().flat_map(|line| commands(line).map(move |it| (line, it)))
        {
            seen += 1;
            if let Some(mistake) =
                mistake(&cli, &words(command)).or_else(|| refusal(&words(command)))
            {
                wrong.push(format!("{}: {mistake}: {line}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(seen > 100, "only {seen} commands were found");
}

/// The examples contain no invalid values, except for abbreviated join tokens.
#[test]
fn examples_in_the_help_are_valid() {
    fn examples(command: &clap::Command, all: &mut Vec<String>) {
        let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        all.extend(text.replace("\\\n", " ").lines().map(|line| line.trim().to_owned()));
        command.get_subcommands().for_each(|inner| examples(inner, all));
    }
    let mut all = Vec::new();
    examples(&Cli::command(), &mut all);
    let (token, mut wrong) = (JoinToken::new([0; 32], [0; 16]).to_string(), Vec::new());
    for line in all.iter().filter(|line| line.starts_with("swarm ")) {
        let line = line.replace("SWMTKN-1-...", &token);
        if let Err(error) = Cli::try_parse_from(words(&line)) {
            wrong.push(format!("{line}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(all.len() > 100, "only {} lines were found", all.len());
}

#[test]
fn an_unknown_command_is_noticed() {
    let mut cli = Cli::command();
    cli.build();
    let wrong = |text: &str| mistake(&cli, &words(text)).is_some();
    assert!(!wrong("service create --name web --runtime process -- /bin/x --unknown"));
    assert!(!wrong("exec -it web.1 sh --unknown | grep --unknown"));
    assert!(wrong("service make") && wrong("service create --nam web") && wrong("node ls -x"));
    assert!(refusal(&words("service logs web --tail some")).is_some());
}
