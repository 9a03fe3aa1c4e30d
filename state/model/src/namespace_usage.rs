//! What a namespace uses of its quota: what its services declare, not what their tasks consume.

use crate::id::ObjectId;
use crate::kind::ObjectSpec;
use crate::meta::Version;
use crate::namespace::Namespace;
use crate::resources::Limits;
use crate::service::{Service, ServiceMode, ServiceSpec};
use crate::tenant::{Allowance, Amounts, NamespaceRecord};
use crate::units::{Bytes, MilliCpu};
use crate::update::{FailureAction, UpdateKind};
use crate::view::View;
use std::collections::BTreeMap;
use std::sync::Arc;

impl View {
    /// Stores the settings of a namespace, and counts its objects again, because default limits change their cost.
    pub fn put_namespace(&mut self, record: NamespaceRecord) {
        let (name, mut all) = (record.spec.name.clone(), self.namespaces.clone());
        all.put(record);
        for service in self.services.values().filter(|it| it.spec.namespace == name) {
            all.count_service([None, Some(service)]);
            all.count_history([None, self.histories.get(&service.id).map(|it| &**it)]);
            self.tasks_of(service.id).for_each(|it| all.count_task(&name, [None, Some(it)]));
        }
        for object in self.objects.values().filter(|it| *it.spec.namespace() == name) {
            all.count_object([None, Some(&object.spec)]);
        }
        for former in self.former_objects.values().filter(|it| *it.namespace() == name) {
            all.count_former([None, Some(former)]);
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
        let stored = Amounts {
            state: self.resources.bytes_in(namespace) + totals.retained.state,
            ..Amounts::default()
        };
        let varying = totals.varying.iter().filter_map(|id| self.services.get(id));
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

    /// The spec to which the open update of `service` returns by itself if it fails, at its largest scale.
    pub fn way_back(&self, service: &Service) -> Option<ServiceSpec> {
        let may_return =
            service.spec.update.failure_action.is_none_or(|it| it == FailureAction::Rollback)
                && service
                    .update
                    .as_ref()
                    .is_some_and(|it| it.is_open() && it.kind == UpdateKind::Update);
        let history = self.histories.get(&service.id).filter(|_| may_return)?;
        let back = history.proven(service.template_version)?;
        let scaled = service.spec.autoscale.map(|it| ServiceMode::Replicated { replicas: it.max });
        let mode = scaled.or_else(|| history.scaled_since(back.version)).unwrap_or(back.spec.mode);
        Some(ServiceSpec { mode, ..(*back.spec).clone() })
    }

    /// Stores or forgets an earlier version of an object.
    pub fn set_former_object(&mut self, key: (ObjectId, Version), spec: Option<Arc<ObjectSpec>>) {
        let before = self.former_objects.remove(&key);
        self.namespaces.count_former([before.as_deref(), spec.as_deref()]);
        self.former_objects.extend(spec.map(|it| (key, it)));
    }

    fn cost(&self, record: &NamespaceRecord, service: &Service) -> Amounts {
        let cost = |spec: &ServiceSpec, mode| {
            Amounts::of_task(&spec.task_template.resources, record.limits())
                .times(self.width(record, spec, mode))
        };
        let spec = &*service.spec;
        // The limits of a standalone container can rise while it runs, so its task does not tell them.
        if service.template.standalone().is_some()
            && self.tasks_of(service.id).any(|it| it.holds_node())
        {
            return cost(spec, spec.mode);
        }
        if service.removing {
            return Amounts::default();
        }
        let declared = if spec.mode.is_job() {
            let runs = self.runs_of(service.id).filter(|it| it.is_active()).map(|run| {
                let mut mode = spec.mode;
                if let ServiceMode::ReplicatedJob { completions, .. } = &mut mode {
                    *completions = run.completions;
                }
                cost(spec, mode)
            });
            [
                cost(spec, spec.mode).times(spec.schedule.is_some().into()),
                runs.fold(Amounts::default(), Amounts::plus),
            ]
        } else {
            // Nobody is asked before an automatic rollback, so its room stays reserved.
            [
                cost(spec, spec.mode),
                self.way_back(service).map(|it| cost(&it, it.mode)).unwrap_or_default(),
            ]
        };
        // A stalled update keeps the tasks of earlier templates.
        let mut slots = BTreeMap::<_, Amounts>::new();
        for task in self.tasks_of(service.id).filter(|it| it.is_active() && it.holds_node()) {
            let most = slots.entry(task.slot).or_default();
            *most = most.zip(Amounts::of_task(&task.template.resources, record.limits()), u64::max);
        }
        let live = slots.into_values().fold(Amounts::default(), Amounts::plus);
        declared.into_iter().fold(live, |most, it| most.zip(it, u64::max))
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
