//! The templates of `--format`, a subset of Go templates: `{{.A.B}}`, `{{json .A}}`, `{{.A | upper}}`,
//! `{{index .A "key"}}`.
//!
//! There are no conditions and no loops. Use `--format json` and a JSON tool instead.

use std::str::FromStr;

use serde_json::Value;
use swarm_model::template::{Piece, pieces};

/// Fields whose objects have arbitrary keys. Looking up an unknown key in such an object yields an empty value,
/// not an error.
const FREE_KEYS: [&str; 4] = ["Labels", "Env", "Attributes", "EngineLabels"];

/// Whether the object in `field` has arbitrary keys.
pub fn has_free_keys(field: &str) -> bool {
    FREE_KEYS.contains(&field)
}

/// Why a template is invalid, or cannot be applied to an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateError(String);

impl TemplateError {
    /// An error with this reason.
    pub fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

impl std::fmt::Display for TemplateError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for TemplateError {}

/// A function that is applied to a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Function {
    Json,
    Upper,
    Lower,
    Len,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Field { path: Vec<String>, functions: Vec<Function> },
}

impl Part {
    fn text(&self, object: &Value) -> Result<String, TemplateError> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::Field { path, functions } => {
                let value = lookup(object, path)?.clone();
                let value = functions.iter().fold(value, |value, function| function.of(&value));
                Ok(plain(&value))
            }
        }
    }
}

/// A parsed template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
}

impl FromStr for Template {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Self, TemplateError> {
        let parts = pieces(text, end_of).map(|piece| match piece {
            Ok(Piece::Text(text)) => Ok(Part::Text(unescaped(text))),
            Ok(Piece::Field(field)) => expression(field),
            Err(unclosed) => Err(TemplateError::new(unclosed.to_string())),
        });
        Ok(Self { parts: parts.collect::<Result<_, _>>()? })
    }
}

impl Template {
    /// The text for one object.
    ///
    /// # Errors
    /// When the template uses a field that the object lacks. The message lists the existing fields.
    pub fn render(&self, object: &Value) -> Result<String, TemplateError> {
        self.parts.iter().map(|part| part.text(object)).collect()
    }

    /// The text for one object, split into table columns. Only tabs in the template separate columns; tabs in
    /// values do not.
    ///
    /// # Errors
    /// The same as for [`Template::render`].
    pub fn cells(&self, object: &Value) -> Result<Vec<String>, TemplateError> {
        let mut cells = vec![String::new()];
        for part in &self.parts {
            let text = part.text(object)?;
            let mut columns = match part {
                Part::Text(_) => text.split('\t').collect(),
                Part::Field { .. } => vec![text.as_str()],
            }
            .into_iter();
            if let (Some(cell), Some(rest)) = (cells.last_mut(), columns.next()) {
                cell.push_str(rest);
            }
            cells.extend(columns.map(str::to_owned));
        }
        Ok(cells)
    }

    /// The column headers. Each is derived from the last segment of a field's path.
    pub fn header(&self) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Field { path, .. } => header_of(path.last().map_or("", String::as_str)),
        };
        self.parts.iter().map(part).collect()
    }
}

/// Converts `DesiredState` to `DESIRED STATE`, and `ID` to `ID`.
fn header_of(field: &str) -> String {
    let mut header = String::new();
    let mut lower_before = false;
    for c in field.chars() {
        if c.is_uppercase() && lower_before {
            header.push(' ');
        }
        lower_before = c.is_lowercase();
        header.extend(c.to_uppercase());
    }
    header
}

fn unescaped(text: &str) -> String {
    text.replace("\\t", "\t").replace("\\n", "\n")
}

/// The position of the closing braces. Braces within quotes do not count.
fn end_of(inside: &str) -> Option<usize> {
    let mut quoted = false;
    inside.char_indices().find_map(|(at, c)| {
        quoted ^= c == '"';
        (!quoted && inside[at..].starts_with("}}")).then_some(at)
    })
}

