//! Health checks in Docker's form.

use swarm_model::template::literal;

/// The command that runs `text` in a shell.
pub fn shell(text: &str) -> Vec<String> {
    ["/bin/sh", "-c", &literal(text)].map(str::to_owned).to_vec()
}

/// The command of a health check, given like `["CMD", "check", "--fast"]` or `["CMD-SHELL", "check && true"]`;
/// `None` for no check at all.
///
/// # Errors
/// When `test` has none of these forms.
pub fn command(test: &[String]) -> Result<Option<Vec<String>>, String> {
    let Some((kind, rest)) = test.split_first() else { return Ok(None) };
    match (kind.as_str(), rest) {
        ("NONE", _) => Ok(None),
        ("CMD", [_, ..]) => Ok(Some(rest.iter().map(|word| literal(word)).collect())),
        ("CMD-SHELL", [text]) => Ok(Some(shell(text))),
        _ => Err("the list must be CMD followed by a program, or CMD-SHELL followed by one string"
            .to_owned()),
    }
}
