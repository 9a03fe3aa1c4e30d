//! Warns about arguments like `$PORT` if the program runs without a shell, because nothing expands such arguments.

use std::path::Path;

use swarm_model::service::ServiceSpec;

/// Programs that expand variables themselves.
const SHELLS: [&str; 8] = ["sh", "bash", "dash", "ash", "zsh", "ksh", "fish", "busybox"];
/// Variables that every task has, in addition to the `SWARM_` variables.
const ALWAYS: [&str; 5] = ["HOME", "HOSTNAME", "PATH", "PORT", "USER"];

/// The warning for an argument that refers to a task variable although no shell will expand the variable.
pub(super) fn warning(spec: &ServiceSpec) -> Option<String> {
    let process = spec.task_template.runtime.program();
    let container = spec.task_template.runtime.container();
    let entrypoint = container.and_then(|it| it.entrypoint.as_deref()).unwrap_or_default();
    // An entrypoint may be a wrapper like `tini`, so the shell can come later.
    if entrypoint.iter().chain(process.command.first()).any(|word| is_shell(word)) {
        return None;
    }
    let mut words = entrypoint.iter().chain(&process.command);
    let program = words.next()?;
    let is_set = |name: &&str| {
        process.env.contains_key(*name) || ALWAYS.contains(name) || name.starts_with("SWARM_")
    };
    let variable = words.flat_map(|text| variables(text)).find(is_set)?;
    let reset = if entrypoint.is_empty() { "" } else { "--entrypoint '' and " };
    Some(format!(
        "{program} gets the text \"${variable}\", because no shell expands it: use {reset}-- /bin/sh -c \
         'exec {program} ... ${variable}'"
    ))
}

fn is_shell(program: &str) -> bool {
    let name = Path::new(program).file_name().unwrap_or_default();
    SHELLS.iter().any(|shell| name == *shell)
}

/// The names after dollar signs.
fn variables(text: &str) -> impl Iterator<Item = &str> {
    text.split('$').skip(1).map(|rest| {
        let rest = rest.strip_prefix('{').unwrap_or(rest);
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        &rest[..end.unwrap_or(rest.len())]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_no_shell_expands_cause_a_warning() {
        let warned = |command: &[&str]| {
            let spec = serde_json::from_value(serde_json::json!({
                "Name": "web", "Mode": {"Global": {}},
                "TaskTemplate": {"Runtime": {"Process": {"Command": command, "Env": {"MODE": "fast"}}}}
            }));
            warning(&spec.expect("a spec"))
        };
        for argument in ["$PORT", "--listen=:$PORT", "${MODE}", "$SWARM_TASK_ID"] {
            let said = warned(&["/bin/web", argument]).expect(argument);
            assert!(said.starts_with("/bin/web gets the text \"$"), "{said}");
        }
        for command in [
            &["/bin/sh", "-c", "exec web $PORT"][..],
            &["awk", "{print $NF, $1}"],
            &["/bin/web", "US$", "costs 5$"],
            &["/bin/web"],
        ] {
            assert_eq!(warned(command), None, "{command:?}");
        }
    }

    #[test]
    fn an_entrypoint_is_the_program() {
        let warned = |entrypoint: &[&str], command: &[&str]| {
            let container = serde_json::json!({
                "Image": "web:1", "Entrypoint": entrypoint, "Program": {"Command": command}
            });
            let spec = serde_json::from_value(serde_json::json!({
                "Name": "web", "Mode": {"Global": {}},
                "TaskTemplate": {"Runtime": {"Container": container}}
            }));
            warning(&spec.expect("a spec"))
        };
        assert_eq!(warned(&["sh"], &["-c", "echo $PORT"]), None);
        assert_eq!(warned(&["tini", "--"], &["sh", "-c", "echo $PORT"]), None);
        let said = warned(&["web"], &["--port", "$PORT"]).expect("a warning");
        assert!(said.starts_with("web gets the text"), "{said}");
        assert!(said.ends_with("--entrypoint '' and -- /bin/sh -c 'exec web ... $PORT'"), "{said}");
    }
}
