//! The text of a scrape, as OpenMetrics or in the classic format of Prometheus.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

use serde::{Deserialize, Serialize};

/// Longer label values are cut.
const VALUE_CHARS_MAX: usize = 512;

/// A format of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Version 0.0.4 of Prometheus' format.
    Classic,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl Format {
    /// The value of the header `Content-Type`.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Classic => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// The labels of a series, escaped.
#[derive(Debug, Clone, Default)]
pub struct Labels(String);

impl Labels {
    /// These labels and one more.
    #[must_use]
    pub fn with(&self, name: &'static str, value: impl Display) -> Self {
        self.with_text(name, &value.to_string())
    }

    fn with_text(&self, name: &str, value: &str) -> Self {
        let mut text = format!("{}{}{name}=\"", self.0, if self.0.is_empty() { "" } else { "," });
        for letter in value.chars().take(VALUE_CHARS_MAX) {
            match letter {
                '"' | '\\' => text.extend(['\\', letter]),
                '\n' => text.push_str("\\n"),
                _ if letter.is_control() => text.push(char::REPLACEMENT_CHARACTER),
                _ => text.push(letter),
            }
        }
        Self(text + "\"")
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Family {
    help: String,
    is_histogram: bool,
    lines: String,
}

impl Family {
    fn push(&mut self, name: &str, Labels(labels): &Labels, value: &dyn Display) {
        let [open, close] = if labels.is_empty() { ["", ""] } else { ["{", "}"] };
        writeln!(self.lines, "{name}{open}{labels}{close} {value}")
            .expect("a string accepts any text");
    }
}

/// Series by family. They may be added in any order.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Exposition(BTreeMap<String, Family>);

impl Exposition {
    fn family(&mut self, name: &str, help: &str) -> &mut Family {
        self.0
            .entry(name.to_owned())
            .or_insert_with(|| Family { help: help.to_owned(), ..Family::default() })
    }

    /// Adds a series: a counter if `name` ends in `_total`, or else a gauge. `value` is a number.
    pub fn add(&mut self, name: &str, help: &str, labels: &Labels, value: impl Display) {
        self.family(name, help).push(name, labels, &value);
    }

    /// Adds a histogram in seconds. `counts` has one bucket more than `bounds_us`.
    pub fn add_histogram(
        &mut self,
        name: &str,
        help: &str,
        labels: &Labels,
        bounds_us: &[u64],
        (counts, sum_us): (Vec<u64>, u64),
    ) {
        let (family, mut total) = (self.family(name, help), 0);
        family.is_histogram = true;
        let bounds = bounds_us.iter().map(|it| format!("{:?}", *it as f64 / 1e6));
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(counts) {
            total += count;
            family.push(&format!("{name}_bucket"), &labels.with("le", bound), &total);
        }
        family.push(&format!("{name}_count"), labels, &total);
        family.push(&format!("{name}_sum"), labels, &(sum_us as f64 / 1e6));
    }

    /// Keeps the series whose names have one of the `prefixes`, and whose labels begin with `first`.
    pub fn restrict(&mut self, prefixes: &[&str], Labels(first): &Labels) {
        self.0.retain(|name, family| {
            let is_own = |line: &&str| {
                let parts = line.strip_prefix(name.as_str()).and_then(|it| it.split_once('{'));
                line.ends_with('\n')
                    && parts.is_some_and(|(suffix, labels)| {
                        ["", "_bucket", "_count", "_sum"].contains(&suffix)
                            && labels.starts_with(first.as_str())
                    })
            };
            family.lines = family.lines.split_inclusive('\n').filter(is_own).collect();
            prefixes.iter().any(|it| name.starts_with(it))
                && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
                && !family.help.contains('\n')
        });
    }

    /// Keeps the families whose names are `wanted`.
    pub fn retain(&mut self, wanted: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| wanted(name));
    }

    /// The text.
    pub fn render(self, format: Format) -> String {
        let mut text = String::new();
        for (name, Family { help, is_histogram, lines }) in self.0 {
            let (name, kind) = match name.strip_suffix("_total") {
                Some(stem) if format == Format::OpenMetrics => (stem, "counter"),
                Some(_) => (&*name, "counter"),
                None => (&*name, if is_histogram { "histogram" } else { "gauge" }),
            };
            write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{lines}")
                .expect("a string accepts any text");
        }
        text + if format == Format::OpenMetrics { "# EOF\n" } else { "" }
    }
}
