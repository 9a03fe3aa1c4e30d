//! Rules for the documents: links and file names are valid, lines are short, and nothing refers to one particular
//! machine.

use super::expect_none;
use super::tree::{Text, files, root};

/// Prefixes of paths that exist only on one machine. The literals are split so that this file does not violate the
/// rule itself.
const MACHINE: [&str; 3] = [concat!("/ro", "ot/"), concat!("/wo", "rk/"), concat!("/ho", "me/")];
/// The directories with code. Text in a document is treated as a repository path if it begins with one of these
/// directories.
const FOLDERS: [&str; 9] =
    ["state/", "raft/", "net/", "node/", "cli/", "chaos-tests/", "docs/", "examples/", ".ci/"];

/// Maximum width of prose. Tables and commands may be wider.
const COLUMNS_MAX: usize = 160;

/// The lines of a page outside of code blocks, with their numbers.
fn prose(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    let lines = page.lines().enumerate().map(|(index, line)| (index + 1, line));
    lines.filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        fenced ^= is_fence;
        !fenced && !is_fence
    })
}

/// Texts between single backticks, outside of code blocks.
fn quoted(file: &Text) -> Vec<(usize, String)> {
    let parts = |(number, line): (usize, &str)| {
        let parts: Vec<_> = line.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        parts.into_iter().map(move |part| (number, part))
    };
    prose(&file.content).flat_map(parts).collect()
}

/// The anchors of a page's headings, as GitHub derives them.
fn anchors(page: &str) -> Vec<String> {
    let headings = prose(page).filter_map(|(_, line)| line.strip_prefix('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = text.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect::<String>()
    };
    headings.map(anchor).collect()
}

/// Targets of `[text](target)`.
fn links(file: &Text) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (index, line) in file.content.lines().enumerate() {
        for (at, _) in line.match_indices("](") {
            let target = line[at + 2..].split(')').next().unwrap_or_default();
            found.push((index + 1, target.to_owned()));
        }
    }
    found
}

#[test]
fn links_in_documents_are_valid() {
    let mut findings = Vec::new();
    for file in files(&[".md"]) {
        let own = root().join(&file.path);
        let folder = own.parent().expect("a file is in a folder");
        for (line, target) in links(&file).into_iter().filter(|(_, it)| !it.contains("://")) {
            let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let path = if path.is_empty() { own.clone() } else { folder.join(path) };
            let has_anchor = || {
                let page = std::fs::read_to_string(&path).unwrap_or_default();
                anchor.is_empty() || anchors(&page).iter().any(|it| it == anchor)
            };
            if !path.exists() || !has_anchor() {
                findings.push(format!("{} leads to {target}", file.at(line)));
            }
        }
    }
    expect_none("links that lead nowhere", &findings);
}

#[test]
fn prose_fits_on_a_screen() {
    let mut findings = Vec::new();
    for file in files(&[".md"]) {
        for (number, line) in prose(&file.content) {
            let columns = line.chars().count();
            if columns > COLUMNS_MAX && !line.starts_with('|') {
                findings.push(format!("{}: {columns} columns", file.at(number)));
            }
        }
    }
    expect_none("prose over 160 columns", &findings);
}

#[test]
fn files_that_documents_name_exist() {
    let mut findings = Vec::new();
    for file in files(&[".md"]) {
        for (line, text) in quoted(&file) {
            let is_path = FOLDERS.iter().any(|folder| text.starts_with(folder))
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
            if is_path && !root().join(&text).exists() {
                findings.push(format!("{} names {text}", file.at(line)));
            }
        }
    }
    expect_none("files that do not exist", &findings);
}

#[test]
fn every_document_is_in_the_index() {
    let index = std::fs::read_to_string(root().join("docs/README.md")).expect("the index exists");
    let missing: Vec<_> = files(&[".md"])
        .into_iter()
        .filter_map(|file| file.path.strip_prefix("docs/").map(str::to_owned))
        .filter(|path| path != "README.md" && !index.contains(&format!("({path})")))
        .collect();
    expect_none("documents that docs/README.md does not list", &missing);
}

#[test]
fn messages_in_the_reference_exist() {
    let is_break = |line: &str| line.ends_with('\\');
    let mut messages = String::new();
    for file in files(&[".rs"]) {
        for line in file.content.lines() {
            // A backslash at the end of a line continues the string.
            let rest = if is_break(&messages) { line.trim_start() } else { line };
            messages.truncate(messages.len() - usize::from(is_break(&messages)));
            messages.push_str(rest);
        }
    }
    let page = std::fs::read_to_string(root().join("docs/reference/messages.md"))
        .expect("the page exists");
    let shown = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let parts = shown.flat_map(|message| message.split(['…', '(', ')'])).map(str::trim);
    let unknown: Vec<_> =
        parts.filter(|part| !messages.contains(*part)).map(str::to_owned).collect();
    expect_none("messages that the program does not have", &unknown);
}

#[test]
fn no_document_has_paths_of_one_machine() {
    let mut findings = Vec::new();
    for file in files(&[".rs", ".ts", ".tsx", ".md", ".toml", ".json", "run"]) {
        for (index, line) in file.content.lines().enumerate() {
            if let Some(path) = MACHINE.iter().find(|path| line.contains(**path)) {
                findings.push(format!("{} has {path}", file.at(index + 1)));
            }
        }
    }
    expect_none("paths that exist only on one machine", &findings);
}
