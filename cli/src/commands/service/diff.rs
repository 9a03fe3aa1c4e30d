//! `swarm service diff`: compares two versions of a service.

use clap::Args;
use serde_json::Value;
use swarm_native::json;
use swarm_native::types::{Difference, SpecDiff};

use super::path;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::escape::one_line;
use crate::output::format::Format;
use crate::output::{inspect, line, secret};

/// Show how two versions of a service differ
///
/// Without a version, shows the last change. With one version, compares that version with the current version.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm service diff web\n  \
    swarm service diff web 42\n  \
    swarm service diff web 42 57")]
pub(crate) struct Diff {
    /// Name or id
    service: String,
    /// A version from `swarm service history`
    #[arg(value_name = "VERSION")]
    from: Option<u64>,
    /// Second version [default: the current one]
    #[arg(value_name = "VERSION")]
    to: Option<u64>,
    /// json (one line) or a template like '{{.Differences}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
}

impl Diff {
    /// Shows the fields that differ.
    ///
    /// # Errors
    /// When the service or the version does not exist.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let target = format!("{}/diff", path(&self.service));
        let text = |version: Option<u64>| version.map(|version| version.to_string());
        let (from, to) = (text(self.from), text(self.to));
        let given = [("from", &from), ("to", &to)];
        let query: Vec<_> = given
            .iter()
            .filter_map(|(key, version)| version.as_deref().map(|version| (*key, version)))
            .collect();
        let object: Value = client.get(&target, &query).await?;
        if let Some(format) = &self.format
            && *format != Format::Table
        {
            return inspect::one(&object, format);
        }
        let diff: SpecDiff = json::from_value(&object).map_err(|error| {
            Failure::failed(format!("the node's answer is not understood: {error}"))
        })?;
        line(&text_of(&diff))
    }
}

/// The value for display, with secrets hidden.
fn shown(field: &str, value: &Value) -> String {
    match (field.split_once(".Env."), value) {
        (Some((_, name)), Value::String(value)) => {
            Value::from(secret::shown(name, value)).to_string()
        }
        (None, Value::Array(items)) if field.ends_with(".Command") => {
            let words: Vec<_> = items.iter().filter_map(Value::as_str).collect();
            Value::from(secret::words(words)).to_string()
        }
        _ => swarm_model::file_system::without_passwords(&value.to_string()),
    }
}

fn text_of(diff: &SpecDiff) -> String {
    let mut lines = vec![format!("--- version {}", diff.from), format!("+++ version {}", diff.to)];
    lines.extend(difference_lines(&diff.differences));
    if diff.differences.is_empty() {
        lines.push("no difference".to_owned());
    }
    lines.join("\n")
}

/// A line for each removed value and a line for each added value.
pub(crate) fn difference_lines(differences: &[Difference]) -> Vec<String> {
    let mut lines = Vec::new();
    for difference in differences {
        let field = &difference.field;
        let line = |sign: char, value: &Value| {
            one_line(&format!("{sign} {field}: {}", shown(field, value)))
        };
        lines.extend(difference.from.iter().map(|value| line('-', value)));
        lines.extend(difference.to.iter().map(|value| line('+', value)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn differences_are_shown_line_by_line() {
        let diff = serde_json::from_value(json!({"From": 3, "To": 7, "Differences": [
            {"Field": "Labels.a", "From": null, "To": "1"},
            {"Field": "Mode.Replicated.Replicas", "From": 2, "To": 3}
        ]}));
        let expect = "--- version 3\n+++ version 7\n+ Labels.a: \"1\"\n\
            - Mode.Replicated.Replicas: 2\n+ Mode.Replicated.Replicas: 3";
        assert_eq!(text_of(&diff.expect("is a diff")), expect);
    }

    #[test]
    fn a_secret_that_changed_is_not_shown() {
        let env = "TaskTemplate.Runtime.Process.Env";
        let diff = serde_json::from_value(json!({"From": 3, "To": 7, "Differences": [
            {"Field": format!("{env}.API_TOKEN"), "From": "old", "To": "new"},
            {"Field": format!("{env}.MODE"), "From": null, "To": "a\nb"}
        ]}));
        let text = text_of(&diff.expect("is a diff"));
        let lines: Vec<_> = text.lines().skip(2).collect();
        let want = [
            format!("- {env}.API_TOKEN: \"********\""),
            format!("+ {env}.API_TOKEN: \"********\""),
            format!("+ {env}.MODE: \"a\\nb\""),
        ];
        assert_eq!(lines, want);
    }
}
