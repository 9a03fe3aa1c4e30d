//! Changes of records. They have no events: readers compare views.

use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::record::{self, RecordChange, RecordEdit};

use super::{Change, DONE};

impl Change<'_> {
    pub(super) fn edit_records(&mut self, edits: &[RecordEdit]) -> Outcome {
        let mut records = self.view.records.clone();
        record::apply(&mut records, edits, self.new_meta().version).map_err(|key| {
            Rejection::Access { reason: format!("{key} was changed meanwhile: try again") }
        })?;
        for edit in edits {
            if let RecordChange::Put { sealed: Some(new), .. } = &edit.change {
                let old = self.view.records.get(edit.key.as_str());
                self.check_sealed(new, old.and_then(|it| it.sealed.as_ref()))?;
            }
        }
        self.view.records = records;
        DONE
    }
}
