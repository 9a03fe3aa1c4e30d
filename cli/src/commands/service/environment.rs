//! The environment variables of `--env` and `--env-file`.

use std::collections::BTreeMap;

use swarm_options::key_value;

use crate::commands::{shell_variable, text_file};
use crate::exit::Failure;

/// The variables from files and options. Options take precedence over files, and later values over earlier ones.
///
/// # Errors
/// When a file cannot be read, or a variable is invalid.
pub(super) fn environment(
    files: &[String],
    options: &[String],
) -> Result<BTreeMap<String, String>, Failure> {
    let own = shell_variable::read;
    let mut variables = BTreeMap::new();
    for file in files {
        let text = text_file::read(file.as_ref())?;
        let name = text_file::name(file.as_ref());
        let read = key_value::env_file(&text, own)
            .map_err(|reason| Failure::usage(format!("{name}, {reason}")))?;
        variables.extend(read);
    }
    for option in options {
        let pair = key_value::env(option, own)
            .map_err(|reason| Failure::usage(format!("--env: {reason}")))?;
        variables.extend(pair);
    }
    Ok(variables)
}
