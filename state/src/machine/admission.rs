//! Checks that the leader's verdict on a command still holds when the command is applied.

use std::collections::BTreeSet;

use swarm_model::access::AccessEdit;
use swarm_model::amendment::Amend;
use swarm_model::command::{Command, Op};
use swarm_model::edit::Edit;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::meta::Term;
use swarm_model::namespace::Namespace;
use swarm_model::op_table::{About, Effect, Properties};
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::tenant::{Admission, Charge};
use swarm_model::view::View;

use super::Change;

impl Change<'_> {
    /// Applies `command` if its admission holds, and adds its charges.
    pub(super) fn admitted(&mut self, term: Term, command: &Command) -> Outcome {
        let view = &*self.view;
        let charges = match command.admission.as_deref() {
            None if command.actor.is_cluster() => return self.guarded(term, command),
            None => &[][..],
            Some(Admission::Refused) => return Err(Rejection::NotAdmitted),
            Some(Admission::Granted { charges, services, objects }) => {
                let is_current = charges.iter().all(|it| holds(view, it))
                    && services.iter().all(|(id, seen)| {
                        view.services.get(id).is_some_and(|it| it.meta.version == *seen)
                    })
                    && objects.iter().all(|(id, seen)| {
                        view.objects.get(id).is_some_and(|it| it.meta.version == *seen)
                    });
                is_current.then_some(&charges[..]).ok_or(Rejection::NotAdmitted)?
            }
        };
        // A namespace may have got its settings after the leader looked.
        if !governed(view, &command.op)
            .iter()
            .all(|name| charges.iter().any(|it| it.namespace == *name))
        {
            return Err(Rejection::NotAdmitted);
        }
        let done = self.guarded(term, command)?;
        let all = &mut self.view.namespaces;
        for charge in charges {
            if all.get(&charge.namespace).is_some() {
                let sum = all.charged.entry(charge.namespace.clone()).or_default();
                *sum = sum.zip(charge.growth, u64::wrapping_add);
            }
        }
        Ok(done)
    }
}

fn holds(view: &View, charge: &Charge) -> bool {
    let sum = view.namespaces.charged.get(&charge.namespace).copied().unwrap_or_default();
    view.namespaces.get(&charge.namespace).is_some_and(|it| it.version == charge.version)
        && sum.zip(charge.seen, u64::wrapping_sub).is_within(charge.slack)
}

/// The namespaces with settings in which `op` may add or change something. Such an operation needs an admission.
pub fn governed(view: &View, op: &Op) -> BTreeSet<Namespace> {
    if view.namespaces.all().is_empty() {
        return BTreeSet::new();
    }
    let Properties { about, writes, .. } = op.properties();
    let home = match about {
        About::Service(id) => of_service(view, &id),
        About::Object(id) => of_object(view, &id),
        About::Node(_) | About::Other => None,
    };
    let mut touched = vec![home.filter(|_| op.has(Effect::Charged)), writes.cloned()];
    if let Op::EditAll { edits } = op {
        touched.extend(edits.iter().flat_map(|it| of_edit(view, it)));
    }
    touched.into_iter().flatten().filter(|it| view.namespaces.get(it).is_some()).collect()
}

fn of_service(view: &View, id: &ServiceId) -> Option<Namespace> {
    view.services.get(id).map(|it| it.spec.namespace.clone())
}

fn of_object(view: &View, id: &ObjectId) -> Option<Namespace> {
    view.objects.get(id).map(|it| it.spec.namespace().clone())
}

fn of_edit(view: &View, edit: &Edit) -> [Option<Namespace>; 2] {
    match edit {
        Edit::CreateService { id, spec } | Edit::UpdateService { id, spec, .. } => {
            [of_service(view, id), Some(spec.namespace.clone())]
        }
        Edit::CreateObject { id, spec, .. } | Edit::UpdateObject { id, spec, .. } => {
            [of_object(view, id), Some(spec.namespace().clone())]
        }
        Edit::PutResource { spec, .. } => [Some(spec.key.home()), None],
        Edit::Access(edit) => [of_access(view, edit), None],
        Edit::Amend(edit) => match &**edit {
            Amend::Task { id, .. } => {
                [view.tasks.get(id).and_then(|it| of_service(view, &it.service)), None]
            }
            Amend::Node { .. }
            | Amend::DismissRun { .. }
            | Amend::SettleRun { .. }
            | Amend::ReleasePorts { .. } => [None, None],
        },
        Edit::RemoveObject { .. }
        | Edit::RemoveService { .. }
        | Edit::RemoveResource { .. }
        | Edit::Require { .. }
        | Edit::Namespace(_) => [None, None],
    }
}

fn of_access(view: &View, edit: &AccessEdit) -> Option<Namespace> {
    match edit {
        AccessEdit::AddAccount(it) => it.name.namespace.clone(),
        AccessEdit::AddCredential(it) => {
            view.access.accounts().get(&it.account)?.name.namespace.clone()
        }
        AccessEdit::PutRole(it, _) => it.namespace.clone(),
        AccessEdit::AddGrant(it) => it.namespace.clone(),
        AccessEdit::RemoveAccount(_)
        | AccessEdit::RemoveCredential(_)
        | AccessEdit::RemoveRole(_)
        | AccessEdit::KeepHome(..)
        | AccessEdit::RemoveGrant(_) => None,
    }
}
