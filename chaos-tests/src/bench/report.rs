//! The table of results: each row has a measured figure, its baseline, their ratio, the target, and whether the
//! target was met.

use std::io::{self, Write};
use std::time::Duration;

use super::samples::Span;

/// A row of the table.
#[derive(Debug, Clone, Default)]
pub struct Row {
    /// The measured quantity.
    pub what: String,
    /// The result.
    pub figure: String,
    /// The baseline: what the machine achieves without swarm, measured in the same run.
    pub raw: String,
    /// The ratio of the figure to the baseline.
    pub ratio: String,
    /// The target.
    pub target: String,
    /// Whether the target was met; `None` if there is none.
    pub met: Option<bool>,
}

impl Row {
    /// A row for a duration that must not exceed `target`. `raw` is the name and the duration of the baseline.
    pub fn span(what: &str, figure: Duration, raw: (&str, Duration), target: Duration) -> Self {
        let ratio = figure.as_secs_f64() / raw.1.as_secs_f64().max(1e-9);
        Self {
            what: what.to_owned(),
            figure: Span(figure).to_string(),
            raw: format!("{} {}", raw.0, Span(raw.1)),
            ratio: format!("{ratio:.1}×"),
            target: format!("≤ {}", Span(target)),
            met: Some(figure <= target),
        }
    }

    /// A row for a duration that must not exceed `target`, without a baseline.
    pub(super) fn alone(what: &str, figure: Duration, target: Duration) -> Self {
        Self {
            raw: String::new(),
            ratio: String::new(),
            ..Self::span(what, figure, ("", figure), target)
        }
    }

    fn cells(&self) -> [&str; 6] {
        let met = match self.met {
            Some(true) => "yes",
            Some(false) => "NO",
            None => "",
        };
        [&self.what, &self.figure, &self.raw, &self.ratio, &self.target, met]
    }
}

const HEADS: [&str; 6] = ["what", "measured", "raw limit", "ratio", "target", "met"];

/// All results. Progress is printed on stderr.
#[derive(Debug, Default)]
pub struct Report {
    rows: Vec<Row>,
}

impl Report {
    /// An empty report.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a row, and prints it at once on stderr.
    pub fn add(&mut self, row: Row) {
        self.note(&row.cells().join(" | "));
        self.rows.push(row);
    }

    /// Prints progress on stderr.
    pub fn note(&self, text: &str) {
        // A closed stderr does not stop the benchmark.
        writeln!(io::stderr(), "{text}").ok();
    }

    /// Whether every target was met.
    pub fn all_met(&self) -> bool {
        self.rows.iter().all(|row| row.met != Some(false))
    }

    /// Writes the table, as Markdown or in aligned columns.
    ///
    /// # Errors
    /// When `to` cannot be written.
    pub fn write(&self, to: &mut dyn Write, markdown: bool) -> io::Result<()> {
        let rows = || std::iter::once(HEADS).chain(self.rows.iter().map(Row::cells));
        if markdown {
            for (number, cells) in rows().enumerate() {
                writeln!(to, "| {} |", cells.join(" | "))?;
                if number == 0 {
                    writeln!(to, "|{}", "---|".repeat(cells.len()))?;
                }
            }
            return Ok(());
        }
        let width = |column: usize| rows().map(|cells| cells[column].chars().count()).max();
        for cells in rows() {
            let mut line = String::new();
            for (column, cell) in cells.iter().enumerate() {
                let width = width(column).unwrap_or_default();
                line += &format!("{cell:width$}  ");
            }
            writeln!(to, "{}", line.trim_end())?;
        }
        Ok(())
    }
}
