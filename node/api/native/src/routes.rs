//! Every route of the API: method, path, handler.

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post};
use http::{Method, Uri};

use super::errors::ApiError;
use super::route::Route;
use super::state::Api;
use super::{
    apply, ca, cluster, containers, endpoints, events, exec, explain, files, forward,
    image_transfers, images, info, logs, nodes, objects, openapi, paths, plan, progress, rebalance,
    recovery, registries, runs, services, tasks, tokens, top, updates, upgrade, volume_deletion,
    volumes,
};

fn route(method: &'static str, path: &str, handler: MethodRouter<Api>) -> Route {
    Route { method, path: path.to_owned(), handler }
}

/// The routes for images and registries.
fn of_images() -> Vec<Route> {
    vec![
        route("get", "/v1/images", get(images::list)),
        route("delete", "/v1/images", delete(images::remove)),
        route("get", "/v1/images/inspect", get(images::inspect)),
        route("get", "/v1/images/history", get(images::history)),
        route("post", "/v1/images/build/prune", post(images::prune_cache)),
        route("post", "/v1/images/tag", post(images::tag)),
        route("post", "/v1/images/prune", post(images::prune)),
        route("post", "/v1/images/resolve", post(super::image_pins::look_up)),
        route("post", "/v1/images/pull", post(image_transfers::pull)),
        route("post", "/v1/images/push", post(image_transfers::push)),
        route("post", "/v1/images/load", post(image_transfers::load)),
        route("get", "/v1/images/blobs/{digest}", get(super::image_blobs::read)),
        route("post", "/v1/images/blobs", post(super::image_blobs::write)),
        route("post", "/v1/images/build", post(super::image_builds::build)),
        route("post", "/v1/images/import", post(image_transfers::import)),
        route("get", "/v1/images/save", get(image_transfers::save)),
        route("post", "/v1/registries/check", post(registries::check)),
    ]
}

/// The routes for the containers and the disk of this node.
fn of_containers() -> Vec<Route> {
    use containers::{access, cgroups, layer, lifecycle};
    vec![
        route("get", "/v1/containers", get(containers::list)),
        route("post", "/v1/containers/create", post(containers::create)),
        route("get", "/v1/containers/{ref}", get(containers::inspect)),
        route("delete", "/v1/containers/{ref}", delete(lifecycle::remove)),
        route("post", "/v1/containers/{ref}/start", post(lifecycle::start)),
        route("post", "/v1/containers/{ref}/stop", post(lifecycle::stop)),
        route("post", "/v1/containers/{ref}/signal", post(lifecycle::signal)),
        route("get", "/v1/containers/{ref}/wait", get(lifecycle::wait)),
        route("get", "/v1/containers/{ref}/logs", get(access::output)),
        route("post", "/v1/containers/{ref}/attach", post(access::attach)),
        route("post", "/v1/containers/{ref}/files", post(access::files)),
        route("post", "/v1/containers/{ref}/pause", post(cgroups::pause)),
        route("post", "/v1/containers/{ref}/unpause", post(cgroups::unpause)),
        route("post", "/v1/containers/{ref}/limit", post(cgroups::limit)),
        route("get", "/v1/containers/{ref}/changes", get(layer::changes)),
        route("get", "/v1/containers/{ref}/size", get(layer::size)),
        route("get", "/v1/system/df", get(super::disk_usage::show)),
        route("get", "/v1/containers/{ref}/export", get(layer::export)),
        route("post", "/v1/containers/{ref}/commit", post(layer::commit)),
    ]
}

