//! Templates such as `{{.Service.Name}}` in commands, environments and host names.
//!
//! Replicas check the templates of each command before they apply the command, and members of different versions
//! must get the same result. Templates are therefore always stored in the syntax of version 0.1.0. [`stored`]
//! translates newer syntax into that form.

use std::collections::BTreeMap;

use crate::id::{ServiceId, TaskId};
use crate::slot::Slot;

/// What users write to get two literal opening braces.
const BRACES: &str = r#"{{"{{"}}"#;
/// The stored form of [`BRACES`]. Version 0.1.0 reads this form as a label. The form cannot clash with a real
/// label, because no label key contains a space.
const BRACES_FIELD: &str = r#".Service.Labels. "{{""#;
/// Fields that version 0.1.0 does not know, with their stored forms. Like [`BRACES_FIELD`], each stored form looks
/// like a label.
const NEWER_FIELDS: [(&str, &str); 4] = [
    (".Configs", CONFIGS_FIELD),
    (".Secrets", SECRETS_FIELD),
    (".Task.Index", INDEX_FIELD),
    (".Task.Address", ADDRESS_FIELD),
];
const INDEX_FIELD: &str = ".Service.Labels. Index";
const ADDRESS_FIELD: &str = ".Service.Labels. Address";
const CONFIGS_FIELD: &str = ".Service.Labels. Configs";
const SECRETS_FIELD: &str = ".Service.Labels. Secrets";

/// Maximum size of an expanded text, in bytes. A label that a template repeats would otherwise multiply its size.
const EXPANDED_MAX: usize = 256 * 1024;

/// The values for the fields of a template.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Context {
    /// `.Service.ID`
    pub service_id: String,
    /// `.Service.Name`
    pub service_name: String,
    /// `.Service.Labels.KEY`
    pub service_labels: BTreeMap<String, String>,
    /// `.Task.ID`
    pub task_id: String,
    /// `.Task.Name`: the service name, the slot and the task id, joined by dots.
    pub task_name: String,
    /// `.Task.Slot`. The field `.Task.Index` is this number minus one.
    pub task_slot: String,
    /// `.Task.Address`: the task's address in its first network.
    pub task_address: String,
    /// `.Node.ID`
    pub node_id: String,
    /// `.Node.Hostname`
    pub node_hostname: String,
    /// `.Node.Labels.KEY`
    pub node_labels: BTreeMap<String, String>,
    /// `.Configs`: the directory with the task's configs.
    pub configs: String,
    /// `.Secrets`: the directory with the task's secrets.
    pub secrets: String,
}

/// Why a text is not a valid template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// `{{` without `}}`.
    #[error("\"{{{{\" without \"}}}}\" in template \"{0}\"")]
    Unclosed(String),
    /// The field is unknown.
    #[error(
        "template field \"{0}\" is unknown: use .Service.ID .Service.Name .Service.Labels.KEY \
         .Task.ID .Task.Name .Task.Slot .Task.Index .Task.Address .Node.ID .Node.Hostname \
         .Node.Labels.KEY .Configs .Secrets; for the braces themselves write {braces}",
        braces = BRACES
    )]
    UnknownField(String),
    /// The result has more than this number of bytes.
    #[error("the expanded template exceeds {0} bytes")]
    TooLong(usize),
}

impl Context {
    /// The values of a task and its service. All other fields are empty.
    pub fn of(service: ServiceId, service_name: &str, task: TaskId, slot: Slot) -> Self {
        Self {
            service_id: service.to_string(),
            service_name: service_name.to_owned(),
            task_id: task.to_string(),
            task_name: format!("{service_name}.{slot}.{task}"),
            task_slot: match slot {
                Slot::Job { index, .. } => index.to_string(),
                Slot::JobNode { node, .. } => node.to_string(),
                Slot::Replica(_) | Slot::Node(_) => slot.to_string(),
            },
            ..Self::default()
        }
    }

    fn lookup(&self, field: &str) -> Option<String> {
        let label = |labels: &BTreeMap<String, String>, key: &str| {
            Some(labels.get(key).cloned().unwrap_or_default())
        };
        match field {
            ".Service.ID" => Some(self.service_id.clone()),
            ".Service.Name" => Some(self.service_name.clone()),
            ".Task.ID" => Some(self.task_id.clone()),
            ".Task.Name" => Some(self.task_name.clone()),
            ".Task.Slot" => Some(self.task_slot.clone()),
            ".Node.ID" => Some(self.node_id.clone()),
            ".Node.Hostname" => Some(self.node_hostname.clone()),
            BRACES_FIELD => Some("{{".to_owned()),
            INDEX_FIELD => {
                let slot = self.task_slot.parse::<u32>().unwrap_or_default();
                Some(slot.saturating_sub(1).to_string())
            }
            ADDRESS_FIELD => Some(self.task_address.clone()),
            CONFIGS_FIELD => Some(self.configs.clone()),
            SECRETS_FIELD => Some(self.secrets.clone()),
            _ => {
                if let Some(key) = field.strip_prefix(".Service.Labels.") {
                    label(&self.service_labels, key)
                } else {
                    let key = field.strip_prefix(".Node.Labels.")?;
                    label(&self.node_labels, key)
                }
            }
        }
    }
}

