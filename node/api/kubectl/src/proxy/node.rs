//! The subresource `proxy` of nodes: the metrics that a kubelet would serve. It reaches no port of the node.

use http::{Method, StatusCode};

use crate::call::Call;
use crate::daemon::Daemon;
use crate::reply::{self, Error, Reply};

const MEDIA: &str = "text/plain; version=0.0.4; charset=utf-8";
/// The series of `metrics/resource`.
const RESOURCE: [&str; 3] = [
    "container_cpu_usage_seconds_total",
    "container_memory_working_set_bytes",
    "container_start_time_seconds",
];

fn is_of_cadvisor(name: &str) -> bool {
    name.starts_with("container_") || name.starts_with("machine_")
}

/// Answers a request for `path` below the proxy of the node `name`.
pub(crate) async fn of_node(call: &Call, name: &str, path: &[&str]) -> Result<Reply, Error> {
    if call.method != Method::GET {
        return Err(Error::unsupported("the proxy of a node only answers GET"));
    }
    let wanted: fn(&str) -> bool = match path {
        ["metrics"] => |name| !is_of_cadvisor(name),
        ["metrics", "cadvisor"] => is_of_cadvisor,
        ["metrics", "resource"] => |name| RESOURCE.contains(&name),
        _ => {
            let message = "a node serves only metrics, metrics/cadvisor and metrics/resource";
            return Err(Error::new(StatusCode::NOT_FOUND, message));
        }
    };
    // The name may have a scheme and the kubelet's port.
    let name = name.trim_start_matches("https:").split(':').next().unwrap_or_default();
    let text = Daemon::of(&call.node).node_metrics(name, wanted).await?;
    Ok(reply::stream(MEDIA, futures::stream::iter([text])))
}