/// A word within the braces.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Word {
    /// `.Field`, a function or a number.
    Plain(String),
    /// `"text"`
    Quoted(String),
    /// `|`
    Pipe,
}

/// The words of an expression. `None` if a quote is not closed.
fn words(text: &str) -> Option<Vec<Word>> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, tail) = match first {
            '"' => {
                let (quoted, tail) = rest[1..].split_once('"')?;
                (Word::Quoted(quoted.to_owned()), tail)
            }
            '|' => (Word::Pipe, &rest[1..]),
            _ => {
                let is_end = |c: char| c.is_whitespace() || c == '|' || c == '"';
                let (word, tail) = rest.split_at(rest.find(is_end).unwrap_or(rest.len()));
                (Word::Plain(word.to_owned()), tail)
            }
        };
        words.push(word);
        rest = tail.trim_start();
    }
    Some(words)
}

/// Parses the text between the braces, like `.A.B`, `json .A`, `index .A "b"` or `.A | json | upper`.
fn expression(text: &str) -> Result<Part, TemplateError> {
    let wrong = || {
        TemplateError::new(format!(
            "\"{{{{{text}}}}}\": write {{{{.Field}}}}, {{{{json .Field}}}}, {{{{.Field | upper}}}} (json, upper, \
             lower, len) or {{{{index .Labels \"key\"}}}}"
        ))
    };
    let words = words(text.trim().trim_matches('-')).ok_or_else(wrong)?;
    let mut stages = words.split(|word| *word == Word::Pipe);
    let first = stages.next().unwrap_or_default();
    let at = first.iter().position(|word| matches!(word, Word::Plain(it) if it.starts_with('.')));
    let (before, operand) = first.split_at(at.ok_or_else(wrong)?);
    let (field, keys) = operand.split_first().ok_or_else(wrong)?;
    let names = |word: &Word| match word {
        Word::Plain(path) => {
            path.split('.').filter(|it| !it.is_empty()).map(str::to_owned).collect()
        }
        Word::Quoted(_) | Word::Pipe => Vec::new(),
    };
    let mut path: Vec<String> = names(field);
    let is_index = before.last() == Some(&Word::Plain("index".to_owned()));
    if is_index == keys.is_empty() {
        return Err(wrong());
    }
    path.extend(keys.iter().map(|key| match key {
        Word::Plain(key) | Word::Quoted(key) => key.clone(),
        Word::Pipe => String::new(),
    }));
    let functions = before[..before.len() - usize::from(is_index)].iter().rev();
    let mut all = Vec::new();
    for word in functions.chain(stages.flatten()) {
        match word {
            Word::Plain(name) => all.push(function(name)?),
            Word::Quoted(_) | Word::Pipe => return Err(wrong()),
        }
    }
    Ok(Part::Field { path, functions: all })
}

fn function(name: &str) -> Result<Function, TemplateError> {
    match name {
        "json" => Ok(Function::Json),
        "upper" => Ok(Function::Upper),
        "lower" => Ok(Function::Lower),
        "len" => Ok(Function::Len),
        _ => {
            let reason = format!("\"{name}\" is not one of the functions json, upper, lower, len");
            Err(TemplateError::new(reason))
        }
    }
}

impl Function {
    fn of(self, value: &Value) -> Value {
        match self {
            Self::Json => Value::String(value.to_string()),
            Self::Upper => Value::String(plain(value).to_uppercase()),
            Self::Lower => Value::String(plain(value).to_lowercase()),
            Self::Len => Value::from(match value {
                Value::Array(items) => items.len(),
                Value::Object(fields) => fields.len(),
                Value::String(text) => text.chars().count(),
                Value::Null | Value::Bool(_) | Value::Number(_) => 0,
            }),
        }
    }
}

/// A value as text. A string has no quotes, null is empty, and any other value is JSON.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

