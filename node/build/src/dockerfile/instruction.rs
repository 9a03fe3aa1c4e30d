//! One instruction: its keyword, its flags, and its arguments as they are written.

use super::words::{first_word, list, words};

/// Maximum number of characters of an instruction in a message.
const SHOWN_MAX: usize = 60;

/// The kind of an instruction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keyword {
    Add,
    Arg,
    Cmd,
    Copy,
    Entrypoint,
    Env,
    Expose,
    From,
    Healthcheck,
    Label,
    Maintainer,
    Onbuild,
    Run,
    Shell,
    Stopsignal,
    User,
    Volume,
    Workdir,
}

/// All instructions, each with its flags.
const KEYWORDS: [(&str, Keyword, &[&str]); 18] = [
    ("ADD", Keyword::Add, &["chown", "chmod", "exclude", "link", "checksum", "unpack"]),
    ("ARG", Keyword::Arg, &[]),
    ("CMD", Keyword::Cmd, &[]),
    ("COPY", Keyword::Copy, &["from", "chown", "chmod", "exclude", "link", "parents"]),
    ("ENTRYPOINT", Keyword::Entrypoint, &[]),
    ("ENV", Keyword::Env, &[]),
    ("EXPOSE", Keyword::Expose, &[]),
    ("FROM", Keyword::From, &["platform"]),
    (
        "HEALTHCHECK",
        Keyword::Healthcheck,
        &["interval", "timeout", "start-period", "start-interval", "retries"],
    ),
    ("LABEL", Keyword::Label, &[]),
    ("MAINTAINER", Keyword::Maintainer, &[]),
    ("ONBUILD", Keyword::Onbuild, &[]),
    ("RUN", Keyword::Run, &["mount", "network"]),
    ("SHELL", Keyword::Shell, &[]),
    ("STOPSIGNAL", Keyword::Stopsignal, &[]),
    ("USER", Keyword::User, &[]),
    ("VOLUME", Keyword::Volume, &[]),
    ("WORKDIR", Keyword::Workdir, &[]),
];
/// The flags that need no value.
const SWITCHES: [&str; 3] = ["link", "parents", "unpack"];
/// The flags that may be repeated.
const REPEATED: [&str; 2] = ["mount", "exclude"];

/// A here-document: `<<NAME`, and the lines up to `NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heredoc {
    pub(crate) name: String,
    /// Whether variables are expanded, which is the case if the name is unquoted.
    pub(crate) expands: bool,
    /// Whether leading tabs are removed from each line, as with `<<-`.
    pub(crate) strips: bool,
    /// The lines as they are written in the Dockerfile.
    pub(crate) body: String,
}

impl Heredoc {
    /// Parses a marker like `<<EOF`. The body is still empty.
    pub(crate) fn of(word: &str) -> Option<Self> {
        let marker = word.trim_start_matches(|it: char| it.is_ascii_digit()).strip_prefix("<<")?;
        let name = marker.strip_prefix('-').unwrap_or(marker);
        let plain = name.replace(['"', '\'', '\\'], "");
        let (expands, strips) = (plain == name, name != marker);
        let is_name = !plain.is_empty() && !plain.contains('<');
        is_name.then(|| Self { name: plain, expands, strips, body: String::new() })
    }

    /// The body, without leading tabs for `<<-`.
    pub(crate) fn content(&self) -> String {
        let tabs: &[char] = if self.strips { &['\t'] } else { &[] };
        self.body.split_inclusive('\n').map(|line| line.trim_start_matches(tabs)).collect()
    }
}

/// An instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instruction {
    /// The number of the instruction's first line, from 1.
    pub(crate) line: usize,
    /// The whole instruction on one line, without the bodies of here-documents.
    pub(crate) text: String,
    pub(crate) keyword: Keyword,
    pub(crate) flags: Vec<(&'static str, String)>,
    /// The text after the flags.
    pub(crate) arguments: String,
    pub(crate) heredocs: Vec<Heredoc>,
}

/// The prefix for messages about the instruction `text`: file, line and the start of the text.
pub(crate) fn location(file: &str, line: usize, text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let short: String = text.chars().take(SHOWN_MAX).collect();
    format!("{file}:{line}: {short}{}", if short.len() < text.len() { "…" } else { "" })
}