/// A part of a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Piece<'t> {
    /// Literal text; never empty.
    Text(&'t str),
    /// The text between the braces.
    Field(&'t str),
}

/// The parts of `text` in order, up to the first error. `close` receives the text after a field's opening braces,
/// and returns the offset of the closing braces.
pub fn pieces<'t>(
    text: &'t str,
    close: impl Fn(&str) -> Option<usize>,
) -> impl Iterator<Item = Result<Piece<'t>, Error>> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let here = rest.take().filter(|here| !here.is_empty())?;
        let Some(inside) = here.strip_prefix("{{") else {
            let (plain, behind) = here.split_at(here.find("{{").unwrap_or(here.len()));
            rest = Some(behind);
            return Some(Ok(Piece::Text(plain)));
        };
        let Some(end) = close(inside) else {
            return Some(Err(Error::Unclosed(text.to_owned())));
        };
        rest = Some(&inside[end + 2..]);
        Some(Ok(Piece::Field(&inside[..end])))
    })
}

/// Replaces every `{{field}}` in `text`. A label that is not set expands to an empty string. If the directory of
/// the configs is `/`, then `{{.Configs}}/app.conf` expands to `/app.conf`.
///
/// # Errors
/// For an unclosed or unknown field, and for a result of more than 256 KiB.
pub fn expand(text: &str, context: &Context) -> Result<String, Error> {
    expand_up_to(text, context, EXPANDED_MAX)
}

/// Like [`expand`], but the result may have `limit` bytes.
pub(crate) fn expand_up_to(text: &str, context: &Context, limit: usize) -> Result<String, Error> {
    let mut out = String::with_capacity(text.len());
    let mut is_behind_slash = false;
    for piece in pieces(text, |inside| inside.find("}}")) {
        match piece? {
            Piece::Text(text) => {
                out.push_str(text.strip_prefix('/').filter(|_| is_behind_slash).unwrap_or(text));
                is_behind_slash = false;
            }
            Piece::Field(field) => {
                let field = field.trim();
                let value = context.lookup(field);
                let value = value.ok_or_else(|| Error::UnknownField(field.to_owned()))?;
                is_behind_slash = field == CONFIGS_FIELD && value.ends_with('/');
                out.push_str(&value);
            }
        }
        if out.len() > limit {
            return Err(Error::TooLong(limit));
        }
    }
    Ok(out)
}

/// Converts a user's template to the stored form, which [`expand`] reads. `{{"{{"}}` and the fields that version
/// 0.1.0 does not know are rewritten to look like labels.
pub fn stored(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(open) = rest.find("{{") {
        out.push_str(&rest[..open]);
        rest = &rest[open..];
        if let Some(behind) = rest.strip_prefix(BRACES) {
            out.extend(["{{", BRACES_FIELD, "}}"]);
            rest = behind;
        } else {
            let (field, behind) = rest.split_at(rest.find("}}").map_or(rest.len(), |at| at + 2));
            let name = field.trim_start_matches('{').trim_end_matches('}').trim();
            match NEWER_FIELDS.iter().find(|(written, _)| *written == name) {
                Some((_, stored)) => out.extend(["{{", stored, "}}"]),
                None => out.push_str(field),
            }
            rest = behind;
        }
    }
    out.push_str(rest);
    out
}

/// Converts a stored template back to the syntax that users write.
pub fn written(text: &str) -> String {
    // Every field begins with a dot.
    if !text.contains('.') {
        return text.to_owned();
    }
    let braces = text.replace(&format!("{{{{{BRACES_FIELD}}}}}"), BRACES);
    let fields = NEWER_FIELDS.iter();
    fields.fold(braces, |text, (written, stored)| text.replace(stored, written))
}

/// Escapes `text`, so that it reaches the program unchanged. The result is a template in the syntax that users
/// write.
pub fn literal(text: &str) -> String {
    text.replace("{{", BRACES)
}

/// Reverses [`literal`] for a stored template. Fields are not expanded, and appear in the syntax that users write.
pub fn plain(text: &str) -> String {
    written(text).replace(BRACES, "{{")
}

