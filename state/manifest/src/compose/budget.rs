//! Limits the text that the files of one stack expand to through variables, `env_file`, `include` and `extends`.
//!
//! These expansions multiply each other, so they share one limit.

use std::cell::Cell;

use super::item::{Item, Value};

/// The limit, in bytes.
const BYTES_MAX: usize = 64 << 20;
/// What a value counts in addition to its text.
const VALUE_BYTES: usize = 64;
/// What reading a file counts in addition to its content. This bounds the number of reads.
pub(super) const FILE_BYTES: usize = 4096;
/// The error of files that exceed the limit.
pub(super) const EXCEEDED: &str = "the files expand to more than 64 MiB: look for variables, \
    includes or extends that repeat each other";

/// The bytes that expansions have produced so far.
#[derive(Debug, Default)]
pub(super) struct Budget(Cell<usize>);

impl Budget {
    /// Counts `bytes`. Fails from the first call that exceeds the limit.
    pub(super) fn spend(&self, bytes: usize) -> Result<(), String> {
        self.0.set(self.0.get().saturating_add(bytes));
        if self.is_exceeded() { Err(EXCEEDED.to_owned()) } else { Ok(()) }
    }

    /// A copy of `text`. The copy is empty beyond the limit, where the stack is refused anyway.
    pub(super) fn copy(&self, text: &str) -> String {
        self.spend(text.len()).map(|()| text.to_owned()).unwrap_or_default()
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.0.get() > BYTES_MAX
    }
}

/// The bytes that a copy of `item` counts.
pub(super) fn size(item: &Item) -> usize {
    VALUE_BYTES
        + match &item.value {
            Value::Nothing => 0,
            Value::Word(text) | Value::Text(text) => text.len(),
            Value::List(items) => items.iter().map(size).sum(),
            Value::Fields(fields) => fields.iter().map(|it| it.name.len() + size(&it.item)).sum(),
            Value::Marked(_, inner) => size(inner),
        }
}