impl Instruction {
    /// Parses an instruction whose continuation lines are already joined. The bodies of its here-documents are
    /// still empty.
    pub(super) fn parse(line: usize, text: &str, escape: char) -> Result<Self, String> {
        if text.contains(['\u{fffd}', '\0']) {
            return Err("the line is not text: save the file as UTF-8".to_owned());
        }
        let (first, mut rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let known = KEYWORDS.iter().find(|(name, ..)| name.eq_ignore_ascii_case(first));
        let Some((name, keyword, known)) = known.copied() else {
            let why = "unknown instruction; to continue the previous line, end it with";
            return Err(format!("{why} {escape}"));
        };
        let mut flags = Vec::new();
        rest = rest.trim_start();
        while rest.starts_with("--") {
            let word;
            (word, rest) = first_word(rest, escape);
            if word == "--" {
                break;
            }
            let (flag, value) = flag(name, known, &word[2..])?;
            if !REPEATED.contains(&flag) && flags.iter().any(|(other, _)| *other == flag) {
                return Err(format!("--{flag} is given twice"));
            }
            flags.push((flag, value));
        }
        if rest.is_empty() && !matches!(keyword, Keyword::Cmd | Keyword::Entrypoint) {
            return Err(format!("{name} needs an argument"));
        }
        let heredocs = match keyword {
            Keyword::Run | Keyword::Copy | Keyword::Add if list(rest).is_none() => heredocs(rest),
            Keyword::Onbuild => trigger(line, rest, escape)?.heredocs,
            _ => Vec::new(),
        };
        Ok(Self {
            line,
            text: text.to_owned(),
            keyword,
            flags,
            arguments: rest.to_owned(),
            heredocs,
        })
    }

    /// The values of a flag.
    pub(crate) fn flag(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.flags.iter().filter(move |(own, _)| *own == name).map(|(_, value)| value.as_str())
    }

    /// The instruction's arguments followed by the bodies of its here-documents, in the form that a shell expects.
    pub(crate) fn with_heredocs(&self) -> String {
        let bodies = self.heredocs.iter().map(|it| format!("\n{}{}", it.body, it.name));
        bodies.fold(self.arguments.clone(), |text, body| text + &body)
    }
}

fn flag(
    instruction: &str,
    known: &[&'static str],
    word: &str,
) -> Result<(&'static str, String), String> {
    let (name, value) = word.split_once('=').map_or((word, None), |(name, it)| (name, Some(it)));
    match (known.iter().find(|own| **own == name), value) {
        (Some(name), Some(value)) => Ok((name, value.to_owned())),
        (Some(name), None) if SWITCHES.contains(name) => Ok((name, "true".to_owned())),
        (Some(name), None) => Err(format!("--{name} needs a value: write --{name}=VALUE")),
        (None, _) if known.is_empty() => Err(format!("{instruction} has no flags")),
        (None, _) => {
            Err(format!("--{name} is not supported: {instruction} has --{}", known.join(", --")))
        }
    }
}

/// The here-document markers in `arguments`. As in a shell, a space may follow `<<`, and the `<<` in `$((1 << 2))`
/// is a shift operator, not a marker.
fn heredocs(arguments: &str) -> Vec<Heredoc> {
    let (words, mut found, mut open) = (words(arguments, '\\'), Vec::new(), 0_usize);
    for (at, word) in words.iter().enumerate() {
        let apart = words.get(at + 1).filter(|_| matches!(*word, "<<" | "<<-"));
        let marker = format!("{word}{}", apart.unwrap_or(&""));
        found.extend(Heredoc::of(&marker).filter(|_| open == 0));
        open = (open + word.matches("((").count()).saturating_sub(word.matches("))").count());
    }
    found
}

/// The instruction after `ONBUILD`.
fn trigger(line: usize, text: &str, escape: char) -> Result<Instruction, String> {
    let first = text.split_whitespace().next().unwrap_or_default().to_uppercase();
    if ["ONBUILD", "FROM", "MAINTAINER"].contains(&first.as_str()) {
        return Err(format!("{first} cannot follow ONBUILD"));
    }
    Instruction::parse(line, text, escape)
}