/// Checks that `text` can be expanded.
///
/// # Errors
/// For an unclosed or unknown field.
pub fn check(text: &str) -> Result<(), Error> {
    if !text.contains("{{") {
        return Ok(());
    }
    // Replicas of all versions must agree, so the check has no limit. Empty fields make no text longer.
    expand_up_to(text, &Context::default(), usize::MAX).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_label_cannot_grow_without_limit() {
        let node_labels = [("a".to_owned(), "x".repeat(4096))].into();
        let context = Context { node_labels, ..Context::default() };
        let expanded = |count| expand(&"{{.Node.Labels.a}}".repeat(count), &context).map(drop);
        assert_eq!((expanded(64), expanded(65)), (Ok(()), Err(Error::TooLong(EXPANDED_MAX))));
    }

    #[test]
    fn fields_are_replaced() {
        let context = Context {
            service_name: "web".into(),
            task_slot: "3".into(),
            node_labels: BTreeMap::from([("zone".into(), "a".into())]),
            ..Context::default()
        };
        let expanded = expand(
            "{{.Service.Name}}-{{ .Task.Slot }}@{{.Node.Labels.zone}}{{.Node.Labels.none}}!",
            &context,
        );
        assert_eq!(expanded.as_deref(), Ok("web-3@a!"));
        assert_eq!(expand("plain } {", &context).as_deref(), Ok("plain } {"));
    }

    #[test]
    fn braces_reach_the_program_and_are_stored_as_version_0_1_0_reads_them() {
        let expanded = |text: &str| expand(&stored(text), &Context::default());
        for (written, want) in [
            (r#"{{"{{"}}.Names}}"#, "{{.Names}}"),
            (r#"{{.Task.Slot}}{{"{{"}}{{"{{"}}x"#, "{{{{x"),
            ("}} { }", "}} { }"),
        ] {
            assert_eq!(expanded(written).as_deref(), Ok(want), "{written}");
            assert_eq!(stored(&stored(written)), stored(written), "`stored` is idempotent");
        }
        assert_eq!(stored("{{.Task.Slot}} {{"), "{{.Task.Slot}} {{");
        let refused = expanded(r#"{{"a"}}"#).expect_err("an unknown field").to_string();
        assert!(refused.ends_with(BRACES), "{refused}");
        // Version 0.1.0 reads the field as a label. No real label can have the same key.
        let key = BRACES_FIELD.strip_prefix(".Service.Labels.").expect("a label");
        let labels = BTreeMap::from([(key.to_owned(), String::new())]);
        assert!(crate::labels::validate_labels("Labels", &labels).is_err());
    }

    #[test]
    fn directories_of_files_are_stored_as_version_0_1_0_reads_them() {
        let context = |configs: &str| Context {
            configs: configs.to_owned(),
            secrets: "/run/secrets".to_owned(),
            ..Context::default()
        };
        let text = "-c {{.Configs}}/a.conf -d {{ .Configs }} -k {{.Secrets}}/key";
        assert!(check(text).is_err(), "replicas of version 0.1.0 refuse it");
        let stored_text = stored(text);
        assert_eq!(stored(&stored_text), stored_text, "`stored` is idempotent");
        for (dir, want) in [
            ("/run/1.configs", "-c /run/1.configs/a.conf -d /run/1.configs -k /run/secrets/key"),
            ("/", "-c /a.conf -d / -k /run/secrets/key"),
        ] {
            assert_eq!(expand(&stored_text, &context(dir)).as_deref(), Ok(want));
        }
        for field in [CONFIGS_FIELD, SECRETS_FIELD] {
            let key = field.strip_prefix(".Service.Labels.").expect("a label");
            let labels = BTreeMap::from([(key.to_owned(), String::new())]);
            assert!(crate::labels::validate_labels("Labels", &labels).is_err());
        }
    }

    #[test]
    fn a_stored_template_is_shown_as_it_was_written() {
        let text = r#"{{"{{"}}.Names}} {{.Configs}}/a {{.Secrets}} {{.Task.Slot}}"#;
        assert_eq!(written(&stored(text)), text);
    }

    #[test]
    fn mistakes_are_named() {
        assert!(matches!(check("{{.Service.Nam}}"), Err(Error::UnknownField(_))));
        assert!(matches!(check("{{.Service.Name"), Err(Error::Unclosed(_))));
        // Replicas of all versions must get the same result, so the first error is always the one that is
        // reported.
        assert!(matches!(check("{{.Service.Nam}} {{"), Err(Error::UnknownField(_))));
    }
}
