//! Changes of the plans for backups. The API has checked the policy.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_model::alert::TEXT_MAX;
use swarm_model::backup::{
    BackupEdit, BackupPlan, BackupReport, BackupSubject, BackupTarget, CLUSTER, PLACES_MAX,
};
use swarm_model::event::{Action, Subject};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Role;
use swarm_model::outcome::{Kind, Outcome, Rejection};
use swarm_model::place::Place;

use super::{Change, DONE};

impl Change<'_> {
    pub(super) fn edit_backups(&mut self, id: ObjectId, edit: &BackupEdit) -> Outcome {
        let (version, settings) = match edit {
            BackupEdit::Set { version, settings } => (*version, settings.clone()),
            BackupEdit::Report(node, report) => {
                self.report_backup(id, *node, report.clone());
                return DONE;
            }
        };
        let old = self.view.backups.get(&id).cloned();
        let policy =
            settings.as_ref().map(|(policy, _)| policy).or(old.as_ref().map(|it| &it.policy));
        if id != CLUSTER
            && policy.is_none_or(|it| it.subject == BackupSubject::Object)
            && self.view.objects.get(&id).is_none_or(|it| it.spec.kind() != Kind::Volume)
        {
            return Err(Rejection::NotFound { kind: Kind::Volume, reference: id.to_string() });
        }
        if old.as_ref().map(|it| it.version) != version {
            let reason = "the settings of the backups were changed meanwhile: try again".to_owned();
            return Err(Rejection::Access { reason });
        }
        if let Some((policy, sealed)) = settings {
            self.check_sealed(&sealed, old.as_ref().map(|it| &it.sealed))?;
            let is_read_only =
                old.as_ref().is_some_and(|it| it.is_read_only && it.policy.shares_target(&policy));
            let same = old.filter(|it| it.policy.targets().eq(policy.targets()));
            let (since, reports) =
                same.map_or((self.now, BTreeMap::new()), |it| (it.since, it.reports.clone()));
            let plan = BackupPlan {
                version: self.at.into(),
                since,
                policy,
                sealed,
                reports,
                is_read_only,
            };
            self.view.backups.insert(id, Arc::new(plan));
        } else {
            self.view.backups.remove(&id);
        }
        self.emit_backup(id, "settings");
        DONE
    }

    fn report_backup(&mut self, id: ObjectId, node: NodeId, mut report: BackupReport) {
        let may_have_data = match self.view.volume_data.get(&id) {
            Some(data) => data.nodes.contains_key(&node),
            None => {
                id == CLUSTER
                    && self.view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager)
            }
        };
        let plan =
            self.view.backups.get_mut(&id).filter(|it| may_have_data && it.since == report.since);
        let Some(plan) = plan else { return };
        let what = if report.error.is_empty() { "done" } else { "failed" };
        report.error.truncate(report.error.floor_char_boundary(TEXT_MAX));
        report.places.truncate(PLACES_MAX);
        report.places.retain(|place| {
            matches!(place, BackupTarget::Node(_)) || plan.policy.targets().any(|it| it == place)
        });
        let reports = &mut Arc::make_mut(plan).reports;
        // The managers take turns, so the cluster has one result.
        if id == CLUSTER {
            let earlier = std::mem::take(reports).into_values().find_map(|it| it.good_at);
            report.good_at = report.good_at.max(earlier.filter(|_| !report.error.is_empty()));
        }
        reports.insert(node, report);
        self.emit_backup(id, what);
    }

    fn emit_backup(&mut self, id: ObjectId, what: &str) {
        let more = [("backup", what.to_owned())];
        if let Some(volume) = self.view.objects.get(&id).cloned() {
            self.emit(
                Subject::Object(Kind::Volume, id),
                Action::Update,
                volume.spec.name().as_str(),
                &more,
            );
            self.locate(Place::of_object(&volume.spec));
        } else {
            let cluster =
                self.view.cluster.as_ref().map(|it| it.id.to_string()).unwrap_or_default();
            self.emit(Subject::Cluster, Action::Update, &cluster, &more);
        }
    }
}
