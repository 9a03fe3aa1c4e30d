//! Prints lists as a table, as JSON lines, with a template, or as ids only.

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use swarm_options::{key_value, template};

use super::filter::Filter;
use super::format::Format;
use super::{escape, exact, table};
use crate::exit::Failure;

/// Length of ids in tables, in characters.
const SHORT_ID: usize = 12;
/// Maximum length of errors and other long texts in tables, in characters.
const SHORT_TEXT: usize = 70;
/// Maximum length of commands in tables, in characters. It is short because other columns need the space.
const SHORT_COMMAND: usize = 30;

/// The options of the lists that the node filters.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ListOptions {
    #[command(flatten)]
    pub(crate) show: ShowOptions,
    /// Read this node's own copy, without asking the leader
    #[arg(long)]
    pub(crate) stale: bool,
}

/// The options of all lists.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ShowOptions {
    /// Show only items that match KEY=VALUE; may be repeated (same key: any value matches)
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = key_value::filter)]
    pub(crate) filters: Vec<(String, String)>,
    /// table, json (one object per line) or a template like '{{.ID}} {{.Name}}'
    #[arg(long, value_name = "FORMAT")]
    pub(crate) format: Option<Format>,
    /// Show only the column that identifies the rows, usually the id
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Do not shorten ids and texts
    #[arg(long)]
    pub(crate) no_trunc: bool,
}

impl ShowOptions {
    /// Whether the output is the command's default table.
    pub(crate) fn is_for_people(&self) -> bool {
        !self.quiet && matches!(self.format, None | Some(Format::Table))
    }
}

/// How the text in a column is shortened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    /// An id, shortened to its first characters.
    Id,
    /// A long text, shortened with an ellipsis.
    Text,
    /// A command line, shortened further than other texts.
    Command,
    /// Not shortened.
    No,
}

/// One row of a list. Tables and `--format` templates take their values from the row's JSON form.
pub(crate) trait Row: Serialize {
    /// The field that identifies the row, which `--quiet` prints.
    const KEY: &str = "ID";
    /// Whether the node has applied `--filter`. Otherwise the rows are filtered by their columns.
    const IS_FILTERED: bool = false;

    /// The text that the default table shows for a field; `None` to show the field's JSON value.
    fn cell(&self, _field: &str) -> Option<String> {
        None
    }
}

/// A column of a table: the field, the header, and how to shorten the text.
pub(crate) type Column = (&'static str, &'static str, Cut);

impl ListOptions {
    /// The filters in the form of the API; `None` if there are none.
    pub(crate) fn query(&self) -> Option<String> {
        filters_json(&self.show.filters)
    }
}

/// Filters in the form of the API, like `{"name":["web"]}`; `None` if there are none.
pub(crate) fn filters_json(filters: &[(String, String)]) -> Option<String> {
    let mut map = std::collections::BTreeMap::<&str, Vec<&str>>::new();
    for (key, value) in filters {
        map.entry(key).or_default().push(value);
    }
    let json = serde_json::json!(map).to_string();
    (!map.is_empty()).then_some(json)
}

/// The text of a whole list; empty if there is nothing to print.
///
/// # Errors
/// When the template names a field that the rows do not have, or a filter names no column.
pub(crate) fn render<R: Row>(
    rows: &[R],
    columns: &[Column],
    options: &ShowOptions,
) -> Result<String, Failure> {
    let objects: Vec<Value> = rows
        .iter()
        .map(serde_json::to_value)
        .collect::<Result<_, _>>()
        .map_err(|error| Failure::failed(format!("cannot show the answer: {error}")))?;
    let filter = Filter::new(if R::IS_FILTERED { &[] } else { &options.filters }, columns)?;
    let (rows, objects): (Vec<&R>, Vec<Value>) =
        rows.iter().zip(objects).filter(|(row, object)| filter.admits(*row, object)).unzip();

    if options.quiet {
        let ids: Vec<_> = objects.iter().map(|object| template::plain(&object[R::KEY])).collect();
        return Ok(ids.join("\n"));
    }
    let usage = |error: template::TemplateError| Failure::usage(format!("--format: {error}"));
    match options.format.clone().unwrap_or_default() {
        Format::Table => {
            let headers: Vec<_> = columns.iter().map(|(_, header, _)| *header).collect();
            let cells = |(row, object): (&R, &Value)| {
                let text = |field: &str| {
                    row.cell(field).unwrap_or_else(|| template::plain(&object[field]))
                };
                columns.iter().map(|(field, _, cut)| cut.apply(text(field), options)).collect()
            };
            let cells: Vec<_> = rows.into_iter().zip(&objects).map(cells).collect();
            Ok(table::render(&headers, &cells))
        }
        Format::Json => {
            let lines: Result<Vec<_>, _> = rows.iter().map(serde_json::to_string).collect();
            let lines = lines.map_err(|error| Failure::failed(error.to_string()))?;
            Ok(escape::json(&lines.join("\n")))
        }
        Format::Template(template) => {
            let lines: Result<Vec<_>, _> = objects.iter().map(|o| template.render(o)).collect();
            Ok(lines.map_err(usage)?.join("\n"))
        }
        Format::TemplateTable(template) => {
            let header = template.header();
            let headers: Vec<_> = header.split('\t').collect();
            let mut rows = Vec::new();
            for object in &objects {
                rows.push(template.cells(object).map_err(usage)?);
            }
            Ok(table::render(&headers, &rows))
        }
    }
}

