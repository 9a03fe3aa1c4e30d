//! The controllers of the Kubernetes API. They run on the leader, and keep nothing that a new leader could not
//! find in the state.

mod aggregation;
mod claims;
mod definitions;
mod endpoints;
mod events;
mod garbage;
mod ingresses;
mod jobs;
mod namespaces;
mod provisioners;
mod runner;
mod tolerations;
mod volumes;

use futures::FutureExt as _;

use self::runner::Controller;

const ALL: &[Controller] = &[
    Controller(aggregation::wakes, |node, view, key| {
        aggregation::reconcile(node, view, key).boxed()
    }),
    Controller(claims::wakes, |node, view, key| claims::reconcile(node, view, key).boxed()),
    Controller(definitions::wakes, |node, view, key| {
        definitions::reconcile(node, view, key).boxed()
    }),
    Controller(endpoints::wakes, |node, view, key| endpoints::reconcile(node, view, key).boxed()),
    Controller(events::wakes, |node, view, key| events::reconcile(node, view, key).boxed()),
    Controller(garbage::wakes, |node, view, key| garbage::reconcile(node, view, key).boxed()),
    Controller(ingresses::wakes, |node, view, key| ingresses::reconcile(node, view, key).boxed()),
    Controller(jobs::wakes, |node, view, key| jobs::reconcile(node, view, key).boxed()),
    Controller(namespaces::wakes, |node, view, key| namespaces::reconcile(node, view, key).boxed()),
    Controller(provisioners::wakes, |node, view, key| {
        provisioners::reconcile(node, view, key).boxed()
    }),
    Controller(tolerations::wakes, |node, view, key| {
        tolerations::reconcile(node, view, key).boxed()
    }),
    Controller(volumes::wakes, |node, view, key| volumes::reconcile(node, view, key).boxed()),
];

/// Runs the controllers whenever this node leads.
pub(crate) async fn run(node: crate::node::Node) {
    runner::run(&node, ALL).await;
}
