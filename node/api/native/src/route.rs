//! A route of the API. A handler gets its state only here, after the gate has admitted the request.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use futures::future::BoxFuture;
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

/// A handler without its type. Otherwise axum's layers are compiled for each route, which doubles the build time.
type Erased = Arc<dyn Fn(Request, Api) -> BoxFuture<'static, Response> + Send + Sync>;

/// A function that axum accepts as a handler.
pub(super) trait Function<T>:
    Handler<T, Api, Future = BoxFuture<'static, Response>>
{
}

impl<T, F: Handler<T, Api, Future = BoxFuture<'static, Response>>> Function<T> for F {}

fn erased<T>(handler: impl Function<T>) -> Erased {
    Arc::new(move |request, api| handler.clone().call(request, api))
}

fn route(method: Method, path: &str, need: Need, handler: Erased) -> Route {
    let guarded = move |mut request: Request| async move {
        let api: Api =
            request.extensions_mut().remove().expect("`Native::route` adds it to each request");
        match api.admit(need) {
            Ok(api) => handler(request, api).await,
            Err(error) => error.into_response(),
        }
    };
    let filter = MethodFilter::try_from(method.clone()).expect("the method is a standard one");
    Route { method, path: path.to_owned(), need, handler: on(filter, guarded) }
}

pub(super) fn get<T>(path: &str, need: Need, handler: impl Function<T>) -> Route {
    route(Method::GET, path, need, erased(handler))
}

pub(super) fn post<T>(path: &str, need: Need, handler: impl Function<T>) -> Route {
    route(Method::POST, path, need, erased(handler))
}

pub(super) fn delete<T>(path: &str, need: Need, handler: impl Function<T>) -> Route {
    route(Method::DELETE, path, need, erased(handler))
}