/// All routes.
pub(super) fn all() -> Vec<Route> {
    let mut routes = vec![
        route("get", "/v1/ping", get(info::ping)),
        route("get", "/v1/version", get(info::version)),
        route("get", "/v1/info", get(info::info)),
        route("get", "/v1/status", get(info::status)),
        route("get", "/v1/clocks", get(info::clocks)),
        route("get", "/v1/openapi.json", get(openapi::document)),
        route("get", "/v1/paths", get(paths::list)),
        route("get", "/v1/cluster", get(cluster::inspect)),
        route("post", "/v1/cluster/update", post(cluster::update)),
        route("get", "/v1/ca", get(ca::inspect)),
        route("get", "/v1/ca/progress", get(progress::of_ca)),
        route("post", "/v1/ca/rotate", post(ca::rotate)),
        route("post", "/v1/leave", post(cluster::leave)),
        route("get", "/v1/recovery", get(recovery::report)),
        route("post", "/v1/recovery", post(recovery::recover)),
        route("post", "/v1/backup", post(recovery::backup)),
        route("get", "/v1/tokens/{role}", get(tokens::standing)),
        route("post", "/v1/tokens/{role}/rotate", post(tokens::rotate)),
        route("post", "/v1/tokens", post(tokens::create)),
        route("get", "/v1/nodes", get(nodes::list)),
        route("get", "/v1/nodes/{ref}", get(nodes::inspect)),
        route("post", "/v1/nodes/{ref}/update", post(nodes::update)),
        route("delete", "/v1/nodes/{ref}", delete(nodes::remove)),
        route("get", "/v1/nodes/{ref}/progress", get(progress::of_node)),
        route("post", "/v1/nodes/{ref}/upgrade", post(upgrade::upgrade)),
        route("get", "/v1/services", get(services::list)),
        route("post", "/v1/services/create", post(services::create)),
        route("get", "/v1/services/{ref}", get(services::inspect)),
        route("post", "/v1/services/{ref}/update", post(services::update)),
        route("delete", "/v1/services/{ref}", delete(services::remove)),
        route("post", "/v1/services/{ref}/rollback", post(updates::rollback)),
        route("post", "/v1/services/{ref}/pause", post(updates::pause)),
        route("post", "/v1/services/{ref}/promote", post(updates::promote)),
        route("post", "/v1/services/{ref}/accept-loss", post(super::accepted_loss::accept)),
        route("get", "/v1/services/{ref}/history", get(updates::history)),
        route("get", "/v1/services/{ref}/diff", get(updates::diff)),
        route("get", "/v1/services/{ref}/endpoints", get(endpoints::list)),
        route("get", "/v1/services/{ref}/progress", get(progress::of_service)),
        route("get", "/v1/services/{ref}/runs", get(runs::list)),
        route("post", "/v1/services/{ref}/run", post(runs::start)),
        route("post", "/v1/services/{ref}/stop-run", post(runs::stop)),
        route("get", "/v1/services/{ref}/explain", get(explain::explain)),
        route("get", "/v1/services/{ref}/logs", get(logs::of_service)),
        route("post", "/v1/apply", post(apply::apply)),
        route("post", "/v1/manifests", post(super::manifests::apply)),
        route("post", "/v1/plan", post(plan::plan)),
        route("post", "/v1/rebalance", post(rebalance::rebalance)),
        route("get", "/v1/tasks", get(tasks::list)),
        route("get", "/v1/tasks/{ref}", get(tasks::inspect)),
        route("delete", "/v1/tasks/{ref}", delete(super::task_removal::remove)),
        route("get", "/v1/top", get(top::of_all)),
        route("get", "/v1/services/{ref}/top", get(top::of_service)),
        route("get", "/v1/tasks/{ref}/top", get(top::of_task)),
        route("get", "/v1/tasks/{ref}/logs", get(logs::of_task)),
        route("post", "/v1/tasks/{ref}/replace", post(super::replace::replace)),
        route("post", "/v1/tasks/{ref}/exec", post(exec::exec)),
        route("post", "/v1/tasks/{ref}/attach", post(exec::attach_to_task)),
        route("post", "/v1/services/{ref}/forward", post(forward::to_service)),
        route("post", "/v1/tasks/{ref}/forward", post(forward::to_task)),
        route("post", "/v1/tasks/{ref}/files", post(files::copy)),
        route("get", "/v1/events", get(events::stream)),
        route("post", "/v1/volumes/{ref}/data", post(volumes::copy)),
        route("delete", "/v1/volumes/{ref}/data", delete(volume_deletion::delete_data)),
        route("delete", "/v1/volumes/{ref}/local", delete(volume_deletion::remove_local)),
    ];
    routes.extend(of_images());
    routes.extend(of_containers());
    routes.extend(objects::all_routes());
    routes
}

/// The router for all routes.
pub(super) fn router(api: Api) -> Router {
    all()
        .into_iter()
        .map(share_with_reference)
        .fold(Router::new(), |router, route| router.route(&route.path, route.handler))
        .fallback(unknown)
        .method_not_allowed_fallback(wrong_method)
        .with_state(api)
}

/// Serves `POST KIND/create` through the route `KIND/{ref}`. A separate route for that path would hide an object
/// named `create`.
fn share_with_reference(route: Route) -> Route {
    let Some(kind) = route.path.strip_suffix("/create") else { return route };
    let path = format!("{kind}/{{ref}}");
    Route { path, handler: route.handler.route_layer(from_fn(only_at_create)), ..route }
}

async fn only_at_create(request: Request, next: Next) -> Response {
    if request.uri().path().ends_with("/create") {
        return next.run(request).await;
    }
    wrong_method(request.method().clone(), request.uri().clone()).await.into_response()
}

async fn unknown(method: Method, uri: Uri) -> ApiError {
    let path = uri.path();
    ApiError::no_route(format!("there is no {method} {path}: see /v1/openapi.json"))
}

async fn wrong_method(method: Method, uri: Uri) -> ApiError {
    let path = uri.path();
    ApiError::wrong_method(format!("{path} has no method {method}: see /v1/openapi.json"))
}
