//! The key `logging` of a service. Services have no log settings, so this module only decides whether to warn.

use swarm_model::units::Bytes;

use super::diagnostic::Notes;
use super::item::Item;
use super::section::Section;
use crate::quantity;

/// The size and the number of the log files that a node keeps for each task.
const FILE_SIZE: Bytes = Bytes(10 << 20);
const FILES: u32 = 3;

/// Warns about `logging`, unless it asks for the same log rotation that the nodes already use.
pub(super) fn check(service: &Section<'_>, notes: &mut Notes) {
    let Some(item) = service.item("logging") else { return };
    if !item.is_default() && !is_honoured(item) {
        let reason = "logging has no effect: each node keeps the last 30 MiB of a task's \
                      output, and `swarm service logs` shows it";
        notes.warn(service.place_of_key("logging"), reason);
    }
}

fn is_honoured(logging: &Item) -> bool {
    logging.field("options").is_some()
        && logging.fields().unwrap_or_default().iter().all(|field| match field.name.as_str() {
            "driver" => matches!(field.item.scalar(), Some("json-file" | "local")),
            "options" => is_rotation_of_nodes(&field.item),
            _ => false,
        })
}

fn is_rotation_of_nodes(options: &Item) -> bool {
    let size = options.field("max-size").and_then(|item| item.parsed(quantity::bytes).ok());
    let files = options.field("max-file").and_then(|item| item.number::<u32>().ok());
    let count = options.fields().unwrap_or_default().len();
    size == Some(FILE_SIZE) && files == Some(FILES) && count == 2
}
