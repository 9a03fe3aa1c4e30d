//! The health check of a service.

use swarm_model::probe::{Probe, ProbeTiming};
use swarm_model::template::literal;

use super::diagnostic::{Fault, Notes};
use super::item::{Item, Value};
use super::keys::HEALTH;
use super::section::Section;
use crate::docker;

/// The health check of a service.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Health {
    /// The image's health check, if it has one, and the settings that the service replaces in it.
    Image(Option<ProbeTiming>),
    /// No health check, even if the image has one.
    Disabled,
    /// A check of its own, and the settings that the service gives it.
    Own(Probe, ProbeTiming),
}

/// Reads `healthcheck`.
pub(super) fn health(service: &Section<'_>, notes: &mut Notes) -> Health {
    let section = service.section("healthcheck", HEALTH, notes);
    if section.is_empty() {
        return Health::Image(None);
    }
    let is_disabled = section.flag("disable", notes);
    let test = section.read("test", notes, |item, _| test(item));
    if is_disabled || test == Some(None) {
        return Health::Disabled;
    }
    let given = |key: &str, notes: &mut Notes| section.millis(key, notes).unwrap_or_default();
    let timing = ProbeTiming {
        interval_ms: given("interval", notes),
        timeout_ms: given("timeout", notes),
        start_period_ms: given("start_period", notes),
        start_interval_ms: given("start_interval", notes),
        retries: section.number("retries", notes).unwrap_or_default(),
    };
    match test.flatten() {
        Some(command) => Health::Own(timing.docker_probe(command), timing),
        None => Health::Image(timing.non_empty()),
    }
}

/// The command in `healthcheck.test`; `None` for `NONE`.
fn test(item: &Item) -> Result<Option<Vec<String>>, Fault> {
    let Value::List(_) = &item.value else { return Ok(Some(docker::health::shell(item.text()?))) };
    let words = item.texts()?;
    match words.as_slice() {
        // Docker appends all strings to `sh -c`, so the strings after the script become `$0`, `$1` and so on.
        [kind, script, further @ ..] if kind == "CMD-SHELL" => {
            let mut command = docker::health::shell(script);
            command.extend(further.iter().map(|word| literal(word)));
            Ok(Some(command))
        }
        _ => docker::health::command(&words).map_err(|reason| item.fault(reason)),
    }
}
