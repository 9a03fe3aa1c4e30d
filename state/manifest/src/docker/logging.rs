//! Docker's log drivers and their options, for containers, services and Compose files.

use std::collections::BTreeMap;

use swarm_model::container::LogRotation;

use crate::quantity;

/// What a log driver with its options asks for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Logging {
    /// The rotation, unless it is that of all tasks.
    pub rotation: Option<LogRotation>,
    /// Whether the driver would send the output elsewhere. It has no effect.
    pub is_remote: bool,
    /// The options without an effect.
    pub ignored: Vec<String>,
}

/// The reason why a driver has no effect.
pub const NO_DRIVERS: &str = "each node keeps the output of its tasks, and `logs` shows it";
/// The reason why an option has no effect.
pub const NO_OPTIONS: &str = "logs only have max-size and max-file";

/// Reads a driver and its options.
///
/// # Errors
/// The reason why the value of an option is invalid.
pub fn logging(driver: &str, options: &BTreeMap<String, String>) -> Result<Logging, String> {
    let (mut found, mut rotation) = (Logging::default(), LogRotation::default());
    match driver {
        "" | "json-file" | "local" => {}
        "none" => rotation.files = 0,
        _ => found.is_remote = true,
    }
    let has_files = rotation.files > 0 && !found.is_remote;
    for (name, value) in options.iter().filter(|_| has_files) {
        let invalid = |why: String| format!("log option {name}: {why}");
        match name.as_str() {
            "max-size" => rotation.file_size = quantity::bytes(value).map_err(invalid)?,
            "max-file" => {
                let count = value.parse().ok().filter(|count| *count > 0);
                rotation.files =
                    count.ok_or_else(|| invalid(format!("\"{value}\" is not a number above 0")))?;
            }
            _ => found.ignored.push(name.clone()),
        }
    }
    found.rotation = Some(rotation).filter(|it| *it != LogRotation::default());
    Ok(found)
}
