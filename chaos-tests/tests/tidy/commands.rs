//! Checks that the code blocks of the manual are tested. If a block calls one of the [`PROGRAMS`], a test must run
//! it.
//!
//! `real/documents.rs` runs the blocks that are marked `console`, and `real/tutorial.rs` all blocks of the
//! tutorial. Any other block counts as tested if a test or a script in `.ci` names the block's page and
//! heading. The rule does not check that the test runs every line of the block.

use super::expect_none;
use super::tree::{Text, files};

/// The programs whose commands need a test.
const PROGRAMS: [&str; 5] = ["swarm", "docker", "kubectl", "install", "apt"];
/// The scripts that run code blocks. They use the shell function `example`, which `.ci/examples.sh` defines.
const SCRIPTS: [&str; 3] = [".ci/examples", ".ci/compose", ".ci/systemd"];
/// The directories of the tests with real daemons.
const TESTS: [&str; 2] = ["chaos-tests/tests/real/", "node/dashboard/tests/"];

/// A code block of a page.
struct Block<'a> {
    /// The number of the line that opens the block.
    line: usize,
    /// The nearest heading above the block.
    heading: &'a str,
    /// The text after the opening backticks.
    language: &'a str,
    /// Its lines.
    lines: Vec<&'a str>,
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let mut found = Vec::new();
    let mut heading = "";
    let mut lines = page.lines().enumerate();
    while let Some((index, line)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let rest = lines.by_ref().map(|(_, line)| line);
            let inside = rest.take_while(|line| line.trim() != "```").collect();
            found.push(Block { line: index + 1, heading, language, lines: inside });
        } else if line.starts_with('#') {
            heading = line.trim_start_matches('#').trim();
        }
    }
    found
}

/// Whether a line calls one of the [`PROGRAMS`] with an argument. The name of a downloaded binary, such as
/// `./swarm-0.5.0-arm64`, also counts.
fn has_command(line: &str) -> bool {
    let code = line.split(" # ").next().unwrap_or(line);
    let words: Vec<&str> = code.split([' ', '(', ';', '|', '&']).collect();
    let is_program = |word: &str| PROGRAMS.contains(&word) || word.starts_with("./swarm-");
    words.windows(2).any(|pair| is_program(pair[0]) && !pair[1].is_empty())
}

/// Whether `runner` runs this block of `page`. `runner` is a test or a script.
fn runs(runner: &Text, page: &str, block: &Block<'_>) -> bool {
    let has = |text: String| runner.content.contains(&text);
    let heading = block.heading;
    if block.language == "console" {
        let name = page.trim_start_matches("docs/").trim_end_matches(".md");
        has(format!("page_says(\"{name}\""))
    } else if page == "docs/tutorial.md" {
        runner.path.ends_with("/tutorial.rs") && has(format!("page(\"{page}\")"))
    } else if SCRIPTS.contains(&runner.path.as_str()) {
        block.language.is_empty() && has(format!("example {page} \"{heading}\""))
    } else if block.lines.first().is_some_and(|line| line.starts_with("$ ")) {
        runner.path.ends_with("/shown_session.rs") && has(format!("/{page}\""))
    } else {
        has(format!("page(\"{page}\")")) && has(format!(", \"{heading}\")"))
    }
}

fn is_manual(path: &str) -> bool {
    let name = path.strip_prefix("docs/");
    ["README.md", "examples/README.md"].contains(&path)
        || name.is_some_and(|name| name != "reference/cli.md" && !name.starts_with("design/"))
}

#[test]
fn a_test_runs_every_block_of_commands() {
    let mut runners = files(&[".rs", ".ts", "examples", "compose", "systemd"]);
    let is_test = |file: &Text| TESTS.iter().any(|folder| file.path.starts_with(folder));
    runners.retain(|file| is_test(file) || SCRIPTS.contains(&file.path.as_str()));
    let mut findings = Vec::new();
    for page in files(&[".md"]).iter().filter(|file| is_manual(&file.path)) {
        for block in blocks(&page.content) {
            let has_commands = block.lines.iter().any(|line| has_command(line));
            if has_commands && !runners.iter().any(|runner| runs(runner, &page.path, &block)) {
                findings.push(format!("{} below \"{}\"", page.at(block.line), block.heading));
            }
        }
    }
    expect_none("blocks that no test runs; mark them `console` or see .ci/examples", &findings);
}

#[test]
fn commands_are_recognized() {
    assert!(has_command("sudo swarm init"));
    assert!(has_command("eval \"$(swarm docker-env)\""));
    assert!(has_command("./swarm-0.5.0-arm64 upgrade --all"));
    assert!(has_command("sudo install swarm-0.5.0-arm64 /usr/local/bin/swarm"));
    assert!(!has_command("cargo run -p swarm-chaos # as docker does"));
}
