//! A route of the API. A handler gets its state only here, after the gate has admitted the request.

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::IntoResponse as _;
use axum::routing::{MethodFilter, MethodRouter, on};
use http::Method;

use swarm_access::Need;

use super::state::Api;

/// One route.
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) need: Need,
    pub(super) handler: MethodRouter,
}

fn route<T: 'static>(
    method: Method,
    path: &str,
    need: Need,
    handler: impl Handler<T, Api>,
) -> Route {
    let guarded = move |mut request: Request| async move {
        let api: Api =
            request.extensions_mut().remove().expect("`Native::route` adds it to each request");
        match api.admit(need) {
            Ok(api) => handler.call(request, api).await,
            Err(error) => error.into_response(),
        }
    };
    let filter = MethodFilter::try_from(method.clone()).expect("the method is a standard one");
    Route { method, path: path.to_owned(), need, handler: on(filter, guarded) }
}

pub(super) fn get<T: 'static>(path: &str, need: Need, handler: impl Handler<T, Api>) -> Route {
    route(Method::GET, path, need, handler)
}

pub(super) fn post<T: 'static>(path: &str, need: Need, handler: impl Handler<T, Api>) -> Route {
    route(Method::POST, path, need, handler)
}

pub(super) fn delete<T: 'static>(path: &str, need: Need, handler: impl Handler<T, Api>) -> Route {
    route(Method::DELETE, path, need, handler)
}
