//! Strings that contain `{{`. Docker Swarm expands templates like `{{.Node.Hostname}}` in the environment, in host
//! names and in the sources of mounts, but nowhere else.

use swarm_model::template;

/// The prefixes of Docker's templates.
const OBJECTS: [&str; 3] = [".Service.", ".Node.", ".Task."];

/// Converts the text of a setting in which Docker Swarm expands templates. If the text contains one of Docker's
/// templates, it is checked and returned, with `index` on labels rewritten as a field. Otherwise its braces are
/// escaped, so that they reach the task's program as written.
///
/// # Errors
/// When a template uses a field that swarm does not have.
pub fn expanded(text: &str) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let text = without_index(text);
    if !has_field(&text) {
        return Ok(template::literal(&text));
    }
    template::check(&template::stored(&text)).map_err(|error| error.to_string())?;
    Ok(text)
}

/// The warning for a text for which [`is_unexpanded`] is true.
pub const UNEXPANDED: &str = "the template is not expanded: only fields like {{.Task.Slot}} work, \
    without functions, conditions or `-`";

/// Whether `text` has a template that Docker Swarm expands, but that [`expanded`] leaves as it is. Expressions
/// that use none of Docker's fields are meant for the task's program, and do not count.
pub fn is_unexpanded(text: &str) -> bool {
    let text = without_index(text);
    let uses_field = |rest: &str| {
        let inside = rest.split_once("}}").map_or("", |(inside, _)| inside);
        OBJECTS.iter().any(|object| inside.contains(object))
    };
    !has_field(&text) && text.split("{{").skip(1).any(uses_field)
}

/// Whether an expression in `text` begins with one of Docker's fields.
fn has_field(text: &str) -> bool {
    text.split("{{").skip(1).any(|rest| {
        let field = rest.trim_start();
        OBJECTS.iter().any(|object| field.starts_with(object))
    })
}

/// Rewrites each `{{index .Service.Labels "KEY"}}` as `{{.Service.Labels.KEY}}`.
fn without_index(text: &str) -> String {
    let rewritten = |part: &str| -> Option<String> {
        let (inside, behind) = part.split_once("}}")?;
        let words: Vec<&str> = inside.split_whitespace().collect();
        let ["index", ".Service.Labels", quoted] = words[..] else { return None };
        let key = quoted.strip_prefix('"')?.strip_suffix('"')?;
        let is_plain = !key.is_empty() && !key.contains(['"', '\\']);
        is_plain.then(|| [".Service.Labels.", key, "}}", behind].concat())
    };
    let mut parts = text.split("{{");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        out.push_str("{{");
        out.push_str(rewritten(part).as_deref().unwrap_or(part));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_templates_of_docker_swarm_are_expanded() {
        let context = template::Context { node_hostname: "a".into(), ..Default::default() };
        for (text, want) in [
            ("plain {x}", "plain {x}"),
            ("on {{.Node.Hostname}}", "on a"),
            ("on {{ .Node.Hostname }}", "on a"),
            ("{{.Message}} {{range .x}}", "{{.Message}} {{range .x}}"),
        ] {
            let read = expanded(text).expect(text);
            let shown = template::expand(&template::stored(&read), &context);
            assert_eq!(shown.as_deref(), Ok(want), "{text}");
            let read = template::stored(&template::literal(text));
            assert_eq!(template::expand(&read, &context).as_deref(), Ok(text));
            assert_eq!(template::plain(&read), text);
        }
        assert!(expanded("{{.Node.Platform.OS}}").is_err_and(|reason| reason.contains("unknown")));
    }

    #[test]
    fn index_on_labels_is_expanded_and_other_expressions_are_noticed() {
        let index = r#"a{{ index .Service.Labels "com.x" }}-{{.Task.Slot}}"#;
        assert_eq!(expanded(index).as_deref(), Ok("a{{.Service.Labels.com.x}}-{{.Task.Slot}}"));
        for text in [index, r#"{{index .Service.Labels "a"}}"#, "{{.Message}} .Task.Slot", "a"] {
            assert!(!is_unexpanded(text), "{text}");
        }
        for text in [r#"{{if eq .Task.Slot "1"}}a{{end}}"#, "{{- .Task.Slot -}}"] {
            assert!(is_unexpanded(text), "{text}");
            assert_eq!(expanded(text), Ok(template::literal(text)));
        }
    }
}
