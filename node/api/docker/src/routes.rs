//! The supported routes of Docker's API.

use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use http::Request;
use hyper::body::Incoming;
use swarm_native::Native;

use super::call::Call;
use super::cluster::{self, record};
use super::containers::{archive, create, layer, lifecycle, list, one_off, streams, update, usage};
use super::error::Error;
use super::execs::Execs;
use super::reply::{self, Reply};
use super::{cleanup, events, exec, images, logins, transfers};
use super::{networks, nodes, objects, services, system, tasks, volumes};

/// Hints for unsupported routes, by the first path segment.
const HINTS: &[(&str, &str)] =
    &[("grpc", ": set DOCKER_BUILDKIT=0"), ("plugins", ": there are no plugins")];

/// Answers a request.
pub(crate) async fn answer(native: Native, execs: Execs, request: Request<Incoming>) -> Reply {
    let answered = match Call::new(native, execs, request) {
        Ok(mut call) => {
            let answered = Box::pin(route(&mut call)).await;
            call.discard_body().await;
            answered
        }
        Err(error) => Err(error),
    };
    answered.unwrap_or_else(|error| reply::refusal(&error))
}

async fn route(call: &mut Call) -> Result<Reply, Error> {
    let (method, path) = (call.method.clone(), call.path.clone());
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    if let ["configs" | "nodes" | "secrets" | "services" | "tasks", ..] = path.as_slice() {
        Box::pin(record::require_active(&call.node, &call.method)).await?;
    }
    match (method.as_str(), path.as_slice()) {
        ("GET" | "HEAD", ["_ping"]) => system::ping(call).await,
        ("GET", ["version"]) => system::version(call).await,
        ("GET", ["info"]) => system::info(call).await,
        ("POST", ["session"]) => super::build::session(call),
        ("GET", ["distribution", name @ .., "json"]) if !name.is_empty() => {
            Box::pin(super::distribution::inspect(call, &name.join("/"))).await
        }
        (method, ["swarm", action @ ..]) => {
            let answer = Box::pin(cluster::handlers::route(call, action)).await;
            answer.unwrap_or_else(|| Err(unknown(method, &path)))
        }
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
        ("DELETE", ["networks", network]) => one_off::remove_network(call, network).await,
        ("GET", ["volumes"]) => volumes::list(call).await,
        ("POST", ["volumes", "create"]) => volumes::create(call).await,
        ("GET", ["volumes", volume]) => volumes::inspect(call, volume).await,
        ("DELETE", ["volumes", volume]) => volumes::remove(call, volume).await,
        (method, ["commit" | "containers" | "exec", ..]) => {
            container_route(call, method, &path)?.await
        }
        (method, path) => node_route(call, method, path)?.await,
    }
}

type Answer<'a> = BoxFuture<'a, Result<Reply, Error>>;

/// Routes the requests for containers and exec instances.
fn container_route<'a>(
    call: &'a mut Call,
    method: &str,
    path: &[&'a str],
) -> Result<Answer<'a>, Error> {
    Ok(match (method, path) {
        ("GET", ["containers", "buildx_buildkit_default", "json"]) => {
            return Err(super::build::no_buildkit());
        }
        ("GET", ["containers", "json"]) => list::list(call).boxed(),
        ("POST", ["containers", "create"]) => create::create(call).boxed(),
        ("POST", ["containers", "prune"]) => list::prune(call).boxed(),
        ("DELETE", ["containers", name]) => lifecycle::remove(call, name).boxed(),
        ("DELETE", ["containers", name, alias]) => update::unlink(call, name, alias).boxed(),
        ("POST", ["commit"]) => layer::commit(call).boxed(),
        (_, ["containers", name, action]) => match (method, *action) {
            ("GET", "json") => list::inspect(call, name).boxed(),
            ("POST", "start") => lifecycle::start(call, name).boxed(),
            ("POST", "stop") => lifecycle::stop(call, name, false).boxed(),
            ("POST", "restart") => lifecycle::stop(call, name, true).boxed(),
            ("POST", "kill") => lifecycle::kill(call, name).boxed(),
            ("POST", "pause") => lifecycle::pause(call, name, true).boxed(),
            ("POST", "unpause") => lifecycle::pause(call, name, false).boxed(),
            ("GET", "changes") => layer::changes(call, name).boxed(),
            ("GET", "export") => layer::export(call, name).boxed(),
            ("POST", "wait") => lifecycle::wait(call, name).boxed(),
            ("POST", "rename") => update::rename(call, name).boxed(),
            ("POST", "update") => update::update(call, name).boxed(),
            ("GET", "logs") => streams::logs(call, name).boxed(),
            ("POST", "attach") => streams::attach(call, name).boxed(),
            ("POST", "resize") => streams::resize(call, name).boxed(),
            ("HEAD", "archive") => archive::stat(call, name).boxed(),
            ("GET", "archive") => archive::get(call, name).boxed(),
            ("PUT", "archive") => archive::put(call, name).boxed(),
            ("GET", "top") => usage::top(call, name).boxed(),
            ("GET", "stats") => usage::stats(call, name).boxed(),
            ("POST", "exec") => exec::create(call, name).boxed(),
            _ => return Err(unknown(method, path)),
        },
        ("POST", ["exec", id, "start"]) => exec::start(call, id).boxed(),
        ("POST", ["exec", id, "resize"]) => ready(exec::resize(call, id)).boxed(),
        ("GET", ["exec", id, "json"]) => ready(exec::inspect(call, id)).boxed(),
        _ => return Err(unknown(method, path)),
    })
}

