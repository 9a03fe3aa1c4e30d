//! Finds services, tasks and objects in a view by their [features](crate::feature).

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use crate::balancer::BalancerSpec;
use crate::feature::{Feature, find, hash, recorded, templates};
use crate::id::{ObjectId, ServiceId, TaskId};
use crate::meta::Version;
use crate::object::{Declaration as _, Object};
use crate::ordering::OrderBy as _;
use crate::port::HostPort;
use crate::service::Service;
use crate::task::Task;
use crate::task_template::TaskTemplate;
use crate::view::View;

impl View {
    /// The services that may have `feature`, including those that are being removed.
    pub fn services_with<'a>(
        &'a self,
        feature: Feature<'_>,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        find(&self.features.services, hash(feature))
            .filter_map(|id| self.services.get(&ServiceId::from_raw(id)))
    }

    /// The services that may have one of `features`.
    pub fn services_with_any<'f>(
        &self,
        features: impl Iterator<Item = Feature<'f>>,
    ) -> Vec<&Arc<Service>> {
        let mut all: Vec<_> = features.flat_map(|it| self.services_with(it)).collect();
        all.order_by_key(|it| it.id);
        all.dedup_by_key(|it| it.id);
        all
    }

    /// The services that may have `feature`, now or in their history.
    pub fn services_ever_with(&self, feature: Feature<'_>) -> Vec<&Arc<Service>> {
        let both = [&self.features.services, &self.features.histories];
        let ids: BTreeSet<u128> = both.into_iter().flat_map(|it| find(it, hash(feature))).collect();
        ids.into_iter().filter_map(|id| self.services.get(&ServiceId::from_raw(id))).collect()
    }

    /// The tasks that have not ended and may have `feature`.
    pub fn tasks_with<'a>(
        &'a self,
        feature: Feature<'_>,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        find(&self.features.tasks, hash(feature))
            .filter_map(|id| self.tasks.get(&TaskId::from_raw(id)))
    }

    /// The objects that may have `feature`.
    pub fn objects_with<'a>(
        &'a self,
        feature: Feature<'_>,
    ) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
        find(&self.features.objects, hash(feature))
            .filter_map(|id| self.objects.get(&ObjectId::from_raw(id)))
    }

    /// The spec of an object; `None` unless it is a balancer.
    pub fn balancer(&self, id: ObjectId) -> Option<&BalancerSpec> {
        BalancerSpec::of(&self.objects.get(&id)?.spec)
    }

    /// The ports with this number that any service, balancer or task publishes.
    pub fn published_at(&self, number: u16) -> BTreeSet<HostPort> {
        let services =
            self.services_with(Feature::Port(number)).filter(|service| !service.removing);
        let services = services.flat_map(|it| it.spec.task_template.ports.iter().copied());
        let balancers = self.balancers_at(number).flat_map(|(_, balancer)| balancer.published());
        let tasks = self.tasks_with(Feature::Port(number)).filter(|task| task.holds_node());
        let tasks = tasks.flat_map(|task| task.ports().iter().copied());
        let all = services.chain(balancers).chain(tasks);
        all.filter(|it| it.published == number).map(|it| it.host()).collect()
    }

    /// The balancers that may publish a port with this number.
    pub fn balancers_at(&self, number: u16) -> impl Iterator<Item = (ObjectId, &BalancerSpec)> {
        self.objects_with(Feature::Port(number))
            .filter_map(|it| Some((it.id, BalancerSpec::of(&it.spec)?)))
    }

    /// The tasks that have not ended and that `balancer` selects. Only the tasks with its rarest label are read.
    pub fn tasks_selected_by(&self, balancer: &BalancerSpec) -> Vec<&Arc<Task>> {
        let labels = balancer.selector.iter().map(|(key, value)| Feature::Label(key, value));
        let mut lists: Vec<_> =
            labels.map(|it| (it, find(&self.features.tasks, hash(it)))).collect();
        while !lists.is_empty() {
            if let Some(rarest) =
                lists.iter_mut().find_map(|(label, ids)| ids.next().is_none().then_some(*label))
            {
                return self
                    .tasks_with(rarest)
                    .filter(|it| self.is_selected_by(it, balancer))
                    .collect();
            }
        }
        // A valid selector has a label.
        Vec::new()
    }

    /// Whether `balancer` selects `task`, and the task is not another tenant's.
    pub fn is_selected_by(&self, task: &Task, balancer: &BalancerSpec) -> bool {
        let is_foreign =
            |it: &Arc<Service>| self.separates(&it.spec.namespace, &balancer.namespace);
        balancer.selects(task) && !self.services.get(&task.service).is_some_and(is_foreign)
    }

    /// The balancers that select `task`. Takes one lookup for each set of selector keys.
    pub fn balancers_selecting(&self, task: &Task) -> Vec<ObjectId> {
        let (selectors, mut found) = (&self.features.selectors, Vec::new());
        let mut next = selectors.get_min();
        while let Some(((keys, _), _)) = next {
            let values = keys.iter().map(|key| task.label(key));
            if let Some(values) = values.collect::<Option<Vec<_>>>() {
                found.extend(find(selectors, (keys.clone(), hash(values))).map(ObjectId::from_raw));
            }
            let last = ((keys.clone(), u64::MAX), u128::MAX);
            next = selectors.range((Bound::Excluded(last), Bound::Unbounded)).next();
        }
        found.retain(|id| self.balancer(*id).is_some_and(|it| it.selects(task)));
        found
    }

    /// Whether a service, a spec in a history, or a task that has not ended refers to this version of an object.
    pub fn is_version_used(&self, id: ObjectId, version: Version) -> bool {
        let feature = Feature::UsesVersion(id, version);
        let uses = |template: &TaskTemplate| {
            template.runtime.program().uses().any(|it| (it.id, it.version) == (id, Some(version)))
        };
        let histories = find(&self.features.histories, hash(feature));
        let mut histories = histories.filter_map(|id| self.histories.get(&ServiceId::from_raw(id)));
        histories.any(|it| recorded(it).any(uses))
            || self.services_with(feature).any(|it| templates(it).any(uses))
            || self.tasks_with(feature).any(|it| uses(&it.template))
    }
}
