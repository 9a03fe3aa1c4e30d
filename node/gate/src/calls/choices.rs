//! Choices that have to count hidden objects. The answers name none of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_control::subnets::{self, Routes};
use swarm_model::feature::Feature;
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::object::Object;
use swarm_model::port::HostPort;
use swarm_model::route::Routed;
use swarm_model::subnet::Subnet;

use crate::pass::Pass;

impl Pass {
    /// The ports with this number that any service, balancer or task publishes.
    pub fn published_at(&self, number: u16) -> BTreeSet<HostPort> {
        self.gate.backend.view().published_at(number)
    }

    /// The ports that the HTTP proxies have only for Ingress objects.
    pub fn ports_of_ingresses(&self) -> Vec<u16> {
        let view = self.gate.backend.view();
        let is_of_service = |it: &Routed<'_>| matches!(it, Routed::Service(_));
        let all = view.routed_with(Feature::Routed);
        if all.is_empty() || all.iter().any(is_of_service) {
            Vec::new()
        } else {
            view.routing().ports().into()
        }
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
