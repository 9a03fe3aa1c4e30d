//! Deletes the written Endpoints of a Service that has a selector, as Kubernetes overwrites them. They would
//! hide the derived Endpoints, and route to old addresses. The same holds for written copies of derived slices.

use std::time::Duration;

use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::node::Node;
use crate::reply::Error;
use crate::{deletion, stored};

const ENDPOINTS: &str = "Endpoints";

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    let own = match key.kind.as_str() {
        "Service" | ENDPOINTS => ResourceKey::new(ENDPOINTS, &key.namespace, &key.name),
        "EndpointSlice" => key.clone(),
        _ => return Vec::new(),
    };
    Vec::from_iter(view.resources.get(&own).map(|_| own))
}

pub(super) async fn reconcile(
    node: &Node,
    view: &View,
    key: &ResourceKey,
) -> Result<Option<Duration>, Error> {
    let Some(written) = view.resources.get(key) else { return Ok(None) };
    let is_derived = if key.kind == ENDPOINTS {
        let service = view.resources.get(&ResourceKey::new("Service", &key.namespace, &key.name));
        service.is_some_and(|it| {
            stored::body(it)["spec"]["selector"].as_object().is_some_and(|it| !it.is_empty())
        })
    } else {
        let labels = &stored::body(written)["metadata"]["labels"];
        stored::text(&labels["endpointslice.kubernetes.io/managed-by"])
            .ends_with("-controller.k8s.io")
    };
    if is_derived {
        deletion::delete_all(node, view, vec![written.clone()]).await?;
    }
    Ok(None)
}
