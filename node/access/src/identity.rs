//! Tasks with a service account. Control of such a task gives the account's rights, so it needs all of them.

use swarm_model::access::identity::RUNS_AS;
use swarm_model::access::{Access, AccountName, Grantee};
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::feature::Feature;
use swarm_model::id::{ObjectId, ServiceId, TaskId};
use swarm_model::object::ObjectSpec;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::caller::account_of;
use crate::denial::Denial;
use crate::rights::{Granted, Rights};

type Verdict = Result<(), Denial>;

impl Rights {
    /// Checks that the caller has all rights of `account`. `deed` is what the caller wants to do with the account.
    ///
    /// # Errors
    /// A right that only the account has.
    pub fn check_covers(&self, access: &Access, account: &AccountName, deed: &str) -> Verdict {
        let Some(found) = access.account_named(account) else { return Ok(()) };
        let granted = Granted::of(access, Grantee::Account(found.id));
        let lacking =
            granted.0.iter().find_map(|(place, rules)| self.lacking(place.as_ref(), rules));
        let (Some(action), caller) = (lacking, self.caller()) else { return Ok(()) };
        Err(Denial::Forbidden(format!(
            "{caller} may not {deed} {account}, which has more rights: it may {action}"
        )))
    }

    /// Checks that the caller gains no right from the files, the processes or the input of a task.
    ///
    /// # Errors
    /// A right that only the task's account has.
    pub fn check_entry(&self, view: &View, task: TaskId) -> Verdict {
        let account = view.tasks.get(&task).and_then(|it| account_of(view, it));
        account.map_or(Ok(()), |it| self.check_covers(&view.access, &it, "enter a task of"))
    }
}

/// Judges what `op` makes tasks do, also if it was translated, and which provider it trusts.
pub(crate) fn judge(view: &View, rights: &Rights, op: &Op) -> Verdict {
    let judge = Judge { view, rights };
    match op {
        _ if rights.is_admin() => Ok(()),
        Op::CreateService { id, spec } | Op::UpdateService { id, spec, .. } => {
            judge.service(*id, spec)
        }
        Op::RollbackService { id, to, .. } => {
            let Some((history, service)) = view.histories.get(id).zip(view.services.get(id)) else {
                return Ok(());
            };
            let record =
                to.map_or_else(|| history.before(service.template_version), |it| history.find(it));
            record.map_or(Ok(()), |it| judge.service(*id, &it.spec))
        }
        Op::UpdateConfig { id, spec, .. } => judge.object(*id, &spec.clone().into()),
        Op::UpdateObject { id, spec, .. } => judge.object(*id, spec),
        Op::EditAll { edits } => edits.iter().try_for_each(|it| judge.edit(it)),
        Op::UpdateCluster { spec, .. }
            if view.cluster.iter().any(|it| it.spec.oidc != spec.oidc) =>
        {
            Err(Denial::Forbidden("changing the identity provider needs the role admin".to_owned()))
        }
        _ => Ok(()),
    }
}

struct Judge<'a> {
    view: &'a View,
    rights: &'a Rights,
}

impl Judge<'_> {
    fn edit(&self, edit: &Edit) -> Verdict {
        match edit {
            Edit::CreateService { id, spec } | Edit::UpdateService { id, spec, .. } => {
                self.service(*id, spec)
            }
            Edit::UpdateObject { id, spec, .. } => self.object(*id, spec),
            // The request that ends the wait may be an administrator's.
            Edit::PutResource { spec, .. } if spec.waits => {
                spec.links.iter().filter_map(|it| it.strip_prefix(RUNS_AS)).try_for_each(|name| {
                    self.runs_as(&AccountName {
                        namespace: Some(spec.key.home()),
                        name: name.to_owned(),
                    })
                })
            }
            _ => Ok(()),
        }
    }

    fn runs_as(&self, account: &AccountName) -> Verdict {
        self.rights.check_covers(&self.view.access, account, "run a task as")
    }

    fn service(&self, id: ServiceId, spec: &ServiceSpec) -> Verdict {
        let template = &spec.task_template;
        // A standalone container names the tasks whose processes it shares in its annotations.
        let texts = template.standalone().into_iter().flat_map(|it| it.annotations.values());
        for task in texts.flat_map(|it| it.split('"')).filter_map(|it| it.parse().ok()) {
            self.rights.check_entry(self.view, task)?;
        }
        let Some(identity) = template.identity() else { return Ok(()) };
        let before = self.view.services.get(&id).map(|it| &*it.spec);
        // A template can have the service's labels as placeholders.
        if before.is_some_and(|it| {
            it.labels == spec.labels && program(&it.task_template) == program(template)
        }) {
            return Ok(());
        }
        self.runs_as(&identity.account_in(&before.unwrap_or(spec).namespace))
    }

    /// A config or a secret can be a script.
    fn object(&self, id: ObjectId, new: &ObjectSpec) -> Verdict {
        let is_file = matches!(new, ObjectSpec::Config(_) | ObjectSpec::Secret(_));
        if !is_file || self.view.objects.get(&id).is_none_or(|it| it.spec == *new) {
            return Ok(());
        }
        let of_services =
            self.view.services_with(Feature::Uses(id)).map(|it| (it.id, &it.spec.task_template));
        let of_tasks =
            self.view.tasks_with(Feature::Uses(id)).map(|it| (it.service, &*it.template));
        for (service, template) in of_services.chain(of_tasks) {
            if let Some((identity, service)) =
                template.identity().zip(self.view.services.get(&service))
                && template.runtime.program().uses().any(|it| it.id == id)
            {
                let account = identity.account_in(&service.spec.namespace);
                self.rights.check_covers(
                    &self.view.access,
                    &account,
                    "change a file of the tasks of",
                )?;
            }
        }
        Ok(())
    }
}

/// `template` without the parts that a restart changes.
fn program(template: &TaskTemplate) -> TaskTemplate {
    let mut template = TaskTemplate { force_update: 0, ..template.clone() };
    template.runtime.program_mut().versions_mut().for_each(|(_, it)| *it = None);
    if let RuntimeSpec::Container(container) = &mut template.runtime {
        container.labels.clear();
    }
    template
}