fn lookup<'a>(object: &'a Value, path: &[String]) -> Result<&'a Value, TemplateError> {
    let mut value = object;
    let mut parent = "";
    for (at, name) in path.iter().enumerate() {
        value = match value {
            // An arbitrary key may contain dots. The dots cannot be mistaken for path separators, because the
            // value of such a key has no fields.
            Value::Object(fields) if has_free_keys(parent) => {
                return Ok(fields.get(&path[at..].join(".")).unwrap_or(&Value::Null));
            }
            Value::Object(fields) => fields.get(name).ok_or_else(|| {
                let known: Vec<_> = fields.keys().map(|key| format!(".{key}")).collect();
                let reason = format!("there is no field .{name}; there are {}", known.join(" "));
                TemplateError::new(reason)
            })?,
            Value::Array(items) => {
                let item = name.parse().ok().and_then(|at: usize| items.get(at));
                item.unwrap_or(&Value::Null)
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Ok(&Value::Null);
            }
        };
        parent = name;
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[track_caller]
    fn check(template: &str, want: &str) {
        let object = json!({
            "ID": "abc", "Spec": {"Name": "web", "Labels": {"zone": "a", "com.example.team": "blue"}}, "Count": 3,
            "Drain": null, "List": ["x", "y"]
        });
        let rendered = template.parse::<Template>().and_then(|template| template.render(&object));
        assert_eq!(rendered, Ok(want.to_owned()), "{template}");
    }

    #[test]
    fn fields_are_replaced() {
        check("{{.ID}}", "abc");
        check("{{ .Spec.Name }}: {{.Count}}", "web: 3");
        check(r"{{.ID}}\t{{.Spec.Labels.zone}}", "abc\ta");
        check("no fields", "no fields");
    }

    #[test]
    fn functions_are_written_before_or_after_the_field() {
        check("{{json .Spec.Labels}}", r#"{"com.example.team":"blue","zone":"a"}"#);
        check("{{.Spec.Name | upper}}", "WEB");
        check("{{upper .ID}}", "ABC");
        check("{{len .List}} {{.List | len}}", "2 2");
        check("{{json .ID}}", r#""abc""#);
    }

    #[test]
    fn keys_may_have_dots_and_lists_have_numbers() {
        check(r#"{{index .Spec.Labels "com.example.team"}}"#, "blue");
        check(r#"<{{upper index .Spec.Labels "com.example.team" | len}}>"#, "<4>");
        check("{{.Spec.Labels.com.example.team}}", "blue");
        check(r#"<{{index .Spec.Labels "no}}ne"}}>"#, "<>");
        check("{{index .List 1}}{{index .List 2}}", "y");
        check(r#"{{index .Spec "Name"}}"#, "web");
    }

    #[test]
    fn missing_labels_and_fields_of_missing_objects_are_empty() {
        check("<{{.Spec.Labels.rack}}{{.Drain.Since}}>", "<>");
    }

    #[test]
    fn mistakes_are_named() {
        let error = |text: &str| match text.parse::<Template>() {
            Ok(template) => template.render(&json!({"ID": 1})).expect_err(text).to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(error("{{.Id}}"), "there is no field .Id; there are .ID");
        assert!(error("{{.ID").contains("without"));
        assert!(error("{{ID}}").contains("{{.Field}}"));
        assert!(error("{{reverse .ID}}").contains("reverse"));
        for text in
            ["{{index .ID}}", "{{.ID 1}}", r#"{{index .ID "a}}"#, r#"{{.ID | "a"}}"#, "{{}}"]
        {
            assert!(error(text).contains("{{"), "{text}");
        }
    }

    #[test]
    fn headers_come_from_field_names() {
        let template: Template = r"{{.ID}}\t{{.Spec.DesiredState}}".parse().expect("is valid");
        assert_eq!(template.header(), "ID\tDESIRED STATE");
    }
}
