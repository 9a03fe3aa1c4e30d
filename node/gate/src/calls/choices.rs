//! Choices that have to count hidden objects. The answers name none of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_control::subnets::{self, Routes};
use swarm_model::feature::Feature;
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::object::Object;
use swarm_model::port::HostPort;
use swarm_model::subnet::Subnet;

use crate::pass::Pass;

impl Pass {
    /// The ports with this number that any service, balancer or task publishes.
    pub fn published_at(&self, number: u16) -> BTreeSet<HostPort> {
        let view = self.gate.backend.view();
        let services =
            view.services_with(Feature::Port(number)).filter(|service| !service.removing);
        let services = services.flat_map(|it| it.spec.task_template.ports.iter().copied());
        let balancers = view.balancers_at(number).flat_map(|(_, balancer)| balancer.published());
        let tasks = view.tasks_with(Feature::Port(number)).filter(|task| task.holds_node());
        let tasks = tasks.flat_map(|task| task.ports().iter().copied());
        let all = services.chain(balancers).chain(tasks);
        all.filter(|it| it.published == number).map(|it| it.host()).collect()
    }

    /// The subnets of all networks.
    pub fn taken_subnets(&self) -> Vec<Subnet> {
        let view = self.gate.backend.view();
        view.networks().filter_map(|(id, _)| view.subnet(id)).collect()
    }

    /// See [`subnets::choose`].
    pub fn choose_subnet(&self, routes: &Routes, reserved: &[Subnet]) -> Option<Subnet> {
        subnets::choose(&self.gate.backend.view(), routes, reserved)
    }

    /// The config in `default` in which an API keeps settings for all namespaces. No request can choose the name.
    pub fn settings(&self, name: &'static str) -> Option<Arc<Object>> {
        self.gate
            .backend
            .view()
            .object_in(&Namespace::default(), Kind::Config, &name.parse().ok()?)
            .cloned()
    }

    /// The images that are in use, and that only this node has.
    pub async fn images_only_here(&self) -> Vec<String> {
        let Some(images) = self.gate.backend.images() else { return Vec::new() };
        let all = images.all();
        let mut asked = Vec::new();
        for store in &all {
            asked.push(store.only_here(self.gate.backend.views()));
        }
        futures::future::join_all(asked).await.concat()
    }
}
