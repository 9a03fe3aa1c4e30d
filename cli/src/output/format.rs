//! `--format table|json|'{{.Field}}'|'table {{.Field}}\t{{.Other}}'`.

use std::str::FromStr;

use swarm_options::template::{Template, TemplateError};

/// The output format for objects.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Format {
    /// The default table of the command.
    #[default]
    Table,
    /// One JSON object per line.
    Json,
    /// A custom line for each object.
    Template(Template),
    /// A custom table with headers from the field names.
    TemplateTable(Template),
}

impl FromStr for Format {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Self, TemplateError> {
        match text {
            "table" => Ok(Self::Table),
            "json" => Ok(Self::Json),
            _ => match text.strip_prefix("table ") {
                Some(columns) => columns.trim_start().parse().map(Self::TemplateTable),
                None if text.contains("{{") => text.parse().map(Self::Template),
                None => Err(TemplateError::new(format!(
                    "\"{text}\" is not a format: write table, json or a template like '{{{{.ID}}}}'"
                ))),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_told_apart() {
        assert_eq!("table".parse(), Ok(Format::Table));
        assert_eq!("json".parse(), Ok(Format::Json));
        assert!(matches!("{{.ID}}".parse(), Ok(Format::Template(_))));
        assert!(matches!("table {{.ID}}".parse(), Ok(Format::TemplateTable(_))));
        let error = "yaml".parse::<Format>().expect_err("is unknown").to_string();
        assert!(error.contains("{{.ID}}"), "{error}");
    }
}
