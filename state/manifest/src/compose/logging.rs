//! The key `logging` of a service.

use swarm_model::container::LogRotation;

use super::diagnostic::Notes;
use super::item::Item;
use super::section::Section;
use crate::docker::logging::{Logging, NO_DRIVERS, NO_OPTIONS, logging};

/// The rotation that a service asks for. Settings that cannot apply cause a warning.
pub(super) fn rotation(service: &Section<'_>, notes: &mut Notes) -> Option<LogRotation> {
    let (item, place) = (service.item("logging")?, service.place_of_key("logging"));
    let driver = item.field("driver").and_then(Item::scalar).unwrap_or_default();
    let fields = item.field("options").and_then(|it| it.fields().ok()).unwrap_or_default();
    let options =
        fields.iter().filter_map(|it| Some((it.name.clone(), it.item.scalar()?.to_owned())));
    let found = logging(driver, &options.collect()).unwrap_or_else(|reason| {
        notes.warn(place, format!("logging has no effect: {reason}"));
        Logging::default()
    });
    if found.is_remote {
        notes.warn(place, format!("logging has no effect: {NO_DRIVERS}"));
    }
    for option in found.ignored {
        notes.warn(place, format!("logging: the option {option} has no effect: {NO_OPTIONS}"));
    }
    found.rotation
}
