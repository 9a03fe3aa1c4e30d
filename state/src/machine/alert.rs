//! Changes of the table of alerts, and their events.

use std::sync::Arc;

use swarm_model::alert::{Alert, AlertEdit, AlertTarget, Alerts};
use swarm_model::event::{Action, Subject};
use swarm_model::outcome::{Outcome, Rejection};

use super::{Change, DONE};

impl Change<'_> {
    pub(super) fn edit_alerts(&mut self, edit: &AlertEdit) -> Outcome {
        if let AlertEdit::AddChannel(new) = edit {
            self.check_sealed(&new.sealed, None)?;
            if let Some(name) = new.tenant().filter(|it| !self.view.is_tenant(it)) {
                return Err(Rejection::Access { reason: format!("namespace {name} is no tenant") });
            }
        }
        let mut table = Alerts::clone(&self.view.alerts);
        let exists = |target| match target {
            AlertTarget::Cluster => true,
            // A fleet has no silences or settings of its own.
            AlertTarget::Fleet(_) | AlertTarget::Volume(_) => false,
            AlertTarget::Node(id) => self.view.nodes.contains_key(&id),
            AlertTarget::Service(id) => self.view.services.contains_key(&id),
        };
        table.apply(edit, self.now, exists).map_err(|reason| Rejection::Access { reason })?;
        self.view.alerts = Arc::new(table);
        let cluster = self.view.cluster.as_ref().map(|it| it.id.to_string()).unwrap_or_default();
        for what in described(edit) {
            self.emit(Subject::Cluster, Action::Update, &cluster, &[("alert", what)]);
        }
        DONE
    }
}

fn described(edit: &AlertEdit) -> Vec<String> {
    let transition = |it: &Alert| {
        let state = if it.ended_at.is_some() { "resolved" } else { "firing" };
        format!("{state}: {}", it.problem.summary)
    };
    match edit {
        AlertEdit::Settings(_) => vec!["change settings".into()],
        AlertEdit::Rule(_, rule, _) => vec![format!("change rule {}", rule.name())],
        AlertEdit::Silence(_) => vec!["change a silence".into()],
        AlertEdit::AddChannel(it) => vec![format!("add channel {}", it.title())],
        AlertEdit::RemoveChannel(name) => vec![format!("remove channel {name}")],
        AlertEdit::RemoveTenantChannel(tenant, name) => {
            vec![format!("remove channel {tenant}/{name}")]
        }
        AlertEdit::Step(step) => step.changed.iter().map(transition).collect(),
        AlertEdit::Backup(_) | AlertEdit::Report(..) | AlertEdit::Delivery { .. } => Vec::new(),
    }
}
