//! Every route of Docker's API that exists here.

use http::Request;
use hyper::body::Incoming;
use swarm_node::api::Native;

use super::call::Call;
use super::error::Error;
use super::reply::{self, Reply};
use super::{networks, nodes, objects, services, system, tasks, volumes};

/// What to use instead of routes that do not exist, by the start of their paths.
const INSTEAD: [(&str, &str); 11] = [
    ("auth", ": use `swarm registry login`, once for all nodes"),
    ("build", ": build images elsewhere, and push them to a registry or use `swarm image load`"),
    ("commit", ": build images elsewhere"),
    ("containers", " yet: run services, and use `swarm exec`, `swarm cp` and `swarm service logs`"),
    ("events", " yet: use `swarm events`"),
    ("exec", " yet: use `swarm exec`"),
    ("images", " yet: use `swarm image`"),
    ("plugins", ": there are no plugins"),
    ("session", ": set DOCKER_BUILDKIT=0"),
    (
        "swarm",
        ": use `swarm init`, `swarm join`, `swarm join-token`, `swarm update` and `swarm leave`",
    ),
    ("system", " yet: use `swarm status` and `swarm image prune`"),
];

/// Answers a request.
pub(crate) async fn answer(native: Native, request: Request<Incoming>) -> Reply {
    let answered = match Call::new(native, request) {
        Ok(call) => Box::pin(route(call)).await,
        Err(error) => Err(error),
    };
    answered.unwrap_or_else(|error| reply::refusal(&error))
}

async fn route(mut call: Call) -> Result<Reply, Error> {
    let (method, path) = (call.method.clone(), call.path.clone());
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    let call = &mut call;
    match (method.as_str(), path.as_slice()) {
        ("GET" | "HEAD", ["_ping"]) => system::ping(call).await,
        ("GET", ["version"]) => system::version(call).await,
        ("GET", ["info"]) => system::info(call).await,
        ("GET", ["distribution", _, .., "json"]) => system::distribution(),
        ("GET", ["nodes"]) => nodes::list(call).await,
        ("GET", ["nodes", node]) => nodes::inspect(call, node).await,
        ("POST", ["nodes", node, "update"]) => nodes::update(call, node).await,
        ("DELETE", ["nodes", node]) => nodes::remove(call, node).await,
        ("GET", ["services"]) => services::list(call).await,
        ("POST", ["services", "create"]) => Box::pin(services::create(call)).await,
        ("GET", ["services", service]) => services::inspect(call, service).await,
        ("POST", ["services", service, "update"]) => {
            Box::pin(services::update(call, service)).await
        }
        ("DELETE", ["services", service]) => services::remove(call, service).await,
        ("GET", ["services", service, "logs"]) => services::logs(call, service).await,
        ("GET", ["tasks"]) => tasks::list(call).await,
        ("GET", ["tasks", task]) => tasks::inspect(call, task).await,
        ("GET", ["tasks", task, "logs"]) => tasks::logs(call, task).await,
        ("GET", [kind @ ("secrets" | "configs")]) => objects::list(call, kind).await,
        ("POST", [kind @ ("secrets" | "configs"), "create"]) => objects::create(call, kind).await,
        ("GET", [kind @ ("secrets" | "configs"), name]) => objects::inspect(call, kind, name).await,
        ("POST", [kind @ ("secrets" | "configs"), name, "update"]) => {
            objects::update(call, kind, name).await
        }
        ("DELETE", [kind @ ("secrets" | "configs"), name]) => {
            objects::remove(call, kind, name).await
        }
        ("GET", ["networks"]) => networks::list(call).await,
        ("POST", ["networks", "create"]) => networks::create(call).await,
        ("GET", ["networks", network]) => networks::inspect(call, network).await,
        ("DELETE", ["networks", network]) => networks::remove(call, network).await,
        ("GET", ["volumes"]) => volumes::list(call).await,
        ("POST", ["volumes", "create"]) => volumes::create(call).await,
        ("GET", ["volumes", volume]) => volumes::inspect(call, volume).await,
        ("DELETE", ["volumes", volume]) => volumes::remove(call, volume).await,
        (method, path) => Err(unknown(method, path)),
    }
}

/// The refusal of a route that does not exist.
fn unknown(method: &str, path: &[&str]) -> Error {
    let first = path.first().copied().unwrap_or_default();
    let instead = INSTEAD.iter().find(|(start, _)| *start == first);
    let instead = instead.map_or("", |(_, instead)| *instead);
    Error::unsupported(&format!("{method} /{}", path.join("/")), instead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_that_does_not_exist_is_refused_with_an_alternative() {
        let message = |method, path: &[&str]| unknown(method, path).message;
        let run = message("POST", &["containers", "create"]);
        assert!(run.starts_with("POST /containers/create is not supported by swarm yet"), "{run}");
        assert!(message("POST", &["swarm", "init"]).contains("`swarm join-token`"));
        assert_eq!(message("GET", &["nothing"]), "GET /nothing is not supported by swarm");
    }
}
