//! The health check of a service.

use swarm_model::probe::Probe;
use swarm_model::template::literal;

use super::diagnostic::{Fault, Notes};
use super::item::{Item, Value};
use super::keys::HEALTH;
use super::section::Section;
use crate::docker;
use crate::docker::health::Timing;

/// The health check of a service.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Health {
    /// The image's health check, if it has one.
    Image,
    /// No health check, even if the image has one.
    Disabled,
    Own(Probe),
}

/// Reads `healthcheck`.
pub(super) fn health(service: &Section<'_>, notes: &mut Notes) -> Health {
    let section = service.section("healthcheck", HEALTH, notes);
    if section.is_empty() {
        return Health::Image;
    }
    let is_disabled = section.flag("disable", notes);
    let Some(test) = section.read("test", notes, |item, _| test(item)) else {
        if !is_disabled && section.item("test").is_none() {
            let reason =
                "healthcheck has no effect without test: the image's own check stays as it is";
            notes.warn(section.place(), reason);
        }
        return if is_disabled { Health::Disabled } else { Health::Image };
    };
    let Some(command) = test.filter(|_| !is_disabled) else { return Health::Disabled };
    let given = |key: &str, notes: &mut Notes| section.millis(key, notes).unwrap_or_default();
    let timing = Timing {
        interval: given("interval", notes),
        timeout: given("timeout", notes),
        start_period: given("start_period", notes),
        start_interval: given("start_interval", notes),
        retries: section.number("retries", notes).unwrap_or_default(),
    };
    Health::Own(timing.probe(command))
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
