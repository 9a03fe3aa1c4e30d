//! Strings that contain `{{`. Docker Swarm expands templates like `{{.Node.Hostname}}` in the environment, in host
//! names and in the sources of mounts, but nowhere else.

use swarm_model::template;

/// The prefixes of Docker's templates.
const OBJECTS: [&str; 3] = [".Service.", ".Node.", ".Task."];

/// Converts the text of a setting in which Docker Swarm expands templates. If the text contains one of Docker's
/// templates, it is checked and returned unchanged. Otherwise its braces are escaped, so that they reach the
/// task's program as written.
///
/// # Errors
/// When a template uses a field that swarm does not have.
pub fn expanded(text: &str) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let is_template = text.split("{{").skip(1).any(|rest| {
        let field = rest.trim_start();
        OBJECTS.iter().any(|object| field.starts_with(object))
    });
    if !is_template {
        return Ok(template::literal(text));
    }
    template::check(&template::stored(text)).map_err(|error| error.to_string())?;
    Ok(text.to_owned())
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
}
