//! Compares an output with the page, word by word. A word that differs between runs matches any word of its kind.

use anyhow::{Result, ensure};

/// The beginnings of lines that the page leaves out: progress, which depends on the speed of the host.
const PROGRESS: [&str; 7] = [
    "shop_web: ",
    "shop_web.",
    "shop_db: ",
    "shop_db.",
    "copying shop_data ",
    "stopping the tasks",
    "starting the tasks",
];

/// Returns the page's ids and tokens, each with its printed value. A web server may be on any `running` machine.
pub(super) fn compare(
    shown: &str,
    printed: &str,
    running: &[&str],
) -> Result<Vec<(String, String)>> {
    let (expected, found) = (lines(shown), lines(printed));
    let patterns =
        |lines: &[Vec<&str>]| lines.iter().map(|line| pattern(line, running)).collect::<Vec<_>>();
    ensure!(
        patterns(&expected) == patterns(&found),
        "the page shows\n{shown}but the output is\n{printed}"
    );

    let pairs = expected.concat().into_iter().zip(found.concat());
    let values = pairs.filter(|(word, _)| matches!(kind(word), "<id>" | "<token>"));
    Ok(values.map(|(word, value)| (word.to_owned(), value.to_owned())).collect())
}

/// The words of each line, without progress and without the age of a task.
fn lines(text: &str) -> Vec<Vec<&str>> {
    let is_progress = |line: &str| PROGRESS.iter().any(|start| line.starts_with(start));
    let mut lines = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !is_progress(line)) {
        let mut words: Vec<_> = line.split_whitespace().collect();
        // The columns of a table are at least three spaces apart.
        let state = line.split("   ").find(|cell| cell.ends_with(" ago"));
        if let Some((state, end)) = state.zip(words.iter().position(|word| *word == "ago")) {
            words.drain(end + 2 - state.split_whitespace().count()..end);
        }
        lines.push(words);
    }
    // `stack rm` lists its objects in no fixed order.
    if text.contains(" removed\n") {
        lines.sort();
    }
    lines
}

fn pattern(line: &[&str], running: &[&str]) -> String {
    let is_web_server = line.iter().any(|word| word.starts_with("shop_web."));
    let is_any_node = |word| is_web_server && running.contains(word);
    let words = line.iter().map(|word| if is_any_node(word) { "<node>" } else { kind(word) });
    words.collect::<Vec<_>>().join(" ")
}

/// The kind of a word that differs between runs, or else the word itself.
fn kind(word: &str) -> &str {
    let bare = word.trim_matches(['(', ')', '.']);
    let is_id = [12, 25, 32].contains(&bare.len())
        && bare.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    let is_triple = |separator: char| {
        bare.split(separator).map(|part| part.parse::<u16>().is_ok()).eq([true; 3])
    };
    match word {
        "Leader" | "Reachable" => "<voter>",
        _ if word.starts_with("SWMTKN-1-") => "<token>",
        _ if word.ends_with("MiB") => "<size>",
        _ if is_id => "<id>",
        _ if is_triple('-') => "<date>",
        _ if is_triple(':') => "<time>",
        _ if is_triple('.') => "<version>",
        _ => word,
    }
}

#[test]
fn only_what_differs_between_runs_may_differ() -> Result<()> {
    let shown = "8n3hi83n3yts   shop_web.1   nginx:1.28   box2   Running   Running 3 seconds ago";
    let accepts = |from, to| compare(shown, &shown.replace(from, to), &["box1", "box2"]).is_ok();
    for (from, to) in [("8n3", "abc"), ("box2", "box1"), ("3 seconds", "about a minute")] {
        ensure!(accepts(from, to), "{to} is refused");
    }
    for (from, to) in
        [("box2", "box3"), ("1.28", "1.27"), ("Running 3", "Failed 3"), ("ago", "ago\nwarning")]
    {
        ensure!(!accepts(from, to), "{to} is accepted");
    }
    Ok(())
}