/// Prints a list to stdout.
///
/// # Errors
/// When the template is invalid for the rows, or stdout is closed.
pub(crate) fn show<R: Row>(
    rows: &[R],
    columns: &[Column],
    options: &ShowOptions,
) -> Result<(), Failure> {
    let text = render(rows, columns, options)?;
    if text.is_empty() { Ok(()) } else { exact(&text) }
}

impl Cut {
    fn apply(self, text: String, options: &ShowOptions) -> String {
        match self {
            Self::No => text,
            Self::Id | Self::Text | Self::Command if options.no_trunc => text,
            Self::Id => {
                let (id, mark) = text.split_once(' ').unwrap_or((&text, ""));
                let short: String = id.chars().take(SHORT_ID).collect();
                if mark.is_empty() { short } else { format!("{short} {mark}") }
            }
            Self::Text => shortened(text, SHORT_TEXT),
            Self::Command => shortened(text, SHORT_COMMAND),
        }
    }
}

/// Shortens a text to at most `most` characters, with an ellipsis at its end.
fn shortened(text: String, most: usize) -> String {
    match text.chars().count() > most {
        true => text.chars().take(most - 1).chain(['…']).collect(),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    impl Row for Value {}

    const COLUMNS: [Column; 2] = [("ID", "ID", Cut::Id), ("Error", "ERROR", Cut::Text)];

    #[track_caller]
    fn check(options: &ShowOptions, want: &str) {
        let rows = [json!({"ID": "0123456789abcdef", "Error": "x".repeat(80)})];
        assert_eq!(render(&rows, &COLUMNS, options), Ok(want.to_owned()));
    }

    fn formatted(format: &str) -> ShowOptions {
        ShowOptions { format: Some(format.parse().expect("is valid")), ..Default::default() }
    }

    #[test]
    fn tables_shorten_texts_unless_no_trunc_is_given() {
        let cut = "x".repeat(69);
        check(&ShowOptions::default(), &format!("ID             ERROR\n0123456789ab   {cut}…"));
        let full = "x".repeat(80);
        check(
            &ShowOptions { no_trunc: true, ..Default::default() },
            &format!("ID                 ERROR\n0123456789abcdef   {full}"),
        );
    }

    #[test]
    fn quiet_shows_whole_ids_only() {
        check(&ShowOptions { quiet: true, ..Default::default() }, "0123456789abcdef");
    }

    #[test]
    fn templates_see_whole_values() {
        check(&formatted("<{{.ID}}>"), "<0123456789abcdef>");
        check(&formatted("table {{.ID}}"), "ID\n0123456789abcdef");
    }

    #[test]
    fn a_value_is_exact_for_programs_and_keeps_its_place_in_tables() {
        let rows = [json!({"ID": "a\tb\nc"})];
        let shown = |format| render(&rows, &COLUMNS, &formatted(format)).expect("is shown");
        assert_eq!(shown("{{.ID}}"), "a\tb\nc");
        assert_eq!(shown("json"), r#"{"ID":"a\tb\nc"}"#);
        assert_eq!(shown(r"table {{.ID}}\t<{{.ID}}>"), "ID        <ID>\na\\tb\\nc   <a\\tb\\nc>");
    }

    #[test]
    fn a_wrong_field_is_a_usage_error() {
        let failure = render(&[json!({"ID": 1})], &COLUMNS, &formatted("{{.Nope}}"));
        assert_eq!(failure.expect_err("no such field").exit, crate::exit::Exit::Usage);
    }

    #[test]
    fn filters_of_one_key_are_gathered() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let filters = [pair("name", "a"), pair("name", "b"), pair("role", "c")];
        assert_eq!(filters_json(&filters).as_deref(), Some(r#"{"name":["a","b"],"role":["c"]}"#));
        assert_eq!(filters_json(&[]), None);
    }
}
