//! Drops the node ports of a Service that changes to a type without node ports. Pure.

use serde_json::Value;

/// `new` without its node ports, if its type no longer has any; `None` if `new` stays as it is. `old` is the
/// object as clients have read it. As in Kubernetes, nothing is dropped if the request sets a new node port, so
/// that the request is refused.
pub(crate) fn dropped(old: &Value, new: &Value) -> Option<Value> {
    if new["kind"] != "Service" || !is_published(old) || is_published(new) {
        return None;
    }
    let known = numbers(old);
    if !numbers(new).iter().all(|it| known.contains(it)) {
        return None;
    }
    let mut new = new.clone();
    let ports = new.pointer_mut("/spec/ports")?.as_array_mut()?;
    for port in ports.iter_mut().filter_map(Value::as_object_mut) {
        port.remove("nodePort");
    }
    Some(new)
}

fn is_published(service: &Value) -> bool {
    matches!(service["spec"]["type"].as_str(), Some("NodePort" | "LoadBalancer"))
}

/// The node ports of a Service. 0 stands for no port.
fn numbers(service: &Value) -> Vec<&Value> {
    let ports = service["spec"]["ports"].as_array().into_iter().flatten();
    ports.map(|it| &it["nodePort"]).filter(|it| !it.is_null() && it.as_u64() != Some(0)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(kind: &str, node_port: u16) -> Value {
        let ports = json!([{"port": 80, "nodePort": node_port}]);
        json!({"kind": "Service", "spec": {"type": kind, "ports": ports}})
    }

    #[test]
    fn unchanged_node_ports_go_with_their_type() {
        for (old, new, port, is_dropped) in [
            ("NodePort", "ClusterIP", 30080, true),
            ("LoadBalancer", "", 30080, true),
            ("NodePort", "ClusterIP", 30081, false),
            ("NodePort", "LoadBalancer", 30080, false),
            ("ClusterIP", "ClusterIP", 30080, false),
        ] {
            let result = dropped(&service(old, 30080), &service(new, port));
            let ports = result.map(|it| it["spec"]["ports"].clone());
            assert_eq!(ports, is_dropped.then(|| json!([{"port": 80}])), "{old} {new} {port}");
        }
    }
}
