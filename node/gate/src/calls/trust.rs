//! Finds the images of a change that need a signature. These calls need the whole state.

use std::collections::BTreeSet;

use swarm_model::amendment::Amend;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::ServiceId;
use swarm_model::namespace::Namespace;
use swarm_model::service::ServiceSpec;
use swarm_model::tenant::TrustRules;
use swarm_model::view::View;

use crate::pass::Pass;

/// An image that needs a signature.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageUse {
    /// The namespace whose rules apply.
    pub namespace: Namespace,
    /// The name in the spec.
    pub image: String,
    /// Whether the tasks have logins that only their nodes get.
    pub has_own_logins: bool,
}

impl ImageUse {
    /// The use of `image` by a service of `namespace`.
    pub fn new(namespace: &Namespace, spec: &ServiceSpec, image: &str) -> Self {
        let has_own_logins = spec.task_template.inputs().is_some_and(|it| !it.logins.is_empty());
        Self { namespace: namespace.clone(), image: image.to_owned(), has_own_logins }
    }
}

impl Pass {
    /// The rules of a namespace. They also bind a caller who may not see them.
    pub fn trust(&self, namespace: &Namespace) -> TrustRules {
        self.gate.backend.view().namespaces.trust(namespace).clone()
    }

    /// The images from which `op` starts containers in namespaces with rules. A change that keeps the template has
    /// none, so a service can still be scaled down after its key was removed.
    pub fn images_to_verify(&self, op: &Op) -> BTreeSet<ImageUse> {
        let view = self.gate.backend.view();
        if view.namespaces.all().is_empty() {
            return BTreeSet::new();
        }
        let mut uses =
            Uses { view: &view, of_request: self.selection().namespace(), all: BTreeSet::new() };
        uses.of_op(op);
        uses.all
    }
}

struct Uses<'a> {
    view: &'a View,
    of_request: Option<Namespace>,
    all: BTreeSet<ImageUse>,
}

impl Uses<'_> {
    fn of_op(&mut self, op: &Op) -> Option<()> {
        let view = self.view;
        match op {
            Op::CreateService { id, spec } | Op::UpdateService { id, spec, .. } => {
                self.of_spec(*id, spec)
            }
            Op::RollbackService { id, to, .. } => {
                let (service, history) = (view.services.get(id)?, view.histories.get(id)?);
                let record = match to {
                    Some(version) => history.find(*version),
                    None => history.before(service.template_version),
                };
                self.of_spec(*id, &record?.spec);
            }
            Op::StartRun { id } => {
                let spec = &view.services.get(id)?.spec;
                self.add(&spec.namespace, spec, &mut spec.images());
            }
            Op::EditAll { edits } => {
                for edit in edits {
                    self.of_edit(edit);
                }
            }
            _ => {}
        }
        Some(())
    }

    fn of_edit(&mut self, edit: &Edit) -> Option<()> {
        let view = self.view;
        match edit {
            Edit::CreateService { id, spec } | Edit::UpdateService { id, spec, .. } => {
                self.of_spec(*id, spec)
            }
            Edit::Amend(change) => {
                let Amend::Task { id, amendment, .. } = &**change else { return None };
                let task = view.tasks.get(id)?;
                let spec = &view.services.get(&task.service)?.spec;
                let named =
                    amendment.guests.iter().map(|it| &it.image).chain(amendment.images.values());
                self.add(
                    &spec.namespace,
                    spec,
                    &mut named.filter(|new| task.images().all(|it| it != *new)),
                );
            }
            _ => {}
        }
        Some(())
    }

    fn of_spec(&mut self, id: ServiceId, spec: &ServiceSpec) {
        let old = self.view.services.get(&id).map(|it| &it.spec);
        let is_kept = old.is_some_and(|it| {
            it.task_template == spec.task_template
                && it.task_metadata.images == spec.task_metadata.images
        });
        if !is_kept {
            let of_request = self.of_request.as_ref().filter(|_| spec.namespace.is_default());
            let namespace =
                old.map(|it| &it.namespace).or(of_request).unwrap_or(&spec.namespace).clone();
            self.add(&namespace, spec, &mut spec.images());
        }
    }

    fn add(
        &mut self,
        namespace: &Namespace,
        spec: &ServiceSpec,
        images: &mut dyn Iterator<Item = &String>,
    ) {
        if !self.view.namespaces.trust(namespace).is_empty() {
            self.all.extend(images.map(|it| ImageUse::new(namespace, spec, it)));
        }
    }
}