/// Routes the remaining requests: events, pruning, builds and images. Image names may contain slashes.
fn node_route<'a>(
    call: &'a mut Call,
    method: &str,
    path: &'a [&'a str],
) -> Result<Answer<'a>, Error> {
    Ok(match (method, path) {
        ("GET", ["events"]) => events::stream(call).boxed(),
        ("POST", ["auth"]) => logins::check(call).boxed(),
        ("GET", ["system", "df"]) => cleanup::usage(call).boxed(),
        ("POST", ["networks", "prune"]) => cleanup::networks(call).boxed(),
        ("POST", ["networks", network, "connect"]) => update::connect(call, network, true).boxed(),
        ("POST", ["networks", network, "disconnect"]) => {
            update::connect(call, network, false).boxed()
        }
        ("POST", ["volumes", "prune"]) => cleanup::volumes(call).boxed(),
        ("POST", ["build", "prune"]) => super::build::prune(call).boxed(),
        ("POST", ["build"]) => super::build::build(call).boxed(),
        ("GET", ["images", "json"]) => images::list(call).boxed(),
        ("POST", ["images", "create"]) => transfers::create(call).boxed(),
        ("POST", ["images", "load"]) => transfers::load(call).boxed(),
        ("POST", ["images", "prune"]) => images::prune(call).boxed(),
        ("GET", ["images", "get"]) => {
            async { transfers::save(call, &call.query.texts("names")).await }.boxed()
        }
        ("GET", ["images", name @ .., "get"]) => {
            async { transfers::save(call, &[&name.join("/")]).await }.boxed()
        }
        ("GET", ["images", name @ .., "json"]) => {
            async { images::inspect(call, &name.join("/")).await }.boxed()
        }
        ("GET", ["images", name @ .., "history"]) => {
            async { images::history(call, &name.join("/")).await }.boxed()
        }
        ("POST", ["images", name @ .., "tag"]) => {
            async { images::tag(call, &name.join("/")).await }.boxed()
        }
        ("POST", ["images", name @ .., "push"]) => {
            async { transfers::push(call, &name.join("/")).await }.boxed()
        }
        ("DELETE", ["images", name @ ..]) => {
            async { images::remove(call, &name.join("/")).await }.boxed()
        }
        _ => return Err(unknown(method, path)),
    })
}

/// The error for an unsupported route.
fn unknown(method: &str, path: &[&str]) -> Error {
    let first = path.first().copied().unwrap_or_default();
    let hint = HINTS.iter().find(|(start, _)| *start == first);
    let hint = match path {
        ["images", "search"] => ": search on the website of the registry",
        _ => hint.map_or("", |(_, hint)| *hint),
    };
    Error::unsupported(&format!("{method} /{}", path.join("/")), hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_that_does_not_exist_is_refused_with_an_alternative() {
        let message = |method, path: &[&str]| unknown(method, path).message;
        assert!(message("POST", &["grpc"]).contains("DOCKER_BUILDKIT=0"));
        assert_eq!(message("GET", &["nothing"]), "GET /nothing is not supported by swarm");
    }
}
