//! Changes of log sinks. The API has checked the address, which is encrypted here.

use std::sync::Arc;

use swarm_model::event::{Action, Subject};
use swarm_model::log_sink::{LOG_SINKS_MAX, LogSink, LogSinkEdit};
use swarm_model::outcome::{Outcome, Rejection};

use super::{Change, DONE};

impl Change<'_> {
    pub(super) fn edit_log_sink(&mut self, edit: &LogSinkEdit) -> Outcome {
        let conflict = |reason| Err(Rejection::Access { reason });
        let mut sinks = (*self.view.log_sinks).clone();
        let old = sinks.remove(&edit.id);
        if old.as_ref().map(|it| it.meta.version) != edit.version {
            return conflict("the log sink was changed meanwhile: try again".to_owned());
        }
        let what = match (&edit.settings, old) {
            (None, None) => return DONE,
            (None, Some(old)) => format!("remove {}", old.settings.name),
            (Some(new), old) => {
                let name = &new.name;
                if sinks.values().any(|it| it.settings.name == *name) {
                    return conflict(format!(
                        "log sink {name} already exists: choose another name, or update it"
                    ));
                }
                if sinks.len() >= LOG_SINKS_MAX {
                    return conflict(format!(
                        "the cluster has {LOG_SINKS_MAX} log sinks: remove one first"
                    ));
                }
                self.check_sealed(&new.sealed, old.as_ref().map(|it| &it.settings.sealed))?;
                let (verb, mut meta) =
                    old.map_or(("create", self.new_meta()), |it| ("update", it.meta));
                meta.touch(self.at, self.now);
                sinks.insert(edit.id, LogSink { meta, settings: new.clone() });
                format!("{verb} {name}")
            }
        };
        self.view.log_sinks = Arc::new(sinks);
        let cluster = self.view.cluster.as_ref().map(|it| it.id.to_string()).unwrap_or_default();
        self.emit(Subject::Cluster, Action::Update, &cluster, &[("log-sink", what)]);
        DONE
    }
}
