//! Creates, changes and removes the settings of namespaces.

use std::sync::Arc;

use swarm_model::event::{Action, Subject};
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::tenant::{NamespaceEdit, NamespaceRecord, NamespaceSpec, Tenant};

use super::{Change, DONE};

/// A recovery forgets the newest tenants, but nodes may still have their files. It skips this many numbers.
pub(super) const SKIPPED: u32 = 100;

impl Change<'_> {
    pub(super) fn edit_namespace(&mut self, edit: &NamespaceEdit) -> Outcome {
        let (name, version) = (edit.name(), self.at.into());
        let refuse =
            |reason: &str| Err(Rejection::Access { reason: format!("namespace {name} {reason}") });
        let (have, tenant) = (
            self.view.namespaces.get(name).map(|it| it.version),
            self.view.namespaces.tenant(name),
        );
        let verb = match edit {
            NamespaceEdit::Create(_) if name.is_default() || tenant.is_some() => {
                return refuse("already exists: change it with `swarm namespace update`");
            }
            NamespaceEdit::Create(_) if self.view.is_inhabited(name) => {
                return refuse(
                    "already has objects, so it cannot become a tenant: choose another name",
                );
            }
            NamespaceEdit::Create(spec) => {
                // A state without tenants keeps an older format, so its recoveries have recorded nothing.
                let is_recovered = self.view.cluster.as_ref().is_some_and(|it| it.epoch.number > 1);
                let tenant = Tenant(
                    self.view.namespaces.last_tenant.max(SKIPPED * u32::from(is_recovered)) + 1,
                );
                if tenant > Tenant::LAST {
                    return refuse("cannot be created: earlier tenants have used up the user ids");
                }
                self.view.namespaces.last_tenant = tenant.0;
                self.view.put_namespace(NamespaceRecord {
                    version,
                    tenant: Some(tenant),
                    spec: spec.clone(),
                });
                "create"
            }
            NamespaceEdit::Update(_, given) if *given != have => return Err(Rejection::Outdated),
            NamespaceEdit::Update(spec, _) => {
                if tenant.is_none()
                    && *spec == (NamespaceSpec { name: name.clone(), ..NamespaceSpec::default() })
                {
                    self.view.namespaces.remove(name);
                } else {
                    self.view.put_namespace(NamespaceRecord {
                        version,
                        tenant,
                        spec: spec.clone(),
                    });
                }
                "update"
            }
            NamespaceEdit::Remove(_) if name.is_default() => return refuse("cannot be removed"),
            NamespaceEdit::Remove(_) if self.view.is_inhabited(name) => {
                return refuse("still has objects: remove them first, or use --force");
            }
            NamespaceEdit::Remove(_) => {
                self.view.namespaces.remove(name);
                if self.view.alerts.channels.iter().any(|it| it.tenant() == Some(name)) {
                    Arc::make_mut(&mut self.view.alerts).remove_tenant(name);
                }
                let access = Arc::make_mut(&mut self.view.access);
                access.removals_in(name).iter().for_each(|it| access.apply(it));
                "remove"
            }
        };
        let cluster = self.view.cluster.as_ref().map(|it| it.id.to_string()).unwrap_or_default();
        self.emit(
            Subject::Cluster,
            Action::Update,
            &cluster,
            &[("access", format!("{verb} namespace {name}"))],
        );
        DONE
    }
}
