//! What a namespace uses of its quota: what its services declare, not what their tasks consume.

use crate::namespace::Namespace;
use crate::resources::Limits;
use crate::service::{Service, ServiceMode, ServiceSpec};
use crate::tenant::{Allowance, Amounts, NamespaceRecord};
use crate::units::{Bytes, MilliCpu};
use crate::update::{FailureAction, UpdateKind};
use crate::view::View;

impl View {
    /// Stores the settings of a namespace, and counts its objects again, because default limits change their cost.
    pub fn put_namespace(&mut self, record: NamespaceRecord) {
        let (name, mut all) = (record.spec.name.clone(), self.namespaces.clone());
        all.put(record);
        for service in self.services.values().filter(|it| it.spec.namespace == name) {
            all.count_service([None, Some(service)]);
            self.tasks_of(service.id).for_each(|it| all.count_task(&name, [None, Some(it)]));
        }
        for object in self.objects.values().filter(|it| *it.spec.namespace() == name) {
            all.count_object([None, Some(&object.spec)]);
        }
        self.namespaces = all;
    }

    /// Whether a namespace has a service, a named object or a resource.
    pub fn is_inhabited(&self, namespace: &Namespace) -> bool {
        self.resources.bytes_in(namespace) > 0
            || self.services.values().any(|it| it.spec.namespace == *namespace)
            || self.objects.values().any(|it| it.spec.namespace() == namespace)
    }

    /// What a namespace with settings uses. A filtered view may lack some of it.
    pub fn quota_used(&self, namespace: &Namespace) -> Amounts {
        let found = self.namespaces.get(namespace).zip(self.namespaces.totals.get(namespace));
        let Some((record, totals)) = found else { return Amounts::default() };
        let stored = Amounts { state: self.resources.bytes_in(namespace), ..Amounts::default() };
        let varying =
            totals.varying.iter().filter_map(|id| self.services.get(id)).filter(|it| !it.removing);
        varying.map(|it| self.cost(record, it)).fold(totals.constant.plus(stored), Amounts::plus)
    }

    /// The limits of work that may take all that is left of a namespace's quota.
    pub fn quota_room(&self, namespace: &Namespace) -> Limits {
        let Some(record) = self.namespaces.get(namespace) else { return Limits::default() };
        let (quota, left) = (record.spec.quota, record.most().minus(self.quota_used(namespace)));
        Limits {
            cpu: quota.cpu.map(|_| MilliCpu(left.cpu)),
            memory: quota.memory.map(|_| Bytes(left.memory)),
            pids: record.limits().pids,
        }
    }

    fn cost(&self, record: &NamespaceRecord, service: &Service) -> Amounts {
        let cost = |spec: &ServiceSpec, mode| {
            Amounts::of_task(&spec.task_template.resources, record.limits())
                .times(self.width(record, spec, mode))
        };
        let (spec, own) = (&service.spec, cost(&service.spec, service.spec.mode));
        if spec.mode.is_job() {
            let may_run =
                spec.schedule.is_some() || self.runs_of(service.id).any(|it| it.is_active());
            return own.times(may_run.into());
        }
        // Nobody is asked before an automatic rollback, so its room stays reserved.
        let may_return = spec.update.failure_action == Some(FailureAction::Rollback)
            && service
                .update
                .as_ref()
                .is_some_and(|it| it.is_open() && it.kind == UpdateKind::Update);
        let back = self.histories.get(&service.id).filter(|_| may_return).and_then(|history| {
            let back = history.proven(service.template_version)?;
            Some(cost(&back.spec, history.scaled_since(back.version).unwrap_or(back.spec.mode)))
        });
        own.zip(back.unwrap_or_default(), u64::max)
    }

    /// The number of tasks that run at once.
    fn width(&self, record: &NamespaceRecord, spec: &ServiceSpec, mode: ServiceMode) -> u64 {
        match mode {
            ServiceMode::Replicated { replicas } => {
                spec.autoscale.as_ref().map_or(replicas, |it| it.max).into()
            }
            ServiceMode::ReplicatedJob { completions, max_concurrent: 0 } => completions.into(),
            ServiceMode::ReplicatedJob { completions, max_concurrent } => {
                completions.min(max_concurrent).into()
            }
            ServiceMode::Global {} | ServiceMode::GlobalJob {} => {
                let allowed = record.spec.allow.iter();
                let pools: Vec<_> = allowed
                    .filter_map(|it| if let Allowance::Node(it) = it { Some(it) } else { None })
                    .collect();
                let nodes = self.nodes.values().filter(|node| {
                    spec.task_template.placement.constraints.iter().all(|it| it.allows(node))
                        && (pools.is_empty() || pools.iter().any(|it| it.allows(node)))
                });
                nodes.count() as u64
            }
        }
    }
}
