//! Collects the records of many clients in the order in which they arrive.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Record;

/// Collects records. Clones share the same list.
#[derive(Debug, Clone, Default)]
pub struct Recorder(Arc<Mutex<Vec<Record>>>);

impl Recorder {
    fn lock(&self) -> MutexGuard<'_, Vec<Record>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a record. A client adds [`super::Kind::Invoke`] before it sends the request, and any other kind after
    /// the response has arrived. No two records get the same timestamp, so the timestamps define the order of the
    /// records.
    pub fn note(&self, mut record: Record) {
        let mut records = self.lock();
        if let Some(last) = records.last() {
            record.t_us = record.t_us.max(last.t_us + 1);
        }
        records.push(record);
    }

    /// All records so far, oldest first.
    pub fn records(&self) -> Vec<Record> {
        self.lock().clone()
    }
}
