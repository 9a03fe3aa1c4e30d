//! Changes of autolock, and the reports of the nodes about it.

use std::sync::Arc;

use swarm_model::autolock::AutolockEdit;
use swarm_model::outcome::{Outcome, Rejection};

use super::{Change, DONE};

/// Maximum number of characters in a node's problem.
const PROBLEM_MAX: usize = 400;

impl Change<'_> {
    pub(super) fn edit_autolock(&mut self, edit: &AutolockEdit) -> Outcome {
        let mut state = self.view.autolock.as_deref().cloned().unwrap_or_default();
        match edit {
            AutolockEdit::Set { expected, methods, starters, key } => {
                if *expected != state.number {
                    let reason = "autolock was changed meanwhile: try again".to_owned();
                    return Err(Rejection::Access { reason });
                }
                if let Some((_, sealed)) = key {
                    self.check_sealed(sealed, None)?;
                }
                let needed = self.view.nodes.keys().map(|it| state.oldest_key_of(*it)).min();
                state.keys.drain(..needed.unwrap_or(0));
                state.keys.extend(key.clone());
                state.number += 1;
                (state.methods, state.starters) = (*methods, starters.clone());
                self.with_cluster(|_| DONE)?;
            }
            AutolockEdit::Report(..) if state.number == 0 => return DONE,
            AutolockEdit::Report(node, report) => {
                let mut report = report.clone();
                report.problem = report.problem.chars().take(PROBLEM_MAX).collect();
                state.nodes.insert(*node, report);
            }
        }
        state.nodes.retain(|id, _| self.view.nodes.contains_key(id));
        self.view.autolock = Some(Arc::new(state));
        DONE
    }
}
